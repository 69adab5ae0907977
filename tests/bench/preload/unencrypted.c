/*
 * unencrypted.c - for LD_PRELOAD: after the TLS handshake, data is sent as it
 * is. pawld has no flag that turns off TLS between members. This shows what
 * such a flag would save. All members of the cluster need it.
 */
#include <openssl/ssl.h>

int SSL_read(SSL *ssl, void *buf, int num)
{
    return BIO_read(SSL_get_rbio(ssl), buf, num);
}

int SSL_write(SSL *ssl, const void *buf, int num)
{
    return BIO_write(SSL_get_wbio(ssl), buf, num);
}
