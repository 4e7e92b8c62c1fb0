// Faults: restarts a process in place after a crash; see Faults.h. The handler `fault` runs in a corrupt process, so it
// makes only system calls and allocates nothing. If any step fails, the process dies by the original signal.
#define _GNU_SOURCE
#include "Faults.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <sched.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <sys/wait.h>
#include <time.h>
#include <ucontext.h>
#include <unistd.h>

#include "CLinux.h"

/// Offset in the memory file of the data that clinux_faults_write stores.
enum { kept_offset = 4096 };

static const uint64_t mark = 0x7472696164303031;
/// The last signal comes from the timer of clinux_faults_expect.
static const int signals[] = {SIGILL, SIGTRAP, SIGABRT, SIGBUS, SIGFPE, SIGSEGV, SIGVTALRM};
enum { signal_count = sizeof signals / sizeof *signals };

/// Crash loop limits, in nanoseconds. Each run's shortfall from `due` accumulates in `haste`. The excess over
/// `patience` delays the next run, and above `haste_max` the process exits instead of restarting.
static const int64_t due = 500000000, patience = 1500000000, haste_max = 4000000000;

__thread struct clinux_request clinux_request_in_hand;
static __thread char work_in_hand[sizeof((struct clinux_fault *)0)->work];

static int memory = -1;
static struct clinux_fault life;
static volatile int finishes;
static int usual_nice;
/// The previous handler of each signal. The Swift runtime's handler writes a backtrace.
static struct sigaction former[signal_count];
static char **arguments;
static char **environment;

extern const char __executable_start;

__attribute__((constructor)) static void remember(int count, char **values, char **variables) {
    (void)count;
    arguments = values;
    environment = variables;
}

static void fault(int number, siginfo_t *info, void *machine);

/// Installs an alternate signal stack, so that the handler can run after a stack overflow.
static void give_stack(void) {
    static char stack[64 << 10] __attribute__((aligned(16)));
    stack_t present;
    if (sigaltstack(NULL, &present) == 0 && (present.ss_flags & SS_DISABLE) != 0)
        sigaltstack(&(stack_t){.ss_sp = stack, .ss_size = sizeof stack}, NULL);
}

static void await_faults(void) {
    life.began_at = clinux_boot_nanoseconds();
    usual_nice = getpriority(PRIO_PROCESS, 0);
    give_stack();
    struct sigaction action = {.sa_sigaction = fault, .sa_flags = SA_SIGINFO | SA_ONSTACK};
    sigfillset(&action.sa_mask);
    for (int index = 0; index < signal_count; index++) sigaction(signals[index], &action, &former[index]);
}

/// Returns the memory file inherited from the previous run, or -1.
static int find_memory(struct clinux_fault *last) {
    // The parent may have left other descriptors open. F_GET_SEALS succeeds only on memory files.
    for (int descriptor = 3; descriptor < 64; descriptor++)
        if (fcntl(descriptor, F_GET_SEALS) >= 0 && pread(descriptor, last, sizeof *last, 0) == sizeof *last &&
            last->mark == mark && last->process == getpid())
            return descriptor;
    return -1;
}

const struct clinux_fault *clinux_faults_begin(void) {
    static struct clinux_fault last;
    memory = find_memory(&last);
    int returns = memory >= 0;
    if (!returns) memory = memfd_create("triad", 0);
    if (memory < 0) return NULL;
    fcntl(memory, F_SETFD, FD_CLOEXEC);
    life = (struct clinux_fault){.mark = mark, .process = getpid()};
    if (returns) {
        life.haste = last.haste;
        life.writer = last.writer;
        memcpy(life.name, last.name, sizeof life.name);
        prctl(PR_SET_NAME, life.name);
        int64_t late = last.haste - patience;
        if (late > 0) nanosleep(&(struct timespec){.tv_sec = late / 1000000000, .tv_nsec = late % 1000000000}, NULL);
    } else {
        prctl(PR_GET_NAME, life.name);
    }
    await_faults();
    return returns ? &last : NULL;
}

int clinux_faults_file(void) { return memfd_create("triad-fault", MFD_CLOEXEC); }

void clinux_faults_leave(int file) {
    memory = file;
    finishes = 1;
    life = (struct clinux_fault){.mark = mark, .process = getpid()};
    await_faults();
}

