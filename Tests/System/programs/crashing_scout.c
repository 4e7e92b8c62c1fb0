// Preloaded into a node, crashes its scout in the middle of a task. A file in the directory $CRASHES names the trigger: a port
// that the scout connects to, or a host name that it resolves.
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <dlfcn.h>
#include <netdb.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

static int is_scout;

__attribute__((constructor)) static void identify(int count, char **arguments) {
    is_scout = count > 1 && strcmp(arguments[1], "scout") == 0;
}

static void crash_if_listed(const char *trigger) {
    char path[4096];
    snprintf(path, sizeof path, "%s/%s", getenv("CRASHES"), trigger);
    if (is_scout && access(path, F_OK) == 0) __builtin_trap();
}

int connect(int descriptor, const struct sockaddr *address, socklen_t length) {
    if (address->sa_family == AF_INET) {
        char port[8];
        snprintf(port, sizeof port, "%d", ntohs(((const struct sockaddr_in *)address)->sin_port));
        crash_if_listed(port);
    }
    int (*real)(int, const struct sockaddr *, socklen_t) = dlsym(RTLD_NEXT, "connect");
    return real(descriptor, address, length);
}

int getaddrinfo(const char *name, const char *service, const struct addrinfo *hints, struct addrinfo **found) {
    if (name) crash_if_listed(name);
    int (*real)(const char *, const char *, const struct addrinfo *, struct addrinfo **) = dlsym(RTLD_NEXT, "getaddrinfo");
    return real(name, service, hints, found);
}
