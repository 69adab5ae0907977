/*
 * proposal.c - writes of this member and of others, from the request to the
 * applied entry. node.h has the states of a proposal.
 */
#include <stdlib.h>

#include "server/node/internal.h"

/* An entry takes as long as so many bytes of its data, about. */
#define ENTRY_COST_BYTES 512

/* The QUEUED proposals of one writer; there is at least one. */
struct writer {
    const void *id;
    struct proposal_list queued;
    TAILQ_ENTRY(writer) link;
    UT_hash_handle hh;
};

static void take_slot(struct node *n, struct node_proposal *p)
{
    size_t slot;

    if (n->n_free_slots == 0) {
        size_t old = n->n_slots;

        n->n_slots = old > 0 ? old * 2 : 64;
        ASSERT(n->n_slots <= (size_t)1 << NODE_SLOT_BITS);
        n->slots = mem_realloc(n->slots, n->n_slots, sizeof(*n->slots));
        n->free_slots =
            mem_realloc(n->free_slots, n->n_slots, sizeof(*n->free_slots));
        for (size_t i = n->n_slots; i > old; i--) {
            n->slots[i - 1] = NULL;
            n->free_slots[n->n_free_slots++] = (uint32_t)(i - 1);
        }
    }
    slot = n->free_slots[--n->n_free_slots];
    n->slots[slot] = p;
    p->request = (++n->generation << NODE_SLOT_BITS) | slot;
}

static struct node_proposal *find_proposal(struct node *n, uint64_t request)
{
    size_t slot = request & (((uint64_t)1 << NODE_SLOT_BITS) - 1);

    if (slot >= n->n_slots || n->slots[slot] == NULL ||
        n->slots[slot]->request != request) {
        return NULL;
    }
    return n->slots[slot];
}

static struct proposal_list *list_of(struct node *n,
                                     const struct node_proposal *p)
{
    if (p->state == PROPOSAL_QUEUED) {
        return &n->queued;
    }
    return p->state == PROPOSAL_WAITING ? &n->waiting : &n->sent;
}

static void add_to_writer(struct node *n, struct node_proposal *p)
{
    struct writer *w;

    HASH_FIND_PTR(n->writers, &p->writer, w);
    if (w == NULL) {
        w = mem_alloc(1, sizeof(*w));
        w->id = p->writer;
        TAILQ_INIT(&w->queued);
        HASH_ADD_PTR(n->writers, id, w);
        TAILQ_INSERT_TAIL(&n->turns, w, link);
    }
    TAILQ_INSERT_TAIL(&w->queued, p, writer_link);
}

static void remove_from_lists(struct node *n, struct node_proposal *p)
{
    struct writer *w;

    TAILQ_REMOVE(list_of(n, p), p, link);
    if (p->state != PROPOSAL_QUEUED) {
        return;
    }
    HASH_FIND_PTR(n->writers, &p->writer, w);
    ASSERT(w != NULL);
    TAILQ_REMOVE(&w->queued, p, writer_link);
    if (TAILQ_EMPTY(&w->queued)) {
        TAILQ_REMOVE(&n->turns, w, link);
        HASH_DEL(n->writers, w);
        free(w);
    }
}

/* Is it certain that no member will apply it? */
static bool is_unsent(const struct node_proposal *p)
{
    return p->state == PROPOSAL_QUEUED || p->state == PROPOSAL_WAITING;
}

void node_cancel_proposal(struct node *n, struct node_proposal *p)
{
    size_t slot = p->request & (((uint64_t)1 << NODE_SLOT_BITS) - 1);

    ASSERT(slot < n->n_slots && n->slots[slot] == p);
    n->slots[slot] = NULL;
    n->free_slots[n->n_free_slots++] = (uint32_t)slot;
    budget_count(&n->bulk, &p->bulk_bytes, 0);
    remove_from_lists(n, p);
}

bool node_proposal_is_sent(const struct node_proposal *p)
{
    return !is_unsent(p);
}

void node_detach_proposal(struct node *n, struct node_proposal *p,
                          struct node_proposal *to)
{
    size_t slot = p->request & (((uint64_t)1 << NODE_SLOT_BITS) - 1);

    ASSERT(node_proposal_is_sent(p) && !p->no_deadline);
    p->done = to->done;
    *to = *p;
    to->data = NULL;
    n->slots[slot] = to;
    TAILQ_INSERT_AFTER(&n->sent, p, to, link);
    TAILQ_REMOVE(&n->sent, p, link);
}

