/*
 * repair.c - fetches corrupt entries from the other members, and serves the
 * entries that they request.
 *
 * The member repeatedly asks each other member for the newest entry that is not
 * verified, and for the entries before it. Checksums are chained: each one
 * covers the checksum of the previous entry, so the log is verified backwards.
 * The readable part of the corrupt log is a struct raft_store_salvage
 * (raft/store/salvage.h, unrelated to pawl-salvage), which accepts an entry if
 * it matches the chain. A member that is being repaired serves the entries that
 * it could read, so logs that are corrupt in different places repair each
 * other.
 *
 * An entry may exist on no other member, because it was compacted or never
 * committed. Then the tail of the log is dropped, and the member does not vote
 * until the others have elected a leader without it. So the member gives up
 * only when the others have a leader. Giving up earlier would gain nothing, and
 * would drop entries that the others may need.
 */
#include "server/recovery/repair.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "proto/base/bytes.h"
#include "proto/base/url.h"
#include "server/base/logger.h"
#include "server/base/looptimer.h"
#include "server/base/startup.h"
#include "server/peers/trust.h"

#define METHOD "/pawl.peer.v1.Peer/FetchEntries"
#define RETRY_MS 200
#define FIRST_WARNING_MS 3000
#define WARNING_MS 10000
/* A member waits this many election timeouts before it trusts that the others
 * have a leader. A leader that needs this member for its quorum steps down
 * after one timeout, and its followers notice that after another. */
#define WAIT_TIMEOUTS 3
/* The limits of one reply. The entry that exceeds REPLY_BYTES_MAX is still
 * sent. */
#define REPLY_BYTES_MAX ((size_t)1 << 20)
#define REPLY_ENTRIES_MAX 2000

/* Another member, which is asked for entries. */
struct source {
    struct repair *repair;
    const struct member *member;
    char *address;
    struct rpc_channel *channel;
    struct rpc_call *call; /* NULL: no request is in flight */
    raft_index requested;  /* the entry that the last request asked for */
    bool made_progress;    /* its last reply had a needed entry */
    bool is_corrupt;       /* it is being repaired too */
    char last_error[200];  /* why it cannot help, for log lines */
};

struct repair {
    struct rpc_loop *loop;
    const struct raft *raft; /* both are set once the node runs */
    struct peers *peers;

    /* From repair_begin() to repair_end(). */
    struct repair_config config;
    struct source *sources;
    size_t n_sources;
    struct looptimer *timer;
    uint64_t progress_ms;   /* when an entry was last verified */
    uint64_t last_reply_ms; /* when a running member last replied */
    /* When to log the next warning about the unfinished repair. */
    uint64_t warning_due_ms;
    /*
     * Another member has replied that this member was removed from the cluster.
     */
    bool is_removed;
};

/* ---- serving ------------------------------------------------------------- */

/*
 * Returns the entry from the log of this member. Its type is 0 if the log does
 * not have the entry; its checksum may be known even then.
 */
static struct raft_entry own_entry(const struct repair *r, raft_index index)
{
    const struct raft_store_content *log;

    if (r->raft != nullptr) {
        const struct raft_entry *e = raft_entry_at(r->raft, index);
        uint64_t checksum = raft_checksum_at(r->raft, index);

        return e != nullptr ? *e : (struct raft_entry){.checksum = checksum};
    }
    log = &r->config.salvage->log;
    if (index == log->first_prev_index) { /* just before the first entry */
        return (struct raft_entry){.checksum = log->first_prev_checksum};
    }
    return index - log->first_prev_index <= log->n_entries
               ? log->entries[index - log->first_prev_index - 1]
               : (struct raft_entry){};
}

/* Add entries to the reply, from index backwards. Of the oldest one, only the
 * checksum may be sent: the receiver needs that to verify the entry after
 * it. */
static void add_entries(const struct repair *r, raft_index index,
                        struct arena *arena, Pawl__Peer__V1__FetchReply *reply)
{
    Pawl__Peer__V1__Entry **list =
        arena_alloc(arena, REPLY_ENTRIES_MAX * sizeof(*list));
    size_t first = REPLY_ENTRIES_MAX, bytes = 0;
    bool is_last = false;

