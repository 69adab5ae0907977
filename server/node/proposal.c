/*
 * proposal.c - the writes that start at this member. proposal.h has the states
 * of a proposal. forward.c serves the writes that other members forward.
 */
#include "server/node/proposal.h"

#include <stdlib.h>
#define uthash_fatal(text) abort()
#include <uthash.h>

#include "proto/base/array.h"
#include "server/node/append.h"
#include "server/node/internal.h"
#include "server/node/level.h"
#include "server/node/member.h"
#include "server/node/read.h"
#include "server/node/recovery.h"
#include "server/node/state.h"

/* The low bits of a request number are the proposal's slot, so an applied entry
 * finds its proposal without a search. The high bits make the number unique. */
#define SLOT_BITS 24
#define SLOT_OF(request) ((request) & (((uint64_t)1 << SLOT_BITS) - 1))
/*
 * A bulk proposal counts as this many bytes in addition to its data, because
 * even an empty entry takes time.
 */
#define ENTRY_COST_BYTES 512

TAILQ_HEAD(proposal_list, node_proposal);

/* A writer is a client that has at least one QUEUED proposal. */
struct writer {
    const void *id;
    struct proposal_list queued;
    TAILQ_ENTRY(writer) link;
    UT_hash_handle hh;
};

/* Each proposal has a slot, and is in the list for its state. */
struct node_proposals {
    /* The proposals in progress, by slot number. */
    struct node_proposal **slots;
    /* The slot numbers that are not in use. */
    uint32_t *free_slots;
    size_t n_slots, n_free_slots;
    uint64_t generation; /* the high bits of the last request number */

    struct proposal_list queued, waiting;
    struct proposal_list sent; /* SENT and UNKNOWN */
    bool propose_soon; /* there is a new reason to try the WAITING proposals */

    struct writer *writers; /* a hash table, by id */
    TAILQ_HEAD(, writer)
    round_robin; /* the same writers, in the order in which they are served */
    struct budget bulk; /* counts the bulk proposals that are not QUEUED */
};

struct node_proposals *node_proposals_new(uint64_t seed)
{
    struct node_proposals *ps = mem_alloc(1, sizeof(*ps));

    ps->generation = seed >> (SLOT_BITS + 2);
    TAILQ_INIT(&ps->queued);
    TAILQ_INIT(&ps->waiting);
    TAILQ_INIT(&ps->sent);
    TAILQ_INIT(&ps->round_robin);
    return ps;
}

void node_proposals_free(struct node_proposals *ps)
{
    free(ps->slots);
    free(ps->free_slots);
    free(ps);
}

size_t node_pending_proposals(const struct node *n)
{
    return n->proposals->n_slots - n->proposals->n_free_slots;
}

size_t node_bulk_bytes(const struct node *n)
{
    return n->proposals->bulk.used;
}

/* ---- slots, lists and states --------------------------------------------- */

/* Give p a slot and a request number, and return the number. */
static uint64_t take_slot(struct node_proposals *ps, struct node_proposal *p)
{
    size_t slot;

    if (ps->n_free_slots == 0) {
        size_t old = ps->n_slots;

        ps->n_slots = old > 0 ? old * 2 : 64;
        ASSERT(ps->n_slots <= (size_t)1 << SLOT_BITS);
        ps->slots = mem_realloc(ps->slots, ps->n_slots, sizeof(*ps->slots));
        ps->free_slots =
            mem_realloc(ps->free_slots, ps->n_slots, sizeof(*ps->free_slots));
        for (size_t i = ps->n_slots; i > old; i--) {
            ps->slots[i - 1] = nullptr;
            ps->free_slots[ps->n_free_slots++] = (uint32_t)(i - 1);
        }
    }
    slot = ps->free_slots[--ps->n_free_slots];
    ps->slots[slot] = p;
    p->request = (++ps->generation << SLOT_BITS) | slot;
    return p->request;
}

static struct node_proposal *find_proposal(const struct node_proposals *ps,
                                           uint64_t request)
{
    size_t slot = SLOT_OF(request);
    struct node_proposal *p = slot < ps->n_slots ? ps->slots[slot] : nullptr;

    return p != nullptr && p->request == request ? p : nullptr;
}

static struct proposal_list *list_of(struct node_proposals *ps,
                                     const struct node_proposal *p)
{
    if (p->state == PROPOSAL_QUEUED) {
        return &ps->queued;
    }
    return p->state == PROPOSAL_WAITING ? &ps->waiting : &ps->sent;
}

