/*
 * repair.c - asks the other members what a repair plan wants to know.
 */
#include "server/recovery/repair.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "proto/base/bytes.h"
#include "proto/base/url.h"
#include "server/base/logger.h"
#include "server/base/looptimer.h"
#include "server/peers/peers.h"
#include "server/state/members.h"

#define PROTOCOL_VERSION 1
#define CALL_TIMEOUT_MS 5000
#define CONNECT_TIMEOUT_MS 1000
#define STEP_MS 200  /* between two rounds of questions */
#define TELL_MS 3000 /* until who is missing is logged first */
#define TELL_AGAIN_MS 10000
/* So long somebody has to know better than who says that we were removed. */
#define DENIED_MS 2000

/* Another member, at the plan's place. */
struct other {
    struct repair *repair;
    size_t place;
    char *address;
    struct rpc_channel *channel;
    struct rpc_call *call; /* a question is out */
    unsigned round;        /* in which it was asked */
    bool knows_us;         /* as a member, as of its newest answer */
    char why[200];         /* it did not answer the last question; "": it did */
};

struct repair {
    struct repair_net net;
    struct repair_plan *plan;
    struct other *others[REPAIR_OTHERS_MAX];
    size_t n_others;
    uint64_t tell_ms; /* when to log next who is missing */
    const char *told_doubt;
    struct looptimer *timer;
    uint64_t denied_ms; /* since a member says that we were removed; 0: none */
    enum repair_result result;
};

/* ---- asking -------------------------------------------------------------- */

/* Where the plan has it by now. */
static void find(struct other *o)
{
    const struct repair *r = o->repair;
    char *address = url_address(repair_plan_other(r->plan, o->place).peer_url);
    struct rpc_channel_config config = {.address = address,
                                        .tls = trust_tls(r->net.trust),
                                        .connect_timeout_ms =
                                            CONNECT_TIMEOUT_MS};

    if (o->address != NULL && strcmp(o->address, address) == 0) {
        free(address);
        return;
    }
    if (o->channel != NULL) {
        rpc_channel_free(o->channel);
    }
    free(o->address);
    o->address = address;
    rpc_limits_defaults(&config.limits);
    config.limits.message_bytes_max = PEERS_MESSAGE_BYTES_MAX;
    o->channel = rpc_channel_new(r->net.loop, &config);
}

static void meet(struct repair *r)
{
    while (r->n_others < repair_plan_n_others(r->plan)) {
        struct other *o = mem_alloc(1, sizeof(*o));

        o->repair = r;
        o->place = r->n_others;
        r->others[r->n_others++] = o;
    }
    for (size_t i = 0; i < r->n_others; i++) {
        if (r->others[i]->call == NULL) {
            find(r->others[i]);
        }
    }
}

/* ---- whom to believe ----------------------------------------------------- */

static struct slice key_of(const struct repair *r, raft_id id)
{
    for (size_t i = 0; i < r->net.n_members; i++) {
        if (r->net.members[i].id == id) {
            return member_key(&r->net.members[i]);
        }
    }
    return (struct slice){0};
}

/* NULL: no known configuration has this member. */
static const char *address_of(const struct repair *r, raft_id id)
{
    for (size_t i = 0; i < r->n_others; i++) {
        if (repair_plan_other(r->plan, i).id == id) {
            return r->others[i]->address;
        }
    }
    return NULL;
}

/* Others may be repaired at the same time: they get entries from this member,
 * or send it a copy of their state. */
static enum status check_caller(void *context, const struct rpc_call *c,
                                const Pawl__Peer__V1__Hello *h)
{
    const struct repair *r = context;

    return trust_check_caller(r->net.trust, key_of(r, h->from),
                              address_of(r, h->from), c);
}

static void on_reply(struct rpc_call *c, const ProtobufCMessage *m)
{
    struct other *o = rpc_call_context(c);
    const struct repair *r = o->repair;
    const Pawl__Peer__V1__FetchReply *reply =
        (const Pawl__Peer__V1__FetchReply *)m;
    raft_id id = repair_plan_other(r->plan, o->place).id;

    if (!trust_check_server(r->net.trust, key_of(r, id), o->channel)) {
        rpc_call_cancel(c);
        (void)snprintf(o->why, sizeof(o->why), "%s", status_text(ST_OTHER_KEY));
        return;
    }
    o->knows_us = reply->sound; /* who is repaired answers everybody */
    (void)snprintf(
        o->why, sizeof(o->why), "%s",
        repair_plan_answer(o->repair->plan, o->place, o->round, reply)
            ? ""
            : raft_status_text(RAFT_TOO_FAR_AHEAD));
}

