/*
 * reports.h - the messages of Lock/Subscribe for one block of lease ids,
 * compared with the model (O10). The rules are those of
 * docs/internals/lock-protocol.md:
 *
 * - A report is about a key of the block, and is true at the revision of its
 *   message. In one stream a key only moves forward: it waits, holds, and is
 *   deleted.
 * - A stream has one list. Its revision is linearizable, and it has each key of
 *   that revision that has not been deleted since.
 * - Each later deletion is reported, and so is each grant to a key that had to
 *   wait.
 */
#ifndef TESTS_SIM_REPORTS_H
#define TESTS_SIM_REPORTS_H

#include "pawl.pb-c.h"
#include "tests/sim/model/model.h"

#define BLOCK_SHIFT 24 /* a lease id is block << BLOCK_SHIFT | counter */
/* The reason of each break, and the value that a break puts. */
#define BREAK_REASON "broken by a client: why"
#define BREAK_VALUE "pawl-lock: " BREAK_REASON

struct cluster;

enum report { REPORT_NONE, REPORT_WAITS, REPORT_HOLDS, REPORT_ENDED };

/* A key of a lock queue whose lease is in the block. */
struct block_key {
    char key[MODEL_KEY_SIZE];
    int64_t lease, token;
    int64_t granted, ended; /* revisions; 0: not yet */
    bool is_broken;
    enum report report; /* the last one of the current stream */
};

struct reports {
    int64_t block;
    struct block_key *keys; /* all so far, in the order of their tokens */
    size_t n_keys, keys_capacity;
    size_t first;  /* no stream has to report an earlier key any more */
    size_t n_past; /* the changes in model.past that have been processed */
    /* The state of the current stream: */
    int64_t floor;  /* the highest revision in a response before it began */
    int64_t listed; /* listed_revision; 0: the list is not complete */
};

void reports_release(struct reports *r);
/* The model has applied an entry. */
void reports_record_commit(struct reports *r, const struct model *m);

/* A new stream begins, and the reports of the old one are forgotten. */
void reports_begin(struct cluster *c, struct reports *r);
/* Check a message of the current stream, and store its reports. */
void reports_check(struct cluster *c, struct reports *r,
                   const Pawl__V1__SubscribeResponse *rs);
/* The stored report for a token. */
enum report reports_find(const struct reports *r, int64_t token);
/*
 * Returns a key whose grant or deletion up to revision `due` is not reported,
 * or NULL. The stream must have its list. `shown` is the revision of its last
 * message.
 */
const struct block_key *reports_missing(const struct reports *r, int64_t due,
                                        int64_t shown);

#endif
