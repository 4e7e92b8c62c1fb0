// COpenSSL: the part of OpenSSL 3 and 4 that Triad uses, declared without OpenSSL's headers and loaded at run time.
//
// Each function has the name, arguments and meaning of the one in OpenSSL's manual (`man SSL_read`), and calls it
// through a table that `copenssl_load` must fill in first. Triad's own additions start with `copenssl_`. All types are
// opaque, so nothing depends on structure layouts, and one binary runs with 3.0 and later.
// A test includes this file together with OpenSSL's headers: the compiler then refuses a prototype that differs.
#ifndef COPENSSL_H
#define COPENSSL_H

#include <stddef.h>
#include <stdint.h>
#include <time.h>

typedef struct ssl_st SSL;
typedef struct ssl_ctx_st SSL_CTX;
typedef struct ssl_method_st SSL_METHOD;
typedef struct ssl_session_st SSL_SESSION;
typedef struct ssl_cipher_st SSL_CIPHER;
typedef struct ossl_lib_ctx_st OSSL_LIB_CTX;
typedef struct bio_st BIO;
typedef struct bio_method_st BIO_METHOD;
typedef struct x509_st X509;
typedef struct X509_crl_st X509_CRL;
typedef struct x509_revoked_st X509_REVOKED;
typedef struct X509_extension_st X509_EXTENSION;
typedef struct CMS_ContentInfo_st CMS_ContentInfo;
typedef struct PKCS12_st PKCS12;
typedef struct X509_name_st X509_NAME;
typedef struct X509_name_entry_st X509_NAME_ENTRY;
typedef struct x509_store_st X509_STORE;
typedef struct x509_store_ctx_st X509_STORE_CTX;
typedef struct X509_VERIFY_PARAM_st X509_VERIFY_PARAM;
typedef struct evp_pkey_st EVP_PKEY;
typedef struct evp_pkey_ctx_st EVP_PKEY_CTX;
typedef struct pkcs8_priv_key_info_st PKCS8_PRIV_KEY_INFO;
typedef struct evp_md_st EVP_MD;
typedef struct evp_md_ctx_st EVP_MD_CTX;
typedef struct evp_cipher_st EVP_CIPHER;
typedef struct evp_cipher_ctx_st EVP_CIPHER_CTX;
typedef struct evp_mac_ctx_st EVP_MAC_CTX;
typedef struct engine_st ENGINE;
typedef struct ossl_param_st OSSL_PARAM;
typedef struct ossl_param_bld_st OSSL_PARAM_BLD;
typedef struct ossl_init_settings_st OPENSSL_INIT_SETTINGS;
typedef struct asn1_string_st ASN1_STRING;
typedef struct asn1_string_st ASN1_TIME;
typedef struct stack_st OPENSSL_STACK;
typedef struct stack_st_X509 X509_STACK;
typedef struct stack_st_X509_CRL X509_CRL_STACK;
typedef struct GENERAL_NAME_st GENERAL_NAME;
typedef struct stack_st_GENERAL_NAME GENERAL_NAMES;

