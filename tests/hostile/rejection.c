/*
 * rejection.c - sends single requests that are likely to be rejected, and
 * compares the member before and after each of them.
 *
 * One client opens a session, and a client at another address sends the
 * requests. This detects a request that charges a resource to the wrong
 * client's share.
 */
#include "tests/hostile/rejection.h"

#include <inttypes.h>
#include <stdio.h>

#include "server/locks/waiters.h"
#include "server/request/method.h"
#include "tests/hostile/machine.h"

#define OPENER "127.0.0.2:1"
#define SENDER "127.0.0.3:1"
#define TRIES_MIN 3 /* of each method, for each cause */
#define TRIES_MAX 50
#define FIRST_SESSION 5000000

/*
 * The ways to make a request fail. A random request may also be invalid anyway.
 */
static const struct cause {
    bool has_old_token, has_session, has_ended_session;
    bool lacks_leases; /* the sender is at its lease limit */
    bool lacks_login;
} causes[] = {
    {},
    {.has_old_token = true},
    {.has_ended_session = true},
    {.has_session = true, .has_old_token = true},
    {.has_session = true, .lacks_leases = true},
    {.lacks_leases = true},
    {.lacks_login = true},
};

/* What a rejected request must not change. */
#define EFFECTS(X)                                                             \
    X(DIGEST, "the digest of the state", applier_digest(a))                    \
    X(REVISION, "the revision", kv_revision(applier_kv(a)))                    \
    X(COMPACTED, "the compacted revision", kv_compacted(applier_kv(a)))        \
    X(AUTH, "the revision of the users", auth_revision(applier_auth(a)))       \
    X(GUARDS, "the number of guards", applier_guards(a)->n)                    \
    X(MEMBERS, "the number of members", applier_member_set(a)->n)              \
    X(LEASES, "the number of leases", leases_count(leases))                    \
    X(OPENER_SHARE,                                                            \
      "the share of leases of the client that opened the session",             \
      leases_used_by(leases, run->user, OPENER))                               \
    X(SENDER_SHARE, "the share of leases of the sender",                       \
      leases_used_by(leases, run->user, SENDER))                               \
    X(MEMORY, "the memory of clients", run->member->memory.used)               \
    X(PROPOSALS, "the number of proposals", count_proposals(api))              \
    X(WAITERS, "the number of waiters", count_waiters(api))                    \
    X(WATCHES, "the number of watches",                                        \
      watch_streams_stats(api->watches).watches)                               \
    X(KEEP_ALIVES, "the number of keepalives", api->keep_alives.n_started)

#define AS_ENUM(name, text, value) name,
#define AS_TEXT(name, text, value) text,
#define AS_VALUE(name, text, value) (uint64_t)(value),
enum effect { EFFECTS(AS_ENUM) N_EFFECTS };
static const char *const effect_texts[] = {EFFECTS(AS_TEXT)};

struct view {
    uint64_t effects[N_EFFECTS];
    raft_index index;
    unsigned level;
    const struct rpc_method *method;
    uint64_t n_errors; /* of that method */
};

/* The requests of one method. */
struct trial {
    const struct rejection_run *run;
    const struct rpc_method *method;
    uint64_t rng;
    int64_t session, sequence;
    size_t n_rejected, n_rejected_at_apply;
};

/* A login renewal does not count, because a timer proposes it. */
static size_t count_proposals(const struct api *api)
{
    return node_pending_proposals(api->service.node) - api->logins.is_renewing;
}

static size_t count_waiters(const struct api *api)
{
    size_t n;

    (void)waiters_oldest_ms(api->waiters, &n);
    return n;
}

static void count_errors(void *context, const struct rpc_method *m,
                         const struct rpc_method_stats *stats)
{
    struct view *v = context;

    for (size_t code = GRPC_UNKNOWN; m == v->method && code < GRPC_CODES;
         code++) {
        v->n_errors += stats->ended[code];
    }
}

static struct view look(const struct trial *t)
{
    const struct rejection_run *run = t->run;
    const struct api *api = run->member->daemon->api;
    const struct service *s = &api->service;
    struct applier *a = s->applier;
    struct leases *leases = applier_leases(a);
    struct view v = {.effects = {EFFECTS(AS_VALUE)},
                     .index = applier_index(a),
                     .level = applier_level(a),
                     .method = t->method};

    rpc_server_each_method(run->member->clients, count_errors, &v);
    return v;
}

/*
 * Has the member itself changed the state after this index, with a command such
 * as an expiry, or with the uptime that it adds to one command a second? Then a
 * change need not be the effect of the request.
 */
static bool has_own_change(const struct service *s, raft_index index)
{
    struct arena arena;
    bool has = false;

    arena_init(&arena);
    while (!has && index++ < applier_index(s->applier)) {
        const struct raft_entry *e = raft_entry_at(node_raft(s->node), index);
        const Pawl__Command__V1__Command *c =
            e->type == RAFT_ENTRY_COMMAND
                ? pawl__command__v1__command__unpack(&arena.allocator, e->size,
                                                     e->data)
                : nullptr;

        has = c != nullptr && (c->by_member || c->uptime_added > 0);
    }
    arena_release(&arena);
    return has;
}

static struct flood one_request(const struct trial *t,
                                const struct rpc_method *m)
{
    return (struct flood){.method = m,
                          .token = t->run->token,
                          .n_requests = 1,
                          .n_streams = 1,
                          .n_connections = 1,
                          .n_addresses = 1,
                          .read_bytes = 1 << 20};
}