static void add_to_writer(struct node_proposals *ps, struct node_proposal *p)
{
    struct writer *w;

    HASH_FIND_PTR(ps->writers, &p->writer, w);
    if (w == nullptr) {
        w = mem_alloc(1, sizeof(*w));
        w->id = p->writer;
        TAILQ_INIT(&w->queued);
        HASH_ADD_PTR(ps->writers, id, w);
        TAILQ_INSERT_TAIL(&ps->round_robin, w, link);
    }
    TAILQ_INSERT_TAIL(&w->queued, p, writer_link);
}

static void unlink_proposal(struct node_proposals *ps, struct node_proposal *p)
{
    struct writer *w;

    TAILQ_REMOVE(list_of(ps, p), p, link);
    if (p->state != PROPOSAL_QUEUED) {
        return;
    }
    HASH_FIND_PTR(ps->writers, &p->writer, w);
    ASSERT(w != nullptr);
    TAILQ_REMOVE(&w->queued, p, writer_link);
    if (TAILQ_EMPTY(&w->queued)) {
        TAILQ_REMOVE(&ps->round_robin, w, link);
        HASH_DEL(ps->writers, w);
        free(w);
    }
}

/* These are the arrows of the diagram in proposal.h. Any state may become
 * UNKNOWN, because an applied entry is a fact, whatever other members have
 * responded before. */
static bool may_become(enum proposal_state from, enum proposal_state to)
{
    switch (to) {
    case PROPOSAL_QUEUED:
        return false;
    case PROPOSAL_WAITING:
        return from == PROPOSAL_QUEUED || from == PROPOSAL_SENT;
    case PROPOSAL_SENT:
        return from == PROPOSAL_WAITING;
    case PROPOSAL_UNKNOWN:
        return true;
    }
    return false;
}

static void move_proposal(struct node_proposals *ps, struct node_proposal *p,
                          enum proposal_state to)
{
    ASSERT(may_become(p->state, to));
    unlink_proposal(ps, p);
    p->state = to;
    TAILQ_INSERT_TAIL(list_of(ps, p), p, link);
}

bool node_proposal_is_sent(const struct node_proposal *p)
{
    return p->state == PROPOSAL_SENT || p->state == PROPOSAL_UNKNOWN;
}

void node_cancel_proposal(struct node *n, struct node_proposal *p)
{
    struct node_proposals *ps = n->proposals;

    ASSERT(find_proposal(ps, p->request) == p);
    ps->slots[SLOT_OF(p->request)] = nullptr;
    ps->free_slots[ps->n_free_slots++] = (uint32_t)SLOT_OF(p->request);
    budget_set_charge(&ps->bulk, &p->bulk_bytes, 0);
    unlink_proposal(ps, p);
}

void node_detach_proposal(struct node *n, struct node_proposal *p,
                          struct node_proposal *to)
{
    ASSERT(node_proposal_is_sent(p) && !p->no_deadline);
    p->done = to->done;
    *to = *p;
    to->data = nullptr;
    n->proposals->slots[SLOT_OF(p->request)] = to;
    TAILQ_INSERT_AFTER(&n->proposals->sent, p, to, link);
    TAILQ_REMOVE(&n->proposals->sent, p, link);
}

static void end_proposal(struct node *n, struct node_proposal *p,
                         enum status st, const struct apply_result *result)
{
    node_cancel_proposal(n, p);
    /* As in etcd, a rejection, such as for a quota, is not counted as a
     * failure.
     */
    n->stats.failed_proposals +=
        result == nullptr && status_code(st) == GRPC_UNAVAILABLE;
    n->stats.busy_proposals += st == ST_TOO_MANY_REQUESTS;
    n->stats.fenced_writes += st == ST_FENCED;
    p->done(p, st, result);
}

/* ---- new proposals ------------------------------------------------------- */

/* Encode m as the data of p, and put p in its first state. The next event loop
 * iteration sends it, together with all other new proposals. */
static void queue_proposal(struct node *n, struct node_proposal *p,
                           const ProtobufCMessage *m, struct arena *arena)
{
    uint8_t *data;

    p->size = protobuf_c_message_get_packed_size(m);
    p->data = data = arena_alloc(arena, p->size);
    protobuf_c_message_pack(m, data);
    p->state = p->is_bulk ? PROPOSAL_QUEUED : PROPOSAL_WAITING;
    p->bulk_bytes = 0;
    p->deadline_ms = node_now_ms(n) + n->config.request_timeout_ms;
    TAILQ_INSERT_TAIL(list_of(n->proposals, p), p, link);
    if (p->is_bulk) {
        add_to_writer(n->proposals, p);
    }
    n->proposals->propose_soon = true;
}

