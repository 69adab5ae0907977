/*
 * raft.h - the rules of Raft as pawl implements them: elections, commits,
 * membership changes, snapshots, the saved state machine, and logs that lose
 * their tail through disk corruption.
 *
 * There are no messages, timers or crashes here. A member's state is what it
 * has synced. A leader or candidate that crashes just takes no more actions in
 * that role. A message that is lost is an action that is not taken, and a late
 * message is an action that is taken later. Sections are those of Ongaro's
 * dissertation; ids such as A5 are those of tests/hazards.txt.
 *
 * Each entry follows exactly one other entry, so all logs of a cluster form a
 * tree, and its last entry names a whole log. A leader adds one branch:
 *
 *      index    1      2      3
 *              (1) -- (2) -- (4)     the terms of figure 3.7: the leader of
 *                \                   term 4 has the base (term 2, index 2)
 *                 `-- (3)
 *
 * The including file defines the types `number` and `set`, and the sizes
 * MEMBERS, CHANGES and TERMS.
 */
#ifndef TESTS_SPEC_RAFT_H
#define TESTS_SPEC_RAFT_H

#include "tests/spec/spec.h"

/* ---- the state ----------------------------------------------------------- */

/* An entry, and also the log that ends with it. */
struct entry {
    number term, index;
};

/* The two sets differ only in a joint configuration (4.3). */
struct voters {
    set from, to;
};

/* An entry that changes the voters. */
struct change {
    struct entry entry;
    struct voters voters;
};

struct member {
    number term;
    bool has_voted, is_leader; /* in that term */
    set votes;                 /* not empty while the member is a candidate */
    struct entry log;
    number abstain_term; /* not 0 after the log has lost its tail */
};

/* What the leader of a term has done. All is 0 until the term has one. */
struct term {
    struct entry base;     /* the leader's log when it was elected */
    number last, commit;   /* indexes in its log */
    number match[MEMBERS]; /* the highest index that each has acknowledged */
};

struct raft_spec {
    struct member members[MEMBERS];
    /* The last entry in each member's state machine on disk; index 0: none. */
    struct entry saved[MEMBERS];
    number n_changes, newest_term;
    struct change changes[CHANGES]; /* of all logs, the oldest first */
    struct term terms[TERMS];
};

/* ---- logs ---------------------------------------------------------------- */

/* The entry of a log at an index that is not beyond its end. */
static inline struct entry entry_at(const struct raft_spec *s, struct entry log,
                                    number index)
{
    while (index <= s->terms[log.term].base.index) {
        log = s->terms[log.term].base;
    }
    return (struct entry){log.term, index};
}

static inline bool contains(const struct raft_spec *s, struct entry log,
                            struct entry e)
{
    while (log.term > e.term) {
        log = s->terms[log.term].base;
    }
    return log.term == e.term && log.index >= e.index;
}

/* Is log a at least as up-to-date as log b (3.6.1)? */
static inline bool is_up_to_date(struct entry a, struct entry b)
{
    return a.term > b.term || (a.term == b.term && a.index >= b.index);
}

static inline struct entry leader_log(const struct raft_spec *s, number term)
{
    return (struct entry){term, s->terms[term].last};
}

/* The last entry that the leader of a term has committed, if it has any. */
static inline struct entry committed_in(const struct raft_spec *s, number term)
{
    return entry_at(s, leader_log(s, term), s->terms[term].commit);
}

static inline bool is_committed(const struct raft_spec *s, struct entry e)
{
    for (number t = e.term; t <= s->newest_term; t++) {
        if (s->terms[t].commit != 0 && contains(s, committed_in(s, t), e)) {
            return true;
        }
    }
    return false;
}

/* Can member i restart from this log and its saved state machine? */
static inline bool covers_saved(const struct raft_spec *s, int i,
                                struct entry log)
{
    return s->saved[i].index == 0 || contains(s, log, s->saved[i]);
}

/* ---- quorums ------------------------------------------------------------- */

/* A member uses the newest change in its log, committed or not (4.1). */
static inline struct change newest_change(const struct raft_spec *s,
                                          struct entry log)
{
    number n = s->n_changes;

    while (!contains(s, log, s->changes[n - 1].entry)) {
        n--;
    }
    return s->changes[n - 1];
}

static inline bool is_majority(set members, set voters)
{
    return 2 * COUNT(members & voters) > COUNT(voters);
}

/* A joint configuration needs both majorities (4.3, C6). */
static inline bool is_quorum(const struct raft_spec *s, struct entry log,
                             set members)
{
    struct voters v = newest_change(s, log).voters;

    return is_majority(members, v.from) && is_majority(members, v.to);
}

