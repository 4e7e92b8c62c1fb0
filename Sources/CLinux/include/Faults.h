// Faults: after a crash (a trap, a bad address, an abort), the process re-executes itself with the same arguments and
// PID. Unlike the rest of this module, this file has state and policy, because Swift code can't be trusted in a corrupt
// process. Sources/Node/Storage/Crashes/DESIGN.md has the reasons and the rejected alternatives.
//
// The scout (`triad scout`) exits instead, and leaves a crash report for the main process, which restarts it.
#ifndef CLINUX_FAULTS_H
#define CLINUX_FAULTS_H

#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

/// The request that a thread is handling: its request line, the frontend's index, and the client's address.
struct clinux_request {
    const void *line;
    uint32_t length;
    int32_t frontend;
    uint64_t client_high;
    uint64_t client_low;
    int is_ipv6;
};

/// The calling thread's current request. `line` is NULL if there is none.
extern __thread struct clinux_request clinux_request_in_hand;

/// Sets the calling thread's current request. After a crash, the next run reports its method, path (without the query),
/// frontend and client.
static inline void clinux_take_request(const void *line, uint32_t length, int32_t frontend, uint64_t client_high,
                                       uint64_t client_low, int is_ipv6) {
    clinux_request_in_hand = (struct clinux_request){line, length, frontend, client_high, client_low, is_ipv6};
}

/// Clears the calling thread's current request.
static inline void clinux_leave_request(void) { clinux_request_in_hand.line = NULL; }

/// Sets the calling thread's current work other than a request, by kind and name, such as "check" and "api/api_1".
void clinux_take_work(const char *kind, const char *name);
void clinux_leave_work(void);

/// The crash report of one run. Times are CLOCK_BOOTTIME in nanoseconds.
struct clinux_fault {
    uint64_t mark;
    pid_t process;
    int32_t signal;
    /// The PID that sent the signal; 0 if no other process did.
    pid_t sender;
    /// The PID passed to clinux_faults_watch; 0 for none.
    pid_t child;
    /// The PID of the child that writes the backtrace; 0 for none.
    pid_t writer;
    uint32_t frame_count;
    uint64_t began_at;
    uint64_t ended_at;
    /// The accumulated time by which recent runs were too short, in nanoseconds. Detects a crash loop.
    int64_t haste;
    /// The crash address and its callers, as offsets in the binary.
    uint64_t frames[12];
    /// The names of the process and of the crashing thread.
    char name[16];
    char thread[16];
    /// The request that the crashing thread was handling. `line` is NULL if there was none.
    struct clinux_request request;
    /// The request's method and path.
    char target[256];
    /// Other work of the crashing thread, such as "check api/api_1"; empty if unknown.
    char work[320];
};

/// Enables restart after a crash. Call it before anything else.
/// - Returns: the crash report of the previous run, or NULL if there was no crash.
const struct clinux_fault *clinux_faults_begin(void);

/// The name of the crashing thread.
static inline const char *clinux_fault_thread(const struct clinux_fault *fault) { return fault->thread; }

static inline const char *clinux_fault_target(const struct clinux_fault *fault) { return fault->target; }

static inline const char *clinux_fault_work(const struct clinux_fault *fault) { return fault->work; }

/// A stack frame as an offset in the binary. Index 0 is the crash address. Returns 0 past the last frame.
static inline uint64_t clinux_fault_frame(const struct clinux_fault *fault, uint32_t index) {
    return index < fault->frame_count ? fault->frames[index] : 0;
}

/// Disables restart after a crash, for example during shutdown.
void clinux_faults_finish(void);

/// Executes `program` with this process's original arguments, or the running binary if that fails. Returns only if both
/// fail.
void clinux_begin_anew(const char *program);

/// Records a child that the next run must terminate.
void clinux_faults_watch(pid_t child);

/// Write and read data that survives a crash. Both return the number of bytes, or -1.
ssize_t clinux_faults_write(const void *bytes, size_t length, uint32_t offset);
ssize_t clinux_faults_read(void *bytes, size_t length, uint32_t offset);

/// Creates a close-on-exec memory file for another process's crash report. Returns -1 and sets errno on failure.
int clinux_faults_file(void);

/// Makes a crash write its report to `file` and end the process. Call it first in the process that got the file.
void clinux_faults_leave(int file);

/// Reads the crash report from `file`; NULL if there was no crash. The result is valid until the next call.
const struct clinux_fault *clinux_faults_left(int file);

/// Resets a watchdog: if the process uses this many seconds of CPU time before the next call, that counts as a crash.
void clinux_faults_expect(int seconds);

#endif
