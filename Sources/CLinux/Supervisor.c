// Supervisor: the process between the scout and a check's command. It is written in C because it is a fork without exec.
#define _GNU_SOURCE
#include "Supervisor.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <poll.h>
#include <signal.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/signalfd.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/timerfd.h>
#include <sys/wait.h>
#include <unistd.h>

#include "CLinux.h"

// From <linux/landlock.h>, which older build machines lack. The system calls have these numbers on all architectures.
enum { landlock_create_ruleset = 444, landlock_add_rule = 445, landlock_restrict_self = 446 };
enum { landlock_query_version = 1, landlock_path_beneath = 1, landlock_read_file = 1 << 2 };
struct __attribute__((packed)) landlock_rule {
    uint64_t access;
    int32_t descriptor;
};

enum { report_descriptor = 3, output_bytes = 1024 };

struct report {
    unsigned char kind, value;
    char output[output_bytes];
};

int clinux_has_landlock(void) { return syscall(landlock_create_ruleset, NULL, 0, landlock_query_version) > 0; }

/// Landlock can only allow. So this allows `path` if nothing in it is hidden, and otherwise does the same for each of its entries.
/// `path` has room for PATH_MAX bytes, and is empty for the root.
static void allow_reading(int rules, char *path, char *const hidden[]) {
    size_t length = strlen(path);
    int has_hidden = 0;
    for (char *const *secret = hidden; *secret; secret++) {
        if (strcmp(*secret, path) == 0) return;
        if (strncmp(*secret, path, length) == 0 && (*secret)[length] == '/') has_hidden = 1;
    }
    DIR *directory = has_hidden ? opendir(length ? path : "/") : NULL;
    if (!directory) {
        struct landlock_rule rule = {landlock_read_file, open(length ? path : "/", O_PATH | O_NOFOLLOW)};
        syscall(landlock_add_rule, rules, landlock_path_beneath, &rule, 0);
        close(rule.descriptor);
        return;
    }
    for (struct dirent *entry; (entry = readdir(directory));) {
        if (entry->d_type == DT_LNK || strcmp(entry->d_name, ".") == 0 || strcmp(entry->d_name, "..") == 0) continue;
        if ((size_t)snprintf(path + length, PATH_MAX - length, "/%s", entry->d_name) < PATH_MAX - length)
            allow_reading(rules, path, hidden);
    }
    closedir(directory);
}

/// Returns the command's process id, or -1 with errno.
static pid_t start(char *const arguments[], char *const environment[], char *const hidden[], int output) {
    // Without no_new_privs, root would regain all capabilities at exec.
    if (clinux_keep_capabilities(0) != 0 || prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) != 0) return -1;
    uint64_t restricted = landlock_read_file;
    int rules = (int)syscall(landlock_create_ruleset, &restricted, sizeof restricted, 0);
    char path[PATH_MAX] = "";
    if (rules >= 0) allow_reading(rules, path, hidden);
    int null = open("/dev/null", O_RDONLY | O_CLOEXEC);
    // The child shares this process's memory until exec.
    volatile int error = 0;
    pid_t child = vfork();
    if (child == 0) {
        sigset_t none;
        sigemptyset(&none);
        signal(SIGPIPE, SIG_DFL);
        sigprocmask(SIG_SETMASK, &none, NULL);
        setsid();
        prctl(PR_SET_PDEATHSIG, SIGKILL);
        // The Landlock domain also keeps the command out of the memory and the environment of Triad's processes.
        if (dup2(null, 0) >= 0 && dup2(output, 1) >= 0 && dup2(output, 2) >= 0 &&
            (rules < 0 || syscall(landlock_restrict_self, rules, 0) == 0))
            execve(arguments[0], arguments, environment);
        error = errno;
        _exit(127);
    }
    return error ? (errno = error, -1) : child;
}

/// Appends one read to the output's tail. Returns what read returned.
static ssize_t read_output(int output, struct report *report, size_t *count) {
    char buffer[output_bytes + 4096];
    ssize_t more = read(output, buffer + *count, sizeof buffer - *count);
    if (more <= 0) return more;
    memcpy(buffer, report->output, *count);
    size_t all = *count + (size_t)more;
    *count = all < output_bytes ? all : output_bytes;
    memcpy(report->output, buffer + all - *count, *count);
    return more;
}