    for (; index > 0 && first > 0 && !is_last; index--) {
        struct raft_entry e = own_entry(r, index);
        Pawl__Peer__V1__Entry *out = arena_alloc(arena, sizeof(*out));

        pawl__peer__v1__entry__init(out);
        out->index = index;
        out->checksum = e.checksum;
        is_last = bytes > REPLY_BYTES_MAX;
        if (!is_last) {
            out->term = e.term;
            out->type = (uint32_t)e.type;
            out->data = bytes_of((struct slice){e.data, e.size});
            bytes += e.size;
        }
        list[--first] = out;
    }
    reply->entries = list + first;
    reply->n_entries = REPLY_ENTRIES_MAX - first;
}

/* Authenticate a caller during the repair, when there is no struct peers
 * yet. */
static enum status check_caller(const struct repair *r,
                                const struct rpc_call *c,
                                const Pawl__Peer__V1__Hello *h)
{
    const Pawl__Peer__V1__Hello *own = &r->config.hello;

    if (h == nullptr || h->version != own->version) {
        return ST_MISSING_PEER_HELLO;
    }
    if (h->cluster != own->cluster || h->to != own->from) {
        return ST_MEMBER_ID_MISMATCH;
    }
    for (size_t i = 0; i < r->n_sources; i++) {
        const struct source *s = &r->sources[i];

        if (s->member->id == h->from) {
            return trust_check_caller(r->config.trust, member_key(s->member),
                                      s->address, c);
        }
    }
    return trust_check_caller(r->config.trust, (struct slice){}, nullptr, c);
}

static void on_request(struct rpc_call *c, const ProtobufCMessage *m)
{
    const Pawl__Peer__V1__FetchRequest *rq =
        (const Pawl__Peer__V1__FetchRequest *)m;
    const struct repair *r = rpc_call_service(c);
    Pawl__Peer__V1__FetchReply reply = PAWL__PEER__V1__FETCH_REPLY__INIT;
    enum status why;

    if (r->raft == nullptr && r->config.salvage == nullptr) {
        rpc_call_fail(c, ST_STARTING);
        return;
    }
    why = r->raft != nullptr ? peers_check_hello(r->peers, c, rq->hello)
                             : check_caller(r, c, rq->hello);
    if (why != ST_OK) {
        if (r->raft != nullptr) {
            peers_log_rejection(r->peers, c, rq->hello, why, status_text(why));
        }
        rpc_call_fail(c, why);
        return;
    }
    rpc_call_admit(c); /* the connection now counts as authenticated */
    reply.is_running = r->raft != nullptr;
    reply.has_leader = r->raft != nullptr && raft_has_active_leader(r->raft);
    add_entries(r, rq->index, rpc_call_arena(c), &reply);
    rpc_call_reply(c, &reply.base);
}

static const struct rpc_method methods[] = {{
    .path = METHOD,
    .request = &pawl__peer__v1__fetch_request__descriptor,
    .on_message = on_request,
}};

void repair_serve_node(struct repair *r, const struct raft *raft,
                       struct peers *peers)
{
    ASSERT(r->config.salvage == nullptr); /* Raft never runs on a corrupt log */
    r->raft = raft;
    r->peers = peers;
}

/* ---- fetching ------------------------------------------------------------ */

static bool has_waited_since(const struct repair *r, uint64_t since_ms)
{
    return clock_ms() - since_ms >=
           WAIT_TIMEOUTS * (uint64_t)r->config.election_ms;
}

/* Pass the entries of a reply to the corrupt log. Returns true if at least one
 * was verified. */