static void pack_grant(size_t number, struct buffer *out)
{
    request_append_number(out, 1, 100000); /* TTL */
    request_append_number(out, 2, FIRST_SESSION + number);
}

static void open_session(struct trial *t, size_t number)
{
    const struct rpc_method *const *m = t->run->methods;
    struct flood f;

    while ((*m)->request != &etcdserverpb__lease_grant_request__descriptor) {
        m++;
    }
    f = one_request(t, *m);
    f.pattern.pack = pack_grant;
    f.first_number = number;
    t->run->send(&f);
    t->session = FIRST_SESSION + (int64_t)number;
    if (!lease_exists(applier_leases(t->run->member->daemon->service->applier),
                      t->session)) {
        t->run->fail("the session was not opened");
    }
}

static void send_request(struct trial *t, const struct cause *cause)
{
    struct service *s = t->run->member->daemon->service;
    const struct leases *leases = applier_leases(s->applier);
    size_t leases_max = s->config.leases_max, n = 0;
    struct flood f = one_request(t, t->method);
    char session[48], sequence[24];

    f.first_address = 1;
    f.token = cause->lacks_login ? "invalid" : f.token;
    f.first_number = (size_t)draw(&t->rng, 1000);
    f.pattern = (struct pattern){
        .seed = draw(&t->rng, UINT64_MAX),
        .type = t->method->request,
        .shape = t->run->shape,
        .revision = kv_revision(applier_kv(s->applier)),
        .may_remove = cause->has_old_token || cause->has_ended_session,
    };
    if (cause->has_old_token) { /* the key is "k/1" */
        f.metadata[n++] = (struct wire_header){"pawl-fence-key-bin", "ay8x"};
        f.metadata[n++] = (struct wire_header){"pawl-fence-token", "1"};
    }
    if (cause->has_session || cause->has_ended_session) {
        snprintf(session, sizeof(session), "%" PRIx64 ".%" PRIx64,
                 (uint64_t)t->session,
                 (lease_granted_index(leases, t->session) +
                  cause->has_ended_session) ^
                     s->config.cluster_id);
        snprintf(sequence, sizeof(sequence), "%" PRId64, ++t->sequence);
        f.metadata[n++] = (struct wire_header){"pawl-session", session};
        f.metadata[n++] = (struct wire_header){"pawl-sequence", sequence};
    }
    s->config.leases_max = cause->lacks_leases ? 1 : leases_max;
    t->run->send(&f);
    s->config.leases_max = leases_max;
}

static void check_request(struct trial *t, const struct cause *cause)
{
    const struct service *s = t->run->member->daemon->service;
    const struct leases *leases = applier_leases(s->applier);
    uint64_t slots = lease_used_slots(leases, t->session);
    struct view before = look(t), after;
    const struct lease_slot *slot;
    bool is_rejected;

    send_request(t, cause);
    after = look(t);
    is_rejected = after.n_errors > before.n_errors;
    /*
     * A stream can reject a message and stay open. No stream writes anything.
     */
    if ((!is_rejected && !t->method->server_streams) ||
        has_own_change(s, before.index)) {
        return;
    }
    /*
     * A session records an error in a slot, so that a retry gets the same
     * error.
     */
    slot = lease_find_slot(leases, t->session, t->sequence % LEASE_SLOTS);
    if (cause->has_session && !cause->lacks_leases && slot != nullptr &&
        slot->sequence == t->sequence) {
        before.effects[DIGEST] = after.effects[DIGEST];
        before.effects[SENDER_SHARE] +=
            slot->slot != 0 && slots != lease_used_slots(leases, t->session);
    }
    /* An entry raises the feature level even if its fence or session fails,
     * because an older release could not apply it. */
    if (after.level > before.level &&
        (cause->has_old_token || cause->has_ended_session)) {
        before.effects[DIGEST] = after.effects[DIGEST];
    }
    for (size_t i = 0; i < N_EFFECTS; i++) {
        if (after.effects[i] != before.effects[i]) {
            t->run->fail("a rejected request has changed %s from %" PRIu64
                         " to %" PRIu64,
                         effect_texts[i], before.effects[i], after.effects[i]);
        }
    }
    t->n_rejected += is_rejected;
    t->n_rejected_at_apply += is_rejected && after.index > before.index;
}

/* A write must also be rejected by the state machine, unless the user may not
 * send it at all. */
static bool is_covered(const struct trial *t)
{
    enum method_kind kind = ((const struct method *)t->method)->kind;
    bool is_write = kind == METHOD_WRITE || kind == METHOD_FENCED;

    return is_write && t->run->user == nullptr ? t->n_rejected_at_apply > 0
                                               : t->n_rejected > 0;
}

size_t rejections_check(const struct rejection_run *run)
{
    uint64_t rng = run->seed;
    size_t n_rejected = 0;

    for (size_t i = 0; i < run->n_methods; i++) {
        struct trial t = {.run = run,
                          .method = run->methods[i],
                          .rng = draw(&rng, UINT64_MAX)};

        open_session(&t, i);
        for (int n = 0; n < TRIES_MIN || !is_covered(&t); n++) {
            if (n == TRIES_MAX) {
                run->fail("no rejection of %s was checked", t.method->path);
            }
            for (size_t j = 0; j < ARRAY_LENGTH(causes); j++) {
                check_request(&t, &causes[j]);
                run->end_alarms();
            }
        }
        n_rejected += t.n_rejected;
    }
    return n_rejected;
}
