/*
 * writeback.h - paces the writing of a large file, such as a snapshot or a
 * backup, to the speed of its disk. Any thread.
 *
 * A sync of the Raft log waits behind all writes that are queued for the same
 * disk. Without pacing, that can be the whole file.
 */
#ifndef PAWL_WRITEBACK_H
#define PAWL_WRITEBACK_H

#include <stddef.h>

/* Call writeback_pace() after writing about this many bytes. */
#define WRITEBACK_BYTES ((size_t)512 << 10)

/*
 * Wait for the writeback that the previous call started, and start that of the
 * data written since. So the disk works while the caller prepares more data.
 * This does not make the data durable.
 *
 * Returns 0, or an errno, which is then also in errno. After an error the file
 * must be discarded: a later fsync() does not report the same error again.
 */
int writeback_pace(int fd);

#endif
