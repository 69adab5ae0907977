/*
 * revmeta.c - an array of revision metadata records, ascending by revision. A
 * record says when and by which user a run of revisions was written.
 *
 * After a compaction, one pass removes the unused records, incrementally.
 * Between two steps the array has a gap, which moves towards its end:
 *
 *     | kept ... | gap | not visited yet ... |
 *     0       n_kept                      n_items
 */
#include "server/state/revmeta.h"

#include <stdlib.h>
#include <string.h>

#include "proto/base/array.h"
#include "proto/base/bytes.h"
#include "server/kv/index.h"

/* Moving this many records costs one work unit (task.h). */
#define MOVES_PER_UNIT 16
/* Two clocks that differ by at most this number of seconds both count as
 * correct. */
#define CLOCK_SKEW_S_MAX 60

/* A record in memory. If users alternate, each revision has its own record. */
struct item {
    int64_t revision;
    uint32_t time_s, uptime_s;
    uint32_t n_changes; /* changes of its revisions that the store has */
    uint32_t user;      /* index in users[], plus 1; 0: no user */
};

/* A user name. Each name is stored once, and is not freed until the next
 * start. */
struct user {
    struct index_item item; /* must be first, for casts */
    uint32_t number;        /* index in users[], plus 1 */
    uint8_t name[];
};

struct revmeta {
    struct item *items;
    size_t n_items, capacity; /* n_items includes the gap */
    size_t n_kept, n_gap;     /* see the drawing above; both 0 between passes */
    int64_t trimmed;          /* the compacted revision of the last pass */
    struct index *names;      /* all struct user, by name; it owns them */
    struct user **users;
    size_t n_users, users_capacity;
};

struct revmeta *revmeta_new(void)
{
    struct revmeta *s = mem_alloc(1, sizeof(*s));

    s->trimmed = -1;
    s->names = index_new();
    return s;
}

void revmeta_free(struct revmeta *s)
{
    index_free(s->names, free);
    free(s->users);
    free(s->items);
    free(s);
}

/* ---- reading ------------------------------------------------------------- */

/* Returns the number of records, without the gap. */
static size_t length(const struct revmeta *s)
{
    return s->n_items - s->n_gap;
}

/* Returns record i, skipping the gap. */
static struct item *item_at(const struct revmeta *s, size_t i)
{
    ASSERT(i < length(s));
    return &s->items[i < s->n_kept ? i : i + s->n_gap];
}

enum order { BY_REVISION, BY_UPTIME };

static bool is_after(const struct item *item, enum order by, int64_t value)
{
    return (by == BY_REVISION ? item->revision : item->uptime_s) > value;
}

/* Returns the first position whose record is after value, or
 * length() if there is none. */
static size_t first_after(const struct revmeta *s, enum order by, int64_t value)
{
    size_t low = 0, high = length(s);

    while (low < high) {
        size_t middle = low + (high - low) / 2;

        if (is_after(item_at(s, middle), by, value)) {
            high = middle;
        } else {
            low = middle + 1;
        }
    }
    return low;
}

/* Returns NULL if the revision is older than all records. */
static struct item *item_of(const struct revmeta *s, int64_t revision)
{
    size_t end = length(s);

    if (end > 0 && item_at(s, end - 1)->revision > revision) {
        /*
         * Search only for an old revision: a new write always has the last
         * record.
         */
        end = first_after(s, BY_REVISION, revision);
    }
    return end > 0 ? item_at(s, end - 1) : nullptr;
}

struct revmeta_record revmeta_find(const struct revmeta *s, int64_t revision)
{
    const struct item *item = item_of(s, revision);
    struct revmeta_record record = {.user = slice_of_text("")};

    if (item == nullptr) {
        return record;
    }
    record.revision = item->revision;
    record.time_s = item->time_s;
    record.uptime_s = item->uptime_s;
    if (item->user != 0) {
        const struct user *u = s->users[item->user - 1];

        record.user = (struct slice){u->name, u->item.key_size};
    }
    return record;
}

/*
 * Returns the last revision before record i, or INT64_MAX if i is past the end.
 */
