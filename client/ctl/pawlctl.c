/*
 * pawlctl.c - main(). Everything else is in ctl_main(), so that tests can call
 * it.
 */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "client/ctl/base/restore.h"
#include "client/ctl/main.h"
#include "proto/base/portable.h"
#include "proto/tls/tls.h"

int main(int argc, char **argv)
{
    struct ctl ctl = {.out = stdout, .err = stderr};
    int code;

    /* libpawl's threads may still use OpenSSL when main() returns: after a lost
     * lock with a lock-delay, for example. This must precede any other use. */
    tls_disable_exit_handler();
    portable_init();
    code = ctl_main(&ctl, argc, argv);
    if (code != CTL_OK) {
        ctl_restore_mark_failure(&ctl, argv);
    }
    if (fflush(stdout) != 0 || ferror(stdout)) {
        fprintf(stderr, "Error: cannot write the output: %s\n",
                strerror(errno));
        return code != CTL_OK ? code : CTL_FAILED;
    }
    return code;
}
