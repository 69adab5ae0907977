/*
 * error.c - OpenSSL's errors, as text.
 */
#include <openssl/err.h>

#include "proto/tls/internal.h"

unsigned long tls_last_error_code(void)
{
    unsigned long error = ERR_peek_last_error();

#ifdef SSL_R_RECORD_LAYER_FAILURE
    /* Since OpenSSL 3.2, this general error follows the specific one. */
    if (ERR_GET_REASON(error) == SSL_R_RECORD_LAYER_FAILURE) {
        return ERR_peek_error();
    }
#endif
    return error;
}

const char *tls_last_error(void)
{
    unsigned long error = tls_last_error_code();
    const char *text = ERR_reason_error_string(error);

    if (ERR_GET_LIB(error) == ERR_LIB_X509 &&
        (ERR_GET_REASON(error) == X509_R_KEY_VALUES_MISMATCH ||
         ERR_GET_REASON(error) == X509_R_KEY_TYPE_MISMATCH)) {
        return "the private key does not match the certificate";
    }
    return text != nullptr ? text : "unknown error";
}

bool tls_is_shut_down(void)
{
    return OPENSSL_init_crypto(0, nullptr) != 1;
}

char *tls_setup_error(void)
{
    return mem_printf("cannot set up TLS: %s",
                      tls_is_shut_down()
                          ? "OpenSSL has been shut down, because "
                            "the program is exiting; see libpawl(3)"
                          : tls_last_error());
}