static int64_t revision_before(const struct revmeta *s, size_t i)
{
    return i < length(s) ? item_at(s, i)->revision - 1 : INT64_MAX;
}

/*
 * Returns how far the wall clock has fallen behind the uptime since a record.
 * The uptime is never faster than real time, so a correct clock loses nothing.
 */
static int64_t lost_s(const struct item *since, int64_t time_s,
                      int64_t uptime_s)
{
    return (uptime_s - since->uptime_s) - (time_s - since->time_s);
}

/* Returns true if the clock of the earlier record was ahead, or that of the
 * later one was behind. The two records do not show which. */
static bool conflict(const struct item *earlier, const struct item *later)
{
    return earlier->time_s > later->time_s ||
           lost_s(earlier, later->time_s, later->uptime_s) > CLOCK_SKEW_S_MAX;
}

static bool was_ahead(const struct item *item, const struct revmeta_record *now)
{
    return lost_s(item, now->time_s, now->uptime_s) > CLOCK_SKEW_S_MAX;
}

/*
 * Returns true if the time of record i may be wrong. A conflict with a record
 * that is known to be ahead does not count. Otherwise one write with a future
 * clock would make all later times uncertain.
 */
static bool is_uncertain(const struct revmeta *s, size_t i,
                         const struct revmeta_record *now)
{
    const struct item *item = item_at(s, i);

    for (size_t k = 0; k < i; k++) {
        if (conflict(item_at(s, k), item) && !was_ahead(item_at(s, k), now)) {
            return true;
        }
    }
    for (size_t k = i + 1; k < length(s); k++) {
        if (conflict(item, item_at(s, k))) {
            return true;
        }
    }
    return was_ahead(item, now);
}

/* Revisions are in the order of real time. So the result is correct if the two
 * records around time_s are correct, whatever the other records say. */
int64_t revmeta_revision_at_time(const struct revmeta *s,
                                 const struct revmeta_record *now,
                                 int64_t time_s)
{
    size_t next = length(s);

    while (next > 0 && item_at(s, next - 1)->time_s > time_s) {
        next--;
    }
    if ((next > 0 && is_uncertain(s, next - 1, now)) ||
        (next < length(s) && is_uncertain(s, next, now))) {
        return REVMETA_UNCERTAIN;
    }
    return revision_before(s, next);
}

int64_t revmeta_revision_at_uptime(const struct revmeta *s, int64_t uptime_s)
{
    return revision_before(s, first_after(s, BY_UPTIME, uptime_s));
}

size_t revmeta_memory_bytes(const struct revmeta *s)
{
    return length(s) * sizeof(struct item);
}

/* ---- changing ------------------------------------------------------------ */

static uint32_t number_of_user(struct revmeta *s, struct slice name)
{
    struct user *u;

    if (name.size == 0) {
        return 0;
    }
    u = (struct user *)index_find(s->names, name);
    if (u == nullptr) {
        u = mem_alloc(1, sizeof(*u) + name.size + 1);
        memcpy(u->name, name.data, name.size);
        u->item = (struct index_item){u->name, (uint32_t)name.size, .live = 1};
        index_insert(s->names, &u->item);
        ARRAY_PUSH(s->users, s->n_users, s->users_capacity, u);
        u->number = (uint32_t)s->n_users;
    }
    return u->number;
}

bool revmeta_newest_is(const struct revmeta *s,
                       const struct revmeta_record *record)
{
    const struct revmeta_record newest = revmeta_find(s, INT64_MAX);

    return record->time_s == newest.time_s &&
           record->uptime_s == newest.uptime_s &&
           slice_equal(record->user, newest.user);
}

void revmeta_append(struct revmeta *s, const struct revmeta_record *record)
{
    const struct revmeta_record newest = revmeta_find(s, INT64_MAX);

    ASSERT(record->revision > newest.revision);
    ARRAY_PUSH(s->items, s->n_items, s->capacity,
               (struct item){
                   .revision = record->revision,
                   .time_s = (uint32_t)record->time_s,
                   .uptime_s = (uint32_t)record->uptime_s,
                   .user = number_of_user(s, record->user),
               });
}

