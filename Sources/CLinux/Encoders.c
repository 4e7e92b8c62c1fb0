// Encoders: streaming compression with zstd, Brotli, ISA-L and zlib. The libraries' stable ABIs are declared here, so
// the build needs none of their headers. Proxy/Compression/DESIGN.md explains the parameters.
#include "Encoders.h"

#include <dlfcn.h>
#include <stdio.h>
#include <stdlib.h>

// A part of the memory for Brotli's allocations.
struct block {
    void *memory;
    size_t size;
    int is_taken;
};

enum { BLOCKS_MAX = 32, ARENA_BYTES = 2560 << 10 };

struct clinux_encoder {
    enum clinux_library library;
    int is_thorough;
    // The library's stream.
    void *state;
    // For Brotli: `blocks` divide the first `arena_used` bytes of `arena`.
    uint8_t *arena;
    size_t arena_used;
    struct block blocks[BLOCKS_MAX];
};

// MARK: zstd

struct zstd_buffer {
    const void *bytes;
    size_t size, position;
};

enum { ZSTD_LEVEL = 100, ZSTD_WINDOW_LOG = 101, ZSTD_RESET_SESSION = 1 };

static void *(*ZSTD_createCCtx)(void);
static size_t (*ZSTD_freeCCtx)(void *);
static size_t (*ZSTD_CCtx_setParameter)(void *, int, int);
static size_t (*ZSTD_CCtx_reset)(void *, int);
static size_t (*ZSTD_compressStream2)(void *, struct zstd_buffer *, struct zstd_buffer *, int);
static unsigned (*ZSTD_isError)(size_t);

static struct clinux_progress zstd_run(
    void *state, enum clinux_step step, const uint8_t *input, size_t count, uint8_t *output, size_t room) {
    struct zstd_buffer from = {input, count, 0}, to = {output, room, 0};
    // zstd and Brotli number their steps like `clinux_step`.
    size_t unflushed = ZSTD_compressStream2(state, &to, &from, (int)step);
    int is_complete = from.position == count && (step == CLINUX_WRITE || unflushed == 0);
    return (struct clinux_progress){from.position, to.position, ZSTD_isError(unflushed) ? -1 : is_complete};
}

static int zstd_begin(struct clinux_encoder *encoder) {
    if (!encoder->state && !(encoder->state = ZSTD_createCCtx())) return 0;
    ZSTD_CCtx_reset(encoder->state, ZSTD_RESET_SESSION);
    ZSTD_CCtx_setParameter(encoder->state, ZSTD_LEVEL, encoder->is_thorough ? 9 : 1);
    ZSTD_CCtx_setParameter(encoder->state, ZSTD_WINDOW_LOG, encoder->is_thorough ? 20 : 16);
    if (encoder->is_thorough) return 1;
    // An empty write fixes the parameters. Otherwise zstd would resize its memory to fit a body that it gets whole.
    uint8_t none = 0;
    return zstd_run(encoder->state, CLINUX_WRITE, &none, 0, &none, 0).state >= 0;
}

// MARK: Brotli

enum { BROTLI_QUALITY = 1, BROTLI_WINDOW_LOG = 2 };

static void *(*BrotliEncoderCreateInstance)(void *(*)(void *, size_t), void (*)(void *, void *), void *);
static void (*BrotliEncoderDestroyInstance)(void *);
static int (*BrotliEncoderSetParameter)(void *, int, uint32_t);
static int (*BrotliEncoderCompressStream)(void *, int, size_t *, const uint8_t **, size_t *, uint8_t **, size_t *);
static int (*BrotliEncoderHasMoreOutput)(void *);
static int (*BrotliEncoderIsFinished)(void *);

// Brotli cannot reset a stream, so each one allocates anew. Sizes are rounded up to powers of two, so that the blocks of
// one stream fit the next. Brotli ends the process if an allocation fails, so malloc serves any that don't fit.
static void *take_block(void *opaque, size_t wanted) {
    struct clinux_encoder *encoder = opaque;
    size_t size = 16 << 10;
    while (size < wanted) size *= 2;
    for (struct block *block = encoder->blocks; block < encoder->blocks + BLOCKS_MAX; block++) {
        if (!block->memory && encoder->arena_used + size <= ARENA_BYTES) {
            *block = (struct block){encoder->arena + encoder->arena_used, size, 0};
            encoder->arena_used += size;
        }
        if (block->is_taken || block->size != size) continue;
        block->is_taken = 1;
        return block->memory;
    }
    return malloc(wanted);
}

