/*
 * fdwrite.c - see fdwrite.h.
 */
#include "proto/base/fdwrite.h"

#include <errno.h>
#include <unistd.h>

int fdwrite_all(int fd, const void *data, size_t size)
{
    for (size_t done = 0; done < size;) {
        ssize_t n = write(fd, (const char *)data + done, size - done);

        if (n < 0 && errno != EINTR) {
            return errno;
        }
        done += n > 0 ? (size_t)n : 0;
    }
    return 0;
}