// F(library, result, name, parameters, arguments)
#define OPENSSL_FUNCTIONS(F) \
    /* Contexts: settings shared by many connections. */ \
    F(ssl, const SSL_METHOD *, TLS_server_method, (void), ()) \
    F(ssl, const SSL_METHOD *, TLS_client_method, (void), ()) \
    F(ssl, SSL_CTX *, SSL_CTX_new, (const SSL_METHOD *method), (method)) \
    F(ssl, void, SSL_CTX_free, (SSL_CTX *context), (context)) \
    F(ssl, long, SSL_CTX_ctrl, (SSL_CTX *context, int command, long number, void *pointer), \
      (context, command, number, pointer)) \
    F(ssl, long, SSL_CTX_callback_ctrl, (SSL_CTX *context, int command, void (*callback)(void)), \
      (context, command, callback)) \
    F(ssl, uint64_t, SSL_CTX_set_options, (SSL_CTX *context, uint64_t options), (context, options)) \
    F(ssl, int, SSL_CTX_set_cipher_list, (SSL_CTX *context, const char *ciphers), (context, ciphers)) \
    F(ssl, OPENSSL_STACK *, SSL_CTX_get_ciphers, (const SSL_CTX *context), (context)) \
    F(ssl, int, SSL_CTX_set_ciphersuites, (SSL_CTX *context, const char *suites), (context, suites)) \
    F(ssl, int, SSL_set_alpn_protos, (SSL *ssl, const unsigned char *names, unsigned int length), \
      (ssl, names, length)) \
    F(ssl, void, SSL_CTX_set_alpn_select_cb, \
      (SSL_CTX *context, \
       int (*select)(SSL *ssl, const unsigned char **chosen, unsigned char *chosen_length, const unsigned char *offered, \
                     unsigned int offered_length, void *argument), \
       void *argument), \
      (context, select, argument)) \
    F(ssl, void, SSL_CTX_set_cert_cb, (SSL_CTX *context, int (*choose)(SSL *ssl, void *argument), void *argument), \
      (context, choose, argument)) \
    F(ssl, void, SSL_CTX_set_client_hello_cb, \
      (SSL_CTX *context, int (*look)(SSL *ssl, int *alert, void *argument), void *argument), (context, look, argument)) \
    F(ssl, int, SSL_client_hello_get0_ext, \
      (SSL *ssl, unsigned int kind, const unsigned char **bytes, size_t *length), (ssl, kind, bytes, length)) \
    F(ssl, void, SSL_CTX_set_info_callback, (SSL_CTX *context, void (*tell)(const SSL *ssl, int where, int value)), \
      (context, tell)) \
    F(ssl, int, SSL_CTX_set_tlsext_ticket_key_evp_cb, \
      (SSL_CTX *context, int (*prepare)(SSL *ssl, unsigned char *name, unsigned char *iv, EVP_CIPHER_CTX *cipher, \
                                        EVP_MAC_CTX *mac, int encrypts)), \
      (context, prepare)) \
    F(ssl, int, SSL_CTX_set_num_tickets, (SSL_CTX *context, size_t count), (context, count)) \
    F(ssl, int, SSL_CTX_set_session_id_context, (SSL_CTX *context, const unsigned char *bytes, unsigned int length), \
      (context, bytes, length)) \
    F(ssl, long, SSL_CTX_set_timeout, (SSL_CTX *context, long seconds), (context, seconds)) \
    F(ssl, void, SSL_CTX_sess_set_new_cb, (SSL_CTX *context, int (*keep)(SSL *ssl, SSL_SESSION *session)), \
      (context, keep)) \
    F(ssl, void, SSL_CTX_set_verify, (SSL_CTX *context, int mode, int (*judge)(int is_good, X509_STORE_CTX *chain)), \
      (context, mode, judge)) \
    F(ssl, int, SSL_CTX_set_default_verify_file, (SSL_CTX *context), (context)) \
    F(ssl, int, SSL_CTX_set_default_verify_dir, (SSL_CTX *context), (context)) \
    F(ssl, X509_STORE *, SSL_CTX_get_cert_store, (const SSL_CTX *context), (context)) \
    F(ssl, void, SSL_CTX_set1_cert_store, (SSL_CTX *context, X509_STORE *store), (context, store)) \
    F(ssl, X509_VERIFY_PARAM *, SSL_get0_param, (SSL *ssl), (ssl)) \
    F(ssl, int, SSL_CTX_add_client_CA, (SSL_CTX *context, X509 *authority), (context, authority)) \
    F(ssl, int, SSL_CTX_use_cert_and_key, \
      (SSL_CTX *context, X509 *certificate, EVP_PKEY *key, X509_STACK *chain, int replaces), \
      (context, certificate, key, chain, replaces)) \
    /* One connection. */ \
    F(ssl, SSL *, SSL_new, (SSL_CTX *context), (context)) \
    F(ssl, void, SSL_free, (SSL *ssl), (ssl)) \
    F(ssl, long, SSL_ctrl, (SSL *ssl, int command, long number, void *pointer), (ssl, command, number, pointer)) \
    F(ssl, void, SSL_set_bio, (SSL *ssl, BIO *reading, BIO *writing), (ssl, reading, writing)) \
    F(ssl, BIO *, SSL_get_rbio, (const SSL *ssl), (ssl)) \
    F(ssl, void, SSL_set_accept_state, (SSL *ssl), (ssl)) \
    F(ssl, void, SSL_set_connect_state, (SSL *ssl), (ssl)) \
    F(ssl, void, SSL_certs_clear, (SSL *ssl), (ssl)) \
    F(ssl, int, SSL_use_cert_and_key, \
      (SSL *ssl, X509 *certificate, EVP_PKEY *key, X509_STACK *chain, int replaces), \
      (ssl, certificate, key, chain, replaces)) \
    F(ssl, int, SSL_do_handshake, (SSL *ssl), (ssl)) \
    F(ssl, int, SSL_read, (SSL *ssl, void *bytes, int length), (ssl, bytes, length)) \
    F(ssl, int, SSL_write, (SSL *ssl, const void *bytes, int length), (ssl, bytes, length)) \
    F(ssl, int, SSL_has_pending, (const SSL *ssl), (ssl)) \
    F(ssl, int, SSL_get_error, (const SSL *ssl, int result), (ssl, result)) \
    F(ssl, int, SSL_shutdown, (SSL *ssl), (ssl)) \
    F(ssl, void, SSL_set_shutdown, (SSL *ssl, int mode), (ssl, mode)) \
    F(ssl, int, SSL_key_update, (SSL *ssl, int kind), (ssl, kind)) \
    F(ssl, int, SSL_version, (const SSL *ssl), (ssl)) \
    F(ssl, int, SSL_session_reused, (const SSL *ssl), (ssl)) \
    F(ssl, SSL_SESSION *, SSL_get1_session, (SSL *ssl), (ssl)) \
    F(ssl, int, SSL_set_session, (SSL *ssl, SSL_SESSION *session), (ssl, session)) \
    F(ssl, int, SSL_SESSION_is_resumable, (const SSL_SESSION *session), (session)) \
    F(ssl, void, SSL_SESSION_free, (SSL_SESSION *session), (session)) \
    F(ssl, const SSL_CIPHER *, SSL_get_current_cipher, (const SSL *ssl), (ssl)) \
    F(ssl, const char *, SSL_CIPHER_get_name, (const SSL_CIPHER *cipher), (cipher)) \
    F(ssl, uint16_t, SSL_CIPHER_get_protocol_id, (const SSL_CIPHER *cipher), (cipher)) \
    F(ssl, const char *, SSL_get_servername, (const SSL *ssl, int kind), (ssl, kind)) \
    F(ssl, void, SSL_get0_alpn_selected, (const SSL *ssl, const unsigned char **name, unsigned int *length), \
      (ssl, name, length)) \
    F(ssl, X509 *, SSL_get1_peer_certificate, (const SSL *ssl), (ssl)) \
    F(ssl, X509_STACK *, SSL_get_peer_cert_chain, (const SSL *ssl), (ssl)) \
    F(ssl, long, SSL_get_verify_result, (const SSL *ssl), (ssl)) \
    /* Errors of this thread. */ \
    F(crypto, void, ERR_clear_error, (void), ()) \
    F(crypto, unsigned long, ERR_peek_error, (void), ()) \
    F(crypto, const char *, ERR_reason_error_string, (unsigned long code), (code)) \
    /* I/O (BIO). */ \
    F(crypto, int, BIO_get_new_index, (void), ()) \
    F(crypto, BIO_METHOD *, BIO_meth_new, (int type, const char *name), (type, name)) \
    F(crypto, int, BIO_meth_set_read, (BIO_METHOD *method, int (*read)(BIO *bio, char *bytes, int length)), \
      (method, read)) \
    F(crypto, int, BIO_meth_set_write, (BIO_METHOD *method, int (*write)(BIO *bio, const char *bytes, int length)), \
      (method, write)) \
    F(crypto, int, BIO_meth_set_ctrl, \
      (BIO_METHOD *method, long (*control)(BIO *bio, int command, long number, void *pointer)), (method, control)) \
    F(crypto, BIO *, BIO_new, (const BIO_METHOD *method), (method)) \
    F(crypto, int, BIO_free, (BIO *bio), (bio)) \
    F(crypto, void, BIO_set_data, (BIO *bio, void *data), (bio, data)) \
    F(crypto, void *, BIO_get_data, (BIO *bio), (bio)) \
    F(crypto, void, BIO_set_init, (BIO *bio, int is_ready), (bio, is_ready)) \
    F(crypto, void, BIO_set_flags, (BIO *bio, int flags), (bio, flags)) \
    F(crypto, void, BIO_clear_flags, (BIO *bio, int flags), (bio, flags)) \
    F(crypto, const BIO_METHOD *, BIO_s_mem, (void), ()) \
    F(crypto, BIO *, BIO_new_mem_buf, (const void *bytes, int length), (bytes, length)) \
    F(crypto, int, BIO_read, (BIO *bio, void *bytes, int length), (bio, bytes, length)) \
    /* Certificates and keys. */ \
    F(crypto, X509 *, d2i_X509, (X509 **into, const unsigned char **bytes, long length), (into, bytes, length)) \
    F(crypto, CMS_ContentInfo *, d2i_CMS_ContentInfo, (CMS_ContentInfo **into, const unsigned char **bytes, long length), \
      (into, bytes, length)) \
    F(crypto, X509_STACK *, CMS_get1_certs, (CMS_ContentInfo *bundle), (bundle)) \
    F(crypto, X509_CRL_STACK *, CMS_get1_crls, (CMS_ContentInfo *bundle), (bundle)) \
    F(crypto, void, CMS_ContentInfo_free, (CMS_ContentInfo *bundle), (bundle)) \
    F(crypto, PKCS12 *, d2i_PKCS12, (PKCS12 **into, const unsigned char **bytes, long length), (into, bytes, length)) \
    F(crypto, void, PKCS12_free, (PKCS12 *archive), (archive)) \
    F(crypto, EVP_PKEY *, PEM_read_bio_PrivateKey, \
      (BIO *bio, EVP_PKEY **into, int (*password)(char *bytes, int length, int writes, void *argument), void *argument), \
      (bio, into, password, argument)) \
    F(crypto, void, X509_free, (X509 *certificate), (certificate)) \
    F(crypto, int, X509_check_private_key, (const X509 *certificate, const EVP_PKEY *key), (certificate, key)) \
    F(crypto, const ASN1_TIME *, X509_get0_notBefore, (const X509 *certificate), (certificate)) \
    F(crypto, const ASN1_TIME *, X509_get0_notAfter, (const X509 *certificate), (certificate)) \
    F(crypto, int, ASN1_TIME_to_tm, (const ASN1_TIME *time, struct tm *parts), (time, parts)) \
    F(crypto, int, X509_self_signed, (X509 *certificate, int verifies), (certificate, verifies)) \
    F(crypto, int, X509_check_issued, (X509 *issuer, X509 *certificate), (issuer, certificate)) \
    F(crypto, int, X509_verify, (X509 *certificate, EVP_PKEY *key), (certificate, key)) \
    F(crypto, EVP_PKEY *, X509_get0_pubkey, (const X509 *certificate), (certificate)) \
    F(crypto, uint32_t, X509_get_key_usage, (X509 *certificate), (certificate)) \
    F(crypto, uint32_t, X509_get_extended_key_usage, (X509 *certificate), (certificate)) \
    F(crypto, void *, X509_get_ext_d2i, (const X509 *certificate, int kind, int *is_critical, int *index), \
      (certificate, kind, is_critical, index)) \
    F(crypto, void *, GENERAL_NAME_get0_value, (const GENERAL_NAME *name, int *kind), (name, kind)) \
    F(crypto, void, GENERAL_NAMES_free, (GENERAL_NAMES *names), (names)) \
    F(crypto, int, ASN1_STRING_length, (const ASN1_STRING *string), (string)) \
    F(crypto, const unsigned char *, ASN1_STRING_get0_data, (const ASN1_STRING *string), (string)) \
    F(crypto, X509_NAME *, X509_get_subject_name, (const X509 *certificate), (certificate)) \
    F(crypto, int, X509_NAME_get_index_by_NID, (const X509_NAME *name, int nid, int after), (name, nid, after)) \
    F(crypto, X509_NAME_ENTRY *, X509_NAME_get_entry, (const X509_NAME *name, int index), (name, index)) \
    F(crypto, ASN1_STRING *, X509_NAME_ENTRY_get_data, (const X509_NAME_ENTRY *entry), (entry)) \
    F(crypto, X509_NAME *, X509_get_issuer_name, (const X509 *certificate), (certificate)) \
    F(crypto, const ASN1_STRING *, X509_get0_authority_key_id, (X509 *certificate), (certificate)) \
    F(crypto, const ASN1_STRING *, X509_get0_serialNumber, (const X509 *certificate), (certificate)) \
    F(crypto, int, i2d_X509, (const X509 *certificate, unsigned char **into), (certificate, into)) \
    F(crypto, int, X509_NAME_print_ex, (BIO *bio, const X509_NAME *name, int indent, unsigned long flags), \
      (bio, name, indent, flags)) \
    F(crypto, int, X509_digest, \
      (const X509 *certificate, const EVP_MD *digest, unsigned char *bytes, unsigned int *length), \
      (certificate, digest, bytes, length)) \
    F(crypto, int, EVP_PKEY_get_base_id, (const EVP_PKEY *key), (key)) \
    F(crypto, EVP_PKEY *, EVP_PKEY_dup, (EVP_PKEY *key), (key)) \
    F(crypto, void, EVP_PKEY_free, (EVP_PKEY *key), (key)) \
    F(crypto, OPENSSL_STACK *, OPENSSL_sk_new_null, (void), ()) \
    F(crypto, int, OPENSSL_sk_push, (OPENSSL_STACK *stack, const void *element), (stack, element)) \
    F(crypto, int, OPENSSL_sk_num, (const OPENSSL_STACK *stack), (stack)) \
    F(crypto, void *, OPENSSL_sk_value, (const OPENSSL_STACK *stack, int index), (stack, index)) \
    F(crypto, void, OPENSSL_sk_free, (OPENSSL_STACK *stack), (stack)) \
    F(crypto, const char *, X509_get_default_cert_file, (void), ()) \
    F(crypto, int, X509_STORE_add_cert, (X509_STORE *store, X509 *authority), (store, authority)) \
    F(crypto, void, X509_VERIFY_PARAM_set_hostflags, (X509_VERIFY_PARAM *rules, unsigned int flags), (rules, flags)) \
    F(crypto, int, X509_VERIFY_PARAM_set1_host, (X509_VERIFY_PARAM *rules, const char *name, size_t length), \
      (rules, name, length)) \
    F(crypto, int, X509_VERIFY_PARAM_set1_ip_asc, (X509_VERIFY_PARAM *rules, const char *address), (rules, address)) \
    F(crypto, const char *, X509_verify_cert_error_string, (long code), (code)) \
    /* Revocation lists. */ \
    F(crypto, X509_CRL *, d2i_X509_CRL, (X509_CRL **into, const unsigned char **bytes, long length), \
      (into, bytes, length)) \
    F(crypto, int, i2d_X509_CRL, (const X509_CRL *list, unsigned char **into), (list, into)) \
    F(crypto, void, X509_CRL_free, (X509_CRL *list), (list)) \
    F(crypto, X509_NAME *, X509_CRL_get_issuer, (const X509_CRL *list), (list)) \
    F(crypto, const ASN1_TIME *, X509_CRL_get0_lastUpdate, (const X509_CRL *list), (list)) \
    F(crypto, const ASN1_TIME *, X509_CRL_get0_nextUpdate, (const X509_CRL *list), (list)) \
    F(crypto, int, X509_CRL_verify, (X509_CRL *list, EVP_PKEY *key), (list, key)) \
    F(crypto, int, X509_CRL_get_ext_by_NID, (const X509_CRL *list, int kind, int after), (list, kind, after)) \
    F(crypto, X509_EXTENSION *, X509_CRL_get_ext, (const X509_CRL *list, int index), (list, index)) \
    F(crypto, ASN1_STRING *, X509_EXTENSION_get_data, (X509_EXTENSION *extension), (extension)) \
    F(crypto, int, X509_CRL_digest, \
      (const X509_CRL *list, const EVP_MD *digest, unsigned char *bytes, unsigned int *length), \
      (list, digest, bytes, length)) \
    F(crypto, int, X509_CRL_get0_by_cert, (X509_CRL *list, X509_REVOKED **entry, X509 *certificate), \
      (list, entry, certificate)) \
    F(crypto, X509 *, X509_STORE_CTX_get_current_cert, (const X509_STORE_CTX *chain), (chain)) \
    F(crypto, void, X509_STORE_CTX_set_error, (X509_STORE_CTX *chain, int code), (chain, code)) \
    F(crypto, void *, X509_STORE_CTX_get_ex_data, (const X509_STORE_CTX *chain, int index), (chain, index)) \
    F(ssl, int, SSL_get_ex_data_X509_STORE_CTX_idx, (void), ()) \
    /* Session ticket encryption. */ \
    F(crypto, int, RAND_bytes, (unsigned char *bytes, int length), (bytes, length)) \
    F(crypto, const EVP_MD *, EVP_sha256, (void), ()) \
    F(crypto, const EVP_MD *, EVP_get_digestbyname, (const char *name), (name)) \
    F(crypto, int, EVP_Digest, \
      (const void *bytes, size_t length, unsigned char *digest, unsigned int *digest_length, const EVP_MD *kind, \
       ENGINE *engine), \
      (bytes, length, digest, digest_length, kind, engine)) \
    F(crypto, EVP_CIPHER *, EVP_CIPHER_fetch, (OSSL_LIB_CTX *library, const char *name, const char *properties), \
      (library, name, properties)) \
    F(crypto, int, EVP_CipherInit_ex, \
      (EVP_CIPHER_CTX *state, const EVP_CIPHER *cipher, ENGINE *engine, const unsigned char *key, \
       const unsigned char *iv, int encrypts), \
      (state, cipher, engine, key, iv, encrypts)) \
    F(crypto, int, EVP_MAC_init, \
      (EVP_MAC_CTX *state, const unsigned char *key, size_t length, const OSSL_PARAM *parameters), \
      (state, key, length, parameters)) \
    F(crypto, OSSL_PARAM_BLD *, OSSL_PARAM_BLD_new, (void), ()) \
    F(crypto, int, OSSL_PARAM_BLD_push_utf8_string, \
      (OSSL_PARAM_BLD *builder, const char *key, const char *value, size_t length), (builder, key, value, length)) \
    F(crypto, OSSL_PARAM *, OSSL_PARAM_BLD_to_param, (OSSL_PARAM_BLD *builder), (builder)) \
    F(crypto, void, OSSL_PARAM_BLD_free, (OSSL_PARAM_BLD *builder), (builder)) \
    /* Secrets between nodes. */ \
    F(crypto, EVP_PKEY *, EVP_PKEY_new_raw_private_key, \
      (int kind, ENGINE *engine, const unsigned char *key, size_t length), (kind, engine, key, length)) \
    F(crypto, EVP_PKEY *, EVP_PKEY_new_raw_public_key, \
      (int kind, ENGINE *engine, const unsigned char *key, size_t length), (kind, engine, key, length)) \
    F(crypto, EVP_PKEY *, d2i_PUBKEY, (EVP_PKEY **into, const unsigned char **bytes, long length), \
      (into, bytes, length)) \
    F(crypto, int, EVP_PKEY_get_raw_public_key, (const EVP_PKEY *key, unsigned char *bytes, size_t *length), \
      (key, bytes, length)) \
    F(crypto, EVP_PKEY_CTX *, EVP_PKEY_CTX_new, (EVP_PKEY *key, ENGINE *engine), (key, engine)) \
    F(crypto, void, EVP_PKEY_CTX_free, (EVP_PKEY_CTX *state), (state)) \
    F(crypto, int, EVP_PKEY_derive_init, (EVP_PKEY_CTX *state), (state)) \
    F(crypto, int, EVP_PKEY_derive_set_peer, (EVP_PKEY_CTX *state, EVP_PKEY *peer), (state, peer)) \
    F(crypto, int, EVP_PKEY_derive, (EVP_PKEY_CTX *state, unsigned char *secret, size_t *length), \
      (state, secret, length)) \
    F(crypto, const EVP_CIPHER *, EVP_aes_256_gcm, (void), ()) \
    F(crypto, EVP_CIPHER_CTX *, EVP_CIPHER_CTX_new, (void), ()) \
    F(crypto, void, EVP_CIPHER_CTX_free, (EVP_CIPHER_CTX *state), (state)) \
    F(crypto, int, EVP_CIPHER_CTX_ctrl, (EVP_CIPHER_CTX *state, int command, int number, void *pointer), \
      (state, command, number, pointer)) \
    F(crypto, int, EVP_CipherUpdate, \
      (EVP_CIPHER_CTX *state, unsigned char *into, int *count, const unsigned char *bytes, int length), \
      (state, into, count, bytes, length)) \
    F(crypto, int, EVP_CipherFinal_ex, (EVP_CIPHER_CTX *state, unsigned char *into, int *count), (state, into, count)) \
    /* Key generation and signing. */ \
    F(crypto, EVP_PKEY_CTX *, EVP_PKEY_CTX_new_id, (int kind, ENGINE *engine), (kind, engine)) \
    F(crypto, int, EVP_PKEY_keygen_init, (EVP_PKEY_CTX *state), (state)) \
    F(crypto, int, EVP_PKEY_CTX_set_group_name, (EVP_PKEY_CTX *state, const char *name), (state, name)) \
    F(crypto, int, EVP_PKEY_generate, (EVP_PKEY_CTX *state, EVP_PKEY **key), (state, key)) \
    F(crypto, PKCS8_PRIV_KEY_INFO *, EVP_PKEY2PKCS8, (const EVP_PKEY *key), (key)) \
    F(crypto, void, PKCS8_PRIV_KEY_INFO_free, (PKCS8_PRIV_KEY_INFO *key), (key)) \
    F(crypto, int, i2d_PKCS8_PRIV_KEY_INFO, (const PKCS8_PRIV_KEY_INFO *key, unsigned char **into), (key, into)) \
    F(crypto, int, i2d_PUBKEY, (const EVP_PKEY *key, unsigned char **into), (key, into)) \
    F(crypto, EVP_PKEY *, d2i_AutoPrivateKey, (EVP_PKEY **into, const unsigned char **bytes, long length), \
      (into, bytes, length)) \
    F(crypto, EVP_MD_CTX *, EVP_MD_CTX_new, (void), ()) \
    F(crypto, void, EVP_MD_CTX_free, (EVP_MD_CTX *state), (state)) \
    F(crypto, int, EVP_DigestSignInit, \
      (EVP_MD_CTX *state, EVP_PKEY_CTX **parameters, const EVP_MD *kind, ENGINE *engine, EVP_PKEY *key), \
      (state, parameters, kind, engine, key)) \
    F(crypto, int, EVP_DigestSign, \
      (EVP_MD_CTX *state, unsigned char *signature, size_t *signature_length, const unsigned char *bytes, size_t length), \
      (state, signature, signature_length, bytes, length)) \
    /* Records of TLS 1.3. */ \
    F(crypto, unsigned char *, HMAC, \
      (const EVP_MD *kind, const void *key, int key_length, const unsigned char *bytes, size_t length, \
       unsigned char *digest, unsigned int *digest_length), \
      (kind, key, key_length, bytes, length, digest, digest_length)) \
    /* The library. */ \
    F(crypto, int, OPENSSL_init_crypto, (uint64_t options, const OPENSSL_INIT_SETTINGS *settings), (options, settings)) \
    F(crypto, int, CRYPTO_set_mem_functions, \
      (void *(*allocate)(size_t size, const char *file, int line), \
       void *(*resize)(void *block, size_t size, const char *file, int line), \
       void (*release)(void *block, const char *file, int line)), \
      (allocate, resize, release)) \
    F(crypto, const char *, OpenSSL_version, (int kind), (kind))

