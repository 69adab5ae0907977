/*
 * raft_small.h - raft.h in a cluster that is small enough for Spin.
 *
 * raft_checks.txt sets the bounds. The last four count over a whole run.
 *
 *     MEMBERS      the members, with those that are not voters
 *     INITIAL_MEMBERS
 *                  the voters of the first configuration
 *     ELECTIONS    the terms after the bootstrap term
 *     APPENDS      entries other than changes and the no-ops of new leaders
 *     NEW_VOTERS   entries that change the voters; a joint change needs two
 *     LOSSES       logs that lose their tail
 *     SAVES        state machines that are written to disk
 */
#include <stdint.h>

#ifndef MEMBERS
#define MEMBERS 3
#endif
#ifndef INITIAL_MEMBERS
#define INITIAL_MEMBERS MEMBERS
#endif
#ifndef APPENDS
#define APPENDS 0
#endif
#ifndef NEW_VOTERS
#define NEW_VOTERS 0
#endif
#ifndef LOSSES
#define LOSSES 0
#endif
#ifndef SAVES
#define SAVES 0
#endif
#define TERMS (2 + ELECTIONS) /* term 0 is not used */
#define CHANGES (1 + NEW_VOTERS)

typedef uint8_t number, set;
#include "tests/spec/raft.h"

struct small {
    struct raft_spec raft;
    number n_appends, n_losses, n_saves;
};

#define STATE struct small
#include "tests/spec/search.h"

static void start(STATE *s)
{
    bootstrap(&s->raft, (struct entry){1, 1}, BIT(INITIAL_MEMBERS) - 1);
}

/* ---- the actions that Spin tries ----------------------------------------- */

static void try_election(const STATE *now, int i)
{
    for (number t = now->raft.members[i].term; t < TERMS; t++) {
        TRY(campaign(&s->raft, i, t), "n%d campaigns in term %d", i + 1, t);
    }
    for (int c = 0; c < MEMBERS; c++) {
        TRY(vote(&s->raft, i, c), "n%d votes for n%d", i + 1, c + 1);
    }
    TRY(win(&s->raft, i), "n%d wins", i + 1);
}

static void try_leading(const STATE *now, int i)
{
    struct entry log = leader_log(&now->raft, now->raft.members[i].term);

    for (number k = 2; k <= log.index; k++) {
        TRY(commit(&s->raft, i, k), "n%d commits index %d", i + 1, k);
    }
    TRY(s->n_appends++ < APPENDS && append(&s->raft, i), "n%d appends index %d",
        i + 1, log.index + 1);
    if (now->raft.n_changes == CHANGES) {
        return;
    }
    for (set from = 1; from < BIT(MEMBERS); from++) {
        for (set to = 1; to < BIT(MEMBERS); to++) {
            TRY(change_voters(&s->raft, i, (struct voters){from, to}),
                "n%d appends index %d with the sets of voters 0x%x and 0x%x",
                i + 1, log.index + 1, from, to);
        }
    }
}

/*
 * An acknowledgement only allows more commits. So no violation is missed if a
 * member immediately acknowledges what it stores.
 */
static void try_following(const STATE *now, int i, number t)
{
    for (number k = 2; k <= now->raft.terms[t].last; k++) {
        TRY(store(&s->raft, i, t, k) && (acknowledge(&s->raft, i, t, k), true),
            "n%d stores the log of term %d up to index %d", i + 1, t, k);
        TRY(acknowledge(&s->raft, i, t, k),
            "n%d acknowledges index %d in term %d", i + 1, k, t);
    }
}

static void try_entry(const STATE *now, int i, struct entry e)
{
    const struct member *m = &now->raft.members[i];

    TRY(install(&s->raft, i, e),
        "n%d installs a snapshot at index %d of term %d", i + 1, e.index,
        e.term);
    if (m->abstain_term != 0) {
        TRY(resume(&s->raft, i, e), "n%d ends its abstention", i + 1);
    }
    if (now->n_saves != SAVES) {
        TRY(++s->n_saves && save(&s->raft, i, e),
            "n%d saves its state at index %d of term %d", i + 1, e.index,
            e.term);
    }
    if (now->n_losses == LOSSES) {
        return;
    }
    for (number t = m->term > e.term ? m->term : e.term; t < TERMS; t++) {
        TRY(++s->n_losses && lose(&s->raft, i, e, t),
            "n%d restarts in term %d; its log ends at index %d of term %d",
            i + 1, t, e.index, e.term);
    }
}

