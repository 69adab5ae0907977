/*
 * portable.c - restricts a static program to the code that is linked into it.
 */
#include "proto/base/portable.h"

#ifdef PAWL_STATIC
#include <nss.h>
#include <openssl/crypto.h>
#include <stdlib.h>
#endif

void portable_init(void)
{
#ifdef PAWL_STATIC
    /* These two services are built into glibc since version 2.34. */
    if (__nss_configure_lookup("hosts", "files dns") != 0 ||
        __nss_configure_lookup("passwd", "files") != 0 ||
        OPENSSL_init_crypto(OPENSSL_INIT_NO_LOAD_CONFIG, NULL) != 1) {
        abort(); /* out of memory */
    }
#endif
}
