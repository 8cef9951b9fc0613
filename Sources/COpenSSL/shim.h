// OpenSSL, for builds with the trait TLS, and functions for those of its macros that Swift does not import.
#pragma once

#if !__has_include(<openssl/ssl.h>)
#error "the trait TLS needs the headers of OpenSSL (Debian: libssl-dev)"
#endif

#include <openssl/err.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>

#if OPENSSL_VERSION_MAJOR < 3
#error "the trait TLS needs OpenSSL 3.0 or later"
#endif

static inline uint64_t coracle_ssl_options(void) {
    return SSL_OP_NO_COMPRESSION | SSL_OP_NO_RENEGOTIATION | SSL_OP_NO_TICKET | SSL_OP_CIPHER_SERVER_PREFERENCE;
}

static inline GENERAL_NAMES *coracle_alternative_names(const X509 *certificate) {
    return X509_get_ext_d2i(certificate, NID_subject_alt_name, NULL, NULL);
}

static inline int coracle_name_count(const GENERAL_NAMES *names) { return sk_GENERAL_NAME_num(names); }

// NULL where the name is of another kind.
static inline const ASN1_STRING *coracle_name_uri(const GENERAL_NAMES *names, int index) {
    const GENERAL_NAME *name = sk_GENERAL_NAME_value(names, index);
    return name->type == GEN_URI ? name->d.uniformResourceIdentifier : NULL;
}

static inline long coracle_set_server_name(SSL *ssl, const char *name) { return SSL_set_tlsext_host_name(ssl, name); }

// Those behind the own one in its file; NULL behind the last.
static inline X509 *coracle_chain_certificate(SSL_CTX *context, int index) {
    STACK_OF(X509) *chain = NULL;
    SSL_CTX_get0_chain_certs(context, &chain);
    return chain && index < sk_X509_num(chain) ? sk_X509_value(chain, index) : NULL;
}

static inline int coracle_trusted_count(SSL_CTX *context) {
    return sk_X509_OBJECT_num(X509_STORE_get0_objects(SSL_CTX_get_cert_store(context)));
}

// NULL where the object is a revocation list.
static inline X509 *coracle_trusted_certificate(SSL_CTX *context, int index) {
    return X509_OBJECT_get0_X509(sk_X509_OBJECT_value(X509_STORE_get0_objects(SSL_CTX_get_cert_store(context)), index));
}
