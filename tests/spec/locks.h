/*
 * locks.h - the rules of lock queues, leases, sessions and recoveries.
 *
 * Raft gives all members the same log, so there is one copy of the data here,
 * and an action is the effect of a committed entry or a step of a client.
 * server/state/ implements the rules. I7 and similar ids are those of
 * tests/hazards.txt.
 *
 * A client relies on a lock while it believes that it holds the lock, and acts
 * on that belief. The properties are listed below. They rely on two assumptions
 * about clocks, T1 and T2, which are guards of expire_lease() and recover().
 *
 * The including file defines the integer type num, and the sizes LOCKS, LEASES
 * and KEYS. It does not call an action that would exceed a size.
 */
#ifndef TESTS_SPEC_LOCKS_H
#define TESTS_SPEC_LOCKS_H

#include "tests/spec/spec.h"

/* Each value is the violation of the property in its comment. */
enum property {
    NO_VIOLATION,
    /* The clients that rely on a lock have one mode, which allows them all. */
    TOO_MANY_HOLDERS,
    /* Each key has a lease, which has no other key in that queue. */
    KEY_WITHOUT_OWN_LEASE,
    /* A new key has a higher token than all earlier keys of its lock, also
     * those that a recovery has lost. */
    TOKEN_DOES_NOT_RISE,
    /* A write never follows one with a newer token, unless both tokens are
     * permits of a semaphore. */
    WRITE_AFTER_NEWER_TOKEN,
    /* No write is accepted while a client relies on a shared lock. */
    WRITE_BESIDE_READER,
    /* A token from before a recovery is never accepted after it. */
    TOKEN_SURVIVES_RECOVERY,
    /* A request with a sequence number is executed at most once. */
    EXECUTED_TWICE,
    /* A replay returns the outcome of that one execution. */
    WRONG_REPLAY,
    /* A waiter never accepts a key whose lease another client has granted. */
    FOREIGN_TOKEN,
};

/* ---- the state ----------------------------------------------------------- */

/* A mode is SHARED, or the number of holders that it allows. */
enum { SHARED = 0, EXCLUSIVE = 1 };

/* The key NAME/<lease> in the queue of a lock. */
struct queued_key {
    num lock, lease, mode;
    num token; /* the revision that has created the key */
};

struct key_list {
    num n;
    struct queued_key at[KEYS]; /* of all locks, the oldest first */
};

/*
 * A lease is also a session. pawl's sessions have 64 independent slots, but the
 * specification has only one.
 */
struct lease {
    num id;
    num grant; /* see grant_lease(); an id may be reused */
    /* The sequence number of the last executed request, plus 1. */
    num next_sequence;
    num outcome;      /* of that request */
    bool is_orphaned; /* it was granted before a recovery */
};

/* The replicated state, which a backup contains. */
struct data {
    num revision;
    num last_token[LOCKS];
    struct key_list queue;
    num n_leases;
    struct lease leases[LEASES];
};

/*
 * A request with a sequence number. Its client may send it any number of times.
 */
struct request {
    num lease, grant, sequence;
    bool is_executed;
    num outcome;
};

/* A lock request of a client library, which repeats Acquire while it waits. */
struct waiting_request {
    num lease;         /* 0 if there is no request */
    num token;         /* of the first response, or 0 */
    bool is_id_reused; /* another client has granted the lease id since */
};

struct locks_spec {
    struct data data;
    bool is_recovering; /* between go_back() and recover() */

    /* The rest is outside the cluster, so a recovery does not roll it back. */
    struct key_list assumed_held; /* the grants that clients rely on */
    num highest_revision, highest_grant;
    num recovered_at; /* the revision at which the last recovery ended */
    struct lock_history {
        num token;           /* the highest of any key */
        num write;           /* the highest token of an accepted write */
        num exclusive_write; /* the same, of exclusive holders only */
    } highest[LOCKS];
    num violated; /* an enum property that an action has violated */
};

/* ---- helpers ------------------------------------------------------------- */

static inline void raise_to(num *highest, num value)
{
    *highest = value > *highest ? value : *highest;
}

/* Check a property of an action. No client sees an action during a recovery. */
static inline void check(struct locks_spec *s, bool is_true, enum property p)
{
    if (!is_true && !s->is_recovering) {
        s->violated = (num)p;
    }
}

