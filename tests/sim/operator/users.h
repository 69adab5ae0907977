/*
 * users.h - the clients of a scenario, and the oracles about what they are
 * promised. Writers put new keys. Lockers take exclusive locks, renew their
 * leases, and write with their tokens. Like etcd's clients, they send each
 * request to any machine and ignore the cluster id.
 *
 * R1  At most one client relies on a lock, even across a recovery. Tokens and
 *     revisions only rise. A recovery invalidates the tokens and the renewals
 *     of all earlier grants; a planned migration invalidates none.
 * R4  The cluster has each acknowledged write that the guides promise.
 * R6  A read of a retained prefix at the revision of an acknowledged write
 * shows that write. It may fail instead if the write is not promised.
 */
#ifndef TESTS_SIM_USERS_H
#define TESTS_SIM_USERS_H

#include "tests/sim/operator/query.h"

struct users *users_new(struct scenario *s);
void users_free(struct users *u); /* no process runs */

/* Handle an EVENT_CLIENT. */
void users_wake(struct scenario *s, unsigned client);

/* ---- what the operator has done ------------------------------------------ */

/* The backup with this number, below 32, is requested now. */
void users_record_backup(struct scenario *s, unsigned backup);
/* From now on the cluster must have only the writes that were promised when
 * that backup was requested; or only those up to a revision. */
void users_promise_backup(struct scenario *s, unsigned backup);
void users_promise_revision(struct scenario *s, int64_t revision);

/* The real cluster retains the prefixes w/ and lock0/. */
void users_record_retention(struct scenario *s);

/* The old cluster is stopped, and a recovery begins. */
void users_record_recovery(struct scenario *s);
/*
 * The recovered data ends at this revision, so later grants cannot be
 * protected.
 */
void users_record_restored_data(struct scenario *s, int64_t revision);
/*
 * Like users_record_restored_data(), for a data directory that was just forced
 * and is loaded.
 */
void users_record_forced_data(struct scenario *s, const struct datadir *d);
/* The frozen cluster is stopped, and is restored with --keep-revisions. */
void users_record_migration(struct scenario *s);
/* While is_frozen is true, no write that is sent may succeed. */
void users_record_frozen(struct scenario *s, bool is_frozen);

/* ---- checks -------------------------------------------------------------- */

/* The callback is_relied_on of struct locks_validator_config. */
bool users_rely_on(void *scenario, int64_t lease, int64_t token);

/* From now on users_have_progressed() waits for a write, and for a grant of
 * each lock. */
void users_expect_progress(struct scenario *s);
bool users_have_progressed(struct scenario *s);

/* Read all keys at m, and compare them. Returns false if the read failed. */
bool users_check_writes(struct scenario *s, struct machine *m);
/* R6: read some old revisions at m. Returns false if a read got no answer. */
bool users_check_history(struct scenario *s, struct machine *m);
/* R2: put a key at m. If that succeeds, a member of the set must get it. */
void users_check_replication(struct machine *m, unsigned set);

#endif
