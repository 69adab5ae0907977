/*
 * stamps.h - when and by which user each revision was written.
 *
 * Consecutive revisions of one user within one second share a stamp. A stamp
 * stays as long as the store has a change of one of its revisions. So it is
 * known for each revision that is not compacted, and for the mod_revision of
 * each key. For other revisions, the result is the stamp of an older one.
 *
 * Both times come from the leader, in its commands. Main thread.
 */
#ifndef PAWL_STAMPS_H
#define PAWL_STAMPS_H

#include "proto/base/base.h"

struct stamps;

struct stamp {
    int64_t revision; /* the first one that has this stamp */
    /* The leader's wall clock, since 1970. For information only: it may be
     * wrong, and may go back. 0: unknown. */
    int64_t time_s;
    /* The cluster's uptime: for how long it had had a leader. It never goes
     * back, and it is never faster than real time. */
    int64_t uptime_s;
    struct slice user; /* empty: none. A zero byte follows it in results */
};

struct stamps *stamps_new(void);
void stamps_free(struct stamps *s);

/* ---- reading ------------------------------------------------------------- */

/* O(log n). The user is valid as long as s. */
struct stamp stamps_find(const struct stamps *s, int64_t revision);
/*
 * The newest revision that was written at or before time_s; INT64_MAX if no
 * revision is later. Revisions below oldest are not searched: a result below
 * it means only that. If a clock went back, several revisions are followed by a
 * later one, and the result is one of them.
 */
int64_t stamps_revision_at_time(const struct stamps *s, int64_t oldest,
                                int64_t time_s);
/* The same by the uptime. */
int64_t stamps_revision_at_uptime(const struct stamps *s, int64_t uptime_s);

size_t stamps_memory_bytes(const struct stamps *s); /* without names */

/* ---- changing ------------------------------------------------------------ */

/* True if the newest stamp differs only in its revision. Then it serves that
 * revision too. */
bool stamps_newest_is(const struct stamps *s, const struct stamp *stamp);
/* stamp is copied. Its revision is above that of all others. */
void stamps_append(struct stamps *s, const struct stamp *stamp);
/* The store has n more changes of this revision, or fewer if n is negative. */
void stamps_count(struct stamps *s, int64_t revision, int64_t n);

/*
 * One step of about work_max units (task.h) that removes stamps which are not
 * needed any more. The store has removed all changes that it can at this
 * compacted revision. True: more steps are needed.
 */
bool stamps_trim(struct stamps *s, int64_t compacted, size_t work_max,
                 void (*on_removed)(void *context, int64_t revision),
                 void *context);
bool stamps_are_trimmed(const struct stamps *s, int64_t compacted);

#endif