static inline const struct queued_key *find_key(const struct key_list *list,
                                                num lock, num lease)
{
    for (int i = 0; i < list->n; i++) {
        if (list->at[i].lock == lock && list->at[i].lease == lease) {
            return &list->at[i];
        }
    }
    return nullptr;
}

static inline void remove_key(struct key_list *list, const struct queued_key *k)
{
    list->n--;
    for (ptrdiff_t i = k - list->at; i < list->n; i++) {
        list->at[i] = list->at[i + 1];
    }
    list->at[list->n] = (struct queued_key){};
}

static inline void remove_keys_of(struct key_list *list, num lease)
{
    for (num i = list->n; i > 0; i--) {
        if (list->at[i - 1].lease == lease) {
            remove_key(list, &list->at[i - 1]);
        }
    }
}

static inline bool has_key_of(const struct key_list *list, num lease)
{
    for (int i = 0; i < list->n; i++) {
        if (list->at[i].lease == lease) {
            return true;
        }
    }
    return false;
}

/* Returns the index of a lease in d->leases, or -1. */
static inline int find_lease(const struct data *d, num id)
{
    int i = (int)d->n_leases - 1;

    while (i >= 0 && d->leases[i].id != id) {
        i--;
    }
    return i;
}

static inline bool is_usable(const struct data *d, num lease)
{
    int i = find_lease(d, lease);

    return i >= 0 && !d->leases[i].is_orphaned;
}

/* A key holds its lock if all older keys have the same mode, and there
 * are fewer of them than the mode allows (server/state/lock.h). */
static inline bool holds(const struct key_list *queue,
                         const struct queued_key *k)
{
    num n_older = 0;

    for (const struct queued_key *older = queue->at; older != k; older++) {
        if (older->lock == k->lock) {
            n_older++;
            REQUIRE(older->mode == k->mode);
            REQUIRE(k->mode == SHARED || n_older < k->mode);
        }
    }
    return true;
}

/* ---- leases -------------------------------------------------------------- */

/*
 * A lease is granted. The number `grant` rises, also across recoveries. It
 * stands for the log index together with the cluster id, because a recovery
 * rolls the log back, and creates a new cluster id.
 */
static inline bool grant_lease(struct locks_spec *s, num id, num grant)
{
    struct data *d = &s->data;

    REQUIRE(find_lease(d, id) < 0);
    REQUIRE(grant > s->highest_grant); /* J2 */
    d->leases[d->n_leases++] = (struct lease){.id = id, .grant = grant};
    raise_to(&s->highest_grant, grant);
    return true;
}

/* A lease is removed together with its keys (I10) and its session. */
static inline bool end_lease(struct data *d, num id)
{
    int i = find_lease(d, id);

    REQUIRE(i >= 0);
    remove_keys_of(&d->queue, id);
    d->leases[i] = d->leases[--d->n_leases];
    d->leases[d->n_leases] = (struct lease){};
    return true;
}

/*
 * The leader lets a lease expire.
 *
 * T1: by then, its client has stopped relying on its locks. That needs clocks
 * with a bounded drift, and a client that is not paused. Only TOO_MANY_HOLDERS
 * and WRITE_BESIDE_READER depend on T1; fencing does not.
 */
static inline bool expire_lease(struct locks_spec *s, num id)
{
    REQUIRE(!has_key_of(&s->assumed_held, id)); /* T1 */
    return end_lease(&s->data, id);
}

/* A client revokes a lease. If that is not the holder, the holder may learn of
 * it late, and only fencing protects the data. */
static inline bool revoke_lease(struct locks_spec *s, num id)
{
    REQUIRE(end_lease(&s->data, id));
    remove_keys_of(&s->assumed_held, id);
    return true;
}

/* ---- locks --------------------------------------------------------------- */

/* Writes to any keys raise the revision. */
static inline bool add_revisions(struct locks_spec *s, num count)
{
    s->data.revision += count;
    raise_to(&s->highest_revision, s->data.revision);
    return true;
}

/* The current revision creates a key, by a lock request or a plain put. */
static inline bool enqueue(struct locks_spec *s, num lock, num lease, num mode)
{
    struct data *d = &s->data;
    num token = d->revision;

    REQUIRE(is_usable(d, lease));                         /* I7 */
    REQUIRE(find_key(&d->queue, lock, lease) == nullptr); /* I11 */
    REQUIRE(token > d->last_token[lock]); /* I9: one key for a revision */
    d->queue.at[d->queue.n++] = (struct queued_key){lock, lease, mode, token};
    d->last_token[lock] = token;

    check(s, token > s->highest[lock].token, TOKEN_DOES_NOT_RISE);
    raise_to(&s->highest[lock].token, token);
    return true;
}

