// CLinux: the few Linux calls and constants that Swift's Glibc module can't import (macros, _GNU_SOURCE
// functions, variadics). Wrappers only: no policy, no state. Every symbol starts with `clinux_`.
// This header must not define _GNU_SOURCE: it would change types that Glibc's own module exports.
#ifndef CLINUX_H
#define CLINUX_H

#include <linux/filter.h>
#include <stdint.h>
#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <sys/signalfd.h>
#include <sys/socket.h>
#include <sys/types.h>

/// accept4 with SOCK_NONBLOCK | SOCK_CLOEXEC.
int clinux_accept_nonblocking(int listener, struct sockaddr *address, socklen_t *length);

/// socket() with SOCK_NONBLOCK | SOCK_CLOEXEC added to the type.
int clinux_socket_nonblocking(int domain, int type, int protocol);

/// pipe2 with O_NONBLOCK | O_CLOEXEC.
int clinux_pipe_nonblocking(int descriptors[2]);

/// Makes a descriptor non-blocking; 0 or -1 with errno.
int clinux_set_nonblocking(int descriptor);

/// CLOCK_BOOTTIME in nanoseconds. It advances during suspend, so that leases expire then too.
uint64_t clinux_boot_nanoseconds(void);

/// CLOCK_REALTIME in milliseconds since 1970, for display only.
int64_t clinux_wall_milliseconds(void);

/// The errno of this thread, read right after a failed call.
int clinux_errno(void);

/// Raises the calling thread above the data plane: SCHED_RR if allowed, else nice -10, else nothing.
/// Returns 2, 1 or 0 accordingly.
int clinux_raise_priority(void);

/// Makes `free` return blocks of 4 MiB or more to the kernel. By default, glibc raises that threshold up to 32 MiB, and
/// then each thread's arena keeps the memory of the largest upload that it has parsed.
void clinux_return_large_blocks(void);

/// Turns transparent huge pages off for this process and its children (PR_SET_THP_DISABLE).
void clinux_disable_huge_pages(void);

/// Undoes `clinux_disable_huge_pages`, for a process that is about to run another program.
void clinux_restore_huge_pages(void);

/// The number of CPUs on which this thread may run; 0 if that is unknown.
int clinux_allowed_processors(void);

/// Sends this process `signal` when the thread that made it ends (PR_SET_PDEATHSIG).
int clinux_die_with_parent(int signal);

/// Like clinux_raise_priority, for another process such as a new child. Returns 2, 1 or 0 likewise.
int clinux_raise_process(pid_t process);

/// Pins the calling thread to one processor, counted from 0. Returns 0, or -1 with errno.
int clinux_stay_on_processor(int processor);

/// Starts a program with vfork. Its descriptors 0, 1 and 2 are the given ones, 3 is `keep` unless that is -1, and all
/// others are closed. No signal is blocked. `death_signal`, unless 0, is sent to the child when the calling thread
/// ends. `new_session` detaches it from the terminal. With `restores_huge_pages`, it doesn't inherit
/// `clinux_disable_huge_pages`. Returns the process id, or -1 with errno.
pid_t clinux_spawn(const char *path, char *const arguments[], char *const environment[], int input, int output,
                   int error, int keep, int death_signal, int new_session, int restores_huge_pages);

/// Opens the root of the cgroup hierarchy with these controllers, such as `cpu,cpuacct`, or of cgroup v2 for an empty
/// string. Works without a visible mount, and needs CAP_SYS_ADMIN. Returns a descriptor, or -1 with errno.
int clinux_open_groups(const char *controllers);

/// Reaps the orphans that a container's first process inherits. Call it once a second: it reaps a zombie only if the
/// previous call saw it too.
void clinux_reap_strays(void);

/// Raises the calling thread's priority above ordinary threads. New threads and children don't inherit it.
void clinux_precede_workers(void);

/// Closes descriptor `first` and those above in a child that posix_spawn starts; `actions` is a posix_spawn_file_actions_t.
/// 0 or an error number.
int clinux_close_from(void *actions, int first);

/// A datagram socket whose messages go to the Unix socket `path`, or to an abstract one if that begins with `@`; closed on
/// exec. -1 with errno when there is none.
int clinux_connect_unix_datagram(const char *path);

/// Lets programs that this one starts have a capability (CAP_…) that it has itself, also when not run by root: makes it
/// inheritable and ambient. 0 or -1 with errno.
int clinux_pass_on_capability(int capability);

/// Drops the calling thread's capabilities except for these (a bit for each), and makes those that remain effective. 0 or -1.
int clinux_keep_capabilities(uint64_t wanted);

/// Permanently switches from root to another user, without supplementary groups. 0 or -1.
int clinux_become_user(uid_t user, gid_t group);

/// A timer on CLOCK_BOOTTIME that kills this process (SIGKILL, also while it is stopped); 0 or -1 with errno.
int clinux_kill_timer(void **timer);

/// Sets when it fires, in CLOCK_BOOTTIME nanoseconds; 0 disarms it. 0 or -1 with errno.
int clinux_kill_timer_set(void *timer, uint64_t boot_nanoseconds);

