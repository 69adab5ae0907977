/*
 * result.h - the memory of the results that the library returns, and the
 * conversion of the parts that all responses share.
 */
#ifndef PAWL_CLIENT_CALL_RESULT_H
#define PAWL_CLIENT_CALL_RESULT_H

#include "client/c/pawl.h"
#include "etcd/rpc.pb-c.h"
#include "proto/base/base.h"

/* Returns a zeroed result struct with its own arena; pawl_free() frees both. */
void *result_new(size_t size);
/* Zeroed memory from the arena of that result. */
void *result_alloc(void *result, size_t n, size_t size);
/* These two copy their argument into the arena of the result. */
struct pawl_bytes result_bytes(void *result, ProtobufCBinaryData from);
const char *result_text(void *result, const char *s); /* NULL becomes "" */
/* Stores result in *(void **)to, or frees it if to is NULL. */
void result_give(void *result, void *to);

/* Returns the header of a response, or zeros if it has no header. */
struct pawl_header header_of(const ProtobufCMessage *response);
/*
 * Like result_new(), for a struct that begins with a struct pawl_header. It
 * fills that header from the response.
 */
void *result_for(const void *response, size_t size);
/*
 * Like result_for(), for a part of a result, such as one response of a
 * transaction. If *result is NULL, the struct is a new result, and *result gets
 * it.
 */
void *result_part(void **result, const void *response, size_t size);
/* Converts a response to a result that is only its header. */
void *header_convert(const void *response);
/* Converts a response to a result that is a copy of the message. The header of
 * the copy is never NULL. */
void *message_convert(const void *response);
struct pawl_kv kv_from(void *result, const Mvccpb__KeyValue *from);
/* Returns NULL if from is NULL. */
const struct pawl_kv *kv_or_null(void *result, Mvccpb__KeyValue *from);
const struct pawl_kv *kvs_from(void *result, Mvccpb__KeyValue *const *from,
                               size_t n);

/* Returns revision + 1, or INT64_MAX if a faulty server has sent that value. */
int64_t revision_after(int64_t revision);

/* These convert between types of bytes; nothing is copied. */
ProtobufCBinaryData bytes_to(struct pawl_bytes b);
struct slice slice_from(struct pawl_bytes b);

#endif