/// Orphans become children of this process, so repeating this ends all descendants, also those in sessions of their own.
static void kill_children(void) {
    for (int killed = 1; killed;) {
        FILE *children = fopen("/proc/thread-self/children", "r");
        if (!children) return;
        killed = 0;
        for (int child; fscanf(children, "%d", &child) == 1;)
            if (kill(child, SIGKILL) == 0 && waitpid(child, NULL, 0) == child) killed = 1;
        fclose(children);
    }
}

/// Fills in the report, and returns the length of its output.
static size_t supervise(char *const arguments[], char *const environment[], char *const hidden[], int timeout_ms,
                        struct report *report) {
    sigset_t exits;
    sigemptyset(&exits);
    sigaddset(&exits, SIGCHLD);
    sigprocmask(SIG_BLOCK, &exits, NULL);
    prctl(PR_SET_CHILD_SUBREAPER, 1);
    struct itimerspec limit = {.it_value = {timeout_ms / 1000, timeout_ms % 1000 * 1000000L}};
    int output[2], signals = signalfd(-1, &exits, SFD_CLOEXEC | SFD_NONBLOCK), timer = timerfd_create(CLOCK_MONOTONIC, TFD_CLOEXEC);
    int is_ready = signals >= 0 && timer >= 0 && timerfd_settime(timer, 0, &limit, NULL) == 0 && pipe2(output, O_CLOEXEC) == 0;
    pid_t command = is_ready ? start(arguments, environment, hidden, output[1]) : -1;
    if (command < 0) {
        *report = (struct report){.kind = clinux_command_not_started, .value = (unsigned char)errno};
        while (wait(NULL) > 0) continue;
        return 0;
    }
    fcntl(output[0], F_SETFL, O_NONBLOCK);
    struct pollfd watched[] = {{timer, POLLIN, 0}, {report_descriptor, POLLIN, 0}, {signals, POLLIN, 0}, {output[0], POLLIN, 0}};
    size_t count = 0;
    // The command stays a zombie until its process group is killed, so that its number can't be reused.
    siginfo_t end = {0};
    while (end.si_pid == 0 && !watched[0].revents && !watched[1].revents) {
        poll(watched, 4, -1);
        struct signalfd_siginfo ignored;
        while (read(signals, &ignored, sizeof ignored) > 0) continue;
        read_output(output[0], report, &count);
        waitid(P_PID, (id_t)command, &end, WEXITED | WNOHANG | WNOWAIT);
    }
    kill(-command, SIGKILL);
    waitpid(command, NULL, 0);
    kill_children();
    // A pipe holds at most 16 such reads.
    for (int turn = 0; turn < 16 && read_output(output[0], report, &count) > 0; turn++) continue;
    report->kind = end.si_pid == 0 ? clinux_command_timed_out : end.si_code == CLD_EXITED ? clinux_command_exited : clinux_command_signalled;
    report->value = (unsigned char)end.si_status;
    return count;
}

pid_t clinux_supervise(char *const arguments[], char *const environment[], char *const hidden[], int timeout_ms, int socket) {
    pid_t supervisor = fork();
    if (supervisor != 0) return supervisor;
    clinux_name_thread("triad-check");
    clinux_restore_huge_pages();
    // A signal to the node's process group must not end this process before it has cleaned up.
    setsid();
    // Keep only the report's socket, so that the scout's peers notice when the scout closes a connection or ends.
    if (dup2(socket, report_descriptor) < 0) _exit(1);
    fcntl(report_descriptor, F_SETFD, FD_CLOEXEC);
    dup2(STDERR_FILENO, STDIN_FILENO);
    if (syscall(SYS_close_range, report_descriptor + 1, ~0u, 0u) != 0)
        for (int descriptor = report_descriptor + 1; descriptor < 1024; descriptor++) close(descriptor);
    struct report report;
    size_t count = supervise(arguments, environment, hidden, timeout_ms, &report);
    send(report_descriptor, &report, sizeof report - output_bytes + count, MSG_NOSIGNAL);
    _exit(0);
}
