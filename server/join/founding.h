/*
 * founding.h - the entries with which a cluster begins, and the file
 * `founding`, which records how far a member has come with that. Main thread.
 *
 *     notes_write_founding()  FOUNDING_FIRST_START; then save the key
 *     founding_create_log()  once the member id is known (join.h)
 *     notes_remove_founding()         before the member runs
 *
 * A key without a raft.db is used only at the step FOUNDING_FIRST_START. So a
 * key that has voted never gets a new, empty log (F6).
 */
#ifndef PAWL_FOUNDING_H
#define PAWL_FOUNDING_H

#include <time.h>

#include "raft/store/store.h"
#include "server/recovery/notes.h"
#include "server/state/members.h"

#define FOUNDING_ENTRIES_MAX 3

/* The data of the entries: a configuration, which has the key of each member;
 * after a recovery also the command that raises the revision, and after a
 * restore that with the key for tokens. Zero-initialised: none. */
struct founding {
    struct buffer entries[FOUNDING_ENTRIES_MAX];
    size_t n;
};

/* Draws the cookie of identity. revision: the new cluster skips revisions after
 * this one; 0: it does not. Returns the id of the new cluster, which is random.
 */
uint64_t founding_make(struct founding *f, const struct member *voters,
                       size_t n, struct cluster_identity identity,
                       int64_t revision);
/* After founding_make(), for restored data. A backup has no key that signs
 * tokens, and all members need the same random one. */
void founding_add_token_key(struct founding *f);
/* From another member. f stays empty if they are not valid. */
void founding_copy(struct founding *f, const ProtobufCBinaryData *entries,
                   size_t n);
void founding_release(struct founding *f);
/* Add copies of them to log, in its term, in which no leader may have written.
 * All entries of log are committed then. */
void founding_append(const struct founding *f, struct store_content *log);
/* Borrow them from a log. Returns their number; 0: they are compacted. */
size_t founding_find(const struct raft *r,
                     ProtobufCBinaryData entries[FOUNDING_ENTRIES_MAX]);
/* A configuration of these voters, encoded. */
void founding_encode(const struct member *voters, size_t n,
                     struct cluster_identity identity, struct buffer *out);
/* The revision with which a cluster continues if it is recovered at this time
 * (CLOCK_REALTIME). Below 10^14 until 2088; negative before 2025. Pure. */
int64_t founding_clock_revision(struct timespec now);

/* These return NULL, or the text of an error, from malloc. */

/* Make the closed state.db that of another cluster. May be repeated. */
char *founding_set_cluster(const char *data_dir, uint64_t cluster_id);
/* Append f to log, which has no entries, and write it. raft.db appears
 * complete, or not at all. options: see replace_write_log(). */
char *founding_create_log(struct store_options options,
                          struct store_content *log, const struct founding *f);

#endif