static void ask(struct other *o);

static void on_reply_close(struct rpc_call *c, enum grpc_code code,
                           const char *text, bool maybe_processed)
{
    struct other *o = rpc_call_context(c);

    (void)maybe_processed; /* a question may be asked twice */
    trust_note_server(o->repair->net.trust, o->address, o->channel);
    o->call = NULL;
    if (rpc_call_status(c) == ST_REMOVED) {
        o->knows_us = false;
        if (o->repair->denied_ms == 0) {
            o->repair->denied_ms = clock_ms();
        }
    }
    if (code != GRPC_OK) {
        (void)snprintf(o->why, sizeof(o->why), "%s",
                       text != NULL ? text : grpc_code_name((int)code));
        repair_plan_no_answer(o->repair->plan, o->place, o->round);
    } else if (o->why[0] != '\0') { /* its reply was refused */
        repair_plan_no_answer(o->repair->plan, o->place, o->round);
    } else if (!repair_plan_other(o->repair->plan, o->place).is_done &&
               o->repair->result == REPAIR_UNDER_WAY) {
        ask(o); /* there is more */
    }
}

static const struct rpc_call_events events = {
    .on_message = on_reply,
    .on_close = on_reply_close,
};

static void send_question(struct other *o, const struct repair_question *q)
{
    const struct repair *r = o->repair;
    Pawl__Peer__V1__FetchRequest rq = PAWL__PEER__V1__FETCH_REQUEST__INIT;
    Pawl__Peer__V1__Hello hello = PAWL__PEER__V1__HELLO__INIT;

    hello.cluster = r->net.cluster_id;
    hello.from = r->net.self;
    hello.to = repair_plan_other(r->plan, o->place).id;
    hello.version = PROTOCOL_VERSION;
    hello.key = bytes_of(trust_own_key(r->net.trust));
    hello.incarnation = r->net.incarnation;
    rq.hello = &hello;
    rq.first = q->first;
    rq.last = q->last;
    rq.state_from = q->state_from;
    rq.committed = q->committed;
    rq.committed_term = q->committed_term;
    o->round = q->round;
    o->call = rpc_call_start(o->channel, "/pawl.peer.v1.Peer/FetchEntries",
                             &pawl__peer__v1__fetch_reply__descriptor, NULL, 0,
                             CALL_TIMEOUT_MS, &events, o);
    rpc_call_send(o->call, &rq.base);
    rpc_call_half_close(o->call);
}

static void ask(struct other *o)
{
    struct repair_plan *plan = o->repair->plan;
    struct repair_question q;

    if (o->call != NULL && o->round != repair_plan_round(plan)) {
        rpc_call_cancel(o->call);
    }
    if (o->call == NULL && repair_plan_question(plan, o->place, &q)) {
        send_question(o, &q);
    }
}

/* ---- the loop ------------------------------------------------------------ */

static void tell_begin(const struct repair_plan *plan)
{
    const struct store_salvage *log = repair_plan_salvage(plan);

    if (repair_plan_doubt(plan) == NULL && log->damaged_to > 0) {
        log_line(LOG_WARN,
                 "raft.db: entries %" PRIu64 " to %" PRIu64 " of %" PRIu64
                 " to %" PRIu64
                 " may be damaged; fetching them from the other members",
                 log->damaged_from, log->damaged_to, log->prev_index + 1,
                 log->last_index);
    }
}

static void on_state(void *context)
{
    repair_plan_state_came(((struct repair *)context)->plan);
}

/* A copy of state.db may come, if that is what is missing. */
static void wait_for_state(struct repair *r)
{
    const struct statereceiver_config config = {
        .data_dir = r->net.data_dir,
        .cluster_id = r->net.cluster_id,
        .self = r->net.self,
        .from = repair_plan_needs_state(r->plan),
        .check_caller = check_caller,
        .on_received = on_state,
        .context = r,
    };

    if (config.from > 0) {
        log_line(
            LOG_WARN,
            "raft.db is intact; requesting a copy of state.db at entry %" PRIu64
            " or later from the other members",
            config.from);
        statereceiver_expect(r->net.statereceiver, &config);
    }
}

static void tell_doubt(struct repair *r)
{
    const char *doubt = repair_plan_doubt(r->plan);

    if (doubt != r->told_doubt) {
        log_line(LOG_WARN, "raft.db cannot be restored exactly: %s", doubt);
        r->told_doubt = doubt;
    }
}

