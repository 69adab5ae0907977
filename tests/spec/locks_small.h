/*
 * locks_small.h - the actions of locks.h that Spin tries, for one lock. The
 * bounds are in locks_checks.txt:
 *
 *     IDS         lease ids
 *     GRANTS      grants of leases; if more than IDS, an id is granted again
 *     TOKENS      keys that are created
 *     MODES       1: exclusive; 2: also shared; 3: also a semaphore of 2
 *     SEQUENCES   requests in each session
 *     RECOVERIES  how often the cluster goes back to its one backup
 *     WAITERS     1: one client repeats Acquire while it waits; default 0
 */
#ifndef TESTS_SPEC_LOCKS_SMALL_H
#define TESTS_SPEC_LOCKS_SMALL_H

#include <stdint.h>

#ifndef WAITERS
#define WAITERS 0
#endif

typedef uint8_t num;
#define LOCKS 1
#define LEASES GRANTS
#define KEYS (TOKENS + 1) /* C has no empty arrays */
#include "tests/spec/locks.h"

struct world {
    struct locks_spec spec;
    struct data backup;
    bool has_backup;
    num n_tokens, n_recoveries;
    struct request requests[GRANTS + 1][SEQUENCES + 1]; /* by grant */
    struct waiting_request waiter;
};

#define STATE struct world
#include "tests/spec/search.h"

static void start(STATE *s)
{
    (void)s;
}

static bool open_session(STATE *s, num id, num grant)
{
    for (num i = 0; i < SEQUENCES; i++) {
        struct request *r = &s->requests[grant][i];

        if (r->lease != id) {
            *r = (struct request){.lease = id, .grant = grant, .sequence = i};
        }
    }
    s->waiter.is_id_reused |= s->waiter.lease == id;
    return grant_lease(&s->spec, id, grant);
}

/* The waiter starts, or starts again, with a new lease. */
static bool start_waiter(STATE *s, num id, num grant)
{
    REQUIRE(WAITERS > 0 && open_session(s, id, grant));
    s->waiter = (struct waiting_request){.lease = id};
    return true;
}

static void lease_steps(const STATE *now, num id)
{
    num next = now->spec.highest_grant + 1;

    /* Ids are interchangeable, so a lease gets no id above its number. */
    if (next <= GRANTS && id <= next) {
        TRY(open_session(s, id, next), "lease %d is granted at index %d", id,
            next);
        TRY(open_session(s, id, 1), "lease %d is granted at index 1", id);
        TRY(start_waiter(s, id, next), "the waiter grants lease %d", id);
    }
    TRY(expire_lease(&s->spec, id), "lease %d expires", id);
    TRY(revoke_lease(&s->spec, id), "lease %d is revoked", id);
}

static bool create_key(STATE *s, num id, num mode, num n_revisions)
{
    add_revisions(&s->spec, n_revisions);
    s->n_tokens++;
    return enqueue(&s->spec, 0, id, mode);
}

static void queue_steps(const STATE *now, num id)
{
    static const num modes[] = {EXCLUSIVE, SHARED, 2};
    static const char *const names[] = {"exclusive", "shared", "2 permits"};
    num revision = now->spec.data.revision;

    for (int m = 0; m < MODES && now->n_tokens < TOKENS; m++) {
        for (num step = 0; step <= 1; step++) {
            TRY(create_key(s, id, modes[m], step),
                "lease %d queues with token %d (%s)", id, revision + step,
                names[m]);
        }
    }
    TRY(grant_lock(&s->spec, 0, id), "the lock is granted to lease %d", id);
}

/* A client may send any token with any lease, at any time. */
static void token_steps(const STATE *now, num id, num token)
{
    TRY(give_up(&s->spec, 0, id, token), "lease %d gives up token %d", id,
        token);
    TRY(release(&s->spec, 0, id, token), "lease %d releases token %d", id,
        token);
    TRY(accept_token(&s->spec, 0, id, token, false),
        "lease %d reads with token %d", id, token);
    TRY(accept_token(&s->spec, 0, id, token, true),
        "lease %d writes with token %d", id, token);
}

/*
 * The outcome of a request is its sequence number, so two requests have
 * different outcomes.
 */
static void request_steps(const STATE *now, num grant, num sequence)
{
    TRY(execute(&s->spec, &s->requests[grant][sequence], sequence),
        "request %d of the session with index %d is executed", sequence, grant);
    for (num outcome = 0; outcome < SEQUENCES; outcome++) {
        TRY(replay(&s->spec, &s->requests[grant][sequence], outcome),
            "request %d of the session with index %d gets outcome %d", sequence,
            grant, outcome);
    }
}

static bool save_backup(STATE *s)
{
    s->backup = s->spec.data;
    s->has_backup = true;
    return true;
}

static bool restore_backup(STATE *s)
{
    s->n_recoveries++;
    return go_back(&s->spec, &s->backup);
}

static void recovery_steps(const STATE *now)
{
    const struct locks_spec *spec = &now->spec;

    if (now->n_recoveries < RECOVERIES && !now->has_backup) {
        TRY(save_backup(s), "a backup is saved");
    } else if (now->n_recoveries < RECOVERIES) {
        TRY(restore_backup(s), "the data goes back to the backup");
    }
    for (num revision = spec->data.revision + 1;
         spec->is_recovering && revision <= spec->highest_revision + 1;
         revision++) {
        TRY(recover(&s->spec, revision), "the recovery ends at revision %d",
            revision);
    }
}

static void steps(const STATE *now)
{
    for (num id = 1; id <= IDS; id++) {
        queue_steps(now, id);
        for (num token = 1; token <= now->spec.highest[0].token; token++) {
            token_steps(now, id, token);
        }
        lease_steps(now, id);
    }
    for (num grant = 1; grant <= now->spec.highest_grant; grant++) {
        for (num sequence = 0; sequence < SEQUENCES; sequence++) {
            request_steps(now, grant, sequence);
        }
    }
    if (now->waiter.lease != 0 && !now->spec.is_recovering) {
        TRY(accept_key(&s->spec, 0, &s->waiter),
            "the waiter accepts the key of lease %d", now->waiter.lease);
    }
    recovery_steps(now);
}

static const char *violation(const STATE *s)
{
    return locks_violation(&s->spec);
}

static int compare_leases(const void *a, const void *b)
{
    return memcmp(a, b, sizeof(struct lease));
}

static int compare_keys(const void *a, const void *b)
{
    return memcmp(a, b, sizeof(struct queued_key));
}

/* The order of leases does not matter. Only sessions need their indexes. */
static void reduce_data(struct data *d)
{
    for (int i = 0; i < d->n_leases && SEQUENCES == 0; i++) {
        d->leases[i].grant = 0;
    }
    qsort(d->leases, d->n_leases, sizeof(struct lease), compare_leases);
}

static void reduce(STATE *s)
{
    struct key_list *assumed_held = &s->spec.assumed_held;

    if (s->n_recoveries == RECOVERIES) {
        s->backup = (struct data){};
    }
    reduce_data(&s->spec.data);
    reduce_data(&s->backup);
    qsort(assumed_held->at, assumed_held->n, sizeof(struct queued_key),
          compare_keys);
}

#endif
