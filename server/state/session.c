/*
 * session.c - exactly-once writes: a command with a sequence number is executed
 * only once (§6.3).
 *
 * A session is identified by a lease and the index of its grant. The index is
 * needed because clients choose lease ids, so an id may be granted again, with
 * empty slots. Only the user that has granted the lease may use the session.
 * The sequence number of a command is compared with the last sequence number in
 * its slot (lease.h):
 *
 *     higher  the command is executed, and its outcome is recorded, even if it
 *             is an error
 *     equal   the outcome is replayed
 *     lower   rejected, so that an abandoned write cannot follow a later one
 *
 * A slot does not keep the response, which may have any size. The response is
 * built again from the duplicate request and the history of the store.
 *
 * A LockAcquire has no sequence number: admit.c rejects that.
 *
 * Invariants, which session_check() asserts: A command waits for its outcome to
 * be recorded only while its entry is partly applied. Each slot that its lease
 * marks as used exists, and holds a sequence number that maps to it. Its
 * revision is not in the future. Only a slot with the status ST_OK has an
 * outcome.
 */
#include <inttypes.h>

#include "server/state/internal.h"

/* The hash of a request includes the kind of the command, so that a collision
 * cannot replay the outcome of another kind. */
static uint64_t hash_of(const command *c)
{
    return c->sequence->request_hash << 8 | (uint8_t)c->change_case;
}

/* Returns the status for a duplicate of a command that succeeded, if its
 * response cannot be rebuilt. */
static enum status without_response(const struct apply_result *result)
{
    return result->has_failed_comparison ? ST_COMPARISON_FAILED
                                         : ST_RESULT_LOST;
}

/* ---- recording ----------------------------------------------------------- */

static struct slice pack_outcome(int64_t *numbers, size_t n,
                                 struct arena *arena)
{
    Pawl__Command__V1__Outcome m = PAWL__COMMAND__V1__OUTCOME__INIT;
    uint8_t *data;

    m.numbers = numbers;
    m.n_numbers = n;
    data = arena_alloc(arena, protobuf_c_message_get_packed_size(&m.base));
    return (struct slice){data, protobuf_c_message_pack(&m.base, data)};
}

static void add_to_digest(struct applier *a, const struct lease_slot *s)
{
    const uint64_t numbers[] = {(uint64_t)s->lease, (uint64_t)s->sequence,
                                s->request_hash, s->status,
                                (uint64_t)s->revision};

    a->changes->digest +=
        changeset_digest(numbers, ARRAY_LENGTH(numbers), a->index + 1);
}

void session_record(struct applier *a, int64_t revision_before,
                    struct arena *arena, struct apply_result *out)
{
    const command *c = a->sequenced;
    const struct command_kind *kind = command_kind_of(c);
    struct summary summary; /* not zeroed, because it is large */
    struct lease_slot s = {
        .lease = c->sequence->lease,
        .slot = c->sequence->number % LEASE_SLOTS,
        .sequence = c->sequence->number,
        .request_hash = hash_of(c),
        .status = out->status,
        .revision = out->revision,
    };

    if (out->status == ST_OK && kind->summarize != nullptr) {
        summary.revision_before = revision_before;
        kind->summarize(out, &summary);
        if (summary.n <= SUMMARY_NUMBERS_MAX) {
            s.outcome = pack_outcome(summary.numbers, summary.n, arena);
        } else {
            s.status = without_response(out);
        }
    }
    /*
     * This fails if the command has revoked the lease of its own session. Then
     * nothing is recorded.
     */
    if (lease_set_slot(a->leases, &s, false)) {
        add_to_digest(a, &s);
    }
    out->is_recorded = true;
    a->sequenced = nullptr;
}

/* A slot gets one row in a changeset, however many writes it had since the last
 * changeset. A row for each write would cost as much as the write itself. */
void sessions_store(struct applier *a)
{
    const struct lease_slot *s;

    while ((s = leases_take_dirty_slot(a->leases)) != nullptr) {
        const struct changeset_row row = {.kind = CHANGESET_SLOT, .slot = *s};

        (void)changeset_append(a->changes, &row, 0);
    }
}

