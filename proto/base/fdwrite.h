/* fdwrite.h - a write() that handles short writes and EINTR. Thread-safe. */
#ifndef PAWL_FDWRITE_H
#define PAWL_FDWRITE_H

#include <stddef.h>

/*
 * Write all of data; fd must be in blocking mode. Returns 0, or an errno, which
 * is then also in errno; a part of the data may have been written.
 */
int fdwrite_all(int fd, const void *data, size_t size);

#endif
