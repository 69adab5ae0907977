/*
 * portable.c - restricts a static program to the code that is linked into it,
 * and replaces a missing /etc/host.conf.
 */
#include "proto/base/portable.h"

#include <stdlib.h>
#include <unistd.h>

#ifdef PAWL_STATIC
#include <nss.h>
#include <openssl/crypto.h>
#endif

void portable_init(void)
{
    if (access("/etc/host.conf", F_OK) != 0) {
        setenv("RESOLV_MULTI", "on", 0);
    }
#ifdef PAWL_STATIC
    /* These two services are built into glibc since version 2.34. */
    if (__nss_configure_lookup("hosts", "files dns") != 0 ||
        __nss_configure_lookup("passwd", "files") != 0 ||
        OPENSSL_init_crypto(OPENSSL_INIT_NO_LOAD_CONFIG, nullptr) != 1) {
        abort(); /* out of memory */
    }
#endif
}