/* NULL: it has done what it can. */
static const char *find_want(const struct repair_other *o)
{
    if (!o->is_done) {
        return "does not respond";
    }
    if (!o->is_sound) {
        return "is being repaired itself";
    }
    return o->lacks_state ? "does not have that state; if no member has it, "
                            "restore a backup with --restore-from"
                          : NULL;
}

/*
 * Members that are damaged wait for each other for ever if what they lack is
 * whole nowhere: whatever they did without it might lose what was acknowledged.
 * An operator may decide that.
 */
static void tell_way_out(const struct repair *r, size_t n_damaged)
{
    size_t n = r->n_others + 1;

    if (n_damaged >= n / 2 + 1) {
        log_line(
            LOG_ERROR,
            "no quorum of intact logs: %zu of %zu members are being repaired. "
            "If this lasts longer than a minute, they cannot repair each "
            "other: continue with the data of one member, as docs/recovery.md "
            "describes (--force-new-cluster or --restore-from)",
            n_damaged, n);
    }
}

static void tell_who_is_missing(struct repair *r)
{
    uint64_t now_ms = clock_ms();
    size_t n_damaged = 1;

    if (now_ms < r->tell_ms) {
        return;
    }
    r->tell_ms = now_ms + TELL_AGAIN_MS;
    for (size_t i = 0; i < r->n_others; i++) {
        struct repair_other o = repair_plan_other(r->plan, i);
        const char *want = find_want(&o), *why = r->others[i]->why;

        n_damaged += o.is_done && !o.is_sound;
        if (want != NULL) {
            log_line(LOG_WARN,
                     "repairing %s: waiting for member %" PRIx64
                     " (%s), which %s%s%s",
                     repair_plan_needs_state(r->plan) > 0 ? "state.db"
                                                          : "raft.db",
                     o.id, r->others[i]->address, want,
                     !o.is_done && why[0] != '\0' ? ": " : "",
                     !o.is_done ? why : "");
        }
    }
    tell_way_out(r, n_damaged);
}

/*
 * That is final, and any member may tell. But the report may come from any
 * server at a member's address, so it counts only if no member accepts this
 * one.
 */
static bool is_removed(const struct repair *r)
{
    for (size_t i = 0; i < r->n_others; i++) {
        if (r->others[i]->knows_us) {
            return false;
        }
    }
    return r->denied_ms != 0 && clock_ms() - r->denied_ms >= DENIED_MS;
}

static void on_step(void *context)
{
    struct repair *r = context;

    if (r->result != REPAIR_UNDER_WAY) {
        return;
    }
    if (is_removed(r)) {
        r->result = REPAIR_REMOVED;
    } else if (repair_plan_step(r->plan) != REPAIR_ASK) {
        r->result = REPAIR_THROUGH;
    }
    tell_doubt(r);
    if (r->result != REPAIR_UNDER_WAY) {
        return;
    }
    meet(r);
    tell_who_is_missing(r);
    for (size_t i = 0; i < r->n_others; i++) {
        ask(r->others[i]);
    }
}

struct repair *repair_begin(const struct repair_net *net,
                            struct repair_plan *plan)
{
    struct repair *r = mem_alloc(1, sizeof(*r));
    const struct fetch_source source = repair_plan_source(plan);

    r->net = *net;
    r->plan = plan;
    r->tell_ms = clock_ms() + TELL_MS;
    fetch_set_source(net->fetch, net->cluster_id, net->self, &source);
    fetch_set_judge(net->fetch, check_caller, r);
    tell_begin(plan);
    wait_for_state(r);
    r->timer = looptimer_new(rpc_loop_base(net->loop), on_step, r);
    looptimer_repeat(r->timer, STEP_MS);
    on_step(r);
    return r;
}

enum repair_result repair_result(const struct repair *r)
{
    return r->result;
}

void repair_end(struct repair *r)
{
    if (r == NULL) {
        return;
    }
    fetch_set_source(r->net.fetch, r->net.cluster_id, r->net.self, NULL);
    fetch_set_judge(r->net.fetch, NULL, NULL);
    if (repair_plan_needs_state(r->plan) > 0) {
        statereceiver_expect(r->net.statereceiver, NULL);
    }
    looptimer_free(r->timer);
    for (size_t i = 0; i < r->n_others; i++) {
        rpc_channel_free(r->others[i]->channel);
        free(r->others[i]->address);
        free(r->others[i]);
    }
    free(r);
}
