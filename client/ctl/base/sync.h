/*
 * sync.h - compares the keys of two revisions, restores keys to an earlier
 * revision (revert), and updates keys to match a given list (sync, for `pawlctl
 * import`). The functions report errors as those of pawl.h do. The caller frees
 * a result with pawl_free(); it is NULL after a failure.
 */
#ifndef PAWL_CTL_SYNC_H
#define PAWL_CTL_SYNC_H

#include <stdio.h>

#include "client/c/pawl.h"

/* The key-values before and after are borrowed for the call. Either is NULL if
 * the key does not exist at that revision. If the function returns false,
 * ctl_diff() stops and returns PAWL_OK. */
typedef bool ctl_on_difference(void *context, const struct pawl_kv *before,
                               const struct pawl_kv *after);

/*
 * Call on_difference(), in key order, for each key with that prefix whose value
 * differs between two revisions, or that has a lease in only one of them.
 * Revision 0 means the newest revision. The function reads all of these keys
 * twice, in pages; call_timeout_ms applies to each page.
 */
enum pawl_status ctl_diff(struct pawl *p, struct pawl_bytes prefix,
                          int64_t from, int64_t to,
                          ctl_on_difference *on_difference, void *context);

struct ctl_revert_options {
    bool prefix;      /* all keys that begin with key */
    bool allow_empty; /* delete keys even if there is none to restore */
    FILE *notices;    /* names skipped keys; may be NULL */
    const struct pawl_fence *fence; /* fencing token for the writes, or NULL */
};

/* The result of ctl_sync(), and also of ctl_revert(): both make the stored keys
 * match a desired state. */
struct ctl_sync_result {
    struct pawl_header header;
    int64_t read_revision; /* the revision at which the keys were read */
    int64_t put, deleted;  /* numbers of keys */
    int64_t leased;        /* differing keys skipped because of a lease */
    int64_t records;       /* records of --once-per that keep their value */
    int64_t unresolved;    /* skipped keys that count as a difference */
    int64_t transactions;  /* how many were needed; 0: nothing was written */
};

/*
 * Restore keys to the values that they had at revision `to`, and delete those
 * that did not exist then. docs/develop/history.md has the rules for leases,
 * locks and the records of `lock --once-per`. A skipped key is unresolved if it
 * has a lease now, and was permanent then with another value.
 *
 * The keys that differ are collected in memory, and written in one transaction.
 * If the server rejects that as too large (by default, above 127 keys or 1.5
 * MiB), they are written in several. Unlike other calls, this one may then fail
 * after it has changed some keys; pawl_error() reports how many. It is safe to
 * retry the call. call_timeout_ms applies to each request.
 *
 * PAWL_REJECTED  a key was changed between the read and the write, a single key
 *                cannot be restored as it was, or allow_empty is needed
 */
enum pawl_status ctl_revert(struct pawl *p, struct pawl_bytes key, int64_t to,
                            const struct ctl_revert_options *options,
                            struct ctl_sync_result **result);

struct ctl_sync_options {
    struct pawl_bytes prefix; /* each given key must begin with it */
    bool delete_others;       /* delete all other keys with that prefix */
    bool dry_run;             /* find the differences, but write nothing */
    /* If not NULL, this function gets each difference before the first write.
     * It must not use the client p. Its return value is ignored. */
    ctl_on_difference *on_difference;
    void *context;
    FILE *notices;                  /* names skipped keys; may be NULL */
    const struct pawl_fence *fence; /* fencing token for the writes, or NULL */
};

/*
 * Store the keys and values of the n key-values in kvs, which may be in any
 * order. They are written as by ctl_revert(), and become permanent. Each given
 * key that is skipped is unresolved. The function reads all keys from the
 * lowest to the highest given key, or the whole prefix with delete_others.
 *
 * PAWL_INVALID  a key is empty, occurs twice, or does not have the prefix
 * PAWL_REJECTED
 *               a key was changed between the read and the write
 */
enum pawl_status ctl_sync(struct pawl *p, const struct pawl_kv *kvs, size_t n,
                          const struct ctl_sync_options *options,
                          struct ctl_sync_result **result);

#endif
