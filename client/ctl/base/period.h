/*
 * period.h - `lock --once-per`: runs a command unless it has already succeeded
 * in the same period. Main thread only.
 */
#ifndef PAWL_CTL_PERIOD_H
#define PAWL_CTL_PERIOD_H

#include "client/ctl/base/ctl.h"

/* The longest period is the shortest month. A longer period could contain two
 * starts of a monthly job. */
#define CTL_PERIOD_MAX_S (INT64_C(28) * 24 * 3600)

/* Returns true if kv has the name and the exact format of the record of a
 * successful run, perhaps with the newline of a file. kv may be NULL. */
bool ctl_period_is_record(const struct pawl_kv *kv);

/* Returns true if periods of this length depend on the local time zone. */
bool ctl_period_is_local(int64_t period_s);

/*
 * Like ctl_child_run_locked(), but returns CTL_OK without running the command
 * if the command has succeeded in the period of start_s, or in the next one.
 * name is the name of the lock. start_s is the wall-clock time before the wait
 * for the lock, in seconds since 1970. The command gets the start of that
 * period in PAWL_PERIOD.
 */
int ctl_period_run_once(struct ctl *ctl, const struct pawl_hold *hold,
                        const char *name, int64_t start_s, char **words);

#endif
