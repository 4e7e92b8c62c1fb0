// Patterns: regular expressions by the system's PCRE2, which is loaded at run time. See CLinux.h for the rules.
#ifndef CLINUX_PATTERNS_H
#define CLINUX_PATTERNS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/// The highest group number that a match reports.
#define CLINUX_GROUPS_MAX 31

/// Loads the library. Returns NULL, or the reason why it is unusable. Must succeed before any other call.
const char *clinux_patterns_load(const char *library);

/// Compiled and immutable, so threads may share it.
typedef struct clinux_pattern clinux_pattern;

/// Returns NULL for an invalid pattern, and then sets `message` and the byte `offset` of the error.
/// Steps are counted at callouts. Without `adds_callouts`, the text must have its own.
clinux_pattern *clinux_pattern_compile(const char *text, bool ignores_case, bool adds_callouts, char *message,
                                       size_t size, size_t *offset);
void clinux_pattern_free(clinux_pattern *pattern);
int clinux_pattern_groups(const clinux_pattern *pattern);
/// The number of a named group; negative if there is none.
int clinux_pattern_group_named(const clinux_pattern *pattern, const char *name);

/// The working memory and the step budget of one thread's matches.
typedef struct clinux_matcher clinux_matcher;

clinux_matcher *clinux_matcher_new(uint32_t depth_max, uint32_t heap_kib_max);
void clinux_matcher_free(clinux_matcher *matcher);
/// Sets the steps that the following matches may take together.
void clinux_matcher_allow(clinux_matcher *matcher, int64_t steps);
/// Returns false if the pattern doesn't match, or if the matcher is exhausted.
bool clinux_matcher_run(clinux_matcher *matcher, const clinux_pattern *pattern, const void *subject, size_t length);
/// Whether a match was abandoned since `clinux_matcher_allow`, because it hit a limit or its subject was invalid.
bool clinux_matcher_is_exhausted(const clinux_matcher *matcher);
/// The offset of a group in the subject of the last successful match. Offset and length are 0 for a group that took no part.
size_t clinux_matcher_group(const clinux_matcher *matcher, int number, size_t *length);
/// The bytes of the last subject.
const uint8_t *clinux_matcher_subject(const clinux_matcher *matcher);

#endif
