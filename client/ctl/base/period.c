/*
 * period.c - the key NAME.succeeded has the start time of the last successful
 * run. It is read and written under the lock NAME.
 *
 * The time is that of this machine, because the same clock makes cron start the
 * job. So machines whose clocks differ still agree on the period of a run. By
 * the cluster's clock, a machine that is a second early would find the previous
 * period.
 */
#include "client/ctl/base/period.h"

#include <stdlib.h>
#include <time.h>

#include "client/ctl/base/child.h"
#include "client/ctl/base/connect.h"
#include "proto/base/base.h"

/* Returns for example "2031-05-06T02:00:00Z". ctl owns the text. */
static const char *time_text(struct ctl *ctl, time_t seconds)
{
    char text[32];
    struct tm utc;

    strftime(text, sizeof(text), "%FT%TZ", gmtime_r(&seconds, &utc));
    return ctl_keep(ctl, mem_printf("%s", text));
}

/* Sets *text to the value of the key, or to NULL if the key is missing. */
static int read_success(struct ctl *ctl, const char *key, const char **text)
{
    struct pawl_get_result *r;
    enum pawl_status st = pawl_get(ctl->pawl, pawl_text(key), NULL, &r);

    if (st != PAWL_OK) {
        return ctl_fail(ctl, st);
    }
    ctl_defer(ctl, pawl_free, r);
    *text = r->n_kvs > 0 ? r->kvs[0].value.data : NULL;
    return CTL_OK;
}

/* The write is fenced, so a holder that was paused cannot replace the time of
 * a later run. */
static int write_success(struct ctl *ctl, const struct pawl_hold *hold,
                         const char *key, time_t start_s)
{
    const struct pawl_fence fence = {.key = hold->lock->key,
                                     .token = hold->lock->token};
    const struct pawl_put_options options = {.fence = &fence};
    enum pawl_status st =
        pawl_put(ctl->pawl, pawl_text(key), pawl_text(time_text(ctl, start_s)),
                 &options, NULL);

    if (st != PAWL_OK) {
        ctl_error(ctl,
                  "the command has succeeded, but may run again in this "
                  "period: the write of '%s' has failed",
                  key);
        return ctl_fail(ctl, st);
    }
    return CTL_OK;
}

int ctl_period_run_once(struct ctl *ctl, const struct pawl_hold *hold,
                        const char *name, int64_t start_s, char **words)
{
    const int64_t period_s = ctl->options.period_s;
    const char *key = ctl_keep(ctl, mem_printf("%s.succeeded", name));
    const char *text = NULL;
    struct ctl_moment last = {0};
    int64_t periods_ahead;
    bool has_succeeded;
    int code = read_success(ctl, key, &text);

    if (code != CTL_OK) {
        return code;
    }
    if (text != NULL && (!ctl_parse_moment(text, &last) || last.time_s == 0)) {
        return ctl_error(ctl,
                         "the command was not run: the key '%s' does not "
                         "contain a time; delete it",
                         key);
    }
    /* 0: the last success was in this period. 1: it was in the next one, by a
     * clock that is slightly ahead. */
    periods_ahead = last.time_s / period_s - start_s / period_s;
    /* One wrong clock must not stop the job silently for years. */
    if (periods_ahead > 1) {
        return ctl_error(ctl,
                         "the command was not run: its last success, %s, "
                         "is in the future; correct the wrong clock, and "
                         "delete the key '%s' if that time is wrong",
                         text, key);
    }
    has_succeeded = text != NULL && periods_ahead >= 0;
    if (has_succeeded) {
        if (!ctl->options.quiet) {
            fprintf(ctl->err,
                    "The command is skipped: its run of %s has "
                    "succeeded\n",
                    text);
        }
        return CTL_OK;
    }
    /* After a long wait for the lock, the clock may show a later period than
     * the one for which this run counts. */
    setenv("PAWL_PERIOD", time_text(ctl, start_s - start_s % period_s), 1);
    code = ctl_child_run_locked(ctl, hold, words);
    return code == CTL_OK ? write_success(ctl, hold, key, start_s) : code;
}