void revmeta_count(struct revmeta *s, int64_t revision, int64_t n)
{
    struct item *item = item_of(s, revision);

    if (item != nullptr) {
        ASSERT(item->n_changes + n >= 0);
        item->n_changes = (uint32_t)(item->n_changes + n);
    }
}

/* ---- trimming ------------------------------------------------------------ */

/*
 * Returns true if the clock went back after record i, and had not caught up at
 * the compacted revision. Without this record, that clock would seem correct.
 */
static bool shows_wrong_clock(const struct revmeta *s, size_t i)
{
    return conflict(item_at(s, i), item_at(s, i + 1)) &&
           conflict(item_at(s, i), item_of(s, s->trimmed));
}

static bool covers(const struct revmeta *s, size_t i, int64_t revision)
{
    return item_at(s, i)->revision <= revision &&
           revision < item_at(s, i + 1)->revision;
}

/*
 * Returns true if a search by time in a retained prefix needs record i. The
 * search takes the time between two records for one in which the prefix did not
 * change. That is false before the prefix's compacted revision and in a gap, so
 * records must mark where these end and begin. The records on both sides of a
 * step of the clock stay too, because they show that a time is uncertain.
 */
static bool is_retained(const struct revmeta *s, size_t i,
                        const struct retention *r)
{
    bool is_step = conflict(item_at(s, i), item_at(s, i + 1)) ||
                   (i > 0 && conflict(item_at(s, i - 1), item_at(s, i)));

    for (size_t k = 0; k < r->n_prefixes; k++) {
        int64_t compacted = r->prefixes[k].compacted;

        if (covers(s, i, compacted) ||
            (is_step && item_at(s, i)->revision > compacted)) {
            return true;
        }
    }
    for (size_t k = 0; k < r->n_gaps; k++) {
        if (covers(s, i, r->gaps[k].low) || covers(s, i, r->gaps[k].high)) {
            return true;
        }
    }
    return false;
}

/* Returns true if record i can be removed. The record of the compacted revision
 * stays, because that revision can be read even if it has no change. */
static bool is_unused(const struct revmeta *s, size_t i,
                      const struct retention *retention)
{
    return item_at(s, i)->n_changes == 0 && i + 1 < length(s) &&
           item_at(s, i + 1)->revision <= s->trimmed &&
           !shows_wrong_clock(s, i) && !is_retained(s, i, retention);
}

/*
 * Ends a compaction pass: drops the gap, and shrinks the array if it is mostly
 * empty.
 */
static void end_pass(struct revmeta *s)
{
    s->n_items -= s->n_gap;
    s->n_kept = s->n_gap = 0;
    if (s->n_items > 0 && s->n_items < s->capacity / 4) {
        s->capacity = 2 * s->n_items;
        s->items = mem_realloc(s->items, s->capacity, sizeof(s->items[0]));
    }
}

bool revmeta_trim(struct revmeta *s, int64_t compacted,
                  const struct retention *retention, size_t work_max,
                  void (*on_removed)(void *context, int64_t revision),
                  void *context)
{
    if (revmeta_is_trimmed(s, compacted)) {
        return false;
    }
    if (s->n_kept + s->n_gap == 0) {
        s->trimmed = compacted; /* a pass begins */
    }
    do {
        if (s->n_kept == length(s)) {
            end_pass(s);
            return s->trimmed != compacted;
        }
        if (is_unused(s, s->n_kept, retention)) {
            on_removed(context, item_at(s, s->n_kept)->revision);
            s->n_gap++;
            work_max -= work_max > 0;
        } else {
            s->items[s->n_kept] = *item_at(s, s->n_kept);
            s->n_kept++;
            work_max -= work_max > 0 && s->n_kept % MOVES_PER_UNIT == 0;
        }
    } while (work_max > 0);
    return true;
}

/* A pass in progress removes nothing more, and a new one follows it. */
void revmeta_trim_again(struct revmeta *s)
{
    s->trimmed = INT64_MIN;
}

bool revmeta_is_trimmed(const struct revmeta *s, int64_t compacted)
{
    return s->trimmed == compacted && s->n_kept + s->n_gap == 0;
}
