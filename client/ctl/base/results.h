/*
 * results.h - the descriptions of results, for ctl_print(). Text and JSON have
 * the same form as in etcdctl. The results of users, roles and certificates are
 * described next to their subcommands.
 */
#ifndef PAWL_CTL_RESULTS_H
#define PAWL_CTL_RESULTS_H

#include "client/ctl/base/print.h"
#include "client/ctl/base/request.h"

/* One endpoint's responses to a query that was sent to all endpoints. */
struct ctl_answer {
    const char *endpoint;
    enum pawl_status code;
    char *error;       /* NULL if code is PAWL_OK */
    unsigned symptoms; /* the symptoms of that error: see call/cause.h */
    /* Each is NULL if it was not requested, or if that failed. */
    Etcdserverpb__StatusResponse *status;
    Etcdserverpb__HashKVResponse *hash;
    Etcdserverpb__MemberListResponse *members;
    Pawl__V1__StatsResponse *stats;
    Pawl__V1__ClusterStatsResponse *problems;
    uint64_t took_us; /* the duration of a health check */
    uint64_t end_ms;  /* clock_ms() after the last response */
};

struct ctl_answers {
    struct ctl_answer *list;
    size_t n;
};

/* Returns the URL without its scheme, such as "http://". */
const char *ctl_without_scheme(const char *url);
/* Returns true if a client URL of m has the address of the endpoint. */
bool ctl_advertises(const Etcdserverpb__Member *m, const char *endpoint);

/* The members, and the answers to a request for their status. */
struct ctl_members {
    const void *response;              /* any message with a field "members" */
    const struct ctl_answers *answers; /* NULL: the members were not queried */
};

#define SHA256_BYTES 32

/* A summary of a backup file. */
struct ctl_backup {
    int64_t revision, keys, bytes;
    bool is_stale;
    char hash[2 * SHA256_BYTES + 1]; /* empty: the file has none */
};

ctl_describe ctl_header_fields; /* struct pawl_header; no text */
ctl_describe ctl_header_result; /* a result that has only a header */
ctl_describe ctl_kv;            /* struct pawl_kv */
ctl_describe ctl_get_result;    /* struct pawl_get_result, and so on */
ctl_describe ctl_put_result;
ctl_describe ctl_delete_result;
ctl_describe ctl_txn_result;
ctl_describe ctl_watch_result;
ctl_describe ctl_grant_result;   /* struct pawl_lease_result */
ctl_describe ctl_renewal_result; /* likewise */
ctl_describe ctl_lease_info;
ctl_describe ctl_lease_list_result;
ctl_describe ctl_lock_result;
ctl_describe ctl_release_result;
ctl_describe ctl_queue_result;
ctl_describe ctl_broken_result; /* struct pawl_lock_key */
ctl_describe ctl_lock_list_result;
ctl_describe ctl_members_result; /* struct ctl_members */
ctl_describe ctl_alarms_result;  /* AlarmResponse */
ctl_describe
    ctl_status_answer;        /* struct ctl_answer; nothing if it has failed */
ctl_describe ctl_hash_answer; /* likewise */
ctl_describe ctl_health_answer; /* struct ctl_answer, with its error */
ctl_describe ctl_backup_result; /* struct ctl_backup */

/* Prints the answers of all endpoints as one list. */
void ctl_print_answers(FILE *out, const struct ctl_options *options,
                       ctl_describe *describe, const struct ctl_answers *all);
bool ctl_is_holder(const struct pawl_queue_result *r, int64_t token);
/* Returns pawl's version, or etcd's if the server is etcd. The answer must have
 * a status. */
const char *ctl_version_of(const struct ctl_answer *a);

/* The first field of most results. */
#define CTL_HEADER(r)                                                          \
    "header", nullptr, CTL_TYPE_RECORD, .items = &(r)->header, .n = 1,         \
        .describe = ctl_header_fields

#endif