const struct clinux_fault *clinux_faults_left(int file) {
    static struct clinux_fault left;
    return pread(file, &left, sizeof left, 0) == sizeof left && left.mark == mark ? &left : NULL;
}

void clinux_faults_expect(int seconds) {
    setitimer(ITIMER_VIRTUAL, &(struct itimerval){.it_value.tv_sec = seconds}, NULL);
}

void clinux_take_work(const char *kind, const char *name) {
    snprintf(work_in_hand, sizeof work_in_hand, "%s %s", kind, name);
}

void clinux_leave_work(void) { work_in_hand[0] = 0; }

void clinux_faults_finish(void) { finishes = 1; }

void clinux_faults_watch(pid_t child) { life.child = child; }

ssize_t clinux_faults_write(const void *bytes, size_t length, uint32_t offset) {
    return pwrite(memory, bytes, length, kept_offset + (off_t)offset);
}

ssize_t clinux_faults_read(void *bytes, size_t length, uint32_t offset) {
    return pread(memory, bytes, length, kept_offset + (off_t)offset);
}

/// Copies through the kernel, so that an invalid address fails instead of crashing.
static int copy(void *to, uintptr_t from, size_t length) {
    return pwrite(memory, (const void *)from, length, 0) == (ssize_t)length && pread(memory, to, length, 0) == (ssize_t)length;
}

/// Records only the method and the path, because a query string may contain secrets.
static void note_request(void) {
    life.request = clinux_request_in_hand;
    size_t length = life.request.length < sizeof life.target ? life.request.length : sizeof life.target - 1;
    if (!life.request.line || !copy(life.target, (uintptr_t)life.request.line, length)) return;
    int spaces = 0;
    size_t end = 0;
    for (; end < length; end++) {
        char byte = life.target[end];
        if (byte == '?' || (byte >= 0 && byte < ' ') || (byte == ' ' && spaces++ == 1)) break;
    }
    memset(life.target + end, 0, sizeof life.target - end);
}

/// Walks the frame pointers. Each Swift or C frame starts with the caller's frame pointer and the return address.
static void note_frames(const ucontext_t *machine) {
#if defined(__x86_64__)
    uintptr_t at = (uintptr_t)machine->uc_mcontext.gregs[REG_RIP], frame = (uintptr_t)machine->uc_mcontext.gregs[REG_RBP];
#elif defined(__aarch64__)
    uintptr_t at = machine->uc_mcontext.pc, frame = machine->uc_mcontext.regs[29];
#else
    uintptr_t at = 0, frame = 0;
#endif
    uintptr_t next[2];
    while (life.frame_count < sizeof life.frames / sizeof *life.frames) {
        life.frames[life.frame_count++] = at - (uintptr_t)&__executable_start;
        if (frame == 0 || frame % sizeof frame != 0 || !copy(next, frame, sizeof next) || next[0] <= frame) return;
        frame = next[0];
        at = next[1];
    }
}

/// Overwrites the command line, so that ps and pgrep don't show the backtrace writer as a node.
static void rename_process(const char *name) {
    char *end = arguments[0];
    for (char **argument = arguments; *argument; argument++) end = *argument + strlen(*argument);
    size_t room = (size_t)(end - arguments[0]);
    memset(arguments[0], 0, room);
    memcpy(arguments[0], name, strlen(name) < room ? strlen(name) : room);
}

static void end_by(int number) {
    signal(number, SIG_DFL);
    sigset_t only;
    sigemptyset(&only);
    sigaddset(&only, number);
    sigprocmask(SIG_UNBLOCK, &only, NULL);
    kill(getpid(), number);
    // PID 1 of a container isn't killed by its own signals.
    _exit(128 + number);
}