/* A member grants the lock to a client, which relies on it from now on. */
static inline bool grant_lock(struct locks_spec *s, num lock, num lease)
{
    const struct queued_key *k = find_key(&s->data.queue, lock, lease);

    REQUIRE(!s->is_recovering);
    REQUIRE(k != nullptr && holds(&s->data.queue, k));
    REQUIRE(is_usable(&s->data, lease)); /* I7 */
    if (find_key(&s->assumed_held, lock, lease) == nullptr) {
        s->assumed_held.at[s->assumed_held.n++] = *k;
    }
    return true;
}

/*
 * A waiter accepts the key that Acquire returns for its lease id. If it does
 * not, it starts again with a new lease.
 *
 * W1: the id is not granted again before the first response. Only copies of a
 * client that was already used draw the same ids.
 */
static inline bool accept_key(struct locks_spec *s, num lock,
                              struct waiting_request *w)
{
    const struct queued_key *k = find_key(&s->data.queue, lock, w->lease);

    REQUIRE(k != nullptr && is_usable(&s->data, w->lease));
    REQUIRE(w->token != 0 || !w->is_id_reused); /* W1 */
    REQUIRE(w->token == 0 || w->token == k->token);
    w->token = k->token;

    check(s, !w->is_id_reused, FOREIGN_TOKEN);
    return true;
}

/* A client stops relying on a grant: its work is done, or the TTL has passed
 * since its last renewal. It may still send writes with the token. */
static inline bool give_up(struct locks_spec *s, num lock, num lease, num token)
{
    const struct queued_key *k = find_key(&s->assumed_held, lock, lease);

    if (k != nullptr && k->token == token) {
        remove_key(&s->assumed_held, k);
    }
    return true;
}

/* A key is deleted: its client releases it, or another client breaks the
 * lock. After a break only fencing protects the data, as after a revoke. */
static inline bool release(struct locks_spec *s, num lock, num lease, num token)
{
    const struct queued_key *k = find_key(&s->data.queue, lock, lease);

    REQUIRE(k != nullptr && k->token == token); /* I12 */
    remove_key(&s->data.queue, k);
    return give_up(s, lock, lease, token);
}

static inline bool has_reader(const struct key_list *list, num lock)
{
    for (int i = 0; i < list->n; i++) {
        if (list->at[i].lock == lock && list->at[i].mode == SHARED) {
            return true;
        }
    }
    return false;
}

/* The cluster accepts a fenced request. It may have been sent long ago. */
static inline bool accept_token(struct locks_spec *s, num lock, num lease,
                                num token, bool is_write)
{
    const struct queued_key *k = find_key(&s->data.queue, lock, lease);
    struct lock_history *highest = &s->highest[lock];

    REQUIRE(k != nullptr && k->token == token); /* I8 */
    REQUIRE(holds(&s->data.queue, k));          /* I8 */
    REQUIRE(is_usable(&s->data, lease));        /* I8, after a recovery */
    REQUIRE(!is_write || k->mode != SHARED);

    check(s, token >= s->recovered_at, TOKEN_SURVIVES_RECOVERY);
    if (is_write) {
        check(s, !has_reader(&s->assumed_held, lock), WRITE_BESIDE_READER);
        check(s, token >= highest->exclusive_write, WRITE_AFTER_NEWER_TOKEN);
        raise_to(&highest->write, token);
    }
    if (is_write && k->mode == EXCLUSIVE) {
        check(s, token == highest->write, WRITE_AFTER_NEWER_TOKEN);
        raise_to(&highest->exclusive_write, token);
    }
    return true;
}

/* ---- sessions (§6.3) ----------------------------------------------------- */

/*
 * Returns the lease that is the session of r, or NULL if it no longer exists
 * (J2).
 */
static inline struct lease *session_of(struct data *d, const struct request *r)
{
    int i = find_lease(d, r->lease);

    return is_usable(d, r->lease) && d->leases[i].grant == r->grant
               ? &d->leases[i]
               : nullptr;
}