static bool verify_entries(struct raft_store_salvage *salvage,
                           const Pawl__Peer__V1__FetchReply *reply)
{
    struct raft_entry *list = mem_alloc(reply->n_entries + 1, sizeof(*list));
    bool made_progress;

    for (size_t i = 0; i < reply->n_entries; i++) {
        const Pawl__Peer__V1__Entry *e = reply->entries[i];

        list[i] = (struct raft_entry){
            .index = e->index,
            .term = e->term,
            .type = (enum raft_entry_type)e->type,
            .size = e->data.len,
            .data = e->data.len > 0 ? e->data.data : nullptr,
            .checksum = e->checksum,
        };
    }
    made_progress = raft_store_salvage_offer(salvage, list, reply->n_entries);
    free(list);
    return made_progress;
}

static void on_reply(struct rpc_call *c, const ProtobufCMessage *m)
{
    const Pawl__Peer__V1__FetchReply *reply =
        (const Pawl__Peer__V1__FetchReply *)m;
    struct source *s = rpc_call_context(c);
    struct repair *r = s->repair;
    struct raft_store_salvage *salvage = r->config.salvage;

    if (!trust_check_server(r->config.trust, member_key(s->member),
                            s->channel)) {
        (void)snprintf(s->last_error, sizeof(s->last_error), "%s",
                       status_text(ST_MEMBER_KEY_MISMATCH));
        return;
    }
    s->is_corrupt = !reply->is_running;
    if (reply->is_running) {
        r->last_reply_ms = clock_ms();
    }
    s->made_progress = verify_entries(salvage, reply);
    /* If the entry is no longer wanted, this member has supplied it, or another
     * member was faster. */
    s->last_error[0] = '\0';
    if (salvage->wanted == s->requested) {
        (void)snprintf(s->last_error, sizeof(s->last_error),
                       "the member does not have the entry%s",
                       reply->is_running ? ""
                                         : ", and is being repaired itself");
    }
    if (s->made_progress) {
        r->progress_ms = clock_ms();
        r->warning_due_ms = r->progress_ms + FIRST_WARNING_MS;
    } else if (salvage->wanted != 0 && reply->has_leader &&
               has_waited_since(r, r->progress_ms)) {
        log_line(LOG_WARN, "raft.db: no reachable member has entry %" PRIu64,
                 salvage->wanted);
        raft_store_salvage_give_up(salvage);
    }
}

static void fetch(struct source *s);

static void on_close(struct rpc_call *c, enum grpc_code code, const char *text,
                     bool maybe_processed)
{
    struct source *s = rpc_call_context(c);
    struct repair *r = s->repair;

    /* This does not matter, because a request changes nothing. */
    (void)maybe_processed;
    s->call = nullptr;
    /* Remember the key that the server at this address presented. */
    trust_record_server(r->config.trust, s->address, s->channel);
    if (code != GRPC_OK) {
        s->is_corrupt = false;
        (void)snprintf(s->last_error, sizeof(s->last_error), "%s",
                       text != nullptr ? text : grpc_code_name((int)code));
    }
    /* Any server at a member's address could report that this member was
     * removed. So the report is trusted only if no running member has accepted
     * a request for a while. */
    if (rpc_call_status(c) == ST_MEMBER_REMOVED &&
        has_waited_since(r, r->last_reply_ms)) {
        r->is_removed = true;
    }
    if (s->made_progress) {
        fetch(s);
    }
}

static const struct rpc_call_events events = {
    .on_message = on_reply,
    .on_close = on_close,
};

static void fetch(struct source *s)
{
    const struct repair *r = s->repair;
    Pawl__Peer__V1__FetchRequest rq = PAWL__PEER__V1__FETCH_REQUEST__INIT;
    Pawl__Peer__V1__Hello hello = r->config.hello;

    if (s->call != nullptr || repair_result(r) != REPAIR_FETCHING) {
        return;
    }
    hello.to = s->member->id;
    rq.hello = &hello;
    rq.index = s->requested = r->config.salvage->wanted;
    s->made_progress = false;
    /* The call has no deadline, since a reply may be large and the network
     * slow. Pings find a dead connection. */
    s->call = rpc_call_start(s->channel, METHOD,
                             &pawl__peer__v1__fetch_reply__descriptor, nullptr,
                             0, 0, &events, s);
    rpc_call_send(s->call, &rq.base);
    rpc_call_half_close(s->call);
}

