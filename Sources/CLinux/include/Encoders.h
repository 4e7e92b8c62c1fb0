// Encoders: one streaming interface to the system's compression libraries, which are loaded at run time.
#pragma once
#include <stddef.h>
#include <stdint.h>

enum clinux_library { CLINUX_ZSTD, CLINUX_BROTLI, CLINUX_ISAL, CLINUX_ZLIB };

enum clinux_step {
    /// Consume the input. The library may hold back output.
    CLINUX_WRITE,
    /// Also emit everything that a decoder needs to reproduce the input so far.
    CLINUX_FLUSH,
    /// Also end the stream.
    CLINUX_FINISH,
};

/// The result of one call of `clinux_encoder_run`.
struct clinux_progress {
    size_t consumed, produced;
    /// 1: the step is complete. 0: repeat it with the rest of the input and more room. -1: the library failed.
    int state;
};

/// Loads a library. Returns NULL, or an error message that is valid until the thread's next call. Call it only once for
/// each library, and before creating its encoders.
const char *clinux_encoder_load(enum clinux_library library);

/// Returns NULL if memory is short. An encoder belongs to one thread at a time.
struct clinux_encoder *clinux_encoder_create(enum clinux_library library);
/// The same for content that is compressed once: smaller output for more time and memory. ISA-L has only one level.
struct clinux_encoder *clinux_encoder_create_thorough(enum clinux_library library);
void clinux_encoder_destroy(struct clinux_encoder *encoder);

/// Abandons the previous stream and begins a new one in the same memory. Returns 0 if the library failed.
int clinux_encoder_begin(struct clinux_encoder *encoder);

/// Both sizes must be below 4 GiB. The encoder keeps no pointer to the input or the output.
struct clinux_progress clinux_encoder_run(
    struct clinux_encoder *encoder, enum clinux_step step, const uint8_t *input, size_t count, uint8_t *output,
    size_t room);