static void end_proposal(struct node *n, struct node_proposal *p,
                         enum status st, const struct applied *result)
{
    node_cancel_proposal(n, p);
    /* As in etcd, a refusal such as that for a quota is not a failure. */
    n->figures.failed_proposals +=
        result == NULL && status_code(st) == GRPC_UNAVAILABLE;
    p->done(p, st, result);
}

/* See the diagram in node.h. An applied entry is a fact, whatever other members
 * responded before, so any state may become UNKNOWN. */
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

static void move_proposal(struct node *n, struct node_proposal *p,
                          enum proposal_state to)
{
    ASSERT(may_become(p->state, to));
    remove_from_lists(n, p);
    p->state = to;
    TAILQ_INSERT_TAIL(list_of(n, p), p, link);
}

static void set_sent(struct node *n, struct node_proposal *p)
{
    move_proposal(n, p, PROPOSAL_SENT);
    p->term = raft_current_term(n->raft);
    p->lost_ms = node_now_ms(n) + n->config.request_timeout_ms;
}

static void forward_proposal(struct node *n, struct node_proposal *p,
                             raft_id leader)
{
    Pawl__Peer__V1__Forward item = PAWL__PEER__V1__FORWARD__INIT;
    ProtobufCBinaryData data = {p->size, (uint8_t *)p->data}; /* only read */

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

static enum status try_change(struct node *n, struct node_proposal *p)
{
    enum status why;

    switch (node_try_change(n, p->data, p->size, &why)) {
    case NODE_CHANGE_TAKEN:
        set_sent(n, p);
        return ST_OK;
    case NODE_CHANGE_LATER:
        return ST_OK; /* the next tick tries again */
    default:
        return why;
    }
}

/* Such a command is proposed for its effect: no client waits for it. */
static bool is_by_member(const uint8_t *data, size_t size)
{
    struct arena arena;
    const Pawl__Command__V1__Command *c;
    bool is;

    arena_init(&arena);
    c = pawl__command__v1__command__unpack(&arena.allocator, size, data);
    is = c != NULL && c->by_member;
    arena_release(&arena);
    return is;
}

/* Propose or forward p if there is a leader. ST_OK, also if p has to wait; else
 * why it is rejected. */
static enum status try_propose(struct node *n, struct node_proposal *p)
{
    raft_id leader = raft_leader(n->raft);
    raft_index index;

    if (p->data == NULL) {
        return ST_PROPOSAL_DROPPED;
    }
    if (p->size > RAFT_ENTRY_BYTES_MAX - NODE_TIMES_BYTES_MAX) {
        return ST_REQUEST_TOO_LARGE; /* the leader could not even receive it */
    }
    if (node_cannot_apply(n) && !p->is_change &&
        !is_by_member(p->data, p->size)) {
        return ST_NOT_CAUGHT_UP;
    }
    if (leader == 0 || n->in_ready) {
        return ST_OK;
    }
    if (!node_may_use_level(n, p->level)) {
        return ST_NOT_UPGRADED;
    }
    if (leader != n->config.id) {
        forward_proposal(n, p, leader);
        return ST_OK;
    }
    if (p->is_change) {
        return try_change(n, p);
    }
    if (node_rejects_for_space(n, p->data, p->size)) {
        return ST_NO_SPACE;
    }
    switch (node_append(n, p->data, p->size, &index)) {
    case RAFT_OK:
        set_sent(n, p);
        return ST_OK;
    case RAFT_BUSY:
        return raft_is_transferring(n->raft) ? ST_OK : ST_TOO_MANY_REQUESTS;
    default:
        return ST_OK; /* not the leader after all: wait */
    }
}

/* Nothing overtakes an entry in the log, or a request on its way to the leader.
 * So bulk proposals wait here, and only a few of them are there. They
 * also wait for state.db long before entries have to. */
bool node_can_admit_bulk(const struct node *n)
{
    return !TAILQ_EMPTY(&n->turns) && n->bulk.used < n->config.bulk_bytes_max &&
           !node_state_delays_bulk(n);
}

static void admit_bulk(struct node *n)
{
    while (node_can_admit_bulk(n)) {
        struct writer *w = TAILQ_FIRST(&n->turns);
        struct node_proposal *p = TAILQ_FIRST(&w->queued);

        TAILQ_REMOVE(&n->turns, w, link);
        TAILQ_INSERT_TAIL(&n->turns, w, link);
        budget_count(&n->bulk, &p->bulk_bytes,
                     p->size + p->cost + ENTRY_COST_BYTES);
        move_proposal(n, p, PROPOSAL_WAITING);
        n->propose_soon = true;
    }
}

/* In order. Proposals that callbacks add meanwhile wait for the next round. */
void node_proposals_start(struct node *n)
{
    struct node_proposal *p, *next, *last;

    admit_bulk(n);
    if (!n->propose_soon || raft_leader(n->raft) == 0) {
        return;
    }
    n->propose_soon = false;
    last = TAILQ_LAST(&n->waiting, proposal_list);
    for (p = TAILQ_FIRST(&n->waiting); p != NULL; p = next) {
        enum status st;

        next = p == last ? NULL : TAILQ_NEXT(p, link);
        st = try_propose(n, p);
        if (st != ST_OK && !p->no_deadline) {
            end_proposal(n, p, st, NULL);
        }
    }
}

void node_propose(struct node *n, struct node_proposal *p,
                  Pawl__Command__V1__Command *cmd, struct arena *arena,
                  bool no_deadline)
{
    uint8_t *data;

    node_number_proposal(n, p);
    cmd->member = n->config.id;
    cmd->incarnation = n->config.incarnation;
    cmd->request = p->request;
    node_drop_unknown_fields(&cmd->base);
    p->level = node_set_command_level(n, cmd);
    p->size = protobuf_c_message_get_packed_size(&cmd->base);
    data = arena_alloc(arena, p->size);
    protobuf_c_message_pack(&cmd->base, data);
    p->data = data;
    p->is_change = false;
    if (n->env.observer != NULL) {
        n->env.observer->proposed(n->env.context, p->request);
    }
    node_queue_proposal(n, p, no_deadline);
}

void node_number_proposal(struct node *n, struct node_proposal *p)
{
    take_slot(n, p);
}

void node_queue_proposal(struct node *n, struct node_proposal *p,
                         bool no_deadline)
{
    p->state = p->is_bulk ? PROPOSAL_QUEUED : PROPOSAL_WAITING;
    p->bulk_bytes = 0;
    p->no_deadline = no_deadline;
    p->deadline_ms = node_now_ms(n) + n->config.request_timeout_ms;
    TAILQ_INSERT_TAIL(list_of(n, p), p, link);
    if (p->is_bulk) {
        add_to_writer(n, p);
    }
    n->propose_soon = true; /* see node_round() */
}

/*
 * An entry of a newer term was applied. Terms only rise along the log, so a
 * proposal that was sent in an older term and is not applied by now never will
 * be. It is safe to propose it again.
 */
void node_proposals_requeue(struct node *n, raft_term applied_term)
{
    struct node_proposal *p, *next;

    for (p = TAILQ_FIRST(&n->sent); p != NULL; p = next) {
        next = TAILQ_NEXT(p, link);
        if (p->state == PROPOSAL_SENT && p->term < applied_term) {
            move_proposal(n, p, PROPOSAL_WAITING);
            n->propose_soon = true;
        }
    }
}

static bool is_overdue(const struct node_proposal *p, uint64_t now_ms)
{
    bool waits = is_unsent(p);

    if (p->no_deadline) {
        return !waits && p->lost_ms <= now_ms;
    }
    return p->deadline_ms <= now_ms ||
           (waits && p->give_up_ms != 0 && p->give_up_ms <= now_ms);
}

static enum status overdue_status(const struct node *n,
                                  const struct node_proposal *p)
{
    bool waits = is_unsent(p);

    if (p->state == PROPOSAL_QUEUED && raft_leader(n->raft) != 0) {
        return ST_TOO_MANY_REQUESTS;
    }
    if (p->is_change && waits && raft_leader(n->raft) != 0) {
        return ST_UNHEALTHY; /* it waited for an earlier change */
    }
    if (p->no_deadline) {
        return ST_TIMEOUT; /* with and without a leader */
    }
    return node_timeout_status(n, !waits);
}

/* Its outcome is certain, however many keys it has to delete. */
static bool is_being_applied(const struct node *n,
                             const struct node_proposal *p)
{
    return !applier_is_settled(n->applier) && n->result.request == p->request &&
           n->result.member == n->config.id &&
           n->result.incarnation == n->config.incarnation;
}

/* End one overdue proposal of the list; false: there is none. */
static bool expire_one(struct node *n, struct proposal_list *list,
                       uint64_t now_ms)
{
    struct node_proposal *p;

    TAILQ_FOREACH(p, list, link)
    {
        if (is_overdue(p, now_ms) && !is_being_applied(n, p)) {
            end_proposal(n, p, overdue_status(n, p), NULL);
            return true;
        }
    }
    return false;
}

void node_proposals_tick(struct node *n, uint64_t now_ms)
{
    while (expire_one(n, &n->queued, now_ms)) {
    }
    while (expire_one(n, &n->waiting, now_ms) ||
           expire_one(n, &n->sent, now_ms)) {
    }
}

enum status node_timeout_status(const struct node *n, bool under_way)
{
    if (!under_way) {
        return ST_NO_LEADER;
    }
    return raft_leader(n->raft) == 0 ? ST_TIMEOUT_LEADER_FAILED : ST_TIMEOUT;
}

/* ---- applied entries ----------------------------------------------------- */

void node_proposal_applied(struct node *n, const struct applied *result)
{
    struct node_proposal *p = NULL;

    if (result->member == n->config.id &&
        result->incarnation == n->config.incarnation) {
        p = find_proposal(n, result->request);
    }
    if (p != NULL && result->half_done) {
        move_proposal(n, p, PROPOSAL_UNKNOWN); /* its second entry follows */
    } else if (p != NULL) {
        end_proposal(n, p, result->status, result);
    }
}

/*
 * The snapshot may contain sent proposals, so an entry of a later term does not
 * prove that they are lost (node_proposals_requeue()). If they are applied
 * later, they are completed then. Those without a deadline would wait forever
 * (D10).
 */
void node_proposals_restored(struct node *n)
{
    struct node_proposal *p, *next, *last;

    last = TAILQ_LAST(&n->sent, proposal_list);
    for (p = TAILQ_FIRST(&n->sent); p != NULL; p = next) {
        next = p == last ? NULL : TAILQ_NEXT(p, link);
        if (p->state == PROPOSAL_SENT) {
            move_proposal(n, p, PROPOSAL_UNKNOWN);
        }
        if (p->no_deadline) {
            end_proposal(n, p, ST_TIMEOUT, NULL);
        }
    }
}

static void stop_list(struct node *n, struct proposal_list *list)
{
    struct node_proposal *p;

    while ((p = TAILQ_FIRST(list)) != NULL) {
        remove_from_lists(n, p);
        p->done(p, is_unsent(p) ? ST_STOPPED : ST_TIMEOUT, NULL);
    }
}

void node_proposals_stop(struct node *n)
{
    stop_list(n, &n->queued);
    stop_list(n, &n->waiting);
    stop_list(n, &n->sent);
}

/* ---- forwarded requests -------------------------------------------------- */

bool node_member_needs_snapshot(const struct node *n, raft_id id)
{
    struct raft_progress p;

    for (size_t i = 0; raft_progress_at(n->raft, i, &p); i++) {
        if (p.id == id) {
            return p.state == RAFT_PROGRESS_SNAPSHOT;
        }
    }
    return false;
}

/* With FORWARD_REFUSED, *why has the reason. */
static Pawl__Peer__V1__ForwardStatus
propose_forwarded(struct node *n, raft_id from,
                  const Pawl__Peer__V1__Forward *item, enum status *why)
{
    raft_index index;

    if (item->term != raft_current_term(n->raft) ||
        raft_role(n->raft) != RAFT_LEADER) {
        return PAWL__PEER__V1__FORWARD_STATUS__FORWARD_NOT_LEADER;
    }
    /* A member that needs a snapshot learns that only when the snapshot
     * arrives, so the leader refuses its writes meanwhile. */
    if (node_member_needs_snapshot(n, from) &&
        !is_by_member(item->propose.data, item->propose.len)) {
        *why = ST_NOT_CAUGHT_UP;
        return PAWL__PEER__V1__FORWARD_STATUS__FORWARD_REFUSED;
    }
    if (node_rejects_for_space(n, item->propose.data, item->propose.len)) {
        *why = ST_NO_SPACE;
        return PAWL__PEER__V1__FORWARD_STATUS__FORWARD_REFUSED;
    }
    switch (node_append(n, item->propose.data, item->propose.len, &index)) {
    case RAFT_OK:
        return PAWL__PEER__V1__FORWARD_STATUS__FORWARD_OK;
    case RAFT_TOO_LARGE:
        *why = ST_REQUEST_TOO_LARGE;
        return PAWL__PEER__V1__FORWARD_STATUS__FORWARD_REFUSED;
    case RAFT_BUSY:
        if (!raft_is_transferring(n->raft)) {
            return PAWL__PEER__V1__FORWARD_STATUS__FORWARD_BUSY;
        }
        return PAWL__PEER__V1__FORWARD_STATUS__FORWARD_NOT_LEADER;
    default:
        return PAWL__PEER__V1__FORWARD_STATUS__FORWARD_NOT_LEADER;
    }
}

void node_on_forward(struct node *n, raft_id from,
                     const Pawl__Peer__V1__Forward *item)
{
    Pawl__Peer__V1__ForwardResult result = PAWL__PEER__V1__FORWARD_RESULT__INIT;
    enum status why = ST_OK;

    ASSERT(!n->in_ready);
    switch (item->what_case) {
    case PAWL__PEER__V1__FORWARD__WHAT_PROPOSE:
        result.request = item->request;
        result.term = item->term;
        result.status = propose_forwarded(n, from, item, &why);
        result.why = why;
        /* An accepted one is completed when the sender applies it. */
        if (result.status != PAWL__PEER__V1__FORWARD_STATUS__FORWARD_OK) {
            n->env.forward_reply(n->env.context, from, &result);
        }
        break;
    case PAWL__PEER__V1__FORWARD__WHAT_MEMBER_CHANGE:
        node_forwarded_change(n, from, item);
        break;
    case PAWL__PEER__V1__FORWARD__WHAT_DIGEST:
        node_on_digest(n, from, item);
        break;
    case PAWL__PEER__V1__FORWARD__WHAT_SNAPSHOT_FROM:
        node_on_snapshot_request(n, from, item);
        break;
    case PAWL__PEER__V1__FORWARD__WHAT_OUT_OF_SPACE:
        node_on_out_of_space(n, from, item->out_of_space);
        break;
    case PAWL__PEER__V1__FORWARD__WHAT_MEMORY_QUOTA:
        node_on_memory_quota(n, from, item->memory_quota);
        break;
    case PAWL__PEER__V1__FORWARD__WHAT_LEASE_KEEP_ALIVE:
        node_lease_query_for(n, from, item->request, true,
                             item->lease_keep_alive);
        break;
    case PAWL__PEER__V1__FORWARD__WHAT_LEASE_TIME_TO_LIVE:
        node_lease_query_for(n, from, item->request, false,
                             item->lease_time_to_live);
        break;
    default:
        break; /* from a newer version: the sender's request times out */
    }
}

/* Was it sent in this term? If not, the response belongs to an earlier
 * attempt. */
static bool is_sent_in(const struct node_proposal *p, raft_term term)
{
    return p->state == PROPOSAL_SENT && p->term == term;
}

void node_on_forward_result(struct node *n,
                            const Pawl__Peer__V1__ForwardResult *item)
{
    struct node_proposal *p = find_proposal(n, item->request);

    if (item->sends_snapshot) {
        node_on_snapshot_response(n, item);
    } else if (p == NULL) {
        node_lease_result(n, item);
    } else if (!is_sent_in(p, item->term)) {
        return;
    } else if (item->status ==
               PAWL__PEER__V1__FORWARD_STATUS__FORWARD_NOT_LEADER) {
        move_proposal(n, p, PROPOSAL_WAITING);
    } else if (item->status == PAWL__PEER__V1__FORWARD_STATUS__FORWARD_BUSY) {
        if (p->no_deadline) {
            move_proposal(n, p, PROPOSAL_WAITING);
        } else {
            end_proposal(n, p, ST_TOO_MANY_REQUESTS, NULL);
        }
    } else if (item->status ==
               PAWL__PEER__V1__FORWARD_STATUS__FORWARD_REFUSED) {
        bool is_known = item->why != ST_OK && item->why < STATUS_COUNT;

        end_proposal(n, p, is_known ? (enum status)item->why : ST_NOT_APPLIED,
                     NULL);
    }
}

void node_on_forward_unsent(struct node *n, uint64_t request, raft_term term)
{
    struct node_proposal *p = find_proposal(n, request);

    if (p != NULL && is_sent_in(p, term)) {
        move_proposal(n, p, PROPOSAL_WAITING);
    }
}