static void steps(const STATE *now)
{
    for (int i = 0; i < MEMBERS; i++) {
        if (now->raft.members[i].is_leader) {
            try_leading(now, i);
        }
        for (number t = 1; t <= now->raft.newest_term; t++) {
            const struct term *term = &now->raft.terms[t];

            try_following(now, i, t);
            for (number k = term->base.index + 1; k <= term->last; k++) {
                try_entry(now, i, (struct entry){t, k});
            }
        }
        try_election(now, i);
    }
}

static const char *violation(const STATE *s)
{
    if (!has_election_safety(&s->raft)) {
        return "election safety";
    }
    if (!has_recoverable_states(&s->raft)) {
        return "recoverable state";
    }
    return has_leader_completeness(&s->raft) ? nullptr : "leader completeness";
}

/* ---- reduction of equivalent states -------------------------------------- */

/* Forget the acknowledgements that cannot lead to a commit any more. */
static void forget_matches(struct raft_spec *s)
{
    set led_terms = 0;

    for (int i = 0; i < MEMBERS; i++) {
        led_terms |= s->members[i].is_leader ? BIT(s->members[i].term) : 0;
    }
    for (number term = 2; term < TERMS; term++) {
        struct term *t = &s->terms[term];

        for (int i = 0; i < MEMBERS; i++) {
            if (!(led_terms & BIT(term)) || t->match[i] <= t->commit ||
                t->match[i] <= t->base.index) {
                t->match[i] = 0;
            }
        }
    }
}

/* A number that describes member i, and does not depend on members' names. */
static uint64_t sort_key(const struct raft_spec *s, int i)
{
    struct member m = s->members[i];
    uint64_t key = 0;

    m.votes = COUNT(m.votes);
    memcpy(&key, &m, sizeof m);
    for (int j = 0; j < MEMBERS; j++) {
        key += (s->members[j].votes >> i & 1) * (uint64_t)s->members[j].term
               << 56;
    }
    for (number t = 2; t < TERMS; t++) {
        key = 31 * key + s->terms[t].match[i];
    }
    for (number n = 0; n < s->n_changes; n++) {
        key = 31 * key + 2 * (s->changes[n].voters.from >> i & 1) +
              (s->changes[n].voters.to >> i & 1);
    }
    return key;
}

static set rename_set(set members, const int *name)
{
    set renamed = 0;

    for (int i = 0; i < MEMBERS; i++) {
        renamed |= (members >> i & 1) << name[i];
    }
    return renamed;
}

/* The rules treat all members alike, so their names do not matter. */
static void sort_members(struct raft_spec *s)
{
    const struct raft_spec before = *s;
    uint64_t keys[MEMBERS];
    int name[MEMBERS] = {};

    for (int i = 0; i < MEMBERS; i++) {
        keys[i] = sort_key(s, i);
        for (int j = 0; j < i; j++) {
            name[keys[j] <= keys[i] ? i : j]++;
        }
    }
    for (int i = 0; i < MEMBERS; i++) {
        s->members[name[i]] = before.members[i];
        s->saved[name[i]] = before.saved[i];
        s->members[name[i]].votes = rename_set(before.members[i].votes, name);
        for (number t = 2; t < TERMS; t++) {
            s->terms[t].match[name[i]] = before.terms[t].match[i];
        }
    }
    for (number n = 0; n < s->n_changes; n++) {
        struct voters *v = &s->changes[n].voters;

        *v =
            (struct voters){rename_set(v->from, name), rename_set(v->to, name)};
    }
}

static void reduce(STATE *s)
{
    forget_matches(&s->raft);
    sort_members(&s->raft);
}

/* ---- states that the search must reach ----------------------------------- */

/* A quorum has an entry, and the newest leader was elected without it. */
static inline bool has_figure_3_7(const struct raft_spec *s)
{
    const struct entry e = {2, 2};
    const struct term *t = &s->terms[s->newest_term];
    set holders = 0;

    for (int i = 0; i < MEMBERS; i++) {
        holders |= s->terms[4].match[i] >= e.index ? BIT(i) : 0;
    }
    return contains(s, s->terms[4].base, e) && is_quorum(s, e, holders) &&
           t->last != 0 && !contains(s, t->base, e);
}

static inline bool has_left_joint(const struct raft_spec *s)
{
    return s->n_changes == 3 &&
           s->changes[1].voters.from != s->changes[1].voters.to &&
           is_committed(s, s->changes[2].entry);
}

static inline bool any_abstains(const struct raft_spec *s)
{
    for (int i = 0; i < MEMBERS; i++) {
        if (s->members[i].abstain_term != 0) {
            return true;
        }
    }
    return false;
}
