/*
 * writeback.c - see writeback.h.
 */
#include "proto/base/writeback.h"

#include <errno.h>
#include <fcntl.h>

/*
 * Pipes have no writeback, and some sandboxes do not support or forbid the
 * call.
 */
static bool is_unsupported(int error)
{
    return error == ESPIPE || error == ENOSYS || error == EPERM ||
           error == EINVAL || error == EOPNOTSUPP;
}

int writeback_pace(int fd)
{
    const unsigned flags = SYNC_FILE_RANGE_WAIT_BEFORE | SYNC_FILE_RANGE_WRITE;

    if (sync_file_range(fd, 0, 0, flags) == 0 || is_unsupported(errno)) {
        return 0;
    }
    return errno;
}