/* The member only warns, and keeps waiting. To continue without an entry that
 * is intact on no member might lose an acknowledged write, and only an operator
 * may decide that. */
static void warn(const struct repair *r)
{
    size_t n = r->n_sources + 1, n_corrupt = 1;

    for (size_t i = 0; i < r->n_sources; i++) {
        const struct source *s = &r->sources[i];

        n_corrupt += s->is_corrupt;
        log_line(LOG_WARN,
                 "repairing entry %" PRIu64
                 " of raft.db: waiting for member %" PRIx64 " (%s): %s",
                 r->config.salvage->wanted, s->member->id, s->address,
                 s->last_error[0] != '\0' ? s->last_error : "no response");
    }
    if (n - n_corrupt <= n / 2) {
        log_line(
            LOG_ERROR,
            "no quorum of intact logs: %zu of %zu members are being "
            "repaired. If this lasts longer than a minute, they cannot "
            "repair each other. Recover from one member's data: use "
            "--force-new-cluster if its log is intact, or else "
            "--restore-from with its state.db (see docs/recover/recovery.md)",
            n_corrupt, n);
    }
}

static void on_timer(void *context)
{
    struct repair *r = context;
    const struct raft_store_salvage *s = r->config.salvage;

    if (repair_result(r) != REPAIR_FETCHING) {
        return;
    }
    for (size_t i = 0; i < r->n_sources; i++) {
        fetch(&r->sources[i]);
    }
    startup_report(
        "repairing its data: fetching entry %" PRIu64
        " from the other members; %zu of %zu entries verified",
        s->wanted,
        (size_t)(s->log.first_prev_index + s->log.n_entries - s->wanted),
        s->log.n_entries);
    if (clock_ms() >= r->warning_due_ms) {
        r->warning_due_ms = clock_ms() + WARNING_MS;
        warn(r);
    }
}

static void add_source(struct repair *r, const struct member *m)
{
    struct source *s = &r->sources[r->n_sources++];

    ASSERT(m->id != r->config.hello.from && m->n_peer_urls > 0);
    s->repair = r;
    s->member = m;
    s->address = url_address(m->peer_urls[0]);
    s->channel = peers_channel_new(r->loop, r->config.trust, s->address,
                                   r->config.election_ms);
}

void repair_begin(struct repair *r, const struct repair_config *config)
{
    ASSERT(r->raft == nullptr && r->config.salvage == nullptr);
    r->config = *config;
    r->progress_ms = r->last_reply_ms = clock_ms();
    r->warning_due_ms = clock_ms() + FIRST_WARNING_MS;
    r->sources = mem_alloc(config->others->n + 1, sizeof(*r->sources));
    for (size_t i = 0; i < config->others->n; i++) {
        add_source(r, &config->others->list[i]);
    }
    r->timer = looptimer_new(rpc_loop_base(r->loop), on_timer, r);
    looptimer_repeat(r->timer, RETRY_MS);
    on_timer(r);
}

enum repair_result repair_result(const struct repair *r)
{
    if (r->is_removed) {
        return REPAIR_REMOVED;
    }
    return r->config.salvage->wanted != 0 ? REPAIR_FETCHING : REPAIR_DONE;
}

void repair_end(struct repair *r)
{
    looptimer_free(r->timer);
    for (size_t i = 0; i < r->n_sources; i++) {
        /* Keep on_close() from sending another request. */
        r->sources[i].made_progress = false;
        rpc_channel_free(r->sources[i].channel);
        free(r->sources[i].address);
    }
    free(r->sources);
    *r = (struct repair){.loop = r->loop};
}

/* ---- creating and freeing ------------------------------------------------ */

struct repair *repair_new(struct rpc_loop *loop, struct rpc_server *server)
{
    struct repair *r = mem_alloc(1, sizeof(*r));

    r->loop = loop;
    rpc_server_add(server, methods, ARRAY_LENGTH(methods), r);
    return r;
}

void repair_free(struct repair *r)
{
    if (r != nullptr && r->config.salvage != nullptr) {
        repair_end(r);
    }
    free(r);
}
