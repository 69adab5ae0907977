/*
 * history.c - pawl.v1.History: the changes of a key with their times and users,
 * and the revision at a time.
 */
#include <inttypes.h>
#include <time.h>

#include "pawl.pb-c.h"
#include "proto/base/bytes.h"
#include "server/api/services.h"
#include "server/kv/changes.h"
#include "server/node/append.h"
#include "server/request/response.h"

/*
 * The maximum number of changes in one response (a page). The changes of a page
 * are listed in a single step; only their values are read incrementally. So a
 * page has fewer changes if little of the event loop iteration's work budget is
 * left.
 */
#define PAGE_CHANGES_MAX 100
/* The units of work (task.h) for one change, without the copies of its key and
 * of its user's name. */
#define CHANGE_WORK 2

#define FIELD_CHANGES 2 /* a field number in ChangesResponse */

/* ---- Changes ------------------------------------------------------------- */

static int64_t compacted_of(const struct kv *kv, struct slice key)
{
    return kv_compacted_in(kv, key, (struct slice){});
}

/*
 * Sets *change to the last change of key before the revision "before", and *sub
 * to its position within its revision. Returns false if there is no such
 * change, or if it was compacted. Of the changes up to the compacted revision,
 * only a put that is still visible at that revision is left.
 */
static bool find_change(const struct service *s, struct slice key,
                        int64_t before, Pawl__V1__Change *change, uint32_t *sub)
{
    const struct kv *kv = applier_kv(s->applier);
    int64_t compacted = compacted_of(kv, key);
    struct revmeta_record record;

    pawl__v1__change__init(change);
    change->deleted =
        !kv_find_previous(kv, key, before, &change->revision, sub);
    if (change->revision == 0 || before <= compacted ||
        (change->deleted && change->revision <= compacted)) {
        return false;
    }
    record = revmeta_find(applier_revmeta(s->applier), change->revision);
    change->time = record.time_s;
    change->user = (char *)(uintptr_t)record.user.data; /* never modified */
    return true;
}

/*
 * The cursor can encode Change.kv, because it has the same field number as
 * PutResponse.prev_kv. A delete has this field only if it directly follows a
 * put of its key in the same revision. That put has the reason for breaking a
 * lock.
 */
static void add_change(struct cursor *cursor, const struct kv *kv,
                       struct slice key, const Pawl__V1__Change *change,
                       uint32_t sub)
{
    int64_t compacted = compacted_of(kv, key);
    Etcdserverpb__RangeRequest range = ETCDSERVERPB__RANGE_REQUEST__INIT;
    const struct kv_read read = {
        .rq = &range,
        .revision = change->revision > compacted ? change->revision : compacted,
        .sub = change->deleted ? sub : KV_WHOLE_REVISION,
        .encoding = KV_AS_PREV_KV,
    };
    struct cursor_part *field = cursor_begin_field(cursor, FIELD_CHANGES);

    range.key = bytes_of(key);
    cursor_add_fields(cursor, &change->base);
    if (!change->deleted ||
        (sub > 0 && kv_has_change(kv, key, change->revision, sub - 1))) {
        cursor_add_range(cursor, &read);
    }
    cursor_end_field(cursor, field);
}

/* The changes of one response. */
struct page {
    const struct service *service;
    struct cursor *cursor; /* NULL: the changes are only counted */
    int64_t before, space; /* space: how many more changes fit */
    size_t work, work_max;
};

/* Adds changes of key while they fit. Returns false if one does not. */
static bool add_changes(struct page *p, struct slice key, uint32_t number)
{
    Pawl__V1__Change change = {.revision = p->before};
    uint32_t sub;

    while (find_change(p->service, key, change.revision, &change, &sub)) {
        if (p->space == 0 || p->work >= p->work_max) {
            return false;
        }
        change.key_number = number;
        if (p->cursor != nullptr) {
            add_change(p->cursor, applier_kv(p->service->applier), key, &change,
                       sub);
        }
        p->work +=
            CHANGE_WORK + (key.size + strlen(change.user)) / WORK_UNIT_BYTES;
        p->space--;
    }
    return true;
}

/* Adds all changes of key, or returns false and adds none. */
static bool add_all_changes(struct page *p, struct slice key, uint32_t number)
{
    struct page counter = *p;

    counter.cursor = nullptr;
    return add_changes(&counter, key, number) && add_changes(p, key, number);
}

static void on_changes(struct rpc_call *c, const void *m)
{
    const Pawl__V1__ChangesRequest *rq = m;
    const struct service *s = service_of(c);
    const struct kv *kv = applier_kv(s->applier);
    struct arena *arena = rpc_call_arena(c);
    Pawl__V1__ChangesResponse *head = arena_alloc(arena, sizeof(*head));
    int64_t newest = kv_revision(kv);
    struct page page = {
        .service = s,
        .before =
            rq->before > 0 && rq->before <= newest ? rq->before : newest + 1,
        .space = rq->limit > 0 && rq->limit < PAGE_CHANGES_MAX
                     ? rq->limit
                     : PAGE_CHANGES_MAX,
        .work_max = response_work_available(s),
    };
    uint32_t n = 0;

    pawl__v1__changes_response__init(head);
    head->compact_revision = MAX(compacted_of(kv, slice_of(rq->key)), 0);
    page.cursor = response_start(c, &head->base, &head->header, newest, false);
    head->more = !add_changes(&page, slice_of(rq->key), 0);
    while (!head->more && n < MIN(rq->n_next_keys, PAGE_CHANGES_MAX) &&
           add_all_changes(&page, slice_of(rq->next_keys[n]), n + 1)) {
        head->compact_revision =
            MAX(head->compact_revision,
                compacted_of(kv, slice_of(rq->next_keys[n])));
        head->next_listed = ++n;
    }
    head->compact_time =
        revmeta_find(applier_revmeta(s->applier), head->compact_revision)
            .time_s;
    response_charge_work(s, page.work);
    response_charge_memory(c);
}

