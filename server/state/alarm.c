/*
 * alarm.c - the alarms that clients activate. command.c rejects commands while
 * one is active. The alarm that a member raises automatically when it is out of
 * space is not part of the replicated state: see server/node/reports/space.c.
 */
#include <string.h>

#include "proto/base/array.h"
#include "server/state/internal.h"

const struct alarm *applier_alarms(const struct applier *a, size_t *n)
{
    *n = a->n_alarms;
    return a->alarms;
}

bool applier_has_alarm(const struct applier *a, Etcdserverpb__AlarmType type)
{
    for (size_t i = 0; i < a->n_alarms; i++) {
        if (a->alarms[i].type == type) {
            return true;
        }
    }
    return false;
}

/* ---- activate, deactivate ------------------------------------------------ */

static bool is_known(struct alarm x)
{
    return x.type == ETCDSERVERPB__ALARM_TYPE__NOSPACE ||
           x.type == ETCDSERVERPB__ALARM_TYPE__CORRUPT;
}

static bool is_before(struct alarm x, struct alarm y)
{
    return x.member != y.member ? x.member < y.member : x.type < y.type;
}

/* Activate or deactivate an alarm. Returns false if it already had that
 * state. */
static bool set_alarm(struct applier *a, struct alarm x, bool is_active)
{
    size_t i = 0;
    bool was_active;

    while (i < a->n_alarms && is_before(a->alarms[i], x)) {
        i++;
    }
    was_active = i < a->n_alarms && !is_before(x, a->alarms[i]);
    if (is_active && !was_active) {
        ARRAY_INSERT(a->alarms, a->n_alarms, i, x);
    } else if (was_active && !is_active) {
        ARRAY_REMOVE(a->alarms, a->n_alarms, i);
    }
    return is_active != was_active;
}

bool applier_load_alarm(struct applier *a, struct alarm alarm)
{
    return is_known(alarm) && set_alarm(a, alarm, true);
}

enum status command_alarm(struct applier *a, const command *c,
                          struct arena *arena, struct apply_result *out)
{
    const Etcdserverpb__AlarmRequest *rq = c->alarm;
    struct alarm x = {rq->memberid, rq->alarm};
    struct changeset_row row = {.kind = CHANGESET_ALARM};

    (void)arena;
    row.alarm.member = x.member;
    row.alarm.type = x.type;
    row.alarm.is_active =
        rq->action == ETCDSERVERPB__ALARM_REQUEST__ALARM_ACTION__ACTIVATE;
    out->has_alarm = is_known(x) && row.alarm.is_active;
    if (is_known(x) && set_alarm(a, x, row.alarm.is_active)) {
        out->has_alarm = true;
        applier_record(a, &row);
    }
    return ST_OK;
}