static void give_block(void *opaque, void *memory) {
    struct clinux_encoder *encoder = opaque;
    if (!memory) return;
    for (struct block *block = encoder->blocks; block < encoder->blocks + BLOCKS_MAX; block++) {
        if (block->memory != memory) continue;
        block->is_taken = 0;
        return;
    }
    free(memory);
}

static int brotli_begin(struct clinux_encoder *encoder) {
    if (!encoder->arena && !(encoder->arena = malloc(ARENA_BYTES))) return 0;
    if (encoder->state) BrotliEncoderDestroyInstance(encoder->state);
    encoder->state = BrotliEncoderCreateInstance(take_block, give_block, encoder);
    return encoder->state && BrotliEncoderSetParameter(encoder->state, BROTLI_QUALITY, encoder->is_thorough ? 5 : 2) &&
           BrotliEncoderSetParameter(encoder->state, BROTLI_WINDOW_LOG, encoder->is_thorough ? 20 : 16);
}

static struct clinux_progress brotli_run(
    void *state, enum clinux_step step, const uint8_t *input, size_t count, uint8_t *output, size_t room) {
    size_t unread = count, unused = room;
    int is_good = BrotliEncoderCompressStream(state, (int)step, &unread, &input, &unused, &output, NULL);
    int is_complete =
        step == CLINUX_FINISH ? BrotliEncoderIsFinished(state) : unread == 0 && !BrotliEncoderHasMoreOutput(state);
    return (struct clinux_progress){count - unread, room - unused, is_good ? is_complete != 0 : -1};
}

// MARK: gzip with ISA-L

// `struct isal_zstream`, followed by the working memory of level 1.
struct isal_stream {
    const uint8_t *input;
    uint32_t unread, total_read;
    uint8_t *output;
    uint32_t unused, total_written;
    void *tables;
    uint32_t level, work_size;
    uint8_t *work_start;
    uint16_t is_last, flush, wrapper, history_bits;
    // The library's private part takes 82,320 bytes in version 2.30.
    uint8_t private_state[128 << 10];
    uint8_t work[276 << 10];
};

enum { ISAL_SYNC_FLUSH = 1, ISAL_GZIP = 1 };

static void (*isal_deflate_init)(struct isal_stream *);
static int (*isal_deflate)(struct isal_stream *);

static int isal_begin(struct clinux_encoder *encoder) {
    if (!encoder->state && !(encoder->state = calloc(1, sizeof(struct isal_stream)))) return 0;
    struct isal_stream *stream = encoder->state;
    isal_deflate_init(stream);
    stream->level = 1;
    stream->work_start = stream->work;
    stream->work_size = sizeof stream->work;
    stream->wrapper = ISAL_GZIP;
    return 1;
}

static struct clinux_progress isal_run(
    struct isal_stream *stream, enum clinux_step step, const uint8_t *input, size_t count, uint8_t *output,
    size_t room) {
    stream->input = input;
    stream->unread = (uint32_t)count;
    stream->output = output;
    stream->unused = (uint32_t)room;
    stream->flush = step == CLINUX_FLUSH ? ISAL_SYNC_FLUSH : 0;
    stream->is_last = step == CLINUX_FINISH;
    int is_good = isal_deflate(stream) == 0;
    int is_complete = stream->unread == 0 && stream->unused > 0;
    return (struct clinux_progress){count - stream->unread, room - stream->unused, is_good ? is_complete : -1};
}

// MARK: gzip with zlib

// `z_stream`. zlib verifies its size.
struct zlib_stream {
    const uint8_t *input;
    unsigned unread;
    unsigned long total_read;
    uint8_t *output;
    unsigned unused;
    unsigned long total_written;
    void *message, *private_state, *allocate, *release, *opaque;
    int data_type;
    unsigned long checksum, reserved;
};

enum { ZLIB_DEFLATE = 8, ZLIB_GZIP_WINDOW = 16 + 15, ZLIB_MEMORY_LEVEL = 8 };
enum { ZLIB_SYNC_FLUSH = 2, ZLIB_FINISH = 4, ZLIB_ENDED = 1, ZLIB_NO_PROGRESS = -5 };

static int (*deflateInit2_)(struct zlib_stream *, int, int, int, int, int, const char *, int);
static int (*deflateReset)(struct zlib_stream *);
static int (*deflateEnd)(struct zlib_stream *);
static int (*deflate)(struct zlib_stream *, int);

static int zlib_begin(struct clinux_encoder *encoder) {
    if (encoder->state) return deflateReset(encoder->state) == 0;
    struct zlib_stream *stream = encoder->state = calloc(1, sizeof *stream);
    int level = encoder->is_thorough ? 6 : 1;
    return stream &&
           deflateInit2_(stream, level, ZLIB_DEFLATE, ZLIB_GZIP_WINDOW, ZLIB_MEMORY_LEVEL, 0, "1", sizeof *stream) == 0;
}

