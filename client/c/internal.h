/*
 * internal.h - what the files that implement pawl.h share; it is not installed.
 * They build requests and convert responses, and call/call.h sends the
 * requests. In pawlctl, only base/sync.c uses this header.
 */
#ifndef PAWL_CLIENT_INTERNAL_H
#define PAWL_CLIENT_INTERNAL_H

#include "client/c/call/call.h"
#include "client/c/range.h"
#include "pawl.pb-c.h"

/* ---- pawl.c -------------------------------------------------------------- */

#define RESOURCES_ERROR "the process has run out of file descriptors or threads"
/* A reason for the loss of a lock. pawlctl adds advice to it. */
#define KEY_DELETED_ERROR "its key was deleted"

/*
 * Returns a handle for another thread, or NULL if the process has no
 * descriptors left. The clone has the same endpoints, options and auth token as
 * p, and shares its struct shared_state (call/handle.h).
 */
struct pawl *pawl_clone(const struct pawl *p);
void pawl_close_clone(struct pawl *p);

/* Copies the caller's option struct. If from is NULL, all fields are zeroed. */
void options_copy(void *to, size_t size, const void *from);

/* ---- kv.c, for txn.c and watch.c ---------------------------------------- */

/*
 * These functions build request messages. A message points to the bytes of the
 * arguments, so these must outlive it.
 */
Etcdserverpb__RangeRequest build_get_request(const struct range *range,
                                             const struct pawl_get_options *o);
Etcdserverpb__PutRequest build_put_request(struct pawl_bytes key,
                                           struct pawl_bytes value,
                                           const struct pawl_put_options *o);
Etcdserverpb__DeleteRangeRequest
build_delete_request(const struct range *range,
                     const struct pawl_delete_options *o);
/*
 * These functions convert a response message to a struct of pawl.h. If result
 * is NULL, they return a new result, which the caller frees with pawl_free().
 * Otherwise result is an existing result, such as that of a transaction; the
 * struct is then allocated in its arena, and is freed with it.
 */
struct pawl_get_result *
convert_get_response(void *result, const Etcdserverpb__RangeResponse *from);
struct pawl_put_result *
convert_put_response(void *result, const Etcdserverpb__PutResponse *from);
struct pawl_delete_result *
convert_delete_response(void *result,
                        const Etcdserverpb__DeleteRangeResponse *from);
/*
 * Like call_run_into(), for a write or a transaction. The request is fenced if
 * fence is not NULL, and gets a sequence number unless it is idempotent.
 * fenced_path is the same method in pawl.v1.KV.
 */
enum pawl_status write_run(struct pawl *p, struct request *r,
                           const struct pawl_fence *fence,
                           const char *fenced_path, void *result);

/* ---- lease.c ------------------------------------------------------------- */

/* As pawl_lease_grant(), for the lease of one put. The server revokes it once
 * that key has been replaced or deleted. */
enum pawl_status lease_grant_single_use(struct pawl *p, int64_t ttl_s,
                                        struct pawl_lease_result **result);

/* ---- txn.c --------------------------------------------------------------- */

/*
 * Builds the request message, which points to the comparisons and operations in
 * t.
 */
Etcdserverpb__TxnRequest build_txn_request(const struct pawl_txn *t);
/* Converts a response to a struct pawl_txn_result. */
void *txn_convert(const void *m);
/*
 * Adds a comparison to t that is true if every key in the range has a
 * mod_revision of at most revision. It detects later puts, but not deletes.
 */
void txn_add_range_compare(struct pawl_txn *t, const struct range *range,
                           int64_t revision);

#endif