void node_propose(struct node *n, struct node_proposal *p,
                  Pawl__Command__V1__Command *cmd, struct arena *arena,
                  bool no_deadline)
{
    cmd->member = n->config.id;
    cmd->incarnation = n->config.incarnation;
    cmd->request = take_slot(n->proposals, p);
    node_drop_unknown_fields(&cmd->base);
    p->level = node_set_command_level(n, cmd);
    p->is_change = false;
    p->no_deadline = no_deadline;
    if (n->env.observer != nullptr) {
        n->env.observer->proposed(n->env.context, p->request);
    }
    queue_proposal(n, p, &cmd->base, arena);
}

void node_change_members(struct node *n, struct node_proposal *p,
                         Pawl__Command__V1__MemberChange *change,
                         struct arena *arena)
{
    change->member = n->config.id;
    change->incarnation = n->config.incarnation;
    change->request = take_slot(n->proposals, p);
    p->level = 0;
    p->is_change = true;
    p->no_deadline = false;
    queue_proposal(n, p, &change->base, arena);
}

/* ---- sending ------------------------------------------------------------- */

static void set_sent(struct node *n, struct node_proposal *p)
{
    move_proposal(n->proposals, p, PROPOSAL_SENT);
    p->term = raft_current_term(n->raft);
    p->lost_ms = node_now_ms(n) + n->config.request_timeout_ms;
}

static void forward_proposal(struct node *n, struct node_proposal *p,
                             raft_id leader)
{
    Pawl__Peer__V1__Forward item = PAWL__PEER__V1__FORWARD__INIT;
    /* The cast is safe: the data is not modified. */
    ProtobufCBinaryData data = {p->size, (uint8_t *)p->data};

    item.request = p->request;
    if (p->is_change) {
        item.what_case = PAWL__PEER__V1__FORWARD__WHAT_MEMBER_CHANGE;
        item.member_change = data;
    } else {
        item.what_case = PAWL__PEER__V1__FORWARD__WHAT_PROPOSE;
        item.propose = data;
    }
    item.term = raft_current_term(n->raft);
    set_sent(n, p);
    n->env.forward(n->env.context, leader, &item);
}

/*
 * Returns true if p should wait, and fail at its redirect_ms. Once it is sent,
 * it may be applied, so the client could no longer retry it at another member.
 */
static bool awaits_redirect(const struct node *n, const struct node_proposal *p)
{
    return p->redirect_ms != 0 && !node_proposal_is_sent(p) &&
           (raft_leader(n->raft) == 0 || node_check_stale(n) != ST_OK);
}

/* Append p to the log, or forward it to the leader. Returns ST_OK if p was
 * sent, NODE_TRY_LATER if it has to wait, or the reason why it is rejected. */
static enum status try_propose(struct node *n, struct node_proposal *p)
{
    raft_id leader = raft_leader(n->raft);
    enum status st;

    if (p->data == nullptr) {
        return ST_PROPOSAL_DROPPED;
    }
    if (p->size > RAFT_ENTRY_BYTES_MAX - NODE_TIMES_BYTES_MAX) {
        /*
         * Reject it here, because the leader might not even be able to receive
         * it.
         */
        return ST_REQUEST_TOO_LARGE;
    }
    if (node_has_lost_files(n)) {
        return ST_DATA_FILES_LOST;
    }
    /*
     * Reject the proposal if this member cannot apply it in time. A member's
     * own command is exempt: it is proposed for its effect, so it does not
     * matter when this member applies it.
     */
    if (node_cannot_apply(n) && !p->is_change &&
        !node_command_is_by_member(p->data, p->size)) {
        return ST_NOT_CAUGHT_UP;
    }
    if (leader == 0 || n->in_ready || awaits_redirect(n, p)) {
        return NODE_TRY_LATER;
    }
    if (!node_may_use_level(n, p->level)) {
        return ST_CLUSTER_NOT_UPGRADED;
    }
    if (leader != n->config.id) {
        forward_proposal(n, p, leader);
        return ST_OK;
    }
    st = p->is_change ? node_append_change(n, p->data, p->size)
                      : node_append(n, p->data, p->size);
    if (st == ST_OK) {
        set_sent(n, p);
    }
    return st;
}

/*
 * No proposal can overtake an entry in the log, or a request on its way to the
 * leader. So only a few bulk proposals are sent at a time, and the rest wait in
 * this member, where other proposals can overtake them.
 */
bool node_can_admit_bulk(const struct node *n)
{
    return !TAILQ_EMPTY(&n->proposals->round_robin) &&
           node_bulk_bytes(n) < n->config.bulk_bytes_max &&
           !node_state_delays_bulk(n);
}

