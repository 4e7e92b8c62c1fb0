// Library: loads OpenSSL at run time, and resolves every function that COpenSSL.h declares.
#include <dlfcn.h>
#include <stdio.h>

#include "COpenSSL.h"

struct copenssl_functions copenssl_functions;

const char *copenssl_load(const char *ssl_name, const char *crypto_name) {
    static _Thread_local char reason[256];
    void *ssl = dlopen(ssl_name, RTLD_NOW | RTLD_LOCAL);
    void *crypto = ssl ? dlopen(crypto_name, RTLD_NOW | RTLD_LOCAL) : NULL;
    if (!crypto) {
        const char *error = dlerror();
        snprintf(reason, sizeof reason, "%s", error ? error : "dlopen failed");
        return reason;
    }
    struct copenssl_functions found;
#define FIND(library, result, name, parameters, arguments)                     \
    *(void **)&found.name = dlsym(library, #name);                             \
    if (!found.name) {                                                         \
        snprintf(reason, sizeof reason, "%s has no %s", library##_name, #name); \
        return reason;                                                         \
    }
    OPENSSL_FUNCTIONS(FIND)
    copenssl_functions = found;
    copenssl_keep_blocks();
    // Otherwise exit() would free the library's tables while other threads still use them.
    OPENSSL_init_crypto(OPENSSL_INIT_NO_ATEXIT, NULL);
    return NULL;
}
