// A stand-in for OpenSSL 4 in FIPS mode: the system's library under another name, without X25519.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <string.h>

enum { SSL_CTRL_SET_GROUPS_LIST = 92 };

long SSL_CTX_ctrl(void *context, int command, long number, void *pointer) {
    if (command == SSL_CTRL_SET_GROUPS_LIST && strstr(pointer, "X25519")) return 0;
    long (*real)(void *, int, long, void *) = dlsym(RTLD_NEXT, "SSL_CTX_ctrl");
    return real(context, command, number, pointer);
}

void *EVP_PKEY_new_raw_private_key(void) { return NULL; }

void *EVP_PKEY_new_raw_public_key(void) { return NULL; }
