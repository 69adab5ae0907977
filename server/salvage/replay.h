/*
 * replay.h - rules 3 and 4 of README.md: writes verified rows to a new
 * state.db, applies the committed entries that follow them, and drops the keys
 * whose values are lost.
 */
#ifndef PAWL_SALVAGE_REPLAY_H
#define PAWL_SALVAGE_REPLAY_H

#include "server/salvage/logs.h"
#include "server/salvage/merge.h"

struct replayed {
    raft_index index; /* the last applied entry */
    int64_t revision; /* after that entry */
    bool is_auth_enabled;
    bool may_lack_writes;  /* a later entry may have been acknowledged */
    struct slice *dropped; /* the caller frees the array, but not the keys */
    /*
     * The number of keys in dropped, which were deleted because their values
     * are lost.
     */
    size_t n_dropped;
    /* The retained prefixes that lose history; the caller frees the array. */
    struct shortened_prefix {
        struct slice prefix;
        int64_t revision; /* the first one that can still be read */
    } *shortened;
    size_t n_shortened;
};

/*
 * merge_prove() must have verified the base. The file at path is created or
 * overwritten. The process exits if that fails.
 */
struct replayed replay_to(const char *path, const struct merge *m,
                          const struct statefile *base,
                          const struct logs *logs);

#endif