/* An attempt of a request is executed. Its effects are other actions. */
static inline bool execute(struct locks_spec *s, struct request *r, num outcome)
{
    struct lease *session = session_of(&s->data, r);

    REQUIRE(session != nullptr);
    REQUIRE(r->sequence >= session->next_sequence); /* J1 */
    session->next_sequence = r->sequence + 1;
    session->outcome = outcome;

    check(s, !r->is_executed, EXECUTED_TWICE);
    r->is_executed = true;
    r->outcome = outcome;
    return true;
}

/* An attempt gets the outcome that the session has recorded, and has no
 * effect. */
static inline bool replay(struct locks_spec *s, const struct request *r,
                          num outcome)
{
    const struct lease *session = session_of(&s->data, r);

    REQUIRE(session != nullptr);
    REQUIRE(r->sequence + 1 == session->next_sequence); /* J1 */
    REQUIRE(outcome == session->outcome);

    check(s, r->is_executed && outcome == r->outcome, WRONG_REPLAY);
    return true;
}

/* ---- recoveries (docs/recover/restore.md) -------------------------------- */

/*
 * The operator stops the cluster, and starts a new one with data of any earlier
 * time: a backup, or the state of a forced member. Actions may follow before
 * recover(), because a forced member commits the rest of its log.
 *
 * Only fencing stops a holder whose key is missing from that data.
 */
static inline bool go_back(struct locks_spec *s, const struct data *older)
{
    s->data = *older;
    s->is_recovering = true;
    for (num i = s->assumed_held.n; i > 0; i--) {
        const struct queued_key *held = &s->assumed_held.at[i - 1];
        const struct queued_key *kept =
            find_key(&older->queue, held->lock, held->lease);

        if (kept == nullptr || kept->token != held->token) {
            remove_key(&s->assumed_held, held);
        }
    }
    return true;
}

/*
 * The new cluster skips revisions, orphans all leases, and serves clients. The
 * orphaned keys keep their queue positions, because clients may still rely on
 * them.
 *
 * T2: the new revision is above all that any earlier cluster has used. pawl
 * takes it from the wall clock, so that clock must be correct.
 */
static inline bool recover(struct locks_spec *s, num revision)
{
    REQUIRE(revision > s->highest_revision); /* T2 */
    s->data.revision = s->recovered_at = revision;
    for (int i = 0; i < s->data.n_leases; i++) {
        s->data.leases[i].is_orphaned = true;
    }
    s->is_recovering = false;
    raise_to(&s->highest_revision, revision);
    return true;
}

/* ---- the properties ------------------------------------------------------ */

static inline bool is_one_too_many(const struct key_list *assumed_held,
                                   const struct queued_key *k)
{
    num n = 0;

    for (int i = 0; i < assumed_held->n; i++) {
        if (assumed_held->at[i].lock == k->lock) {
            n++;
            if (assumed_held->at[i].mode != k->mode) {
                return true;
            }
        }
    }
    return k->mode != SHARED && n > k->mode;
}

static inline enum property violated_property(const struct locks_spec *s)
{
    const struct key_list *queue = &s->data.queue;

    for (int i = 0; i < s->assumed_held.n; i++) {
        if (is_one_too_many(&s->assumed_held, &s->assumed_held.at[i])) {
            return TOO_MANY_HOLDERS;
        }
    }
    for (const struct queued_key *k = queue->at; k < queue->at + queue->n;
         k++) {
        if (find_lease(&s->data, k->lease) < 0 ||
            find_key(queue, k->lock, k->lease) != k) {
            return KEY_WITHOUT_OWN_LEASE;
        }
    }
    return (enum property)s->violated;
}

/* Returns the name of a property that is violated, or NULL. */
static inline const char *locks_violation(const struct locks_spec *s)
{
    static const char *const names[] = {
        [TOO_MANY_HOLDERS] = "too many holders",
        [KEY_WITHOUT_OWN_LEASE] = "a key without a lease of its own",
        [TOKEN_DOES_NOT_RISE] = "a token does not rise",
        [WRITE_AFTER_NEWER_TOKEN] = "a write after a newer token",
        [WRITE_BESIDE_READER] = "a write beside a reader",
        [TOKEN_SURVIVES_RECOVERY] = "a token survives a recovery",
        [EXECUTED_TWICE] = "a request is executed twice",
        [WRONG_REPLAY] = "a replay has another outcome",
        [FOREIGN_TOKEN] = "a waiter has the token of another client",
    };

    return names[violated_property(s)];
}

#endif
