/*
 * election.c - leader election. A campaign is a wait for a lock: see hold.c.
 */
#include "client/c/internal.h"

#include "pawl.pb-c.h"

enum pawl_status pawl_election_proclaim(struct pawl *p,
                                        const struct pawl_lock_result *leader,
                                        struct pawl_bytes value)
{
    const struct pawl_fence fence = {.key = leader->key,
                                     .token = leader->token};
    const struct pawl_put_options options = {.ignore_lease = true,
                                             .fence = &fence};

    return pawl_put(p, leader->key, value, &options, nullptr);
}

static void *leader_convert(const void *m)
{
    const Pawl__V1__LeaderResponse *from = m;
    struct pawl_leader_result *to = result_for(m, sizeof(*to));

    if (from->kv != nullptr) {
        to->kv = kv_from(to, from->kv);
    }
    return to;
}

enum pawl_status pawl_election_leader(struct pawl *p, struct pawl_bytes name,
                                      struct pawl_leader_result **result)
{
    Pawl__V1__LeaderRequest m = PAWL__V1__LEADER_REQUEST__INIT;
    const struct request r = {
        REQUEST("/pawl.v1.Election/Leader", &m, pawl__v1, leader),
        .retry = RETRY_IDEMPOTENT,
        .convert = leader_convert,
    };
    struct pawl_leader_result *leader;
    enum pawl_status st;

    m.name = bytes_to(name);
    st = call_run_into(p, &r, &leader);
    if (st == PAWL_OK && leader->kv.create_revision == 0) {
        pawl_free(leader);
        leader = nullptr;
        st = pawl_fail(p, PAWL_NOT_FOUND, "the election has no leader");
    }
    result_give(leader, result);
    return st;
}

/* ---- observing ----------------------------------------------------------- */

struct observer {
    bool (*on_leader)(void *context, const struct pawl_leader_result *leader);
    void *context;
    /* The revisions of the newest reported pair. */
    int64_t create_revision, mod_revision;
    /*
     * The option report_vacancy: also call on_leader() if there is no leader.
     */
    bool reports_vacancy;
    bool is_vacant; /* the last call of on_leader() reported no leader */
    /* on_leader() has returned false, which ends the observation. */
    bool is_over;
};

/*
 * A server sends the current leader again at the start of each stream. So after
 * a failover, leaders and values that were already reported are skipped.
 */
static bool take(void *context, const ProtobufCMessage *m)
{
    struct observer *o = context;
    struct pawl_leader_result *leader = leader_convert(m);
    const struct pawl_kv *kv = &leader->kv;
    bool is_vacant = kv->create_revision == 0;
    bool is_new_leader = kv->create_revision > o->create_revision;
    bool is_new_value = kv->create_revision == o->create_revision &&
                        kv->mod_revision > o->mod_revision;

    if (is_vacant && o->reports_vacancy && !o->is_vacant) {
        o->is_vacant = true;
        o->is_over = !o->on_leader(o->context, leader);
    } else if (is_new_leader || is_new_value) {
        o->create_revision = kv->create_revision;
        o->mod_revision = kv->mod_revision;
        o->is_vacant = false;
        o->is_over = !o->on_leader(o->context, leader);
    }
    pawl_free(leader);
    return !o->is_over;
}

enum pawl_status pawl_election_observe(
    struct pawl *p, struct pawl_bytes name,
    bool (*on_leader)(void *context, const struct pawl_leader_result *leader),
    const struct pawl_observe_options *options)
{
    static const struct rpc_metadata metadata[] = {
        {"hasleader", {(const uint8_t *)"true", 4}},
    };
    Pawl__V1__LeaderRequest m = PAWL__V1__LEADER_REQUEST__INIT;
    struct pawl_observe_options o;
    struct observer observer = {.on_leader = on_leader};
    struct reply reply;

    options_copy(&o, sizeof(o), options);
    observer.context = o.context;
    observer.reports_vacancy = o.report_vacancy;
    m.name = bytes_to(name);
    reply = call_run(
        p, &(struct request){
               REQUEST("/pawl.v1.Election/Observe", &m, pawl__v1, leader),
               .retry = RETRY_IDEMPOTENT,
               .may_block = true,
               .retries_rejections = true,
               .timeout_ms = NO_DEADLINE,
               .cancel_fd = o.cancel_fd,
               .metadata = metadata,
               .n_metadata = ARRAY_LENGTH(metadata),
               .take = take,
               .context = &observer,
           });
    return observer.is_over ? PAWL_OK : reply.status;
}
