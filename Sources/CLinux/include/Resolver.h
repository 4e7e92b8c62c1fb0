// Resolver: DNS queries through the C library. They block, but give up on a silent TCP connection within five seconds.
#ifndef CLINUX_RESOLVER_H
#define CLINUX_RESOLVER_H

#include <netdb.h>
#include <stdbool.h>
#include <stdint.h>

/// getaddrinfo(3) without a service. `over_tcp` skips UDP, once an earlier call on this thread has read resolv.conf.
int clinux_resolve(const char *name, const struct addrinfo *hints, bool over_tcp, struct addrinfo **found);

/// Queries a name server for a name's records of one type (RFC 1035, 3.2.2). With NULL, it uses the system's name servers
/// and search list. Returns the length of the response (RFC 1035, 4), 0 if there are no such records, or -1 on failure.
int clinux_ask_name_server(const struct sockaddr *server, const char *name, int type, bool over_tcp, uint8_t *answer,
                           int size);

#endif
