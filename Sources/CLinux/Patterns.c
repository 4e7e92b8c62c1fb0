// Patterns: loads PCRE2 and runs it under limits. The declarations follow pcre2api(3), so a build needs no headers.
#include "Patterns.h"

#include <dlfcn.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

enum { AUTO_CALLOUT = 0x4, CASELESS = 0x8, DOLLAR_ENDONLY = 0x10, DOTALL = 0x20 };
enum { INFO_CAPTURECOUNT = 4, ERROR_NOMATCH = -1, ERROR_CALLOUT = -37 };

// The beginning of pcre2_callout_block, which only grows at its end.
struct callout {
    uint32_t version, number, capture_top, capture_last;
    const void *offsets, *mark, *subject;
    size_t subject_length, start, position;
};

#define PCRE2_FUNCTIONS(F)                                                                   \
    F(void *, compile, (const char *, size_t, uint32_t, int *, size_t *, void *))            \
    F(void, code_free, (void *))                                                             \
    F(int, get_error_message, (int, char *, size_t))                                         \
    F(int, pattern_info, (const void *, uint32_t, void *))                                   \
    F(int, substring_number_from_name, (const void *, const char *))                         \
    F(void *, match_data_create, (uint32_t, void *))                                         \
    F(void, match_data_free, (void *))                                                       \
    F(size_t *, get_ovector_pointer, (void *))                                               \
    F(void *, match_context_create, (void *))                                                \
    F(void, match_context_free, (void *))                                                    \
    F(int, set_depth_limit, (void *, uint32_t))                                              \
    F(int, set_heap_limit, (void *, uint32_t))                                               \
    F(int, set_callout, (void *, int (*)(struct callout *, void *), void *))                 \
    F(int, match, (const void *, const void *, size_t, size_t, uint32_t, void *, void *))

#define DECLARE(result, name, parameters) result(*name) parameters;
static struct {
    PCRE2_FUNCTIONS(DECLARE)
} pcre2;

const char *clinux_patterns_load(const char *name) {
    void *library = dlopen(name, RTLD_NOW | RTLD_LOCAL);
    if (!library) return dlerror();
#define FIND(result, name, parameters)                                   \
    *(void **)&pcre2.name = dlsym(library, "pcre2_" #name "_8");         \
    if (!pcre2.name) return "the installed version has no pcre2_" #name;
    PCRE2_FUNCTIONS(FIND)
    return NULL;
}

clinux_pattern *clinux_pattern_compile(const char *text, bool ignores_case, bool adds_callouts, char *message,
                                       size_t size, size_t *offset) {
    // A decoded path may contain a line feed, which must not end a match of `.*` or satisfy `$`.
    uint32_t options = (adds_callouts ? AUTO_CALLOUT : 0) | DOTALL | DOLLAR_ENDONLY | (ignores_case ? CASELESS : 0);
    int error = 0;
    clinux_pattern *pattern = pcre2.compile(text, strlen(text), options, &error, offset, NULL);
    if (!pattern) pcre2.get_error_message(error, message, size);
    return pattern;
}

void clinux_pattern_free(clinux_pattern *pattern) { pcre2.code_free(pattern); }

int clinux_pattern_groups(const clinux_pattern *pattern) {
    uint32_t count = 0;
    pcre2.pattern_info(pattern, INFO_CAPTURECOUNT, &count);
    return (int)count;
}

int clinux_pattern_group_named(const clinux_pattern *pattern, const char *name) {
    return pcre2.substring_number_from_name(pattern, name);
}

struct clinux_matcher {
    void *data, *context;
    const uint8_t *subject;
    // The number of valid offset pairs in `data`.
    int pairs;
    size_t position;
    // Negative when exhausted.
    int64_t steps;
};

// Runs before each item of a pattern. PCRE2's own match limit starts again at every position of the subject and ignores
// the bytes that a repeat scans, so it doesn't bound the time. Here an item is a step, and so are eight scanned bytes.
static int charge(struct callout *callout, void *argument) {
    clinux_matcher *matcher = argument;
    size_t scanned = callout->position > matcher->position ? callout->position - matcher->position : 0;
    matcher->position = callout->position;
    matcher->steps -= 1 + (int64_t)(scanned / 8);
    return matcher->steps < 0 ? ERROR_CALLOUT : 0;
}

clinux_matcher *clinux_matcher_new(uint32_t depth_max, uint32_t heap_kib_max) {
    clinux_matcher *matcher = calloc(1, sizeof *matcher);
    if (!matcher) abort();
    matcher->data = pcre2.match_data_create(CLINUX_GROUPS_MAX + 1, NULL);
    matcher->context = pcre2.match_context_create(NULL);
    if (!matcher->data || !matcher->context) abort();
    pcre2.set_depth_limit(matcher->context, depth_max);
    pcre2.set_heap_limit(matcher->context, heap_kib_max);
    pcre2.set_callout(matcher->context, charge, matcher);
    return matcher;
}

void clinux_matcher_free(clinux_matcher *matcher) {
    pcre2.match_data_free(matcher->data);
    pcre2.match_context_free(matcher->context);
    free(matcher);
}

void clinux_matcher_allow(clinux_matcher *matcher, int64_t steps) { matcher->steps = steps; }

bool clinux_matcher_run(clinux_matcher *matcher, const clinux_pattern *pattern, const void *subject, size_t length) {
    if (matcher->steps < 0) return false;
    matcher->subject = length > 0 ? subject : "";
    matcher->position = 0;
    int result = pcre2.match(pattern, matcher->subject, length, 0, 0, matcher->data, matcher->context);
    // 0 is a match with more groups than `data` has room for.
    matcher->pairs = result == 0 ? CLINUX_GROUPS_MAX + 1 : result;
    if (result < ERROR_NOMATCH) matcher->steps = -1;
    return result >= 0;
}

bool clinux_matcher_is_exhausted(const clinux_matcher *matcher) { return matcher->steps < 0; }

size_t clinux_matcher_group(const clinux_matcher *matcher, int number, size_t *length) {
    *length = 0;
    if (number < 0 || number >= matcher->pairs) return 0;
    const size_t *pair = pcre2.get_ovector_pointer(matcher->data) + 2 * number;
    // Both offsets of an unset group are SIZE_MAX.
    if (pair[0] == SIZE_MAX || pair[0] > pair[1]) return 0;
    *length = pair[1] - pair[0];
    return pair[0];
}

const uint8_t *clinux_matcher_subject(const clinux_matcher *matcher) { return matcher->subject; }