static struct clinux_progress zlib_run(
    struct zlib_stream *stream, enum clinux_step step, const uint8_t *input, size_t count, uint8_t *output,
    size_t room) {
    stream->input = input;
    stream->unread = (unsigned)count;
    stream->output = output;
    stream->unused = (unsigned)room;
    int code = deflate(stream, step == CLINUX_FINISH ? ZLIB_FINISH : step == CLINUX_FLUSH ? ZLIB_SYNC_FLUSH : 0);
    int is_good = code >= 0 || code == ZLIB_NO_PROGRESS;
    int is_complete = step == CLINUX_FINISH ? code == ZLIB_ENDED : stream->unread == 0 && stream->unused > 0;
    return (struct clinux_progress){count - stream->unread, room - stream->unused, is_good ? is_complete : -1};
}

// MARK: the interface

const char *clinux_encoder_load(enum clinux_library library) {
    static const char *const files[] = {"libzstd.so.1", "libbrotlienc.so.1", "libisal.so.2", "libz.so.1"};
    static _Thread_local char reason[256];
    void *handle = dlopen(files[library], RTLD_NOW | RTLD_LOCAL);
    int is_complete = 0;
#define FIND(name) (*(void **)&name = dlsym(handle, #name))
    if (handle) switch (library) {
        case CLINUX_ZSTD:
            is_complete = FIND(ZSTD_createCCtx) && FIND(ZSTD_freeCCtx) && FIND(ZSTD_CCtx_setParameter) &&
                          FIND(ZSTD_CCtx_reset) && FIND(ZSTD_compressStream2) && FIND(ZSTD_isError);
            break;
        case CLINUX_BROTLI:
            is_complete = FIND(BrotliEncoderCreateInstance) && FIND(BrotliEncoderDestroyInstance) &&
                          FIND(BrotliEncoderSetParameter) && FIND(BrotliEncoderCompressStream) &&
                          FIND(BrotliEncoderHasMoreOutput) && FIND(BrotliEncoderIsFinished);
            break;
        case CLINUX_ISAL: is_complete = FIND(isal_deflate_init) && FIND(isal_deflate); break;
        case CLINUX_ZLIB:
            is_complete = FIND(deflateInit2_) && FIND(deflateReset) && FIND(deflateEnd) && FIND(deflate);
            break;
        }
    if (is_complete) return NULL;
    const char *error = dlerror();
    snprintf(reason, sizeof reason, "%s", error ? error : files[library]);
    return reason;
}

struct clinux_encoder *clinux_encoder_create(enum clinux_library library) {
    struct clinux_encoder *encoder = calloc(1, sizeof *encoder);
    if (encoder) encoder->library = library;
    return encoder;
}

struct clinux_encoder *clinux_encoder_create_thorough(enum clinux_library library) {
    struct clinux_encoder *encoder = clinux_encoder_create(library);
    if (encoder) encoder->is_thorough = 1;
    return encoder;
}

void clinux_encoder_destroy(struct clinux_encoder *encoder) {
    if (encoder->state) switch (encoder->library) {
        case CLINUX_ZSTD: ZSTD_freeCCtx(encoder->state); break;
        case CLINUX_BROTLI: BrotliEncoderDestroyInstance(encoder->state); break;
        case CLINUX_ISAL: free(encoder->state); break;
        case CLINUX_ZLIB:
            deflateEnd(encoder->state);
            free(encoder->state);
            break;
        }
    free(encoder->arena);
    free(encoder);
}

int clinux_encoder_begin(struct clinux_encoder *encoder) {
    switch (encoder->library) {
    case CLINUX_ZSTD: return zstd_begin(encoder);
    case CLINUX_BROTLI: return brotli_begin(encoder);
    case CLINUX_ISAL: return isal_begin(encoder);
    default: return zlib_begin(encoder);
    }
}

struct clinux_progress clinux_encoder_run(
    struct clinux_encoder *encoder, enum clinux_step step, const uint8_t *input, size_t count, uint8_t *output,
    size_t room) {
    switch (encoder->library) {
    case CLINUX_ZSTD: return zstd_run(encoder->state, step, input, count, output, room);
    case CLINUX_BROTLI: return brotli_run(encoder->state, step, input, count, output, room);
    case CLINUX_ISAL: return isal_run(encoder->state, step, input, count, output, room);
    default: return zlib_run(encoder->state, step, input, count, output, room);
    }
}
