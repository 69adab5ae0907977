/*
 * jsoncall.h - etcd's JSON API: an HTTP/1.1 request becomes a gRPC call. The
 * paths are in the table of jsoncall.c. Main thread.
 */
#ifndef PAWL_GATEWAY_JSONCALL_H
#define PAWL_GATEWAY_JSONCALL_H

#include "server/gateway/http_request.h"

struct json_call;

/* Returns true if the path belongs to the API: "/v3/..." or "/v3beta/...". */
bool json_call_has_path(const char *path);
/* Returns a path (after "/v3") that leads to a method such as
 * "/pawl.v1.Lock/Check", or NULL if there is none. For tests. */
const char *json_call_path_of(const char *method);
/* Calls the method of the path, or responds with an error. Sets r->json if the
 * path has a method. */
void json_call_open(struct http_request *r);
/* These functions handle the events of struct rpc_http. */
void json_call_data(struct rpc_call *c, const uint8_t *data, size_t size);
void json_call_end(struct rpc_call *c);
void json_call_close(struct json_call *j);
void json_call_start(struct rpc_call *c);
void json_call_finish(struct rpc_call *c, enum grpc_code code,
                      const char *text);
size_t json_call_translate(struct rpc_call *c, uint8_t *text, size_t size,
                           bool *more);

#endif
