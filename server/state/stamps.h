/*
 * stamps.h - when and by which user each revision was written.
 *
 * Consecutive revisions of one user within one second share a stamp. A stamp
 * stays as long as the store has a change of one of its revisions. So the stamp
 * is known for each revision that is not compacted, and for the mod_revision of
 * each key. For other revisions, the result is the stamp of an older revision.
 *
 * Both times of a stamp come from the leader, in its commands. Main thread.
 */
#ifndef PAWL_STAMPS_H
#define PAWL_STAMPS_H

#include "proto/base/base.h"

struct stamps;

struct stamp {
    int64_t revision; /* the first revision with this stamp */
    /* The leader's wall clock, since 1970. For information only: it may be
     * wrong, and it may go back. 0: unknown. */
    int64_t time_s;
    /* The cluster's uptime: the total time for which it has had a leader. It
     * never goes back, and it is never faster than real time. */
    int64_t uptime_s;
    /* Empty if there is no user. In results, a zero byte follows the name. */
    struct slice user;
};

struct stamps *stamps_new(void);
void stamps_free(struct stamps *s);

/* ---- reading ------------------------------------------------------------- */

/*
 * Returns the stamp of a revision, in O(log n). Its user name is valid until s
 * is freed.
 */
struct stamp stamps_find(const struct stamps *s, int64_t revision);

#define STAMPS_UNCERTAIN (-1)

/*
 * Returns the newest revision that was written at or before time_s, or
 * INT64_MAX if no revision was written later. A result below the compacted
 * revision is not exact. now has the present wall clock and uptime. O(n).
 *
 * Returns STAMPS_UNCERTAIN if the revision before or after time_s may have been
 * written with a wrong clock.
 */
int64_t stamps_revision_at_time(const struct stamps *s, const struct stamp *now,
                                int64_t time_s);
/* The same by the uptime of the cluster, which is never uncertain. O(log n). */
int64_t stamps_revision_at_uptime(const struct stamps *s, int64_t uptime_s);

/* The result does not include user names. */
size_t stamps_memory_bytes(const struct stamps *s);

/* ---- changing ------------------------------------------------------------ */

/* Returns true if stamp differs from the newest stamp only in its revision.
 * Then the newest stamp covers that revision too. */
bool stamps_newest_is(const struct stamps *s, const struct stamp *stamp);
/*
 * Append a copy of stamp. Its revision must be higher than that of every other
 * stamp.
 */
void stamps_append(struct stamps *s, const struct stamp *stamp);
/* Count n more changes that the store has of this revision, or fewer if n is
 * negative. */
void stamps_count(struct stamps *s, int64_t revision, int64_t n);

/*
 * Remove stamps that are no longer needed, in a step of about work_max units
 * (task.h). Call it after the store has removed all changes that the compaction
 * at this revision removes. Returns true if more steps are needed.
 */
bool stamps_trim(struct stamps *s, int64_t compacted, size_t work_max,
                 void (*on_removed)(void *context, int64_t revision),
                 void *context);
bool stamps_are_trimmed(const struct stamps *s, int64_t compacted);

#endif
