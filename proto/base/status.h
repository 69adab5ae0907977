/*
 * status.h - the table of all errors that pawl returns: name, gRPC code, class
 * and text. Clients and members act on the name and the class, never on the
 * text. Texts that begin with "pawl:" may change. The others are exactly those
 * of etcd, since its clients compare them. All functions are thread-safe.
 *
 * A temporary condition has the code UNAVAILABLE, also where etcd sends
 * UNKNOWN, because clients retry no other code. etcd's Go client never retries
 * the text of ST_TOO_MANY_REQUESTS, so that status is used for writes, which it
 * does not retry anyway. Other requests get ST_OVERLOADED.
 */
#ifndef PAWL_STATUS_H
#define PAWL_STATUS_H

/* gRPC's status codes, from its protocol description. */
enum grpc_code {
    GRPC_OK = 0,
    GRPC_CANCELLED = 1,
    GRPC_UNKNOWN = 2,
    GRPC_INVALID_ARGUMENT = 3,
    GRPC_DEADLINE_EXCEEDED = 4,
    GRPC_NOT_FOUND = 5,
    GRPC_ALREADY_EXISTS = 6,
    GRPC_PERMISSION_DENIED = 7,
    GRPC_RESOURCE_EXHAUSTED = 8,
    GRPC_FAILED_PRECONDITION = 9,
    GRPC_ABORTED = 10,
    GRPC_OUT_OF_RANGE = 11,
    GRPC_UNIMPLEMENTED = 12,
    GRPC_INTERNAL = 13,
    GRPC_UNAVAILABLE = 14,
    GRPC_DATA_LOSS = 15,
    GRPC_UNAUTHENTICATED = 16,
};
#define GRPC_CODES 17

/* "DEADLINE_EXCEEDED" and so on; "UNKNOWN" for a number that is not a code. */
const char *grpc_code_name(int code);

enum status_class {
    CLASS_REJECTED,  /* not applied; do not retry automatically */
    CLASS_BUSY,      /* not applied; another attempt can help */
    CLASS_UNCERTAIN, /* maybe applied; another attempt can help */
    CLASS_APPLIED,   /* applied, but the result is lost */
};

/*
 * X(name, code, class, text). The names are public: `make reference` lists
 * them. Members store and send the number of a row. So add new rows at the end,
 * and never rename or remove one.
 */
