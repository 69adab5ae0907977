/*
 * figures.c - pawl.v1.Maintenance: what `pawlctl top`, `pawlctl doctor` and the
 * page for operators show of the members.
 *
 * Each member sends its figures to the others once per second. So every member
 * has the figures of all, and a browser needs a connection to only one member.
 */
#include "server/monitor/figures.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "pawl.pb-c.h"
#include "proto/base/array.h"
#include "proto/base/bytes.h"
#include "proto/base/url.h"
#include "proto/tls/tls.h"
#include "server/locks/waiters.h"
#include "server/log/space.h"
#include "server/log/thread.h"
#include "server/monitor/problems.h"
#include "server/peers/peers.h"
#include "server/snapshot/snapshot.h"
#include "server/state/members.h"

#define REPORT_MS 1000
/* A member counts as not responding if its last report is older than this. */
#define SILENT_MS 3500
/*
 * A link (the connection to another member) is reported only after it has been
 * working, or broken, for this time. The members notice the start or stop of
 * another member at different moments, and that must not look like a broken
 * link.
 */
#define LINK_SETTLED_MS 3000
/* The duration of the last writes is reported for this time. Otherwise an idle
 * member would report one slow write for ever. */
#define LOG_WRITE_KEPT_MS 60000

/* The last figures of another member. */
struct member_report {
    raft_id id;
    uint64_t received_ms;
    /* The other member's wall clock minus this member's. A delayed report only
     * makes the value smaller, so a positive value is a real difference. */
    int64_t ahead_ms;
    Pawl__V1__FiguresResponse *figures;
};

struct link_state {
    raft_id id;
    bool is_broken;
    uint64_t since_ms;
};

struct member_figures {
    const struct service *service;
    const struct waiters *waiters;
    /* One for each other member that has reported. */
    struct member_report *reports;
    size_t n_reports;
    struct link_state *links; /* to the other members */
    size_t n_links;
    uint64_t reported_ms; /* when this member sent its last report */
    /*
     * These fields describe the last report before which the Raft log was
     * written: the number and total duration of all writes until then, the time
     * of the report, and the average duration of the new writes.
     */
    uint64_t log_writes, log_writes_us, log_written_ms, log_write_ms;
    struct backup_times times;
};

static struct member_report *find_report(const struct member_figures *mf,
                                         raft_id id)
{
    for (size_t i = 0; i < mf->n_reports; i++) {
        if (mf->reports[i].id == id) {
            return &mf->reports[i];
        }
    }
    return NULL;
}

/* ---- links to the other members ------------------------------------------ */

/* Returns the reason why another member does not respond, or NULL if it
 * responds. */
static const char *failure_of(const struct member_figures *mf, raft_id id,
                              struct arena *arena)
{
    const struct member_report *r = find_report(mf, id);
    uint64_t silent_ms =
        r != NULL ? node_now_ms(mf->service->node) - r->received_ms : 0;
    struct peers_state peer;

    for (size_t i = 0; peers_state_at(mf->service->config.peers, i, &peer);
         i++) {
        if (peer.id == id && !peer.up) {
            return arena_printf(arena, "%s",
                                peer.failure[0] != '\0' ? peer.failure
                                                        : "not connected");
        }
    }
    return silent_ms < SILENT_MS
               ? NULL
               : arena_printf(arena, "no response for %" PRIu64 " s",
                              silent_ms / 1000);
}

/* Notes for each other member since when it has been responding, or not
 * responding. */
static void watch_links(struct member_figures *mf, struct arena *arena)
{
    const struct service *s = mf->service;
    size_t n, n_links = 0;
    const struct member *members = applier_members(s->applier, &n);
    struct link_state *links = mem_alloc(n + 1, sizeof(*links));

    for (size_t i = 0; i < n; i++) {
        struct link_state k = {members[i].id,
                               failure_of(mf, members[i].id, arena) != NULL,
                               node_now_ms(s->node)};

        for (size_t j = 0; j < mf->n_links; j++) {
            if (mf->links[j].id == k.id &&
                mf->links[j].is_broken == k.is_broken) {
                k = mf->links[j];
            }
        }
        if (k.id != s->config.member_id) {
            links[n_links++] = k;
        }
    }
    free(mf->links);
    mf->links = links;
    mf->n_links = n_links;
}

static void add_links(const struct member_figures *mf, struct arena *arena,
                      Pawl__V1__FiguresResponse *f)
{
    f->links = arena_alloc(arena, mf->n_links * sizeof(f->links[0]));
    for (size_t i = 0; i < mf->n_links; i++) {
        const struct link_state *k = &mf->links[i];
        const char *failure = failure_of(mf, k->id, arena);
        Pawl__V1__FiguresResponse__Link *link;

        if (k->is_broken != (failure != NULL) ||
            f->clock_ms - k->since_ms < LINK_SETTLED_MS) {
            continue;
        }
        link = arena_alloc(arena, sizeof(*link));
        pawl__v1__figures_response__link__init(link);
        link->member = k->id;
        if (failure != NULL) {
            link->failure = (char *)(uintptr_t)failure; /* only read */
        }
        f->links[f->n_links++] = link;
    }
}