// C(name, value): macros of OpenSSL's headers.
#define OPENSSL_CONSTANTS(C) \
    C(SSL_ERROR_SSL, 1) C(SSL_ERROR_WANT_READ, 2) C(SSL_ERROR_WANT_WRITE, 3) \
    C(SSL_ERROR_ZERO_RETURN, 6) \
    C(SSL_OP_NO_TICKET, 0x4000) C(SSL_OP_NO_COMPRESSION, 0x20000) C(SSL_OP_PRIORITIZE_CHACHA, 0x200000) \
    C(SSL_OP_CIPHER_SERVER_PREFERENCE, 0x400000) C(SSL_OP_NO_RENEGOTIATION, 0x40000000) \
    C(SSL_MODE_ACCEPT_MOVING_WRITE_BUFFER, 2) C(SSL_MODE_NO_AUTO_CHAIN, 8) C(SSL_MODE_RELEASE_BUFFERS, 16) \
    C(SSL_SESS_CACHE_OFF, 0) C(SSL_SESS_CACHE_CLIENT, 1) C(SSL_SESS_CACHE_NO_INTERNAL, 0x300) \
    C(SSL_VERIFY_PEER, 1) C(SSL_VERIFY_FAIL_IF_NO_PEER_CERT, 2) \
    C(SSL_SENT_SHUTDOWN, 1) C(SSL_RECEIVED_SHUTDOWN, 2) C(SSL_KEY_UPDATE_REQUESTED, 1) \
    C(SSL_CB_LOOP, 1) C(SSL_CB_ALERT, 0x4000) \
    C(SSL_TLSEXT_ERR_OK, 0) C(SSL_TLSEXT_ERR_ALERT_FATAL, 2) C(SSL_TLSEXT_ERR_NOACK, 3) \
    C(SSL_AD_UNRECOGNIZED_NAME, 112) C(SSL_AD_REASON_OFFSET, 1000) C(TLSEXT_NAMETYPE_host_name, 0) \
    C(SSL_CLIENT_HELLO_SUCCESS, 1) C(TLSEXT_TYPE_application_layer_protocol_negotiation, 16) \
    C(SSL_CTRL_MODE, 33) C(SSL_CTRL_SET_READ_AHEAD, 41) C(SSL_CTRL_SET_SESS_CACHE_MODE, 44) \
    C(SSL_CTRL_SET_MAX_CERT_LIST, 51) C(SSL_CTRL_SET_TLSEXT_SERVERNAME_CB, 53) C(SSL_CTRL_SET_TLSEXT_HOSTNAME, 55) \
    C(SSL_CTRL_SET_GROUPS_LIST, 92) C(SSL_CTRL_SET_MIN_PROTO_VERSION, 123) \
    C(ERR_LIB_SSL, 20) C(ERR_LIB_OFFSET, 23) C(ERR_LIB_MASK, 0xff) C(ERR_REASON_MASK, 0x7fffff) \
    C(SSL_R_CERTIFICATE_VERIFY_FAILED, 134) C(SSL_R_HTTPS_PROXY_REQUEST, 155) C(SSL_R_HTTP_REQUEST, 156) \
    C(SSL_R_NO_SHARED_CIPHER, 193) C(SSL_R_PEER_DID_NOT_RETURN_A_CERTIFICATE, 199) C(SSL_R_UNSUPPORTED_PROTOCOL, 258) \
    C(SSL_R_WRONG_VERSION_NUMBER, 267) C(SSL_R_UNEXPECTED_EOF_WHILE_READING, 294) C(SSL_R_NO_PROTOCOLS_AVAILABLE, 191) \
    C(SSL_R_NO_APPLICATION_PROTOCOL, 235) C(SSL_R_VERSION_TOO_LOW, 396) C(SSL_R_NO_SUITABLE_KEY_SHARE, 101) \
    C(SSL_R_NO_SUITABLE_SIGNATURE_ALGORITHM, 118) C(SSL_R_NO_SUITABLE_GROUPS, 295) \
    C(BIO_FLAGS_READ, 1) C(BIO_FLAGS_SHOULD_RETRY, 8) C(BIO_TYPE_SOURCE_SINK, 0x400) \
    C(BIO_CTRL_FLUSH, 11) \
    C(NID_commonName, 13) C(NID_subject_alt_name, 85) C(NID_authority_key_identifier, 90) C(GEN_DNS, 2) \
    C(GEN_IPADD, 7) \
    C(EVP_PKEY_RSA, 6) C(EVP_PKEY_EC, 408) C(EVP_PKEY_ED25519, 1087) C(EVP_PKEY_X25519, 1034) \
    C(EVP_CTRL_AEAD_GET_TAG, 0x10) C(EVP_CTRL_AEAD_SET_TAG, 0x11) \
    C(KU_DIGITAL_SIGNATURE, 0x80) C(XKU_SSL_SERVER, 1) C(XKU_SSL_CLIENT, 2) C(XKU_SGC, 0x10) C(XKU_ANYEKU, 0x100) \
    C(X509_V_OK, 0) C(X509_V_ERR_CERT_REVOKED, 23) \
    C(X509_CHECK_FLAG_NO_PARTIAL_WILDCARDS, 4) C(XN_FLAG_RFC2253, 0x1110317) \
    C(OPENSSL_INIT_NO_ATEXIT, 0x80000) C(OPENSSL_VERSION, 0)

