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

#define RESOURCES_ERROR "the process has no descriptors or threads left"

/* Returns a handle for another thread, with the same endpoints, options, token
 * and struct common; or NULL if the process has no descriptors left. */
struct pawl *pawl_clone(const struct pawl *p);
void pawl_close_clone(struct pawl *p);

/* Copies the caller's option struct. If from is NULL, all fields are zeroed. */
void options_copy(void *to, size_t size, const void *from);

/* ---- kv.c, for txn.c and watch.c ---------------------------------------- */

/* These build the messages of requests, which borrow the bytes of the
 * arguments. */
Etcdserverpb__RangeRequest get_message(const struct range *range,
                                       const struct pawl_get_options *o);
Etcdserverpb__PutRequest put_message(struct pawl_bytes key,
                                     struct pawl_bytes value,
                                     const struct pawl_put_options *o);
Etcdserverpb__DeleteRangeRequest
delete_message(const struct range *range, const struct pawl_delete_options *o);
/*
 * These convert a response. They allocate it inside result, or as a new result
 * if that is NULL.
 */
struct pawl_get_result *get_result(void *result,
                                   const Etcdserverpb__RangeResponse *from);
struct pawl_put_result *put_result(void *result,
                                   const Etcdserverpb__PutResponse *from);
struct pawl_delete_result *
delete_result(void *result, const Etcdserverpb__DeleteRangeResponse *from);
/*
 * Like call_run_into(), for a write or a transaction. The request is fenced if
 * fence is not NULL, and gets a sequence number unless it is idempotent.
 * fenced_path is the same method in pawl.v1.KV.
 */
enum pawl_status write_run(struct pawl *p, struct request *r,
                           const struct pawl_fence *fence,
                           const char *fenced_path, void *result);

/* ---- txn.c --------------------------------------------------------------- */

/* The message borrows its lists from t. */
Etcdserverpb__TxnRequest txn_message(const struct pawl_txn *t);
/* Converts a response to a struct pawl_txn_result. */
void *txn_convert(const void *m);
/* Adds the comparison that no key of the range has a mod_revision above
 * revision. */
void txn_if_not_put_after(struct pawl_txn *t, const struct range *range,
                          int64_t revision);

/* ---- history.c ----------------------------------------------------------- */

/* Converts a response to a struct pawl_history_result. */
void *history_convert(const void *m);

#endif
