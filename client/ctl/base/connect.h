/*
 * connect.h - opens a subcommand's libpawl handle, queries all endpoints in
 * parallel, and reports results and failures.
 */
#ifndef PAWL_CTL_CONNECT_H
#define PAWL_CTL_CONNECT_H

#include "client/ctl/base/ctl.h"
#include "client/ctl/base/results.h"

/* Opens ctl->pawl; with --cluster, its endpoints are all members. Reads the
 * password of --user if it is missing. */
int ctl_open(struct ctl *ctl);
/* Replaces ctl->pawl with a handle whose endpoints are one client URL per
 * member. Members without a client URL are skipped. If the password may not go
 * to one of the URLs, that is an error with needs_login; otherwise the handle
 * has no user, and ctl_query_all() logs in only where it may. */
int ctl_open_members(struct ctl *ctl, const Etcdserverpb__MemberListResponse *r,
                     bool needs_login);
/* Sets ctl->number to the id of the member that the first argument names, by
 * its name or by its id in hex. */
int ctl_find_member(struct ctl *ctl);
/* Returns the options for another handle with the same user and flags.
 * endpoints is borrowed. */
struct pawl_options ctl_pawl_options(const struct ctl *ctl,
                                     const char *endpoints);

/* Sends requests to the only endpoint of p, and stores the results in a. If the
 * function fails and has not set a->error, ctl_query_all() calls
 * ctl_record_error(). */
typedef enum pawl_status ctl_query(const struct ctl *ctl, struct pawl *p,
                                   struct ctl_answer *a);
ctl_query ctl_query_status, ctl_query_health;
ctl_query
    ctl_query_stats; /* the status, and the stats if the server is pawld */
/* Sets a->error and a->symptoms from the last call of p. */
void ctl_record_error(struct ctl_answer *a, const struct pawl *p);
/* If a->status shows no leader, replaces a->error by "no leader; ..." with the
 * errors of that status, and returns true. */
bool ctl_record_if_no_leader(struct ctl_answer *a);
/* Calls query for all endpoints of ctl->pawl at the same time, each in a
 * thread. A pawld rejects the requests unless it is in the cluster of
 * ctl->pawl, if that is known. The names of the endpoints are borrowed from
 * ctl->pawl. */
struct ctl_answers ctl_query_all(const struct ctl *ctl, uint64_t timeout_ms,
                                 ctl_query *query);
void ctl_answers_release(struct ctl_answers *all);
/* Scales a short timeout that has no dedicated flag. ms is its value with the
 * default --dial-timeout; it grows in proportion to a longer dial timeout. */
uint32_t ctl_scaled_ms(const struct ctl *ctl, uint32_t ms);
/* One of the errors in a StatusResponse, which the etcd API provides only as
 * strings. */
struct ctl_status_error {
    enum { CTL_OTHER_ERROR, CTL_NO_LEADER, CTL_NO_SPACE, CTL_OTHER_ALARM } kind;
    uint64_t member; /* the member that has the alarm */
    char alarm[16];
};
struct ctl_status_error ctl_parse_status_error(const char *text);
/* Returns error without "ENDPOINT: " at its start, for printing. */
const char *ctl_without_endpoint(const char *error, const char *endpoint);

/* Explains why no server could serve the last call on p: prints which flag is
 * missing, or which endpoints have no leader. Prints nothing if the error of
 * the call already shows that there is no leader. */
void ctl_explain_failure(const struct ctl *ctl, const struct pawl *p);
/* Prints why the last call failed. */
int ctl_fail(struct ctl *ctl, enum pawl_status status);
/*
 * Calls ctl_fail() unless status is PAWL_OK. With PAWL_OK the result is CTL_OK,
 * or CTL_FAILED if the output could not be written.
 */
int ctl_finish(struct ctl *ctl, enum pawl_status status);
/* Prints the result of the last call and frees it, or prints why it failed. */
int ctl_report(struct ctl *ctl, enum pawl_status status, ctl_describe *describe,
               void *result);
/*
 * As ctl_report(), but after a success it first prints format, if the output
 * format is human-readable.
 */
int ctl_report_with(struct ctl *ctl, enum pawl_status status,
                    ctl_describe *describe, void *result, const char *format,
                    ...) __attribute__((format(printf, 5, 6)));

/* Sends a request to the subcommand's RPC, and prints the response. text is a
 * template, in which {X} stands for field X of the response, or for string
 * field X of the request. */
int ctl_send(struct ctl *ctl, const void *request, const char *text);
/* Runs a subcommand that has no run() function. The arguments of the subcommand
 * become the first fields of its request, which is passed to ctl_send() with
 * the subcommand's text. */
int ctl_run_method(struct ctl *ctl);

/* Returns endpoint i of ctl->pawl for printing, valid until the handle is
 * closed. As etcdctl, it is spelled as it was given, with any "http://". */
const char *ctl_endpoint_name(const struct ctl *ctl, size_t i);

#endif
