/*
 * readahead.h - brings a database into the kernel's page cache, on a dedicated
 * thread, while the member serves.
 *
 * After a reboot, clients read the cold values of state.db page by page, in
 * random order. A disk reads the same bytes much faster sequentially. Main
 * thread.
 */
#ifndef PAWL_READAHEAD_H
#define PAWL_READAHEAD_H

#include <event2/event.h>
#include <stdint.h>

struct readahead;

/*
 * Begin to read the first bytes_max of the file. path is copied. An error
 * merely stops the read-ahead: the reads that need the data will encounter it
 * again.
 */
struct readahead *readahead_new(struct event_base *base, const char *path,
                                uint64_t bytes_max);
/* Waits only for the read that is in progress. */
void readahead_free(struct readahead *r);

#endif