static enum status check_changes(struct rpc_call *c, const void *m)
{
    const Pawl__V1__ChangesRequest *rq = m;

    (void)c;
    for (size_t i = 0; i < rq->n_next_keys; i++) {
        if (rq->next_keys[i].len == 0) {
            return ST_EMPTY_KEY;
        }
    }
    return rq->key.len > 0 ? ST_OK : ST_EMPTY_KEY;
}

/* ---- RevisionAt ---------------------------------------------------------- */

static const char *format_time(struct rpc_call *c, time_t time_s)
{
    char text[32];
    struct tm utc;

    strftime(text, sizeof(text), "%FT%TZ", gmtime_r(&time_s, &utc));
    return arena_printf(rpc_call_arena(c), "%s", text);
}

static void fail_as_compacted(struct rpc_call *c, int64_t oldest, time_t time_s)
{
    service_fail(
        c, ST_COMPACTED,
        arena_printf(
            rpc_call_arena(c),
            "pawl: the history at the requested time has been compacted; the "
            "oldest available time is %s (revision %" PRId64 ")",
            format_time(c, time_s), oldest));
}

/* Fails for a time from the revision `found` until the recovery after it. */
static void fail_as_lost(struct rpc_call *c, int64_t found)
{
    const struct revmeta *revmeta = applier_revmeta(service_of(c)->applier);
    const struct revmeta_record before = revmeta_find(revmeta, found);

    service_fail(
        c, ST_COMPACTED,
        arena_printf(rpc_call_arena(c),
                     "pawl: a recovery may have lost changes at the requested "
                     "time; choose a time before %s, or from %s on",
                     format_time(c, before.time_s),
                     format_time(c, revmeta_find(revmeta, found + 1).time_s)));
}

/*
 * Returns the present time and uptime. Clients ask about the past, so a
 * requested time that is later than this member's clock replaces that clock,
 * which may be behind.
 */
static struct revmeta_record present(const struct service *s,
                                     int64_t requested_s)
{
    int64_t wall_s = clock_wall_ms() / 1000;

    return (struct revmeta_record){
        .time_s = MAX(wall_s, MIN(requested_s, UINT32_MAX)),
        .uptime_s = node_estimate_uptime_s(s->node)};
}

static void on_revision_at(struct rpc_call *c, const void *m)
{
    const Pawl__V1__RevisionAtRequest *rq = m;
    const struct service *s = service_of(c);
    const struct revmeta *revmeta = applier_revmeta(s->applier);
    const struct kv *kv = applier_kv(s->applier);
    Pawl__V1__RevisionAtResponse rs = PAWL__V1__REVISION_AT_RESPONSE__INIT;
    int64_t oldest = compacted_of(kv, slice_of(rq->key));
    const struct revmeta_record now = present(s, rq->time);
    int64_t found;

    /* The search visits all records, because any of them may show a wrong
     * clock. */
    if (!response_charge_or_defer(c, revmeta_memory_bytes(revmeta),
                                  on_revision_at)) {
        return;
    }
    found = revmeta_revision_at_time(revmeta, &now, rq->time);
    if (found == REVMETA_UNCERTAIN) {
        service_fail(
            c, ST_COMPACTED,
            "pawl: cannot map the requested time to a revision, because a "
            "member's clock was wrong; specify a revision instead");
        return;
    }
    if (found < oldest) {
        fail_as_compacted(c, oldest, revmeta_find(revmeta, oldest).time_s);
        return;
    }
    if (retention_precedes_loss(kv_retention(kv), found)) {
        fail_as_lost(c, found);
        return;
    }
    rs.header = service_header(c, kv_revision(kv));
    rs.revision = found < kv_revision(kv) ? found : kv_revision(kv);
    rs.time = revmeta_find(revmeta, rs.revision).time_s;
    if (rs.time == 0 && rs.revision > 1) {
        /* Revisions from an etcd backup have no timestamps, so any of them may
         * be the revision of the requested time. */
        service_fail(
            c, ST_COMPACTED,
            arena_printf(
                rpc_call_arena(c),
                "pawl: revisions up to %" PRId64
                " have no timestamps, because they were restored from etcd",
                rs.revision));
        return;
    }
    rpc_call_reply(c, &rs.base);
}

static const struct method methods[] = {
    METHOD("/pawl.v1.History/Changes", pawl__v1__changes_request, METHOD_READ,
           check_changes, on_changes),
    METHOD("/pawl.v1.History/RevisionAt", pawl__v1__revision_at_request,
           METHOD_READ, nullptr, on_revision_at),
};

const struct method_table history_service = {methods, ARRAY_LENGTH(methods)};
