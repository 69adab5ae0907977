/*
 * salvage.h - what is left of a damaged raft.db, in memory.
 *
 *     store_salvage_read()      reads and verifies as much as it can
 *     store_salvage_offer()     takes missing entries from another member
 *     store_salvage_give_up()   keeps only the intact start of the log
 *     store_fill()              writes salvage.log to a new file (store.h)
 *
 * The row with term and vote has the checksum of the last entry. An entry is
 * verified if it leads from some checksum to its known one; that confirms the
 * checksum before it too. So the log is verified from its end backwards, and
 * the source of an entry need not be trusted. (From the front, an outdated page
 * would pass: its entries fit those before them.)
 *
 *     first_prev_index            wanted                  last
 *            |   not verified yet    |      verified       |
 *
 * The damaged file is never written. One thread.
 */
#ifndef RAFT_STORE_SALVAGE_H
#define RAFT_STORE_SALVAGE_H

#include "raft/store/store.h"

struct store_salvage {
    /* An entry that is not verified may be wrong. A missing one has type 0. */
    struct store_content log;
    /* The log ends where the old one ended, with its term and vote. False: it
     * is only an intact start of it, and hard_state may be outdated or zero. */
    bool has_end;
    /* The newest entry that is not verified; its checksum in log is right. 0:
     * all are verified. */
    raft_index wanted;
};

/*
 * Read the file of options, with its path, vfs and ids. is_current: nothing
 * shows that its row with term and vote is outdated. True: the caller releases
 * out->log, which may be empty. False: a read failed for another reason than
 * damage; error, of error_size bytes, gets the reason.
 */
bool store_salvage_read(const struct store_options *options, bool is_current,
                        struct store_salvage *out, char *error,
                        size_t error_size);

/*
 * Verify further with n consecutive entries of another log, and the checksums
 * that it has for them. They may be wrong or missing; those that fit are
 * copied. True if s->wanted has fallen.
 */
bool store_salvage_offer(struct store_salvage *s,
                         const struct raft_entry *offered, size_t n);

/* Drop the first entry that does not fit the one before it, and all after it.
 * Then has_end is false, and nothing is wanted. */
void store_salvage_give_up(struct store_salvage *s);

#endif
