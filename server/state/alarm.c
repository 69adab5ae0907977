/*
 * alarm.c - the alarms that clients activate, and the commands that they
 * refuse. The alarm that a full member raises by itself is not part of the
 * replicated state: server/node/reports/space.c.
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

void command_alarm(struct applier *a, const Etcdserverpb__AlarmRequest *rq,
                   struct applied *out)
{
    struct alarm x = {rq->memberid, rq->alarm};
    struct changeset_row row = {.kind = CHANGESET_ALARM};

    row.alarm.member = x.member;
    row.alarm.type = x.type;
    row.alarm.is_active =
        rq->action == ETCDSERVERPB__ALARM_REQUEST__ALARM_ACTION__ACTIVATE;
    out->has_alarm = is_known(x) && row.alarm.is_active;
    if (is_known(x) && set_alarm(a, x, row.alarm.is_active)) {
        out->has_alarm = true;
        applier_note(a, &row);
    }
}

/* ---- commands that alarms reject ----------------------------------------- */

bool command_adds_data(const Pawl__Command__V1__Command *c)
{
    switch (c->change_case) {
    case PAWL__COMMAND__V1__COMMAND__CHANGE_PUT:
    case PAWL__COMMAND__V1__COMMAND__CHANGE_LEASE_GRANT:
    case PAWL__COMMAND__V1__COMMAND__CHANGE_LOCK_ACQUIRE:
        return true;
    case PAWL__COMMAND__V1__COMMAND__CHANGE_TXN:
        return txn_has_put(c->txn);
    default:
        return false;
    }
}

static bool changes_data(const Pawl__Command__V1__Command *c)
{
    switch (c->change_case) {
    case PAWL__COMMAND__V1__COMMAND__CHANGE_DELETE_RANGE:
    case PAWL__COMMAND__V1__COMMAND__CHANGE_TXN:
    case PAWL__COMMAND__V1__COMMAND__CHANGE_LEASE_REVOKE:
    case PAWL__COMMAND__V1__COMMAND__CHANGE_LOCK_RELEASE:
    case PAWL__COMMAND__V1__COMMAND__CHANGE_COMPACT:
        return true;
    default:
        return command_adds_data(c);
    }
}

/*
 * Alarms do not reject the commands that members propose themselves, because
 * members rely on them. Three such commands are exceptions, because they would
 * change the keys or their history: CORRUPT rejects them, and the member
 * proposes them again later. Two of the three are checked here: the removal of
 * a waiter, and automatic compaction. command_lease_revoke() checks the expiry
 * of a lease.
 */
enum status alarms_check(const struct applier *a,
                         const Pawl__Command__V1__Command *c)
{
    bool is_repeated =
        c->change_case == PAWL__COMMAND__V1__COMMAND__CHANGE_LOCK_RELEASE ||
        c->change_case == PAWL__COMMAND__V1__COMMAND__CHANGE_COMPACT;

    if (a->n_alarms == 0 || (c->by_member && !is_repeated)) {
        return ST_OK;
    }
    if (applier_has_alarm(a, ETCDSERVERPB__ALARM_TYPE__CORRUPT)) {
        return changes_data(c) ? ST_CORRUPT : ST_OK;
    }
    return command_adds_data(c) ? ST_NO_SPACE : ST_OK;
}