#define COPENSSL_ENTRY(library, result, name, parameters, arguments) result(*name) parameters;
struct copenssl_functions {
    OPENSSL_FUNCTIONS(COPENSSL_ENTRY)
};
extern struct copenssl_functions copenssl_functions;

#define COPENSSL_CALL(library, result, name, parameters, arguments) \
    static inline result name parameters { return copenssl_functions.name arguments; }
OPENSSL_FUNCTIONS(COPENSSL_CALL)

#define COPENSSL_CONSTANT(name, value) name = value,
enum { OPENSSL_CONSTANTS(COPENSSL_CONSTANT) };

// Macros of OpenSSL's headers that have arguments.

static inline void SSL_CTX_set_mode(SSL_CTX *context, long mode) { SSL_CTX_ctrl(context, SSL_CTRL_MODE, mode, NULL); }

static inline void SSL_CTX_set_read_ahead(SSL_CTX *context, long is_on) {
    SSL_CTX_ctrl(context, SSL_CTRL_SET_READ_AHEAD, is_on, NULL);
}

static inline void SSL_CTX_set_session_cache_mode(SSL_CTX *context, long mode) {
    SSL_CTX_ctrl(context, SSL_CTRL_SET_SESS_CACHE_MODE, mode, NULL);
}

static inline void SSL_CTX_set_max_cert_list(SSL_CTX *context, long bytes) {
    SSL_CTX_ctrl(context, SSL_CTRL_SET_MAX_CERT_LIST, bytes, NULL);
}

