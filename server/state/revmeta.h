/*
 * revmeta.h - revision metadata: when and by which user each revision was
 * written.
 *
 * Consecutive revisions of one user within one second share a record. A record
 * stays as long as the store has a change of one of its revisions. So the
 * metadata is known for each revision that is not compacted, and for the
 * mod_revision of each key. For other revisions, the result is the record of an
 * older revision.
 *
 * Both time values of a record come from the leader, in its commands. Main
 * thread.
 */
#ifndef PAWL_REVMETA_H
#define PAWL_REVMETA_H

#include "proto/base/base.h"
#include "server/kv/retention.h"

struct revmeta;

struct revmeta_record {
    int64_t revision; /* the first revision with this record */
    /* The leader's wall clock, since 1970. For information only: it may be
     * wrong, and it may go back. 0: unknown. */
    int64_t time_s;
    /* The cluster's uptime: the total time for which it has had a leader. It
     * never goes back, and it is never faster than real time. */
    int64_t uptime_s;
    /* Empty if there is no user. In results, a zero byte follows the name. */
    struct slice user;
};

struct revmeta *revmeta_new(void);
void revmeta_free(struct revmeta *s);

/* ---- reading ------------------------------------------------------------- */

/*
 * Returns the record of a revision, in O(log n). Its user name is valid until s
 * is freed.
 */
struct revmeta_record revmeta_find(const struct revmeta *s, int64_t revision);

#define REVMETA_UNCERTAIN (-1)

/*
 * Returns the newest revision that was written at or before time_s, or
 * INT64_MAX if no revision was written later. A result below the compacted
 * revision is not exact. now has the present wall clock and uptime. O(n).
 *
 * Returns REVMETA_UNCERTAIN if the revision before or after time_s may have
 * been written with a wrong clock.
 */
int64_t revmeta_revision_at_time(const struct revmeta *s,
                                 const struct revmeta_record *now,
                                 int64_t time_s);
/* The same by the uptime of the cluster, which is never uncertain. O(log n). */
int64_t revmeta_revision_at_uptime(const struct revmeta *s, int64_t uptime_s);

/* The result does not include user names. */
size_t revmeta_memory_bytes(const struct revmeta *s);

/* ---- changing ------------------------------------------------------------ */

/* Returns true if record differs from the newest record only in its revision.
 * Then the newest record covers that revision too. */
bool revmeta_newest_is(const struct revmeta *s,
                       const struct revmeta_record *record);
/*
 * Append a copy of record. Its revision must be higher than that of every other
 * record.
 */
void revmeta_append(struct revmeta *s, const struct revmeta_record *record);
/* Count n more changes that the store has of this revision, or fewer if n is
 * negative. */
void revmeta_count(struct revmeta *s, int64_t revision, int64_t n);

/*
 * Remove records that are no longer needed, in a step of about work_max units
 * (task.h). Call it after the store has removed all changes that the compaction
 * at this revision removes. The records that a search by time needs in the
 * retained prefixes stay. Returns true if more steps are needed.
 */
bool revmeta_trim(struct revmeta *s, int64_t compacted,
                  const struct retention *retention, size_t work_max,
                  void (*on_removed)(void *context, int64_t revision),
                  void *context);
/* Call this when a retained prefix has changed, which may free records. */
void revmeta_trim_again(struct revmeta *s);
bool revmeta_is_trimmed(const struct revmeta *s, int64_t compacted);

#endif