/* ---- replaying ----------------------------------------------------------- */

/* Gives a duplicate request the stored result of its first attempt. */
static enum status replay(const struct applier *a, const command *c,
                          const struct lease_slot *last, struct arena *arena,
                          struct apply_result *out)
{
    const Pawl__Command__V1__Outcome *m = pawl__command__v1__outcome__unpack(
        &arena->allocator, last->outcome.size, last->outcome.data);
    const struct command_kind *kind = command_kind_of(c);
    enum status st = last->status;

    ASSERT(m != nullptr);
    out->is_replay = true;
    out->revision = last->revision;
    if (st == ST_OK && kind->replay != nullptr) {
        const struct replay r = {a, c, m->numbers, m->n_numbers, arena};

        st = kind->replay(&r, out);
        st = st == ST_COMPACTED ? without_response(out) : st;
    }
    if (st == ST_RESULT_LOST) {
        out->text = arena_printf(arena, "%s: applied at revision %" PRId64,
                                 status_text(st), last->revision);
    } else if (st == ST_COMPARISON_FAILED) {
        out->text = arena_printf(
            arena, "%s: the failure branch was executed at revision %" PRId64,
            status_text(st), last->revision);
    }
    out->is_recorded = st != ST_SEQUENCE_REUSED;
    return st;
}

/* ---- admission ----------------------------------------------------------- */

/* Check the sequence number of a command against its session. last is its slot,
 * or NULL if the slot is unused. */
static enum status check(const struct applier *a, const command *c,
                         const struct lease_slot *last)
{
    const Pawl__Command__V1__Sequence *s = c->sequence;

    if (s->number < 0 || s->granted_index == 0) {
        return ST_INVALID_SEQUENCE;
    }
    if (lease_granted_index(a->leases, s->lease) != s->granted_index) {
        return ST_SESSION_ENDED;
    }
    /* Only the owner may use the session. The hash of a request is not
     * cryptographic, so another user could fill a slot in such a way that the
     * owner's next write is mistaken for a duplicate. */
    if (lease_owner(a->leases, s->lease).user !=
        auth_user_id(a->auth, c->user)) {
        return ST_SESSION_ENDED;
    }
    if (last != nullptr && s->number < last->sequence) {
        return ST_SEQUENCE_TOO_OLD;
    }
    if (last != nullptr && s->number == last->sequence &&
        hash_of(c) != last->request_hash) {
        return ST_SEQUENCE_REUSED;
    }
    return ST_OK;
}

bool session_admit(struct applier *a, const command *c, struct arena *arena,
                   struct apply_result *out)
{
    const struct lease_slot *last = lease_find_slot(
        a->leases, c->sequence->lease, c->sequence->number % LEASE_SLOTS);

    ASSERT(a->sequenced == nullptr);
    out->status = check(a, c, last);
    if (out->status != ST_OK) {
        return false;
    }
    if (last != nullptr && c->sequence->number == last->sequence) {
        out->status = replay(a, c, last, arena, out);
        return false;
    }
    a->sequenced = c;
    return true;
}

/* ---- invariants ---------------------------------------------------------- */

void session_check(const struct applier *a, int64_t lease)
{
    uint64_t used = lease_used_slots(a->leases, lease);

    ASSERT(a->sequenced == nullptr || kv_is_writing(a->kv));
    for (int64_t i = 0; i < LEASE_SLOTS && used >> i != 0; i++) {
        const struct lease_slot *s = lease_find_slot(a->leases, lease, i);

        ASSERT((s != nullptr) == ((used >> i & 1) != 0));
        if (s != nullptr) {
            ASSERT(s->lease == lease && s->sequence % LEASE_SLOTS == i);
            ASSERT(s->revision <= kv_revision(a->kv));
            ASSERT(s->status == ST_OK || s->outcome.size == 0);
        }
    }
}
