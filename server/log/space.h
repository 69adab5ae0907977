/*
 * space.h - free space on the disk of the data directory, and the disk reserve,
 * DATA-DIR/reserve.
 *
 *              a write found no space, or less than half the reserve is free
 *     enough ───────────────────────────────────────────────────────────► low
 *            ◄───────────────────────────────────────────────────────────
 *              the reserve exists (again), and the same size is free
 *
 * When a write finds no space, the reserve is released and the write is
 * retried. Then there is space for writes in progress, for elections, and for
 * the operations that free space: deletes and log compaction. A member whose
 * disk is low rejects other writes; see node/reports/space.c.
 *
 * A delete adds a row for each key, and frees space only after a compaction. So
 * the reserve grows with the keys: it always has the space to delete them all.
 * Space that pending changes, including deletes, will need does not count as
 * free.
 *
 * The file system does not report how much space is left under a disk quota. So
 * at startup, and after a rejected write, this module tests for a quota by
 * making the reserve larger for a moment.
 *
 * The process exits if the mount or the permissions forbid writing the reserve.
 *
 * Any thread. Every function accepts a NULL struct space: then the disk is not
 * watched, and there is no reserve.
 */
#ifndef PAWL_SPACE_H
#define PAWL_SPACE_H

#include <stdint.h>

struct space;

/*
 * The directory must exist and be locked. reserve_bytes is the base size of the
 * reserve; at most an eighth of the file system is used. With 0 there is no
 * reserve, so a full disk terminates the process. If the disk is low already,
 * an existing reserve is released, because startup needs space.
 */
struct space *space_new(const char *member_dir, uint64_t reserve_bytes);
void space_free(struct space *s); /* the reserve stays on disk */

/*
 * Release the reserve, because a write found no space. operation describes the
 * write, for the log line. Returns true if the write is worth retrying once.
 * That holds whenever a reserve is configured, even if it is released already:
 * another thread may have released it since the write failed.
 */
bool space_release_reserve(struct space *s, const char *operation);

/*
 * Measure the free space, and allocate the reserve again if there is enough.
 * Blocks.
 */
void space_check(struct space *s);
/* Only measure the free space, unless another thread is doing that. */
void space_measure(struct space *s);

/*
 * Report how much space will be needed. delete_bytes is how much state.db would
 * grow if all keys and leases were deleted. unwritten_bytes is how much the
 * files will grow for the writes that were accepted so far. The disk may count
 * as low immediately. Does not block.
 */
void space_expect(struct space *s, uint64_t delete_bytes,
                  uint64_t unwritten_bytes);

bool space_is_low(const struct space *s);
/* Returns true if few or no inodes were free at the last measurement. */
bool space_lacks_inodes(const struct space *s);

/* The free space of the file system, without the reserve, as last measured. */
uint64_t space_free_bytes(const struct space *s);
/* The size of the file system; 0: unknown. */
uint64_t space_total_bytes(const struct space *s);
/*
 * The size at which each WAL must be checkpointed because the reserve is small.
 * Returns 0 if the reserve is large enough for the default size.
 */
uint64_t space_wal_bytes(const struct space *s);

#endif
