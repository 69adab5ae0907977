/*
 * request.h - the requests for which libpawl has no function: those about
 * users, roles, members, guards and maintenance. They are protobuf messages,
 * and get the same login, retries and error messages as the calls of pawl.h.
 *
 * A method is named as in the .proto files, without its package:
 * "Auth/UserAdd". A request is borrowed; NULL is the empty message. response is
 * NULL, or the address of a pointer to the method's response type. On success
 * that pointer gets a message whose header is never NULL, and which the caller
 * frees with pawl_free(). On failure it gets NULL.
 */
#ifndef PAWL_CTL_REQUEST_H
#define PAWL_CTL_REQUEST_H

#include "client/c/call/cause.h"
#include "etcd/rpc.pb-c.h"
#include "pawl.pb-c.h"

/* Sends the request to any endpoint. */
enum pawl_status ctl_call(struct pawl *p, const char *method,
                          const void *request, void *response);
/* Sends the request to one endpoint, and fails immediately if that endpoint
 * refuses connections. */
enum pawl_status ctl_call_endpoint(struct pawl *p, size_t endpoint,
                                   const char *method, const void *request,
                                   void *response);
/* Returns a request whose first fields are these words. The words are borrowed,
 * and end with NULL. The caller frees the request with free(). */
ProtobufCMessage *ctl_request_new(const char *method, char *const *words);

/* ctl_call() with a request that is made as by ctl_request_new(). */
enum pawl_status ctl_call_words(struct pawl *p, const char *method,
                                char *const *words, void *response);
/* Return the cause and the symptoms (see call/cause.h) of the last failed
 * call. */
enum cause ctl_last_cause(const struct pawl *p);
unsigned ctl_last_symptoms(const struct pawl *p);

/* Lists the members, with a linearizable read. */
enum pawl_status ctl_list_members(struct pawl *p,
                                  Etcdserverpb__MemberListResponse **response);
/* Returns PAWL_OK if the first endpoint serves a linearizable read, which needs
 * a leader and a quorum. */
enum pawl_status ctl_check_health(struct pawl *p);

/* These convert between byte string types; nothing is copied. */
static inline struct pawl_bytes ctl_bytes_of(ProtobufCBinaryData b)
{
    return pawl_bytes_of(b.data, b.len);
}

static inline ProtobufCBinaryData ctl_binary_of(struct pawl_bytes b)
{
    return (ProtobufCBinaryData){b.size, (uint8_t *)(uintptr_t)b.data};
}
/* Get and set the id of the cluster that a handle is pinned to; 0: none yet. */
uint64_t ctl_cluster(const struct pawl *p);
void ctl_set_cluster(struct pawl *p, uint64_t cluster_id);

#endif