static inline long SSL_CTX_set_min_proto_version(SSL_CTX *context, long version) {
    return SSL_CTX_ctrl(context, SSL_CTRL_SET_MIN_PROTO_VERSION, version, NULL);
}

static inline long SSL_CTX_set1_groups_list(SSL_CTX *context, const char *groups) {
    return SSL_CTX_ctrl(context, SSL_CTRL_SET_GROUPS_LIST, 0, (void *)(uintptr_t)groups);
}

static inline void SSL_CTX_set_tlsext_servername_callback(SSL_CTX *context,
                                                          int (*judge)(SSL *ssl, int *alert, void *argument)) {
    SSL_CTX_callback_ctrl(context, SSL_CTRL_SET_TLSEXT_SERVERNAME_CB, (void (*)(void))judge);
}

static inline long SSL_set_tlsext_host_name(SSL *ssl, const char *name) {
    return SSL_ctrl(ssl, SSL_CTRL_SET_TLSEXT_HOSTNAME, TLSEXT_NAMETYPE_host_name, (void *)(uintptr_t)name);
}

// Triad's own additions.

/// Loads the libraries, such as libssl.so.3 and libcrypto.so.3, and resolves every function above. Returns NULL, or an
/// error text that is valid until this thread's next call. Call it from one thread, before anything else.
const char *copenssl_load(const char *ssl, const char *crypto);

/// Ciphertext that OpenSSL has produced in the current call, to be written in one send.
struct copenssl_output {
    uint8_t *bytes;
    int32_t count;
    int32_t capacity;
};

/// The calling thread's output buffer, which is empty between calls and freed when the thread ends. NULL if out of
/// memory.
struct copenssl_output *copenssl_thread_output(void);

/// Makes OpenSSL allocate record buffers from the calling thread's cache. Called by `copenssl_load`.
void copenssl_keep_blocks(void);

#endif