/* ---- the figures of this member ------------------------------------------ */

/* A new leader's match index for a member is 0 until that member responds,
 * which never happens if it is down. Then the applied index of its last report
 * is used: those entries are committed, so they are in this log too. */
bool figures_lag_entries(const struct member_figures *mf,
                         const struct raft_progress *p, uint64_t *entries)
{
    const struct member_report *r = find_report(mf, p->id);
    const struct member *m =
        members_find(applier_member_set(mf->service->applier), p->id);
    raft_index last = raft_last_index(node_raft(mf->service->node)),
               has = p->match_index;

    if (has == 0 && r != NULL) {
        has = r->figures->applied_index;
    }
    *entries = has < last ? last - has : 0;
    /* A member without client URLs has never started, so its log is empty. */
    return has > 0 || r != NULL || m == NULL || m->n_client_urls == 0;
}

static void add_lags(const struct member_figures *mf, struct arena *arena,
                     Pawl__V1__FiguresResponse *f)
{
    const struct service *s = mf->service;
    const struct raft *raft = node_raft(s->node);
    struct raft_progress p;
    size_t n = 0;

    /* Only a leader has progress entries. */
    while (raft_progress_at(raft, n, &p)) {
        n++;
    }
    f->lags = arena_alloc(arena, n * sizeof(f->lags[0]));
    for (size_t i = 0; raft_progress_at(raft, i, &p); i++) {
        if (p.id != s->config.member_id) {
            Pawl__V1__FiguresResponse__Lag *lag =
                arena_alloc(arena, sizeof(*lag));

            pawl__v1__figures_response__lag__init(lag);
            lag->member = p.id;
            lag->ms = node_lag_ms(s->node, &p);
            lag->is_unknown = !figures_lag_entries(mf, &p, &lag->entries);
            lag->entries = lag->is_unknown ? 0 : lag->entries;
            f->lags[f->n_lags++] = lag;
        }
    }
}

static void count_requests(void *context, const struct rpc_method *m,
                           const struct rpc_method_figures *counts)
{
    Pawl__V1__FiguresResponse *f = context;

    if (strstr(m->path, ".Maintenance/") == NULL &&
        strstr(m->path, ".Cluster/") == NULL) {
        f->requests += counts->started;
    }
}

static void add_log_writes(const struct service *s,
                           Pawl__V1__FiguresResponse *f)
{
    if (s->config.logthread != NULL) {
        const struct histogram *h = logthread_write_times(s->config.logthread);

        for (size_t i = 0; i < HISTOGRAM_BUCKETS; i++) {
            f->log_writes += h->buckets[i];
        }
        f->log_writes_us = h->sum_us;
    }
}

static void add_clocks(const struct member_figures *mf,
                       Pawl__V1__FiguresResponse *f)
{
    f->time_ms = clock_wall_ms();
    for (size_t i = 0; i < mf->n_reports; i++) {
        const struct member_report *r = &mf->reports[i];

        if (f->clock_ms - r->received_ms < SILENT_MS &&
            r->ahead_ms > (int64_t)f->ahead_ms) {
            f->ahead_member = r->id;
            f->ahead_ms = (uint64_t)r->ahead_ms;
        }
    }
}

static void keep_first_expiry(void *context, const char *file, int64_t expires)
{
    Pawl__V1__FiguresResponse *f = context;

    if (f->certificate_expires == 0 || expires < f->certificate_expires) {
        f->certificate_expires = expires;
        f->certificate_file = (char *)(uintptr_t)file; /* only read */
    }
}

/*
 * Adds the first expiry of the certificates, and a URL that they do not cover.
 * tls may be NULL. If always is true, TLS is used also for URLs with http://.
 */
static void add_certificates(const struct tls *tls, bool always,
                             char *const *urls, size_t n,
                             Pawl__V1__FiguresResponse *f)
{
    if (tls == NULL) {
        return;
    }
    tls_each_expiry(tls, keep_first_expiry, f);
    for (size_t i = 0; i < n; i++) {
        if ((always || url_uses_tls(urls[i])) &&
            !tls_is_for_url(tls, urls[i])) {
            f->uncertified_url = urls[i];
        }
    }
}

