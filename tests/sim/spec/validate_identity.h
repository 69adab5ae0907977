/*
 * validate_identity.h - trace validation: checks that the servers of a run take
 * only steps that tests/spec/identity.h allows. Another step fails the run. The
 * targets node and operator call these functions; none of them changes the run.
 */
#ifndef TESTS_SIM_VALIDATE_IDENTITY_H
#define TESTS_SIM_VALIDATE_IDENTITY_H

#include "proto/rpc/rpc.h"

struct process;

struct identity_stats { /* uint64_t only: they are added up as an array */
    uint64_t steps;     /* all actions; some kinds are counted below */
    uint64_t creations, copies, joins, promotions, forces, stops;
};

/* The steps are counted in *stats, which is borrowed. */
struct identity_validator *validate_identity_new(struct identity_stats *stats);
void validate_identity_free(struct identity_validator *v);
void validate_identity_show_stats(const char *target,
                                  const struct identity_stats *stats);

/* Call this after each start_step() in which p may have got its member id. */
void validate_identity_start_step(struct process *p);
/* The data directory of p is loaded, and its daemon does not exist yet.
 * is_forced: this is its first run after the operator has forced it. */
void validate_identity_run(struct process *p, bool is_forced);
/* The disk of p was replaced by an old image. */
void validate_identity_roll_back(struct process *p);
/* The disk of p was replaced by an image that has its key, but no log. */
void validate_identity_lose_log(struct process *p);
/* The operator has run `pawld --init` for p. */
void validate_identity_init(struct process *p);
/* The disk of p was exchanged with its machine's spare disk. */
void validate_identity_exchange(struct process *p);
/*
 * Take the steps that follow from the member list that p has applied. p may be
 * down.
 */
void validate_identity_look(struct process *p);
/* The member of p stops to prevent a split brain. */
void validate_identity_stop(struct process *p);

/* p is about to send m to another server. context is that of the call. m is
 * NULL if the caller encodes the message itself. */
void validate_identity_send(struct process *p, const ProtobufCMessage *m,
                            const void *context);
/* p has handled the request m. caller is NULL if it has stopped waiting. */
void validate_identity_request(struct process *p, const ProtobufCMessage *m,
                               const struct process *caller);

#endif
