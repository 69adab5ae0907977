/*
 * period.c - the key NAME/succeeded stores the start time of the last
 * successful run. It is read and written under the lock NAME, and needs the
 * same permission as that lock.
 *
 * The time comes from this machine's clock, because cron uses the same clock to
 * start the job. Machines with clock skew therefore still agree on the period
 * of a run. If the cluster's clock were used, a job that starts a second early
 * would fall into the previous period. For the same reason, periods follow the
 * local calendar, as cron does.
 */
#include "client/ctl/base/period.h"

#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "client/ctl/base/child.h"
#include "client/ctl/base/connect.h"
#include "proto/base/base.h"

/* The format of the key's value, such as 2031-05-06T02:00:00+0300. */
#define START_FORMAT "%Y-%m-%dT%H:%M:%S%z"
#define START_BYTES 24
#define KEY_SUFFIX "/succeeded"

bool ctl_period_is_record(const struct pawl_kv *kv)
{
    const size_t n = strlen(KEY_SUFFIX);
    char value[START_BYTES + sizeof("\r\n")] = "";

    if (kv == nullptr || kv->key.size <= n || kv->value.size == 0 ||
        kv->value.size >= sizeof(value) ||
        memcmp((const char *)kv->key.data + kv->key.size - n, KEY_SUFFIX, n) !=
            0) {
        return false;
    }
    memcpy(value, kv->value.data, kv->value.size);
    return strcspn(value, "\r\n") == START_BYTES &&
           strptime(value, START_FORMAT, &(struct tm){}) == value + START_BYTES;
}

/* ctl owns the returned text. */
static const char *start_text(struct ctl *ctl, const struct tm *start)
{
    char text[40];

    strftime(text, sizeof(text), START_FORMAT, start);
    return ctl_keep(ctl, mem_printf("%s", text));
}

/* Periods of up to an hour are counted in UTC: when daylight saving time ends,
 * a local hour repeats, and cron starts such jobs in both. */
bool ctl_period_is_local(int64_t period_s)
{
    return period_s > 3600;
}

/* Returns the number of the period that contains a start time. Each start time
 * is evaluated in its own time zone, so one crontab line gives the same number
 * everywhere. */
static int64_t period_of(struct tm start, int64_t period_s)
{
    int64_t offset_s = ctl_period_is_local(period_s) ? 0 : start.tm_gmtoff;

    return (timegm(&start) - offset_s) / period_s;
}

/* Sets PAWL_PERIOD. A local period is printed without an offset, so that all
 * runs for that period get the same text. */
static void export_period(int64_t period, int64_t period_s)
{
    time_t seconds = period * period_s;
    struct tm fields;
    char text[40];

    strftime(text, sizeof(text),
             ctl_period_is_local(period_s) ? "%FT%T" : "%FT%TZ",
             gmtime_r(&seconds, &fields));
    setenv("PAWL_PERIOD", text, 1);
}

/* Sets *text to the value of the key, or to NULL if the key is missing. */
static int read_success(struct ctl *ctl, const char *key, const char **text)
{
    struct pawl_get_result *r;
    enum pawl_status st = pawl_get(ctl->pawl, pawl_text(key), nullptr, &r);

    if (st != PAWL_OK) {
        return ctl_fail(ctl, st);
    }
    ctl_defer(ctl, pawl_free, r);
    *text = r->n_kvs > 0 ? r->kvs[0].value.data : nullptr;
    return CTL_OK;
}

/* The write is fenced, so a holder that was paused cannot replace the time of
 * a later run. */
static int write_success(struct ctl *ctl, const struct pawl_hold *hold,
                         const char *key, const struct tm *start)
{
    const struct pawl_fence fence = {.key = hold->lock->key,
                                     .token = hold->lock->token};
    const struct pawl_put_options options = {.fence = &fence};
    enum pawl_status st =
        pawl_put(ctl->pawl, pawl_text(key), pawl_text(start_text(ctl, start)),
                 &options, nullptr);

    if (st != PAWL_OK) {
        ctl_error(ctl,
                  "the command succeeded, but may run again in this period "
                  "because the key '%s' could not be written",
                  key);
        return ctl_fail(ctl, st);
    }
    return CTL_OK;
}

static int run_and_record(struct ctl *ctl, const struct pawl_hold *hold,
                          const char *key, const struct tm *start, char **words)
{
    int signal = 0;
    int code = ctl_child_run_locked(ctl, hold, words, &signal);

    if (code != CTL_OK) {
        return code;
    }
    /* Many programs exit with 0 after a graceful shutdown. */
    if (signal != 0) {
        return ctl_error(ctl,
                         "the command was interrupted by signal %d, so it may "
                         "run again in this period",
                         signal);
    }
    return write_success(ctl, hold, key, start);
}

int ctl_period_run_once(struct ctl *ctl, const struct pawl_hold *hold,
                        const char *name, int64_t start_s, char **words)
{
    const int64_t period_s = ctl->options.period_s;
    const char *key = ctl_keep(ctl, mem_printf("%s" KEY_SUFFIX, name));
    const char *text = nullptr;
    struct tm start, last = {};
    int64_t period, periods_ahead;
    int code = read_success(ctl, key, &text);

    if (code != CTL_OK) {
        return code;
    }
    if (text != nullptr && strptime(text, START_FORMAT, &last) == nullptr) {
        return ctl_error(ctl,
                         "the command was not run: the key '%s' does not "
                         "contain a valid timestamp; delete the key",
                         key);
    }
    tzset();
    localtime_r(&(time_t){start_s}, &start);
    period = period_of(start, period_s);
    /* periods_ahead is 0 if the last success was in this period, and 1 if it
     * was in the next one, according to a clock that is slightly ahead. */
    periods_ahead = text != nullptr ? period_of(last, period_s) - period : -1;
    /* One wrong clock must not stop the job silently for years. */
    if (periods_ahead > 1) {
        return ctl_error(ctl,
                         "the command was not run: its last successful run "
                         "(%s) is in the future; check the system clocks, and "
                         "delete the key '%s' if that timestamp is wrong",
                         text, key);
    }
    if (periods_ahead >= 0) {
        ctl_say(ctl->err,
                "Skipping the command: a run that started at %s already "
                "succeeded; to run the command again, delete the key '%s'",
                text, key);
        return CTL_OK;
    }
    /* After a long wait for the lock, the clock may show a later period than
     * the one for which this run counts. */
    export_period(period, period_s);
    return run_and_record(ctl, hold, key, &start, words);
}