/* Adds the figures that only problems.c needs. */
static void add_condition(const struct member_figures *mf, struct arena *arena,
                          Pawl__V1__FiguresResponse *f)
{
    const struct service *s = mf->service;
    const struct service_ports *ports = &s->config.ports;
    const struct member *self = s->config.self;
    const char *awaited = service_waits_for(s, arena);

    if (awaited != NULL) {
        f->waits_for = (char *)(uintptr_t)awaited; /* only read */
    }
    if (f->clock_ms - mf->log_written_ms < LOG_WRITE_KEPT_MS) {
        f->log_write_ms = mf->log_write_ms;
    }
    f->is_disk_stalled = raft_disk_is_stalled(node_raft(s->node));
    f->db_data_bytes = statedb_data_bytes(s->config.statedb);
    f->backup_time = mf->times.backup_s;
    f->admits_any_client = ports->admits_any_client;
    f->has_clear_text = ports->has_clear_text;
    f->admits_any_peer = ports->admits_any_peer;
    add_clocks(mf, f);
    if (s->config.peers != NULL) {
        add_links(mf, arena, f);
        add_certificates(ports->client_tls, false, self->client_urls,
                         self->n_client_urls, f);
        add_certificates(peers_tls(s->config.peers), true, self->peer_urls,
                         self->n_peer_urls, f);
    }
}

static Pawl__V1__FiguresResponse *own_figures(const struct member_figures *mf,
                                              struct arena *arena)
{
    const struct service *s = mf->service;
    const struct kv *kv = applier_kv(s->applier);
    Pawl__V1__FiguresResponse *f = arena_alloc(arena, sizeof(*f));
    size_t n_waiters;

    pawl__v1__figures_response__init(f);
    f->header = arena_alloc(arena, sizeof(*f->header));
    service_fill_header(s, f->header, kv_revision(kv));
    f->clock_ms = node_now_ms(s->node);
    f->version = (char *)ETCD_VERSION; /* only read */
    f->pawl_version = (char *)PAWL_VERSION;
    f->level = node_levels(s->node).supported;
    f->cluster_level = node_levels(s->node).cluster;
    f->leader = raft_leader(node_raft(s->node));
    f->applied_index = applier_index(s->applier);
    rpc_server_each_method(s->server, count_requests, f);
    add_log_writes(s, f);
    f->disk_free_bytes = space_free_bytes(s->config.space);
    f->db_bytes_in_use = statedb_bytes_in_use(s->config.statedb);
    f->db_bytes_quota = s->config.quota_bytes;
    f->keys = kv_count(kv);
    f->leases = leases_count(applier_leases(s->applier));
    f->locks_held = locks_held(applier_locks(s->applier));
    f->locks_waiting = locks_waiting(applier_locks(s->applier));
    f->oldest_wait_ms = waiters_oldest_ms(mf->waiters, &n_waiters);
    add_lags(mf, arena, f);
    add_condition(mf, arena, f);
    return f;
}

static void on_figures(struct rpc_call *c, const void *m)
{
    (void)m; /* has no fields */
    rpc_call_reply(c, &own_figures(service_state(c), rpc_call_arena(c))->base);
}

/* ---- reports between members --------------------------------------------- */

static void measure_log_writes(struct member_figures *mf)
{
    Pawl__V1__FiguresResponse f = PAWL__V1__FIGURES_RESPONSE__INIT;

    add_log_writes(mf->service, &f);
    if (f.log_writes > mf->log_writes) {
        mf->log_write_ms = (f.log_writes_us - mf->log_writes_us) /
                           (f.log_writes - mf->log_writes) / 1000;
        mf->log_writes = f.log_writes;
        mf->log_writes_us = f.log_writes_us;
        mf->log_written_ms = node_now_ms(mf->service->node);
    }
}

/*
 * Keeps the time of the newest backup. The members send it to each other, so it
 * survives the restart of any one of them. A time in the future comes from a
 * wrong clock. It is dropped, because it would hide that backups have stopped.
 */
static void note_backup(struct member_figures *mf, int64_t time_s)
{
    int64_t now_s = clock_wall_ms() / 1000;

    if (mf->times.backup_s > now_s) {
        mf->times.backup_s = 0;
    }
    if (time_s > mf->times.backup_s && time_s <= now_s) {
        mf->times.backup_s = time_s;
    }
}

static void note_own_backup(struct member_figures *mf)
{
    struct snapshots_figures f = {0};

    if (mf->service->config.snapshots != NULL) {
        snapshots_get_figures(mf->service->config.snapshots, &f);
    }
    note_backup(mf, f.backup_time);
}

static void send_report(struct member_figures *mf)
{
    Pawl__Peer__V1__Forward item = PAWL__PEER__V1__FORWARD__INIT;
    const Pawl__V1__FiguresResponse *f;
    struct peers_state peer;
    struct arena arena;

    arena_init(&arena);
    watch_links(mf, &arena);
    f = own_figures(mf, &arena);
    item.what_case = PAWL__PEER__V1__FORWARD__WHAT_FIGURES;
    item.figures = bytes_of(arena_pack(&arena, &f->base));
    for (size_t i = 0; peers_state_at(mf->service->config.peers, i, &peer);
         i++) {
        if (peer.up) {
            peers_forward(mf->service->config.peers, peer.id, &item);
        }
    }
    arena_release(&arena);
}

