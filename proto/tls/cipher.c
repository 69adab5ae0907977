/*
 * cipher.c - lets OpenSSL 3.0 call its AES-GCM code directly.
 *
 * OpenSSL 3.0 reaches a cipher through a provider, and passes the length of the
 * nonce and the tag of each record as named parameters. That is a sixth of the
 * time for a short record. The cipher of an engine is called without them. The
 * engine here has no cryptography of its own: it returns the implementation
 * that is built into OpenSSL.
 */
#define OPENSSL_SUPPRESS_DEPRECATED /* engines */
#include "proto/tls/tls.h"

#include <openssl/evp.h>
#include <openssl/provider.h>
#include <string.h>

#if OPENSSL_VERSION_MAJOR == 3 && !defined(OPENSSL_NO_ENGINE) &&               \
    !defined(OPENSSL_NO_DEPRECATED_3_0) && __has_include(<openssl/engine.h>)
#include <openssl/engine.h>

/* Without cipher: list them, and return their number. */
static int get_cipher(ENGINE *e, const EVP_CIPHER **cipher, const int **nids,
                      int nid)
{
    static const int only = NID_aes_128_gcm;

    (void)e;
    if (cipher == NULL) {
        *nids = &only;
        return 1;
    }
    *cipher = nid == only ? EVP_aes_128_gcm() : NULL;
    return *cipher != NULL;
}

/* Has the configuration chosen FIPS, or another provider or engine? */
static bool is_configured(void)
{
    EVP_CIPHER *cipher = EVP_CIPHER_fetch(NULL, "AES-128-GCM", NULL);
    ENGINE *e = ENGINE_get_cipher_engine(NID_aes_128_gcm);
    bool is_default =
        cipher != NULL && e == NULL &&
        strcmp(OSSL_PROVIDER_get0_name(EVP_CIPHER_get0_provider(cipher)),
               "default") == 0;

    EVP_CIPHER_free(cipher);
    (void)ENGINE_finish(e);
    return !is_default;
}

bool tls_use_direct_cipher(void)
{
    ENGINE *e;
    bool ok;

    if (OPENSSL_version_minor() != 0 || is_configured()) {
        return false;
    }
    e = ENGINE_new();
    ok = e != NULL && ENGINE_set_id(e, "direct") == 1 &&
         ENGINE_set_ciphers(e, get_cipher) == 1 &&
         ENGINE_set_default_ciphers(e) == 1;
    (void)ENGINE_free(e); /* OpenSSL has a reference of its own */
    return ok;
}
#else
bool tls_use_direct_cipher(void)
{
    return false;
}
#endif
