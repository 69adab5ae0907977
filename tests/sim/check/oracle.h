/*
 * oracle.h - the invariants of every run. The simulator reports each step of
 * the members; an oracle, which is a check against the expected behaviour,
 * fails if a step violates an invariant.
 *
 *     O1 at most one leader in a term  O2 one vote per term and member
 *     O3 equal (index, term): equal logs up to there
 *     O4 a committed entry is in the log of every later leader
 *     O5 equal applied index: equal state
 *     O6 nothing is sent or counted that a power failure could undo
 *     O7 commit index and applied index never decrease
 *     O8 responses are linearizable
 *     O9 watches receive each event once, in order (clients/watch.h)
 *     O10 one holder of a lock at a time, with rising tokens (clients/)
 *     O11 a write takes effect at most once; C1, C6: configurations change one
 *        step at a time, and a member uses the newest one of its log
 *     O12 once faults stop, a write commits (core_liveness.c)
 *
 * The first failure is kept; the run ends there.
 */
#ifndef TESTS_SIM_ORACLE_H
#define TESTS_SIM_ORACLE_H

#include "raft/raft.h"
#include "tests/sim/check/history.h"
#include "tests/sim/configs.h"
#include "tests/sim/net.h"
#include "tests/sim/spec/validate_raft.h"

/*
 * The whole state of the state machine: the number of applied commands, and
 * their digest.
 */
struct state {
    raft_index applied;
    uint64_t revision;
    uint64_t digest;
};

enum operation_end { OPERATION_OPEN, OPERATION_DONE, OPERATION_NOT_APPLIED };

/* An operation of a client. Its number is its index in the array. */
struct operation {
    bool is_write;
    enum operation_end end;
    uint64_t floor;       /* the response must have at least this revision */
    raft_index committed; /* the write's log index; 0: not committed */
};

struct oracle {
    bool failed;
    char failure[700];
    unsigned n_nodes;

    raft_id *leaders; /* by term */
    size_t n_leaders;
    raft_id *votes[IDS_MAX]; /* by term */
    size_t n_votes[IDS_MAX];

    struct raft_validator *raft_spec; /* for targets with one history */
    struct raft_actions raft_actions;

    struct configs configs;
    struct seen_config used_config[IDS_MAX]; /* see oracle_uses_config() */

    /* A hash table from (index, term) to the log up to that entry. */
    struct known *known;
    size_t n_known, known_capacity;

    struct history committed; /* entries that a quorum has synced */
    raft_term *commit_terms;  /* by index: the term of its commit */
    size_t n_commit_terms;
    struct state *states; /* by applied index */
    size_t n_states;

    struct operation *operations;
    size_t n_operations, operations_capacity;
    uint64_t revision_seen; /* highest in any response so far */
};

void oracle_init(struct oracle *o, unsigned n_nodes);
void oracle_release(struct oracle *o);

__attribute__((format(printf, 2, 3))) void oracle_fail(struct oracle *o,
                                                       const char *format, ...);

/* The first entry of all logs counts as committed from the start. */
void oracle_bootstrap(struct oracle *o, const struct raft_entry *e);
/* O1: this member leads this term. */
void oracle_leads(struct oracle *o, raft_id id, raft_term term);
/*
 * O2: the leader has the votes of a quorum of the configuration in its log.
 * Call after oracle_leads().
 */
void oracle_is_elected(struct oracle *o, raft_id id, raft_term term,
                       const struct history *log);
/* O2: record a member's vote in a term, as found on disk or in a message. */
void oracle_votes(struct oracle *o, raft_id id, raft_term term,
                  raft_id voted_for);
/* O3: a log has the entry p at this index. */
void oracle_holds(struct oracle *o, raft_index index,
                  const struct history_entry *p);
/*
 * O1 to O4: a member has appended the entry at this index of its log. The first
 * member that has an entry of a term has won that term, even if it has stepped
 * down before the simulator could see its role.
 */
void oracle_appends(struct oracle *o, raft_id id, const struct history *log,
                    raft_index index);
/*
 * C1, C6: `log` ends with the configuration entry e. The member that has it
 * assumes that all entries up to `commit` are committed, which is checked next.
 */
void oracle_configures(struct oracle *o, const struct history *log,
                       const struct raft_entry *e, raft_index commit);
/*
 * Record the configuration c that a member uses. log is its whole log,
 * including all entries that its core has returned for writing.
 */
void oracle_uses_config(struct oracle *o, raft_id id, const struct history *log,
                        const struct raft_configuration *c);
/* C4: c must be the configuration as of this committed index. */
void oracle_configuration_at(struct oracle *o, raft_id id, raft_index index,
                             const struct raft_configuration *c);
/* C11: the member considers itself removed, which must be true. */
void oracle_removed(struct oracle *o, raft_id id);
/* O4: the log of a new leader must have all committed entries. */
void oracle_leader_log(struct oracle *o, raft_id id, raft_term term,
                       const struct history *log);
/*
 * O6: a member's commit index rose in this term, so a quorum must have synced
 * the entry. log is the member's own log, and durable has what each member has
 * synced.
 */
void oracle_commits(struct oracle *o, raft_id id, raft_term term,
                    raft_index commit, const struct history *log,
                    const struct history *const *durable);
/* O6: the sender's synced log, durable, must cover what m claims. */
void oracle_sends(struct oracle *o, const struct raft_message *m,
                  const struct history *durable);
/*
 * O5, O11: applying an entry resulted in state. operation is 0 if the entry
 * belongs to no operation.
 */
void oracle_applies(struct oracle *o, raft_id id, const struct state *state,
                    uint64_t operation);

/* O8: a client begins an operation. Returns its number, counting from 1. */
uint64_t oracle_begin(struct oracle *o, bool is_write);
/* The operation received a response with this revision. */
void oracle_answer(struct oracle *o, uint64_t operation, uint64_t revision);
/* The response was that the write has not taken effect and never will. */
void oracle_reject(struct oracle *o, uint64_t operation);

#endif