/// Forks a child that writes the backtrace, which takes seconds, and then dies by the signal, with a core dump if
/// enabled. Only one such child runs at a time. Returns once the child has closed the inherited descriptors.
static void leave_copy(const struct sigaction *writer, int number, siginfo_t *info, void *machine) {
    int closed[2];
    struct rlimit core;
    int writes = (writer->sa_flags & SA_SIGINFO) != 0;
    if (!writes && (getrlimit(RLIMIT_CORE, &core) != 0 || core.rlim_cur == 0)) return;
    if (life.writer > 0 && waitpid(life.writer, NULL, WNOHANG) == 0) return;
    if (pipe2(closed, O_CLOEXEC) != 0) return;
    life.writer = _Fork();
    if (life.writer != 0) {
        close(closed[1]);
        struct pollfd end = {.fd = closed[0]};
        // A child that gets no CPU time would keep the ports and the data directory locked for the next run.
        if (poll(&end, 1, 500) == 0 && life.writer > 0) {
            kill(life.writer, SIGKILL);
            poll(&end, 1, 500);
        }
        close(closed[0]);
        return;
    }
    // The child detaches from the terminal, lowers its priority, and buffers its output so that log lines don't
    // interleave.
    enum { open_end = 3, log = 4, text = 2 };
    setsid();
    rename_process("backtrace");
    dup2(open("/dev/null", O_RDONLY), 0);
    dup2(closed[1], open_end);
    dup2(2, log);
    if (syscall(SYS_close_range, log + 1u, ~0u, 0u) != 0) _exit(1);
    close(open_end);
    dup2(memfd_create("backtrace", 0), text);
    dup2(text, 1);
    sched_setscheduler(0, SCHED_OTHER, &(struct sched_param){0});
    setpriority(PRIO_PROCESS, 0, 10);
    for (int index = 0; index < signal_count; index++) sigaction(signals[index], &former[index], NULL);
    sigset_t none;
    sigemptyset(&none);
    sigprocmask(SIG_SETMASK, &none, NULL);
    if (writes) writer->sa_sigaction(number, info, machine);
    char piece[4096];
    lseek(text, 0, SEEK_SET);
    for (ssize_t count; (count = read(text, piece, sizeof piece)) > 0;)
        if (write(log, piece, (size_t)count) < 0) break;
    end_by(number);
}

/// Resets the scheduling priority and the switch for huge pages, and executes the program. Returns only on failure.
static void become(const char *program) {
    // Without CAP_SYS_NICE, SCHED_RESET_ON_FORK can't be cleared.
    struct sched_param ordinary = {0};
    if (sched_setscheduler(0, SCHED_OTHER, &ordinary) != 0)
        sched_setscheduler(0, SCHED_OTHER | SCHED_RESET_ON_FORK, &ordinary);
    setpriority(PRIO_PROCESS, 0, usual_nice);
    clinux_restore_huge_pages();
    execve(program, arguments, environment);
}

static void start_again(const ucontext_t *machine) {
    // Restore the signal mask. Blocked signals that arrived meanwhile stay pending for the next run.
    sigprocmask(SIG_SETMASK, &machine->uc_sigmask, NULL);
    fcntl(memory, F_SETFD, 0);
    become("/proc/self/exe");
}

void clinux_begin_anew(const char *program) {
    become(program);
    // Fall back to the running binary, which the kernel keeps even if its file was deleted.
    become("/proc/self/exe");
}

static void fault(int number, siginfo_t *info, void *machine) {
    static int taken;
    // Other threads that crash wait here until the exec or exit.
    while (__atomic_exchange_n(&taken, 1, __ATOMIC_SEQ_CST) != 0) pause();
    life.ended_at = clinux_boot_nanoseconds();
    life.signal = number;
    // A sender outside this container has PID 0.
    int isSent = info->si_code <= 0 && info->si_pid != getpid();
    life.sender = isSent ? info->si_pid : 0;
    life.haste += due - (int64_t)(life.ended_at - life.began_at);
    if (life.haste < 0) life.haste = 0;
    prctl(PR_GET_NAME, life.thread);
    note_frames(machine);
    note_request();
    memcpy(life.work, work_in_hand, sizeof life.work);
    for (int index = 0; index < signal_count; index++)
        if (signals[index] == number) leave_copy(&former[index], number, info, machine);
    // A watchdog that sends SIGABRT expects the process to exit.
    int isToEnd = finishes || life.haste > haste_max || (number == SIGABRT && isSent);
    int isNoted = pwrite(memory, &life, sizeof life, 0) == sizeof life;
    if (isNoted && !isToEnd) start_again(machine);
    end_by(number);
}
