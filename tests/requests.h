/*
 * requests.h - requests of etcd's API and state machine commands, each in one
 * expression.
 *
 *     rq = PUT_REQUEST(.key = text_bytes("k"), .lease = 7);
 *     state_machine_command(&m, PUT_COMMAND(.key = text_bytes("k")));
 *
 * The arguments are fields of the message; all other fields are zero. The
 * results are compound literals. They live until the end of the enclosing
 * block, so a function must not return a pointer to one.
 */
#ifndef TESTS_REQUESTS_H
#define TESTS_REQUESTS_H

#include "command.pb-c.h"
#include "pawl.pb-c.h"
#include "proto/base/bytes.h"

/* The bytes of a string, which is borrowed. NULL is the empty string. */
static inline ProtobufCBinaryData text_bytes(const char *text)
{
    return (ProtobufCBinaryData){text != nullptr ? strlen(text) : 0,
                                 (uint8_t *)text};
}

/* One zero byte. As key and range_end, it selects all keys. */
#define ZERO_BYTE ((ProtobufCBinaryData){1, (uint8_t *)""})

/* Any message. A string field that is not given is NULL, and is sent as "". */
#define MESSAGE(type, name, ...)                                               \
    ((type){.base = PROTOBUF_C_MESSAGE_INIT(&name##__descriptor), __VA_ARGS__})

/* ---- requests: each macro is a struct ------------------------------------ */

#define ETCD_MESSAGE(type, name, ...)                                          \
    MESSAGE(Etcdserverpb__##type, etcdserverpb__##name, __VA_ARGS__)

#define PUT_REQUEST(...) ETCD_MESSAGE(PutRequest, put_request, __VA_ARGS__)
#define RANGE_REQUEST(...)                                                     \
    ETCD_MESSAGE(RangeRequest, range_request, __VA_ARGS__)
#define DELETE_REQUEST(...)                                                    \
    ETCD_MESSAGE(DeleteRangeRequest, delete_range_request, __VA_ARGS__)
#define TXN_REQUEST(...) ETCD_MESSAGE(TxnRequest, txn_request, __VA_ARGS__)
#define GRANT_REQUEST(...)                                                     \
    ETCD_MESSAGE(LeaseGrantRequest, lease_grant_request, __VA_ARGS__)
#define REVOKE_REQUEST(...)                                                    \
    ETCD_MESSAGE(LeaseRevokeRequest, lease_revoke_request, __VA_ARGS__)
#define ACQUIRE_REQUEST(...)                                                   \
    MESSAGE(Pawl__V1__AcquireRequest, pawl__v1__acquire_request, __VA_ARGS__)

/* ---- operations of a transaction: each macro is a pointer ---------------- */

#define TXN_OPERATION(KIND, kind, request)                                     \
    (&ETCD_MESSAGE(RequestOp, request_op,                                      \
                   .request_case =                                             \
                       ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_##KIND,       \
                   .request_##kind = (request)))

/* Their argument points to a request: PUT_OP(&PUT_REQUEST(.key = key)). */
#define PUT_OP(request) TXN_OPERATION(PUT, put, request)
#define RANGE_OP(request) TXN_OPERATION(RANGE, range, request)
#define DELETE_OP(request) TXN_OPERATION(DELETE_RANGE, delete_range, request)
#define TXN_OP(request) TXN_OPERATION(TXN, txn, request)

/* The two branches: TXN_REQUEST(ON_SUCCESS(PUT_OP(a), PUT_OP(b))). */
#define ON_SUCCESS(...) TXN_BRANCH(success, __VA_ARGS__)
#define ON_FAILURE(...) TXN_BRANCH(failure, __VA_ARGS__)
#define TXN_BRANCH(name, ...)                                                  \
    .name = (Etcdserverpb__RequestOp *[]){__VA_ARGS__},                        \
    .n_##name = ARRAY_LENGTH(((Etcdserverpb__RequestOp *[]){__VA_ARGS__}))

/* ---- commands: each macro is a pointer ----------------------------------- */

/* A command whose change is the given message: COMMAND(TXN, txn, &rq). Its user
 * is empty, as in a command that was unpacked. */
#define COMMAND(KIND, kind, change)                                            \
    (&MESSAGE(Pawl__Command__V1__Command, pawl__command__v1__command,          \
              .user = (char *)protobuf_c_empty_string,                         \
              .change_case = PAWL__COMMAND__V1__COMMAND__CHANGE_##KIND,        \
              .kind = (change)))
#define CHANGE(type, name, ...)                                                \
    &MESSAGE(Pawl__Command__V1__##type, pawl__command__v1__##name, __VA_ARGS__)

#define PUT_COMMAND(...) COMMAND(PUT, put, &PUT_REQUEST(__VA_ARGS__))
#define DELETE_COMMAND(...)                                                    \
    COMMAND(DELETE_RANGE, delete_range, &DELETE_REQUEST(__VA_ARGS__))
#define TXN_COMMAND(...) COMMAND(TXN, txn, &TXN_REQUEST(__VA_ARGS__))
#define COMPACT_COMMAND(...)                                                   \
    COMMAND(COMPACT, compact, CHANGE(Compact, compact, __VA_ARGS__))
/* RETENTION_COMMAND(COMPACT, .prefix = p, .revision = 5). It has its level. */
#define RETENTION_COMMAND(KIND, ...)                                           \
    (&MESSAGE(Pawl__Command__V1__Command, pawl__command__v1__command,          \
              .user = (char *)protobuf_c_empty_string, .level = 2,             \
              .change_case = PAWL__COMMAND__V1__COMMAND__CHANGE_RETENTION,     \
              .retention = CHANGE(                                             \
                  RetentionChange, retention_change,                           \
                  .kind = PAWL__COMMAND__V1__RETENTION_CHANGE__KIND__##KIND,   \
                  __VA_ARGS__)))
#define SKIP_COMMAND(...)                                                      \
    COMMAND(SKIP_REVISIONS, skip_revisions,                                    \
            CHANGE(SkipRevisions, skip_revisions, __VA_ARGS__))
#define GRANT_COMMAND(...)                                                     \
    COMMAND(LEASE_GRANT, lease_grant,                                          \
            CHANGE(LeaseGrant, lease_grant, __VA_ARGS__))
#define REVOKE_COMMAND(...)                                                    \
    COMMAND(LEASE_REVOKE, lease_revoke,                                        \
            CHANGE(LeaseRevoke, lease_revoke, __VA_ARGS__))
#define CHECKPOINT_COMMAND(...)                                                \
    COMMAND(LEASE_CHECKPOINT, lease_checkpoint,                                \
            CHANGE(LeaseCheckpoint, lease_checkpoint, __VA_ARGS__))
#define ACQUIRE_COMMAND(...)                                                   \
    COMMAND(LOCK_ACQUIRE, lock_acquire,                                        \
            CHANGE(LockAcquire, lock_acquire, __VA_ARGS__))
#define RELEASE_COMMAND(...)                                                   \
    COMMAND(LOCK_RELEASE, lock_release,                                        \
            CHANGE(LockRelease, lock_release, __VA_ARGS__))
#define GUARD_COMMAND(...)                                                     \
    COMMAND(GUARD, guard, CHANGE(GuardChange, guard_change, __VA_ARGS__))

/* Raise or clear an alarm: ALARM_COMMAND(NOSPACE, true, .memberid = 1). */
#define ALARM_COMMAND(TYPE, is_active, ...)                                    \
    COMMAND(ALARM, alarm,                                                      \
            &ETCD_MESSAGE(AlarmRequest, alarm_request,                         \
                          .alarm = ETCDSERVERPB__ALARM_TYPE__##TYPE,           \
                          .action = alarm_action(is_active), __VA_ARGS__))

static inline Etcdserverpb__AlarmRequest__AlarmAction
alarm_action(bool is_active)
{
    return is_active ? ETCDSERVERPB__ALARM_REQUEST__ALARM_ACTION__ACTIVATE
                     : ETCDSERVERPB__ALARM_REQUEST__ALARM_ACTION__DEACTIVATE;
}

/* Freeze the store, or end the freeze. */
#define FREEZE_COMMAND(is_frozen) ALARM_COMMAND(CORRUPT, is_frozen)

#endif