/* Admit the oldest QUEUED proposal of the next writer in round-robin order. */
static void admit_bulk(struct node_proposals *ps)
{
    struct writer *w = TAILQ_FIRST(&ps->round_robin);
    struct node_proposal *p = TAILQ_FIRST(&w->queued);

    TAILQ_REMOVE(&ps->round_robin, w, link);
    TAILQ_INSERT_TAIL(&ps->round_robin, w, link);
    budget_set_charge(&ps->bulk, &p->bulk_bytes,
                      p->size + p->cost + ENTRY_COST_BYTES);
    move_proposal(ps, p, PROPOSAL_WAITING);
    ps->propose_soon = true;
}

/* The proposals are sent in their order. A proposal that a done() callback adds
 * during the loop waits for the next call. */
void node_proposals_start(struct node *n)
{
    struct node_proposals *ps = n->proposals;
    struct node_proposal *p, *next, *last;

    while (node_can_admit_bulk(n)) {
        admit_bulk(ps);
    }
    if (!ps->propose_soon || raft_leader(n->raft) == 0) {
        return;
    }
    ps->propose_soon = false;
    last = TAILQ_LAST(&ps->waiting, proposal_list);
    for (p = TAILQ_FIRST(&ps->waiting); p != nullptr; p = next) {
        enum status st;

        next = p == last ? nullptr : TAILQ_NEXT(p, link);
        st = try_propose(n, p);
        if (st != ST_OK && st != NODE_TRY_LATER && !p->no_deadline) {
            end_proposal(n, p, st, nullptr);
        }
    }
}

void node_proposals_retry(struct node *n, bool is_new_leader)
{
    n->proposals->propose_soon =
        is_new_leader || !TAILQ_EMPTY(&n->proposals->waiting);
}

/* ---- responses of the leader --------------------------------------------- */

/* A response counts only for the term in which the proposal was last sent. A
 * response of another term belongs to an earlier attempt. */
static bool is_sent_in(const struct node_proposal *p, raft_term term)
{
    return p->state == PROPOSAL_SENT && p->term == term;
}

bool node_proposal_rejected(struct node *n,
                            const Pawl__Peer__V1__ForwardResult *item)
{
    struct node_proposal *p = find_proposal(n->proposals, item->request);
    bool is_busy = item->status == PAWL__PEER__V1__FORWARD_STATUS__FORWARD_BUSY;

    if (p == nullptr || !is_sent_in(p, item->term)) {
        return p != nullptr;
    }
    if (item->status == PAWL__PEER__V1__FORWARD_STATUS__FORWARD_NOT_LEADER ||
        (is_busy && p->no_deadline)) {
        move_proposal(n->proposals, p, PROPOSAL_WAITING);
    } else if (is_busy) {
        end_proposal(n, p, ST_TOO_MANY_REQUESTS, nullptr);
    } else if (item->status ==
               PAWL__PEER__V1__FORWARD_STATUS__FORWARD_REJECTED) {
        bool is_known = item->why != ST_OK && item->why < STATUS_COUNT;

        end_proposal(n, p,
                     is_known ? (enum status)item->why : ST_COMMAND_NOT_APPLIED,
                     nullptr);
    }
    return true;
}

void node_on_forward_unsent(struct node *n, uint64_t request, raft_term term)
{
    struct node_proposal *p = find_proposal(n->proposals, request);

    if (p != nullptr && is_sent_in(p, term)) {
        move_proposal(n->proposals, p, PROPOSAL_WAITING);
    }
}

/* ---- applied entries ----------------------------------------------------- */

/* Returns the proposal that waits for this entry in this process, or NULL. */
static struct node_proposal *proposal_of(const struct node *n,
                                         const struct apply_result *result)
{
    bool is_own = result->member == n->config.id &&
                  result->incarnation == n->config.incarnation;

    return is_own ? find_proposal(n->proposals, result->request) : nullptr;
}

void node_proposal_applied(struct node *n, const struct apply_result *result)
{
    struct node_proposal *p = proposal_of(n, result);

    if (p != nullptr && result->half_done) {
        /* The second entry of the joint consensus change will complete the
         * proposal. */
        move_proposal(n->proposals, p, PROPOSAL_UNKNOWN);
    } else if (p != nullptr) {
        end_proposal(n, p, result->status, result);
    }
}

/*
 * Terms only rise along the log. So a proposal that was sent in a term before
 * applied_term, and is not applied by now, never will be. It is safe to propose
 * it again.
 */
