// ThreadMemory: per-thread scratch memory for calls into OpenSSL: a ciphertext buffer, and a cache of blocks for
// OpenSSL's buffers.
//
// With SSL_MODE_RELEASE_BUFFERS a connection has a buffer only while it holds part of a record, so each read and write
// allocates and frees 17 KB. malloc has no fast path for that size; a short free list per thread provides one.
#include <malloc.h>
#include <pthread.h>
#include <stdlib.h>

#include "COpenSSL.h"

enum {
    // Allocations in this size range are taken to be record buffers.
    RECORD_BYTES_MIN = 16 << 10,
    BLOCK_BYTES = 18 << 10,
    // Blocks are aligned to this, so that `give` can rule out most other allocations by their address.
    BLOCK_ALIGNMENT = 512,
    // More than one call needs at once.
    KEPT_MAX = 4,
    // Holds the records of one send (`TLSLimits.sendBytesMax`), or the longest handshake flight, with a certificate
    // chain.
    OUTPUT_BYTES = 256 << 10,
};

struct thread_memory {
    struct copenssl_output output;
    int kept;
    void *blocks[KEPT_MAX];
};

static _Thread_local struct thread_memory *memory;
static pthread_key_t at_end;
static pthread_once_t once = PTHREAD_ONCE_INIT;

static void release_all(void *pointer) {
    struct thread_memory *ending = pointer;
    // OpenSSL may still free memory on this thread afterwards.
    memory = NULL;
    while (ending->kept > 0) free(ending->blocks[--ending->kept]);
    free(ending->output.bytes);
    free(ending);
}

static void make_key(void) { pthread_key_create(&at_end, release_all); }

struct copenssl_output *copenssl_thread_output(void) {
    if (memory) return &memory->output;
    pthread_once(&once, make_key);
    struct thread_memory *made = calloc(1, sizeof *made);
    if (!made) return NULL;
    made->output.bytes = malloc(OUTPUT_BYTES);
    made->output.capacity = OUTPUT_BYTES;
    if (!made->output.bytes || pthread_setspecific(at_end, made) != 0) {
        free(made->output.bytes);
        free(made);
        return NULL;
    }
    memory = made;
    return &memory->output;
}

static void *take(size_t size, const char *file, int line) {
    (void)file, (void)line;
    if (size <= RECORD_BYTES_MIN || size > BLOCK_BYTES) return malloc(size);
    if (memory && memory->kept > 0) return memory->blocks[--memory->kept];
    return aligned_alloc(BLOCK_ALIGNMENT, BLOCK_BYTES);
}

static void give(void *block, const char *file, int line) {
    (void)file, (void)line;
    if (!block) return;
    if ((uintptr_t)block % BLOCK_ALIGNMENT == 0 && memory && memory->kept < KEPT_MAX) {
        // malloc may round the size up slightly.
        size_t size = malloc_usable_size(block);
        if (size >= BLOCK_BYTES && size < BLOCK_BYTES + BLOCK_ALIGNMENT) {
            memory->blocks[memory->kept++] = block;
            return;
        }
    }
    free(block);
}

static void *resize(void *block, size_t size, const char *file, int line) {
    (void)file, (void)line;
    return realloc(block, size);
}

void copenssl_keep_blocks(void) {
    // This fails if the process has already used OpenSSL, which then keeps its default allocator.
    CRYPTO_set_mem_functions(take, resize, give);
}