#define STATUS_TABLE(X)                                                        \
    X(OK, OK, APPLIED, "")                                                     \
    X(EMPTY_KEY, INVALID_ARGUMENT, REJECTED,                                   \
      "etcdserver: key is not provided")                                       \
    X(KEY_NOT_FOUND, INVALID_ARGUMENT, REJECTED, "etcdserver: key not found")  \
    X(VALUE_PROVIDED, INVALID_ARGUMENT, REJECTED,                              \
      "etcdserver: value is provided")                                         \
    X(LEASE_PROVIDED, INVALID_ARGUMENT, REJECTED,                              \
      "etcdserver: lease is provided")                                         \
    X(INVALID_SORT, INVALID_ARGUMENT, REJECTED,                                \
      "etcdserver: invalid sort option")                                       \
    X(COMPACTED, OUT_OF_RANGE, REJECTED,                                       \
      "etcdserver: mvcc: required revision has been compacted")                \
    X(FUTURE_REVISION, OUT_OF_RANGE, REJECTED,                                 \
      "etcdserver: mvcc: required revision is a future revision")              \
    X(LEASE_NOT_FOUND, NOT_FOUND, REJECTED,                                    \
      "etcdserver: requested lease not found")                                 \
    X(LEASE_EXIST, FAILED_PRECONDITION, REJECTED,                              \
      "etcdserver: lease already exists")                                      \
    X(LEASE_TTL_TOO_LARGE, OUT_OF_RANGE, REJECTED,                             \
      "etcdserver: too large lease TTL")                                       \
    X(REQUEST_TOO_LARGE, INVALID_ARGUMENT, REJECTED,                           \
      "etcdserver: request is too large")                                      \
    X(NOT_CAUGHT_UP, UNAVAILABLE, BUSY,                                        \
      "pawl: not applied: this member has not caught up yet; use another "     \
      "endpoint")                                                              \
    X(RESPONSE_TOO_LARGE, RESOURCE_EXHAUSTED, REJECTED,                        \
      "pawl: the response needs more than 256 MiB of memory; set a limit to "  \
      "read fewer keys per request")                                           \
    X(TOO_MANY_REQUESTS, UNAVAILABLE, BUSY, "etcdserver: too many requests")   \
    X(NO_SPACE, RESOURCE_EXHAUSTED, REJECTED,                                  \
      "etcdserver: mvcc: database space exceeded")                             \
    X(NO_LEADER, UNAVAILABLE, BUSY, "etcdserver: no leader")                   \
    X(NOT_LEADER, FAILED_PRECONDITION, REJECTED, "etcdserver: not leader")     \
    X(STOPPED, UNAVAILABLE, BUSY, "etcdserver: server stopped")                \
    X(TIMEOUT, UNAVAILABLE, UNCERTAIN, "etcdserver: request timed out")        \
    X(TIMEOUT_LEADER_FAILED, UNAVAILABLE, UNCERTAIN,                           \
      "etcdserver: request timed out, possibly due to previous leader "        \
      "failure")                                                               \
    X(TRANSFER_TIMEOUT, UNAVAILABLE, UNCERTAIN,                                \
      "etcdserver: request timed out, leader transfer took too long")          \
    X(PROPOSAL_DROPPED, UNAVAILABLE, BUSY, "raft proposal dropped")            \
    X(BAD_LEADER_TRANSFEREE, FAILED_PRECONDITION, REJECTED,                    \
      "etcdserver: bad leader transferee")                                     \
    X(MEMBER_EXIST, FAILED_PRECONDITION, REJECTED,                             \
      "etcdserver: member ID already exist")                                   \
    X(PEER_URL_EXIST, FAILED_PRECONDITION, REJECTED,                           \
      "etcdserver: Peer URLs already exists")                                  \
    X(MEMBER_NOT_ENOUGH_STARTED, UNKNOWN, REJECTED,                            \
      "etcdserver: re-configuration failed due to not enough started members") \
    X(MEMBER_BAD_URLS, INVALID_ARGUMENT, REJECTED,                             \
      "etcdserver: given member URLs are invalid")                             \
    X(MEMBER_NOT_FOUND, NOT_FOUND, REJECTED, "etcdserver: member not found")   \
    X(MEMBER_NOT_LEARNER, FAILED_PRECONDITION, REJECTED,                       \
      "etcdserver: can only promote a learner member")                         \
    X(LEARNER_NOT_READY, FAILED_PRECONDITION, REJECTED,                        \
      "etcdserver: can only promote a learner member which is in sync with "   \
      "leader")                                                                \
    X(TOO_MANY_LEARNERS, FAILED_PRECONDITION, REJECTED,                        \
      "etcdserver: too many learner members in cluster")                       \
    X(UNHEALTHY, UNAVAILABLE, REJECTED, "etcdserver: unhealthy cluster")       \
    X(NOT_SUPPORTED_FOR_LEARNER, FAILED_PRECONDITION, BUSY,                    \
      "etcdserver: rpc not supported for learner")                             \
    X(MEMBER_BEING_REPLACED, FAILED_PRECONDITION, REJECTED,                    \
      "pawl: this member is already being replaced")                           \
    X(MEMBER_ALIVE, FAILED_PRECONDITION, REJECTED,                             \
      "pawl: the member with these peer URLs is still running and has not "    \
      "lost its data")                                                         \
    X(MEMBER_REMOVED, FAILED_PRECONDITION, BUSY,                               \
      "pawl: this member was removed from the cluster")                        \
    X(FENCED, FAILED_PRECONDITION, REJECTED,                                   \
      "pawl: stale or invalid fencing token: write rejected")                  \
    X(INVALID_FENCE, INVALID_ARGUMENT, REJECTED,                               \
      "pawl: pawl-fence-key-bin and pawl-fence-token must be sent together, "  \
      "and the token must be a decimal number")                                \
    X(FENCE_NOT_SUPPORTED, FAILED_PRECONDITION, REJECTED,                      \
      "pawl: this request does not accept a fencing token")                    \
    X(LOCK_LOST, FAILED_PRECONDITION, REJECTED,                                \
      "pawl: the lease expired or was revoked, or the lock key was deleted, "  \
      "while waiting for the lock")                                            \
    X(MISSING_LOCK_LEASE, INVALID_ARGUMENT, REJECTED,                          \
      "pawl: a lock requires a lease; grant one first")                        \
    X(LOCK_LEASE_MISMATCH, FAILED_PRECONDITION, REJECTED,                      \
      "pawl: the lock key for this lease already exists, but is not attached " \
      "to the lease; delete the key, or use another lease")                    \
    X(INVALID_LOCK_NAME, INVALID_ARGUMENT, REJECTED,                           \
      "pawl: lock name is not provided")                                       \
    X(COMMAND_NOT_APPLIED, FAILED_PRECONDITION, BUSY,                          \
      "pawl: not applied: the command is not valid in the current state")      \
    X(MISSING_PEER_HELLO, FAILED_PRECONDITION, REJECTED,                       \
      "pawl: a peer stream must begin with a Hello message")                   \
    X(CLUSTER_ID_MISMATCH, FAILED_PRECONDITION, REJECTED,                      \
      "pawl: cluster ID mismatch")                                             \
    X(MEMBER_ID_MISMATCH, FAILED_PRECONDITION, REJECTED,                       \
      "pawl: member ID mismatch: the request is for another member")           \
    X(MEMBER_ID_CONFLICT, FAILED_PRECONDITION, REJECTED,                       \
      "pawl: the caller has the same member ID as this member")                \
    X(PEER_PROTOCOL_MISMATCH, FAILED_PRECONDITION, REJECTED,                   \
      "pawl: unsupported peer protocol version")                               \
    X(NOT_A_MEMBER, FAILED_PRECONDITION, REJECTED,                             \
      "pawl: the caller is not a member of this cluster")                      \
    X(DUPLICATE_MEMBER, FAILED_PRECONDITION, REJECTED,                         \
      "pawl: another process is running with the same member ID")              \
    X(TOO_MANY_OPS, INVALID_ARGUMENT, REJECTED,                                \
      "etcdserver: too many operations in txn request")                        \
    X(DUPLICATE_KEY, INVALID_ARGUMENT, REJECTED,                               \
      "etcdserver: duplicate key given in txn request")                        \
    X(MUTEX_SESSION_EXPIRED, UNKNOWN, REJECTED, "mutex: session is expired")   \
    X(CANDIDATE_KEY_DELETED, UNKNOWN, REJECTED,                                \
      "pawl: the candidate's key was deleted")                                 \
    X(ELECTION_NO_LEADER, UNKNOWN, REJECTED, "election: no leader")            \
    X(ELECTION_NOT_LEADER, UNKNOWN, REJECTED, "election: not leader")          \
    X(INVALID_DOWNGRADE_FORMAT, INVALID_ARGUMENT, REJECTED,                    \
      "etcdserver: wrong downgrade target version format")                     \
    X(INVALID_DOWNGRADE_TARGET, INVALID_ARGUMENT, REJECTED,                    \
      "etcdserver: invalid downgrade target version")                          \
    X(CORRUPT, DATA_LOSS, REJECTED, "etcdserver: corrupt cluster")             \
    X(MISSING_LEADER_KEY, UNKNOWN, REJECTED,                                   \
      "\"leader\" field must be provided")                                     \
    X(COMPARE_TOO_LARGE, INVALID_ARGUMENT, REJECTED,                           \
      "pawl: the transaction's comparisons cover 50000 keys or more; "         \
      "compare smaller ranges")                                                \
    X(ROOT_USER_NOT_EXIST, FAILED_PRECONDITION, REJECTED,                      \
      "etcdserver: root user does not exist")                                  \
    X(ROOT_ROLE_NOT_EXIST, FAILED_PRECONDITION, REJECTED,                      \
      "etcdserver: root user does not have root role")                         \
    X(USER_EXIST, FAILED_PRECONDITION, REJECTED,                               \
      "etcdserver: user name already exists")                                  \
    X(USER_EMPTY, INVALID_ARGUMENT, REJECTED,                                  \
      "etcdserver: user name is empty")                                        \
    X(USER_NOT_FOUND, FAILED_PRECONDITION, REJECTED,                           \
      "etcdserver: user name not found")                                       \
    X(ROLE_EXIST, FAILED_PRECONDITION, REJECTED,                               \
      "etcdserver: role name already exists")                                  \
    X(ROLE_NOT_FOUND, FAILED_PRECONDITION, REJECTED,                           \
      "etcdserver: role name not found")                                       \
    X(ROLE_EMPTY, INVALID_ARGUMENT, REJECTED,                                  \
      "etcdserver: role name is empty")                                        \
    X(AUTH_FAILED, INVALID_ARGUMENT, REJECTED,                                 \
      "etcdserver: authentication failed, invalid user ID or password")        \
    X(NO_PASSWORD_USER, UNKNOWN, REJECTED,                                     \
      "auth: authentication failed, password was given for no password user")  \
    X(PASSWORD_TOO_LONG, UNKNOWN, REJECTED,                                    \
      "bcrypt: password length exceeds 72 bytes")                              \
    X(PERMISSION_NOT_GIVEN, INVALID_ARGUMENT, REJECTED,                        \
      "etcdserver: permission not given")                                      \
    X(PERMISSION_DENIED, PERMISSION_DENIED, REJECTED,                          \
      "etcdserver: permission denied")                                         \
    X(ROLE_NOT_GRANTED, FAILED_PRECONDITION, REJECTED,                         \
      "etcdserver: role is not granted to the user")                           \
    X(PERMISSION_NOT_GRANTED, FAILED_PRECONDITION, REJECTED,                   \
      "etcdserver: permission is not granted to the role")                     \
    X(AUTH_NOT_ENABLED, FAILED_PRECONDITION, REJECTED,                         \
      "etcdserver: authentication is not enabled")                             \
    X(INVALID_AUTH_TOKEN, UNAUTHENTICATED, REJECTED,                           \
      "etcdserver: invalid auth token")                                        \
    X(INVALID_AUTH_MGMT, INVALID_ARGUMENT, REJECTED,                           \
      "etcdserver: invalid auth management")                                   \
    X(AUTH_OLD_REVISION, INVALID_ARGUMENT, REJECTED,                           \
      "etcdserver: revision of auth store is old")                             \
    X(MEMBER_KEY_MISMATCH, FAILED_PRECONDITION, REJECTED,                      \
      "pawl: member key mismatch: this is a different server, or the "         \
      "member's data directory was lost or replaced")                          \
    X(UNKNOWN_MEMBER_KEY, UNAVAILABLE, BUSY,                                   \
      "pawl: unknown member key: it does not match the server at any "         \
      "member's peer URL")                                                     \
    X(TXN_READ_TOO_LARGE, INVALID_ARGUMENT, REJECTED,                          \
      "pawl: the transaction reads more than 8 MiB of stored values for "      \
      "comparisons or ignore_value; compare revisions instead, or split the "  \
      "transaction")                                                           \
    X(LOCK_LEASE_IMMUTABLE, FAILED_PRECONDITION, REJECTED,                     \
      "pawl: a put cannot move an existing key (NAME/<lease in hex>) into or " \
      "out of a lock queue; use ignore_lease, or delete the key first")        \
    X(DUPLICATE_LOCK_KEY, INVALID_ARGUMENT, REJECTED,                          \
      "pawl: a transaction cannot add two keys (NAME/<lease in hex>) to the "  \
      "same lock queue, because they would get the same fencing token")        \
    X(OVERLOADED, UNAVAILABLE, BUSY,                                           \
      "pawl: this member is overloaded; try again later")                      \
    X(INVALID_LOCK_MODE, INVALID_ARGUMENT, REJECTED,                           \
      "pawl: invalid lock mode: a lock cannot be both shared and a "           \
      "semaphore, or have more than 1000000 permits; an election must be "     \
      "exclusive, and its value must not begin with \"pawl-lock: \"")          \
    X(LOCK_MODE_MISMATCH, FAILED_PRECONDITION, REJECTED,                       \
      "pawl: this lease already holds or is waiting for the lock in a "        \
      "different mode; release the lock first, or use another lease")          \
    X(SHARED_LOCK_READ_ONLY, FAILED_PRECONDITION, REJECTED,                    \
      "pawl: a shared lock's token can only fence reads: write rejected")      \
    X(INVALID_BREAK_REASON, INVALID_ARGUMENT, REJECTED,                        \
      "pawl: breaking a lock requires a reason of 1 to 1024 bytes")            \
    X(GUARDED, FAILED_PRECONDITION, REJECTED,                                  \
      "pawl: the key is under a guarded prefix: write rejected")               \
    X(INVALID_GUARD_PREFIX, INVALID_ARGUMENT, REJECTED,                        \
      "pawl: a guard's prefix must be 1 to 1024 bytes long")                   \
    X(GUARD_OVERLAP, FAILED_PRECONDITION, REJECTED,                            \
      "pawl: the prefix overlaps an existing guarded prefix")                  \
    X(TOO_MANY_GUARDS, FAILED_PRECONDITION, REJECTED,                          \
      "pawl: too many guards (the limit is 1000)")                             \
    X(INVALID_SEQUENCE, INVALID_ARGUMENT, REJECTED,                            \
      "pawl: pawl-session and pawl-sequence must be sent together; the "       \
      "session must be the value returned by LeaseGrant, and the sequence "    \
      "must be a decimal number")                                              \
    X(SEQUENCE_NOT_SUPPORTED, FAILED_PRECONDITION, REJECTED,                   \
      "pawl: this request does not accept pawl-session and pawl-sequence")     \
    X(SESSION_ENDED, FAILED_PRECONDITION, REJECTED,                            \
      "pawl: unknown session: its lease has expired, was revoked, or belongs " \
      "to another user")                                                       \
    X(SEQUENCE_TOO_OLD, FAILED_PRECONDITION, REJECTED,                         \
      "pawl: the session has already used a higher sequence number in this "   \
      "slot")                                                                  \
    X(SEQUENCE_REUSED, FAILED_PRECONDITION, REJECTED,                          \
      "pawl: the session has already used this sequence number for a "         \
      "different request")                                                     \
    X(RESULT_LOST, ALREADY_EXISTS, APPLIED,                                    \
      "pawl: the write was applied, but its response cannot be replayed")      \
    X(INVALID_MIN_REVISION, INVALID_ARGUMENT, REJECTED,                        \
      "pawl: pawl-min-revision must be a decimal number")                      \
    X(KEY_TOO_LONG, INVALID_ARGUMENT, REJECTED,                                \
      "pawl: key is too long (the limit is 32768 bytes)")                      \
    X(LOCK_NAME_TOO_LONG, INVALID_ARGUMENT, REJECTED,                          \
      "pawl: lock or election name is too long (the limit is 4096 bytes)")     \
    X(CLUSTER_NOT_UPGRADED, FAILED_PRECONDITION, REJECTED,                     \
      "pawl: all voting members must be running a version that supports this " \
      "feature before its first use; see 'pawlctl top'")                       \
    X(VERSION_TOO_OLD, FAILED_PRECONDITION, REJECTED,                          \
      "pawl: this member's version is too old for the cluster")                \
    X(COMPARISON_FAILED, FAILED_PRECONDITION, APPLIED,                         \
      "pawl: the transaction's comparison failed, and its response cannot be " \
      "replayed")                                                              \
    X(INVALID_GUARD_LOCK, INVALID_ARGUMENT, REJECTED,                          \
      "pawl: a guard's lock name must be 1 to 1024 bytes long")                \
    X(GUARD_COVERS_LOCK, INVALID_ARGUMENT, REJECTED,                           \
      "pawl: the prefix overlaps the lock's own keys (under LOCK/), so the "   \
      "lock could never be acquired; choose a lock name outside the prefix")   \
    X(STARTING, UNAVAILABLE, BUSY, "pawl: this member is starting")            \
    X(RESPONSE_DROPPED, RESOURCE_EXHAUSTED, APPLIED,                           \
      "pawl: the request was executed, but its response was dropped")          \
    X(CLIENT_LIMIT_EXCEEDED, RESOURCE_EXHAUSTED, REJECTED,                     \
      "pawl: too many requests, watches or unread responses")                  \
    X(TOO_MANY_LEASES, RESOURCE_EXHAUSTED, REJECTED, "pawl: too many leases")  \
    X(MESSAGE_TOO_LARGE, RESOURCE_EXHAUSTED, REJECTED,                         \
      "grpc: received message larger than max")                                \
    X(HEADERS_TOO_LARGE, RESOURCE_EXHAUSTED, REJECTED,                         \
      "pawl: the request headers are too large")                               \
    X(INVALID_AUTH_NAME, INVALID_ARGUMENT, REJECTED,                           \
      "pawl: a user or role name must be valid UTF-8 without control "         \
      "characters, and at most 32768 bytes long")                              \
    X(ZERO_BYTE, INVALID_ARGUMENT, REJECTED,                                   \
      "pawl: a name or password must not contain a zero byte")                 \
    X(AUTH_VERIFY_ONLY, UNKNOWN, REJECTED,                                     \
      "auth: token signing attempted with verify-only key")                    \
    X(CALLER_NOT_FOUND, PERMISSION_DENIED, REJECTED,                           \
      "etcdserver: permission denied")                                         \
    X(BACKUP_FAILED, UNAVAILABLE, BUSY, "pawl: backup failed")                 \
    X(DATA_FILES_LOST, UNAVAILABLE, BUSY,                                      \
      "pawl: not applied: this member's data files were deleted or moved; "    \
      "see 'pawlctl doctor'")                                                  \
    X(INVALID_RETENTION_PREFIX, INVALID_ARGUMENT, REJECTED,                    \
      "pawl: a retained prefix must be 1 to 1024 bytes long")                  \
    X(RETENTION_OVERLAP, FAILED_PRECONDITION, REJECTED,                        \
      "pawl: the prefix overlaps a retained prefix")                           \
    X(TOO_MANY_RETAINED, FAILED_PRECONDITION, REJECTED,                        \
      "pawl: too many retained prefixes (the limit is 64)")                    \
    X(NOT_RETAINED, NOT_FOUND, REJECTED,                                       \
      "pawl: the prefix is not retained; see 'pawlctl retention list'")

#define STATUS_ENUM(name, code, class, text) ST_##name,
enum [[nodiscard]] status { STATUS_TABLE(STATUS_ENUM) STATUS_COUNT };
#undef STATUS_ENUM

const char *status_name(enum status st); /* such as "FENCED" */
enum status_class status_class(enum status st);
/* Returns true if a retry can help, at another member or later. */
bool status_may_retry(enum status st);
enum grpc_code status_code(enum status st);
const char *status_text(enum status st);

#endif