void node_proposals_requeue(struct node *n, raft_term applied_term)
{
    struct node_proposal *p, *next;

    for (p = TAILQ_FIRST(&n->proposals->sent); p != nullptr; p = next) {
        next = TAILQ_NEXT(p, link);
        if (p->state == PROPOSAL_SENT && p->term < applied_term) {
            move_proposal(n->proposals, p, PROPOSAL_WAITING);
            n->proposals->propose_soon = true;
        }
    }
}

/*
 * The snapshot may contain proposals that were sent, so an entry of a later
 * term no longer proves that they are lost (node_proposals_requeue()). Such a
 * proposal is still completed if its entry comes after the snapshot. A proposal
 * without a deadline ends now, or it might wait forever (D10).
 */
void node_proposals_restored(struct node *n)
{
    struct node_proposal *p, *next, *last;

    last = TAILQ_LAST(&n->proposals->sent, proposal_list);
    for (p = TAILQ_FIRST(&n->proposals->sent); p != nullptr; p = next) {
        next = p == last ? nullptr : TAILQ_NEXT(p, link);
        if (p->state == PROPOSAL_SENT) {
            move_proposal(n->proposals, p, PROPOSAL_UNKNOWN);
        }
        if (p->no_deadline) {
            end_proposal(n, p, ST_TIMEOUT, nullptr);
        }
    }
}

/* ---- deadlines and shutdown ---------------------------------------------- */

static bool is_overdue(const struct node *n, const struct node_proposal *p,
                       uint64_t now_ms)
{
    bool waits = !node_proposal_is_sent(p);

    if (p->no_deadline) {
        return !waits && p->lost_ms <= now_ms;
    }
    return p->deadline_ms <= now_ms ||
           (waits && p->give_up_ms != 0 && p->give_up_ms <= now_ms) ||
           (awaits_redirect(n, p) && p->redirect_ms <= now_ms);
}

/* Returns the error for a proposal whose deadline has passed. */
static enum status overdue_status(const struct node *n,
                                  const struct node_proposal *p)
{
    if (awaits_redirect(n, p) && raft_leader(n->raft) != 0) {
        return ST_NOT_CAUGHT_UP;
    }
    if (p->state == PROPOSAL_QUEUED && raft_leader(n->raft) != 0) {
        return ST_TOO_MANY_REQUESTS;
    }
    if (p->is_change && !node_proposal_is_sent(p) &&
        raft_leader(n->raft) != 0) {
        return ST_UNHEALTHY; /* the change has waited for an earlier change */
    }
    if (p->no_deadline) {
        return ST_TIMEOUT; /* with or without a leader */
    }
    return node_timeout_status(n, node_proposal_is_sent(p));
}

/*
 * End the overdue proposals of the list. Their request numbers are collected
 * first, because done() may end, cancel or move any other proposal.
 */
static void expire_list(struct node *n, const struct proposal_list *list,
                        uint64_t now_ms, const struct apply_result *in_progress)
{
    uint64_t *requests = nullptr;
    size_t n_requests = 0, capacity = 0;
    struct node_proposal *p;

    TAILQ_FOREACH(p, list, link)
    {
        if (is_overdue(n, p, now_ms) &&
            (in_progress == nullptr || p != proposal_of(n, in_progress))) {
            ARRAY_PUSH(requests, n_requests, capacity, p->request);
        }
    }
    for (size_t i = 0; i < n_requests; i++) {
        p = find_proposal(n->proposals, requests[i]);
        if (p != nullptr && is_overdue(n, p, now_ms)) {
            end_proposal(n, p, overdue_status(n, p), nullptr);
        }
    }
    free(requests);
}

void node_proposals_tick(struct node *n, uint64_t now_ms,
                         const struct apply_result *in_progress)
{
    expire_list(n, &n->proposals->queued, now_ms, in_progress);
    expire_list(n, &n->proposals->waiting, now_ms, in_progress);
    expire_list(n, &n->proposals->sent, now_ms, in_progress);
}

/* Fails all proposals of the list, because the node is stopping. */
static void stop_list(struct node_proposals *ps, struct proposal_list *list)
{
    struct node_proposal *p;

    while ((p = TAILQ_FIRST(list)) != nullptr) {
        unlink_proposal(ps, p);
        p->done(p, node_proposal_is_sent(p) ? ST_TIMEOUT : ST_STOPPED, nullptr);
    }
}

void node_proposals_stop(struct node *n)
{
    stop_list(n->proposals, &n->proposals->queued);
    stop_list(n->proposals, &n->proposals->waiting);
    stop_list(n->proposals, &n->proposals->sent);
}
