/*
 * repairplan.h - how a damaged raft.db becomes whole: what to ask whom, and
 * what to write then. It decides and does nothing: no disk, no network, no
 * clock, no line of log. The driver that ships is repair.c.
 *
 *     repair_plan_new()         from what was salvaged and what is known
 *     repair_plan_step()        now and then: REPAIR_ASK, or what it came to
 *     repair_plan_question()    what to ask another member now
 *     repair_plan_answer(), repair_plan_no_answer()
 *     repair_plan_outcome()     what to write; see repairfile.h
 *
 * The rules are in README.md, "Repair".
 */
#ifndef PAWL_REPAIRPLAN_H
#define PAWL_REPAIRPLAN_H

#include "peer.pb-c.h"
#include "raft/store/salvage.h"
#include "server/recovery/fetch.h"
#include "server/state/applier.h"

#define REPAIR_OTHERS_MAX 64

/* Borrowed for as long as there is a plan. */
struct repair_config {
    raft_id self;
    raft_id self_in_members; /* there it may have another id */
    /* Members as far as known without the log; more are found in it. */
    const struct member *members;
    size_t n_members;
    /* What state.db stands at; 0: at nothing. */
    raft_index applied;
    raft_term applied_term;
    struct slice configuration; /* as of applied, encoded */
    raft_term term; /* the highest known from elsewhere than raft.db */
    /* The end of a vow that an earlier repair took and that holds; 0: none. */
    raft_term vow_term;
    raft_index vow_index;
    /* raft.db is as it should be; it is state.db that does not reach back to
     * where the log begins. */
    bool is_log_sound;
    bool is_log_worn; /* its rows can be read, and its file not be written */
};

struct repair_plan; /* opaque */

/* What was salvaged is given, and left empty. */
struct repair_plan *repair_plan_new(const struct repair_config *config,
                                    struct store_salvage *log);
void repair_plan_free(struct repair_plan *p); /* NULL is fine */

enum repair_step {
    REPAIR_ASK,   /* go on asking */
    REPAIR_STATE, /* the log is as it should be, and there is a state: over */
    REPAIR_EXACT, /* the log is known as it was: over */
    REPAIR_VOW,   /* the log begins anew, under a vow: over */
};
enum repair_step repair_plan_step(struct repair_plan *p);

/* ---- the other members --------------------------------------------------- */

struct repair_other {
    raft_id id;
    const char *peer_url; /* until the next answer: it may have moved */
    bool is_done;         /* told all that it was asked */
    bool is_sound;    /* as of its newest answer; else it is repaired itself */
    bool lacks_state; /* that is asked for, and so do all others */
};
/* Their number only grows, and places stay. 0: nobody can help. */
size_t repair_plan_n_others(const struct repair_plan *p);
struct repair_other repair_plan_other(const struct repair_plan *p, size_t i);

struct repair_question {
    raft_index committed; /* that we know to be; 0: none */
    raft_term committed_term;
    unsigned round;         /* goes with the answer: an old one is dropped */
    raft_index first, last; /* first 0: no entries */
    raft_index state_from;  /* not 0: and a copy of its state, of that entry or
                               a later one */
};
/* False: nothing now. A question that is out is not asked again. */
bool repair_plan_question(struct repair_plan *p, size_t i,
                          struct repair_question *q);
/* False: the reply has a term or index that no working member can have reached.
 * It was ignored. */
bool repair_plan_answer(struct repair_plan *p, size_t i, unsigned round,
                        const Pawl__Peer__V1__FetchReply *reply);
void repair_plan_no_answer(struct repair_plan *p, size_t i, unsigned round);
/* Questions of other rounds are not worth their answers any more. */
unsigned repair_plan_round(const struct repair_plan *p);

/*
 * The log is sound, and state.db does not reach back to where it begins: then a
 * copy of another's will do, of this entry or a later one. 0: it is the log.
 */
raft_index repair_plan_needs_state(const struct repair_plan *p);
/* It is there, verified: the plan is over. */
void repair_plan_state_came(struct repair_plan *p);

/* What others may be told meanwhile. */
struct fetch_source repair_plan_source(struct repair_plan *p);

/* ---- for the log --------------------------------------------------------- */

const struct store_salvage *repair_plan_salvage(const struct repair_plan *p);
/* Why it cannot be exact; NULL: it still may. */
const char *repair_plan_doubt(const struct repair_plan *p);

/* ---- what it came to ----------------------------------------------------- */

struct repair_outcome {
    bool is_state_there; /* raft.db stays as it is; all else is unset */
    bool is_exact;
    struct store_content content; /* borrowed from the plan */
    uint64_t prev_checksum;
    uint64_t last_checksum; /* is_exact: that it must end in */
    bool joined, removed;
    raft_index asked_first, asked_last; /* is_exact: what was not as it was */
    /* !is_exact: */
    raft_term vow_term;
    raft_index vow_index;
    bool is_state_gone; /* the log is empty: state.db is of no use any more */
};
const struct repair_outcome *repair_plan_outcome(const struct repair_plan *p);

#endif