/* ---- the first state ----------------------------------------------------- */

/* All members begin with the same committed log. s is zeroed. */
static inline void bootstrap(struct raft_spec *s, struct entry log, set voters)
{
    for (int i = 0; i < MEMBERS; i++) {
        s->members[i].term = log.term;
        s->members[i].log = log;
    }
    s->newest_term = log.term;
    s->terms[log.term].last = s->terms[log.term].commit = log.index;
    s->changes[s->n_changes++] = (struct change){log, {voters, voters}};
}

/* ---- elections ----------------------------------------------------------- */

/* The member stops campaigning, and adopts the term if that is newer (3.3). */
static inline void enter_term(struct raft_spec *s, struct member *m,
                              number term)
{
    m->votes = 0;
    if (term > m->term) {
        m->term = term;
        m->has_voted = m->is_leader = false;
    }
    if (term > s->newest_term) {
        s->newest_term = term;
    }
}

/* Member i becomes a candidate, and votes for itself. */
static inline bool campaign(struct raft_spec *s, int i, number term)
{
    struct member *m = &s->members[i];

    REQUIRE(term > m->term);       /* 3.4 */
    REQUIRE(m->abstain_term == 0); /* F2 */
    enter_term(s, m, term);
    m->has_voted = true;
    m->votes = (set)BIT(i);
    return true;
}

/* Member i votes for a candidate, in the candidate's term. */
static inline bool vote(struct raft_spec *s, int i, int candidate)
{
    struct member *m = &s->members[i], *c = &s->members[candidate];

    REQUIRE(c->votes != 0);
    REQUIRE(c->term >= m->term);                  /* 3.3 */
    REQUIRE(c->term != m->term || !m->has_voted); /* 3.4, A2 */
    REQUIRE(is_up_to_date(c->log, m->log));       /* 3.6.1, A5 */
    REQUIRE(m->abstain_term == 0);                /* F2 */
    enter_term(s, m, c->term);
    m->has_voted = true;
    c->votes |= (set)BIT(i);
    return true;
}

/* Member i becomes the leader of its term, and appends a no-op (6.4). */
static inline bool win(struct raft_spec *s, int i)
{
    struct member *m = &s->members[i];

    REQUIRE(is_quorum(s, m->log, m->votes)); /* 3.4 */
    m->is_leader = true;
    m->votes = 0;
    s->terms[m->term] = (struct term){.base = m->log, .last = m->log.index + 1};
    return true;
}

/* ---- replication --------------------------------------------------------- */

/*
 * Leader i appends an entry. Other members may store the entry before the
 * leader does (10.2.1).
 */
static inline bool append(struct raft_spec *s, int i)
{
    REQUIRE(s->members[i].is_leader);
    s->terms[s->members[i].term].last++;
    return true;
}

/*
 * Member i, which may be the leader itself, syncs the log of a term's leader
 * up to an index. Its own entries that conflict with that log are removed.
 */
static inline bool store(struct raft_spec *s, int i, number term, number index)
{
    struct member *m = &s->members[i];

    REQUIRE(index <= s->terms[term].last);
    struct entry e = entry_at(s, leader_log(s, term), index);

    REQUIRE(term >= m->term);         /* 3.3 */
    REQUIRE(!contains(s, m->log, e)); /* 3.5, B2 */
    REQUIRE(covers_saved(s, i, e));   /* B8 */
    enter_term(s, m, term);
    m->log = e;
    return true;
}

/* Member i reports to a term's leader that it has that log up to an index. */
static inline bool acknowledge(struct raft_spec *s, int i, number term,
                               number index)
{
    struct member *m = &s->members[i];
    struct term *t = &s->terms[term];

    REQUIRE(index <= t->last);
    struct entry e = entry_at(s, leader_log(s, term), index);

    REQUIRE(term >= m->term);        /* 3.3, A6 */
    REQUIRE(contains(s, m->log, e)); /* 3.8, B6 */
    enter_term(s, m, term);
    t->match[i] = index > t->match[i] ? index : t->match[i];
    return true;
}

/* Leader i commits its log up to an index. */
static inline bool commit(struct raft_spec *s, int i, number index)
{
    struct member *m = &s->members[i];
    struct term *t = &s->terms[m->term];
    set holders = 0;

    REQUIRE(m->is_leader);
    REQUIRE(index > t->commit);
    REQUIRE(index > t->base.index); /* of its own term: 3.6.2, B1 */
    for (int j = 0; j < MEMBERS; j++) {
        holders |= (set)(t->match[j] >= index ? BIT(j) : 0);
    }
    REQUIRE(is_quorum(s, leader_log(s, m->term), holders)); /* 3.5 */
    t->commit = index;
    return true;
}