static void forget(struct member_figures *mf, size_t i)
{
    pawl__v1__figures_response__free_unpacked(mf->reports[i].figures, NULL);
    ARRAY_REMOVE(mf->reports, mf->n_reports, i);
}

void figures_receive(struct member_figures *mf, raft_id from,
                     struct slice encoded)
{
    const struct member_report *old = find_report(mf, from);
    Pawl__V1__FiguresResponse *f =
        pawl__v1__figures_response__unpack(NULL, encoded.size, encoded.data);
    int64_t ahead_ms;

    if (f == NULL) {
        return;
    }
    if (old != NULL) {
        forget(mf, (size_t)(old - mf->reports));
    }
    ahead_ms = f->time_ms > 0 ? f->time_ms - clock_wall_ms() : 0;
    ARRAY_APPEND(mf->reports, mf->n_reports,
                 (struct member_report){from, node_now_ms(mf->service->node),
                                        ahead_ms, f});
    note_backup(mf, f->backup_time);
}

struct member_figures *figures_new(const struct service *s,
                                   const struct waiters *waiters)
{
    struct member_figures *mf = mem_alloc(1, sizeof(*mf));

    mf->service = s;
    mf->waiters = waiters;
    mf->times.start_s = clock_wall_ms() / 1000;
    return mf;
}

void figures_tick(struct member_figures *mf)
{
    const struct service *s = mf->service;
    uint64_t now_ms = node_now_ms(s->node);

    if (s->config.peers == NULL || s->server == NULL ||
        now_ms - mf->reported_ms < REPORT_MS) {
        return;
    }
    mf->reported_ms = now_ms;
    measure_log_writes(mf);
    note_own_backup(mf);
    send_report(mf);
    for (size_t i = mf->n_reports; i-- > 0;) {
        if (members_find(applier_member_set(s->applier), mf->reports[i].id) ==
            NULL) {
            forget(mf, i);
        }
    }
}

void figures_free(struct member_figures *mf)
{
    while (mf->n_reports > 0) {
        forget(mf, 0);
    }
    free(mf->reports);
    free(mf->links);
    free(mf);
}

/* ---- the figures of all members ------------------------------------------ */

static Pawl__V1__MemberFigures *describe(const struct member_figures *mf,
                                         raft_id id, struct arena *arena)
{
    const struct member_report *r = find_report(mf, id);
    Pawl__V1__MemberFigures *m = arena_alloc(arena, sizeof(*m));
    const char *failure;

    pawl__v1__member_figures__init(m);
    m->id = id;
    if (id == mf->service->config.member_id) {
        m->figures = own_figures(mf, arena);
    } else if ((failure = failure_of(mf, id, arena)) != NULL) {
        m->failure = (char *)(uintptr_t)failure; /* only read */
    } else if (r != NULL) {
        m->figures = r->figures;
    }
    return m;
}

static void on_cluster_figures(struct rpc_call *c, const void *m)
{
    const struct member_figures *mf = service_state(c);
    const struct service *s = mf->service;
    struct arena *arena = rpc_call_arena(c);
    Pawl__V1__ClusterFiguresResponse rs =
        PAWL__V1__CLUSTER_FIGURES_RESPONSE__INIT;
    const struct member *members = applier_members(s->applier, &rs.n_members);
    int64_t compacted = kv_compacted(applier_kv(s->applier));

    (void)m; /* has no fields */
    rs.header = service_header_now(c);
    rs.members = arena_alloc(arena, rs.n_members * sizeof(rs.members[0]));
    for (size_t i = 0; i < rs.n_members; i++) {
        rs.members[i] = describe(mf, members[i].id, arena);
    }
    rs.oldest_revision = MAX(compacted, 1);
    /* Revision 1, the empty store, has no time. It lasted until revision 2. */
    rs.oldest_time =
        stamps_find(applier_stamps(s->applier), MAX(compacted, 2)).time_s;
    problems_find(s, mf->times, clock_wall_ms() / 1000, arena, &rs);
    rpc_call_reply(c, &rs.base);
}

/*
 * Permissions depend on the type of the request, so these methods need the same
 * permissions as Status.
 */
static const struct method methods[] = {
    METHOD("/pawl.v1.Maintenance/Figures", etcdserverpb__status_request,
           METHOD_ANY_MEMBER, NULL, on_figures),
    METHOD("/pawl.v1.Maintenance/ClusterFigures", etcdserverpb__status_request,
           METHOD_ANY_MEMBER, NULL, on_cluster_figures),
};

const struct method_table figures_service = {methods, ARRAY_LENGTH(methods)};
