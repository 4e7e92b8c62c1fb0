// Resolver: DNS queries through the C library, with a timeout on TCP.
//
// glibc applies resolv.conf's timeout only to UDP. Over TCP it waits forever, and it has no option to change that. So a
// timer interrupts a slow lookup, and the signal handler, which runs on the same thread, sets timeouts on the resolver's
// TCP socket. The interrupted call restarts with them. A lookup that is merely slow is unaffected.
#define _GNU_SOURCE
#include "Resolver.h"

#include <arpa/nameser.h>
#include <errno.h>
#include <resolv.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

// The timeout must be shorter than the timer's interval, because each signal restarts the wait.
enum { TIMEOUT_SECONDS = 2, INTERVAL_SECONDS = 3 };

/// The resolver state of this thread's current lookup.
static _Thread_local struct __res_state *volatile watched;

static void limit_waiting(int number) {
    (void)number;
    if (!watched || !(watched->options & RES_INIT)) return;
    int saved = errno;
    struct timeval timeout = {.tv_sec = TIMEOUT_SECONDS};
    setsockopt(watched->_vcsock, SOL_SOCKET, SO_RCVTIMEO, &timeout, sizeof timeout);
    setsockopt(watched->_vcsock, SOL_SOCKET, SO_SNDTIMEO, &timeout, sizeof timeout);
    errno = saved;
}

/// Starts the timer for a lookup on this thread. Returns -1 if it can't be created.
static int watch(struct __res_state *state, timer_t *timer) {
    // SIGURG is ignored by default, and nothing else in Triad uses it.
    sigaction(SIGURG, &(struct sigaction){.sa_handler = limit_waiting, .sa_flags = SA_RESTART}, NULL);
    sigset_t signals;
    sigemptyset(&signals);
    sigaddset(&signals, SIGURG);
    pthread_sigmask(SIG_UNBLOCK, &signals, NULL);
    struct sigevent event = {.sigev_notify = SIGEV_THREAD_ID, .sigev_signo = SIGURG, ._sigev_un._tid = gettid()};
    if (timer_create(CLOCK_MONOTONIC, &event, timer) != 0) return -1;
    watched = state;
    struct timespec interval = {.tv_sec = INTERVAL_SECONDS};
    timer_settime(*timer, 0, &(struct itimerspec){interval, interval}, NULL);
    return 0;
}

static void unwatch(timer_t timer) {
    timer_delete(timer);
    watched = NULL;
}

int clinux_resolve(const char *name, const struct addrinfo *hints, bool over_tcp, struct addrinfo **found) {
    timer_t timer;
    if (watch(&_res, &timer) != 0) return EAI_AGAIN;
    unsigned long added = over_tcp ? RES_USEVC & ~_res.options : 0;
    _res.options |= added;
    int code = getaddrinfo(name, NULL, hints, found);
    // glibc reloads a changed resolv.conf only while the options are those of the file.
    _res.options &= ~added;
    unwatch(timer);
    return code;
}

/// Makes a resolver state query only this server, regardless of resolv.conf(5).
static int ask_only(struct __res_state *state, const struct sockaddr *server) {
    // IPv6 servers are stored separately, in memory that res_nclose frees only up to `nscount`.
    for (int index = 0; index < MAXNS; index++) {
        free(state->_u._ext.nsaddrs[index]);
        state->_u._ext.nsaddrs[index] = NULL;
    }
    state->nscount = 1;
    state->options = RES_INIT | RES_RECURSE | RES_USE_EDNS0;
    state->retrans = TIMEOUT_SECONDS;
    state->retry = 2;
    memset(&state->nsaddr_list[0], 0, sizeof state->nsaddr_list[0]);
    if (server->sa_family == AF_INET) {
        memcpy(&state->nsaddr_list[0], server, sizeof(struct sockaddr_in));
        return 0;
    }
    struct sockaddr_in6 *copy = malloc(sizeof *copy);
    if (!copy) return -1;
    memcpy(copy, server, sizeof *copy);
    state->_u._ext.nsaddrs[0] = copy;
    return 0;
}

int clinux_ask_name_server(const struct sockaddr *server, const char *name, int type, bool over_tcp, uint8_t *answer,
                           int size) {
    struct __res_state state;
    memset(&state, 0, sizeof state);
    if (res_ninit(&state) != 0) return -1;
    int count = -1;
    timer_t timer;
    if ((!server || ask_only(&state, server) == 0) && watch(&state, &timer) == 0) {
        if (over_tcp) state.options |= RES_USEVC;
        count = (server ? res_nquery : res_nsearch)(&state, name, ns_c_in, type, answer, size);
        unwatch(timer);
    }
    int problem = state.res_h_errno;
    res_nclose(&state);
    if (count < 0) return problem == HOST_NOT_FOUND || problem == NO_DATA ? 0 : -1;
    return count > size ? size : count;
}
