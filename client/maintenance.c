/*
 * maintenance.c - compaction, free space, alarms, hashes.
 */
#include "client/internal.h"

#include <string.h>

enum pawl_status pawl_compact(struct pawl *p, int64_t revision, bool physical,
                              struct pawl_header **result)
{
    Etcdserverpb__CompactionRequest m = ETCDSERVERPB__COMPACTION_REQUEST__INIT;
    struct reply reply;
    const struct request r = {
        ETCD_REQUEST("KV/Compact", &m, compaction),
        .retry = RETRY_IDEMPOTENT,
        .has_effect = true,
        .may_block = physical,
        .convert = header_convert,
    };

    m.revision = revision;
    m.physical = physical;
    reply = call_run(p, &r);
    if (reply.status == PAWL_OUT_OF_RANGE && reply.maybe_applied &&
        strcmp(pawl_error(p), status_text(ST_COMPACTED)) == 0) {
        /* An earlier attempt, whose response was lost, did it. */
        reply.status = pawl_fail(p, PAWL_OK, "%s", "");
        reply.result = result_new(sizeof(struct pawl_header));
    }
    result_give(reply.result, result);
    return reply.status;
}

static enum pawl_status ask_endpoint(struct pawl *p, size_t endpoint,
                                     const char *path,
                                     const ProtobufCMessage *message,
                                     const ProtobufCMessageDescriptor *response,
                                     void *(*convert)(const void *m),
                                     void *result)
{
    const struct request r = {
        .path = path,
        .message = message,
        .response = response,
        .retry = RETRY_IDEMPOTENT,
        .endpoint = &endpoint,
        .may_block = true,
        .attempts_max = 2, /* as for its status */
        .convert = convert,
    };

    return call_run_into(p, &r, result);
}

enum pawl_status pawl_endpoint_defragment(struct pawl *p, size_t endpoint)
{
    Etcdserverpb__DefragmentRequest m = ETCDSERVERPB__DEFRAGMENT_REQUEST__INIT;

    return ask_endpoint(p, endpoint, "/etcdserverpb.Maintenance/Defragment",
                        &m.base, &etcdserverpb__defragment_response__descriptor,
                        NULL, NULL);
}

/* Only the leader does it, so ask each endpoint until one is the leader. */
enum pawl_status pawl_move_leader(struct pawl *p, uint64_t member_id)
{
    Etcdserverpb__MoveLeaderRequest m = ETCDSERVERPB__MOVE_LEADER_REQUEST__INIT;
    enum pawl_status st = PAWL_UNAVAILABLE;

    m.targetid = member_id;
    for (size_t i = 0; i < p->endpoints.n; i++) {
        st = ask_endpoint(p, i, "/etcdserverpb.Maintenance/MoveLeader", &m.base,
                          &etcdserverpb__move_leader_response__descriptor, NULL,
                          NULL);
        if (st != PAWL_UNAVAILABLE &&
            strcmp(pawl_error(p), status_text(ST_NOT_LEADER)) != 0) {
            break;
        }
    }
    return st;
}

static void *hash_convert(const void *m)
{
    const Etcdserverpb__HashKVResponse *from = m;
    struct pawl_hash_result *to = result_for(m, sizeof(*to));

    to->hash = from->hash;
    to->compact_revision = from->compact_revision;
    to->hash_revision = from->hash_revision;
    return to;
}

enum pawl_status pawl_endpoint_hash(struct pawl *p, size_t endpoint,
                                    int64_t revision,
                                    struct pawl_hash_result **result)
{
    Etcdserverpb__HashKVRequest m = ETCDSERVERPB__HASH_KVREQUEST__INIT;

    m.revision = revision;
    return ask_endpoint(p, endpoint, "/etcdserverpb.Maintenance/HashKV",
                        &m.base, &etcdserverpb__hash_kvresponse__descriptor,
                        hash_convert, result);
}

static void *alarms_convert(const void *m)
{
    const Etcdserverpb__AlarmResponse *from = m;
    struct pawl_alarms_result *to = result_for(m, sizeof(*to));
    struct pawl_alarm *alarms =
        result_alloc(to, from->n_alarms, sizeof(*alarms));

    for (size_t i = 0; i < from->n_alarms; i++) {
        alarms[i].member_id = from->alarms[i]->memberid;
        alarms[i].kind = (enum pawl_alarm_kind)from->alarms[i]->alarm;
    }
    to->alarms = alarms;
    to->n_alarms = from->n_alarms;
    return to;
}

static enum pawl_status ask_alarm(struct pawl *p,
                                  const Etcdserverpb__AlarmRequest *m,
                                  struct pawl_alarms_result **result)
{
    const struct request r = {
        ETCD_REQUEST("Maintenance/Alarm", m, alarm),
        .retry = RETRY_IDEMPOTENT,
        .has_effect =
            m->action != ETCDSERVERPB__ALARM_REQUEST__ALARM_ACTION__GET,
        .convert = alarms_convert,
    };

    return call_run_into(p, &r, result);
}

enum pawl_status pawl_alarms(struct pawl *p, struct pawl_alarms_result **result)
{
    Etcdserverpb__AlarmRequest m = ETCDSERVERPB__ALARM_REQUEST__INIT;

    return ask_alarm(p, &m, result);
}

enum pawl_status pawl_freeze(struct pawl *p, struct pawl_alarms_result **result)
{
    Etcdserverpb__AlarmRequest m = ETCDSERVERPB__ALARM_REQUEST__INIT;

    m.action = ETCDSERVERPB__ALARM_REQUEST__ALARM_ACTION__ACTIVATE;
    m.alarm = ETCDSERVERPB__ALARM_TYPE__CORRUPT; /* of member 0: none is */
    return ask_alarm(p, &m, result);
}

enum pawl_status pawl_disarm(struct pawl *p, const struct pawl_alarm *alarm,
                             struct pawl_alarms_result **result)
{
    Etcdserverpb__AlarmRequest m = ETCDSERVERPB__ALARM_REQUEST__INIT;

    m.action = ETCDSERVERPB__ALARM_REQUEST__ALARM_ACTION__DEACTIVATE;
    m.memberid = alarm->member_id;
    m.alarm = (Etcdserverpb__AlarmType)alarm->kind;
    return ask_alarm(p, &m, result);
}