/// The state of a network interface.
struct clinux_interface {
    int index;
    /// Set up by the administrator (IFF_UP).
    int up;
    /// The interface can send and receive: it is up and has a carrier (IFF_RUNNING; RFC 2863).
    int running;
    /// 1 when it has Ethernet addresses (ARPHRD_ETHER).
    int ethernet;
    int loopback;
    uint8_t hardware[6];
};

/// Fills `found`; 0 or -1 with errno (ENODEV: there is none of that name).
int clinux_find_interface(const char *name, struct clinux_interface *found);

/// A non-blocking netlink socket for `protocol` (NETLINK_…), subscribed to `groups` (a bit each); -1 with errno.
int clinux_netlink_socket(int protocol, uint32_t groups);
/// The port that the kernel gave a netlink socket. No other socket of its protocol has it while this one is open.
uint32_t clinux_netlink_port(int socket);

/// Sets the receive buffer size, beyond the system's limit if the process has CAP_NET_ADMIN.
void clinux_enlarge_receive_buffer(int socket, int bytes);

/// Attaches a classic BPF filter, which runs before packets use the socket's buffer; 0 or -1 with errno.
int clinux_attach_filter(int socket, const struct sock_filter *program, uint16_t length);

/// Datagrams that the kernel dropped because the filter refused them or the buffer was full, modulo 2^32; 0 when it
/// can't tell.
uint32_t clinux_socket_drops(int socket);

/// A non-blocking AF_PACKET socket that receives nothing; -1 with errno (EPERM: needs CAP_NET_RAW).
int clinux_packet_socket(void);

/// A non-blocking AF_PACKET socket that receives the whole frames of one Ethernet type (0x0806: ARP) that reach an
/// interface (0: any), also frames for other hosts; -1 with errno.
int clinux_packet_listener(int interface_index, uint16_t ethernet_type);

/// Receives an Ethernet frame and its interface index. Returns the length after any truncation, or -1 with errno.
ssize_t clinux_receive_frame(int socket, int *interface_index, void *frame, size_t length);

/// Sends a whole Ethernet frame, header included, out of an interface.
ssize_t clinux_send_frame(int socket, int interface_index, const void *frame, size_t length);

/// Names the calling thread for ps and top (15 characters at most).
void clinux_name_thread(const char *name);

/// Bytes that a connection's peer hasn't acknowledged (SIOCOUTQ); 0 when that isn't known.
int clinux_unsent_bytes(int socket);

/// The length of a listener's accept queue (TCP_INFO); -1 for a socket that isn't listening.
int clinux_waiting_clients(int listener);

// Raw system calls for the hot path. The C library's wrappers are cancellation points, which cost two atomic exchanges
// per call, and Triad never cancels threads. Each returns a count, or a negated errno.

/// recv(2) without flags.
ssize_t clinux_receive(int socket, void *bytes, size_t length);

/// send(2).
ssize_t clinux_send(int socket, const void *bytes, size_t length, int flags);

/// epoll_wait(2).
int clinux_wait(int epoll, struct epoll_event *events, int events_max, int timeout_ms);

/// splice(2) with SPLICE_F_MOVE | SPLICE_F_NONBLOCK.
ssize_t clinux_splice(int from, int to, size_t length, int more);

/// Writes to a file, or without blocking to a pipe or socket even if O_NONBLOCK isn't set. Returns a count, or -1 with
/// errno (EAGAIN if it is full). Before Linux 6.4, a write to a pipe can still block.
ssize_t clinux_write_at_once(int descriptor, const void *bytes, size_t length);

/// Whether `part` occurs in `bytes` (memmem).
int clinux_contains(const void *bytes, size_t length, const void *part, size_t part_length);

/// Requests a pipe capacity of `bytes` (F_SETPIPE_SZ). Returns the actual capacity, even if denied, or -1 with errno.
int clinux_set_pipe_size(int pipe, int bytes);

/// Enters the network namespace named by an open descriptor.
int clinux_enter_network_namespace(int descriptor);

/// Children of this thread start in the process namespace named by an open descriptor; 0 or -1 with errno.
int clinux_enter_process_namespace(int descriptor);

/// Moves the calling thread into a new network namespace; 0 or -1 with errno.
int clinux_unshare_network(void);

/// Moves the process (single-threaded only) into a new user namespace; 0 or -1 with errno.
int clinux_unshare_user(void);

/// Whether a password matches a crypt(5) hash: 1 or 0; -1 if the hash is unsupported or libcrypt is missing.
int clinux_password_matches(const char *password, const char *hash);

/// Whether this machine can check passwords against a hash: 1 or 0. With libxcrypt it computes nothing.
int clinux_password_is_supported(const char *hash);

/// The size of the terminal behind a descriptor; 0, or -1 when it is none.
int clinux_terminal_size(int descriptor, int *columns, int *rows);

typedef signed char clinux_marks __attribute__((ext_vector_type(16)));

/// One bit for each byte that isn't 0, the first byte in the lowest bit. Swift has no operation for this one instruction.
static inline unsigned short clinux_marked_bytes(clinux_marks marks) {
    typedef _Bool bits __attribute__((ext_vector_type(16)));
    return __builtin_bit_cast(unsigned short, __builtin_convertvector(marks, bits));
}

#endif
