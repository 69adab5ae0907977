/*
 * inspect.h - the steps that examine a data directory, for datadir.c. Each one
 * loads a part of struct datadir and returns a diagnosis. None of them repairs
 * a file or decides whether the member starts.
 */
#ifndef PAWL_INSPECT_H
#define PAWL_INSPECT_H

#include "server/recovery/datadir.h"

#define NO_FAULT ((struct diagnosis){.kind = DIAG_OK})

struct diagnosis diagnosis_make(enum diagnosis_kind kind, const char *format,
                                ...) __attribute__((format(printf, 2, 3)));
/*
 * Returns DIAG_ERROR with this message, which it frees, or DIAG_OK if
 * error is NULL.
 */
struct diagnosis diagnosis_from_error(char *error);

/* The steps, in the order in which they run at startup. */
struct diagnosis inspect_names(struct datadir *d);
struct diagnosis inspect_metadata(struct datadir *d);
struct diagnosis inspect_log_file(struct datadir *d);
struct diagnosis inspect_divergence(struct datadir *d);
struct diagnosis inspect_state_file(struct datadir *d);
struct diagnosis inspect_entries(struct datadir *d);
struct diagnosis inspect_histories(struct datadir *d);
struct diagnosis inspect_compaction(struct datadir *d);
struct diagnosis inspect_installation(struct datadir *d);
/* After DATADIR_CORRUPT, read what is left of raft.db, which must be closed. */
struct diagnosis inspect_salvage(struct datadir *d);

/*
 * Open and load state.db, without regard to marker files. After any diagnosis
 * other than DIAG_OK the file is closed.
 */
struct diagnosis inspect_open_state(struct datadir *d);
void inspect_close_state(struct datadir *d);
/* Describe the loaded state as a snapshot. The caller releases
 * s->configuration. */
struct diagnosis inspect_as_snapshot(const struct datadir *d,
                                     struct raft_snapshot *s);

/* Returns true if the log is intact, and shows that neither its entries nor
 * another member can replace state.db. */
bool inspect_state_is_only_copy(const struct datadir *d);
/* Does log have the last applied entry, or start after it? */
bool inspect_log_has_applied(const struct datadir *d,
                             const struct raft_store_content *log);
struct raft_store_options inspect_log_options(const struct datadir *d);

static inline raft_index
inspect_last_index(const struct raft_store_content *log)
{
    return log->first_prev_index + log->n_entries;
}

#endif