/*
 * Member i replaces its log by a snapshot that ends with e. Any member may
 * send the snapshot, so the term of the sender does not matter.
 */
static inline bool install(struct raft_spec *s, int i, struct entry e)
{
    struct member *m = &s->members[i];

    REQUIRE(is_committed(s, e));      /* 5.1 */
    REQUIRE(!contains(s, m->log, e)); /* 5.1, D5 */
    enter_term(s, m, e.term);
    m->log = e;
    return true;
}

/* ---- the state machine --------------------------------------------------- */

/*
 * Member i writes its state machine, which has applied the entries up to e, to
 * disk. Applying is not an action, because it changes only memory: a member may
 * apply any committed entry, even one that it has not synced yet.
 */
static inline bool save(struct raft_spec *s, int i, struct entry e)
{
    REQUIRE(is_committed(s, e));
    REQUIRE(contains(s, s->members[i].log, e)); /* B8 */
    s->saved[i] = e;
    return true;
}

/* Member i no longer relies on its saved state machine, which may be lost. */
static inline void forget_saved(struct raft_spec *s, int i)
{
    s->saved[i] = (struct entry){0, 0};
}

/* ---- membership changes -------------------------------------------------- */

static inline bool may_follow(struct voters now, struct voters next)
{
    if (now.from != now.to) { /* leave the joint configuration: 4.3 */
        return next.from == now.to && next.to == now.to;
    }
    if (next.from != next.to) { /* enter a joint configuration: 4.3 */
        return next.from == now.from;
    }
    return COUNT(now.from ^ next.from) == 1; /* add or remove one voter: 4.1 */
}

/* Leader i appends an entry that changes the voters. */
static inline bool change_voters(struct raft_spec *s, int i, struct voters next)
{
    struct member *m = &s->members[i];
    struct term *t = &s->terms[m->term];

    REQUIRE(m->is_leader);
    struct change now = newest_change(s, leader_log(s, m->term));

    REQUIRE(t->commit != 0);             /* it has committed in its term: C1 */
    REQUIRE(is_committed(s, now.entry)); /* one change at a time: 4.1, C1 */
    REQUIRE(may_follow(now.voters, next));
    t->last++;
    s->changes[s->n_changes++] = (struct change){leader_log(s, m->term), next};
    return true;
}

/* ---- a log that loses its tail (server/recovery/README.md, rule 2) ------- */

/*
 * A corrupt disk leaves member i with another log: a part of its log, an
 * earlier version of it, or a snapshot. The member restarts in a term, and
 * abstains. Leaders still count what it has acknowledged.
 */
static inline bool lose(struct raft_spec *s, int i, struct entry log,
                        number term)
{
    struct member *m = &s->members[i];

    REQUIRE(term > m->term); /* F2 */
    enter_term(s, m, term);
    m->log = log;
    m->abstain_term = term;
    forget_saved(s, i);
    return true;
}

/* Member i ends its abstention because of the entry e. */
static inline bool resume(struct raft_spec *s, int i, struct entry e)
{
    struct member *m = &s->members[i];

    REQUIRE(e.term >= m->abstain_term); /* F2 */
    REQUIRE(contains(s, m->log, e));    /* F2 */
    REQUIRE(is_committed(s, e));
    m->abstain_term = 0;
    return true;
}

/* ---- what must hold in every state (figure 3.2) -------------------------- */

/* No candidate can win a term that has had a leader. */
static inline bool has_election_safety(const struct raft_spec *s)
{
    for (int i = 0; i < MEMBERS; i++) {
        const struct member *m = &s->members[i];

        if (s->terms[m->term].last != 0 && is_quorum(s, m->log, m->votes)) {
            return false;
        }
    }
    return true;
}

/*
 * A committed entry is in the log of the leader of each later term. So all
 * committed entries are in one log, and all members apply the same entries.
 */
static inline bool has_leader_completeness(const struct raft_spec *s)
{
    for (number t = 1; t < s->newest_term; t++) {
        for (number later = t + 1; later <= s->newest_term; later++) {
            if (s->terms[t].commit != 0 && s->terms[later].last != 0 &&
                !contains(s, s->terms[later].base, committed_in(s, t))) {
                return false;
            }
        }
    }
    return true;
}

/*
 * No saved state machine has an entry that is missing from its member's synced
 * log.
 */
static inline bool has_recoverable_states(const struct raft_spec *s)
{
    for (int i = 0; i < MEMBERS; i++) {
        if (!covers_saved(s, i, s->members[i].log)) {
            return false;
        }
    }
    return true;
}

#endif
