/*
 * salvage.h - recovers the log from a corrupt raft.db into memory.
 *
 *     raft_store_salvage_read()      reads and verifies as much as it can
 *     raft_store_salvage_offer()     takes missing entries from another member
 *     raft_store_salvage_give_up()   keeps only the intact start of the log
 *     raft_store_fill()              writes salvage.log to a new file (store.h)
 *
 * The row with term and vote has the checksum of the last entry. An entry is
 * verified if it and a candidate for the previous checksum together give its
 * known checksum. That confirms the previous checksum too. So the log is
 * verified from its end backwards, and the source of an entry need not be
 * trusted. (Verifying from the start would accept an outdated page, because its
 * entries are consistent with those before them.)
 *
 *     first_prev_index            wanted                  last
 *            |   not verified yet    |      verified       |
 *
 * The corrupt file is never written. Not thread-safe.
 */
#ifndef RAFT_STORE_SALVAGE_H
#define RAFT_STORE_SALVAGE_H

#include "raft/store/store.h"

#ifdef __cplusplus
extern "C" {
#endif
#ifdef __GNUC__
#pragma GCC visibility push(default) /* the library exports these functions */
#endif

struct raft_store_salvage {
    /*
     * The log as far as it was read. An entry that is not verified may be
     * wrong; a missing entry has type 0.
     */
    struct raft_store_content log;
    /*
     * If true, log ends where the old log ended, and has its term and vote. If
     * false, log is only an intact prefix, and hard_state may be outdated or
     * zero.
     */
    bool has_end;
    /* The newest entry that is not verified; its checksum in log is right. 0:
     * all are verified. */
    raft_index wanted;
};

/*
 * Read the file that options describes with its path, vfs and ids. Set
 * is_current if nothing indicates that the file's term and vote are outdated.
 * On success the caller releases out->log, which may be empty. Returns false if
 * a read fails for a reason other than corruption; error, of error_size bytes,
 * then gets the reason.
 */
bool raft_store_salvage_read(const struct raft_store_options *options,
                             bool is_current, struct raft_store_salvage *out,
                             char *error, size_t error_size);

/*
 * Continue the verification with n consecutive entries from another member's
 * log, and the checksums which that log has for them. They may be wrong or
 * missing; only those that match the checksum chain are copied. Returns true if
 * s->wanted has decreased.
 */
bool raft_store_salvage_offer(struct raft_store_salvage *s,
                              const struct raft_entry *offered, size_t n);

/*
 * Drop the first entry whose checksum does not follow from the previous entry,
 * and all after it. Afterwards has_end is false, and wanted is 0.
 */
void raft_store_salvage_give_up(struct raft_store_salvage *s);

/*
 * Returns true only if it is certain that the file at path has had no entry
 * with data after index. So the result is false if the end of the log is
 * corrupt, if it cannot be read, or if another process has the store open. The
 * directory may be read-only.
 */
bool raft_store_has_no_data_after(const char *path, raft_index index);

#ifdef __GNUC__
#pragma GCC visibility pop
#endif
#ifdef __cplusplus
}
#endif

#endif
