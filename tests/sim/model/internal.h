/*
 * internal.h - what the files of the model share.
 */
#ifndef TESTS_SIM_MODEL_INTERNAL_H
#define TESTS_SIM_MODEL_INTERNAL_H

#include "command.pb-c.h"
#include "tests/sim/model/model.h"

/* Each of these functions changes a key at the next revision. */
void model_put(struct model *m, const char *key, uint64_t value, int64_t lease);
void model_delete(struct model *m, struct model_pair *p);

struct model_pair *model_insert(struct model *m, const char *key);
struct model_pair *model_find(const struct model *m, const char *key);

/* Is the key with this lease in a lock queue? `name` gets the lock's name. */
bool model_would_be_lock_key(const char *key, int64_t lease,
                             char name[MODEL_KEY_SIZE]);
/* The reasons to reject a put. */
enum status model_check_put(const struct model *m,
                            const Etcdserverpb__PutRequest *rq);

bool model_is_in(const char *key, const char *from, const char *end);
bool model_begins_with(const char *text, const char *start);
struct slice model_text(const char *s);
void model_take_text(char out[MODEL_KEY_SIZE], ProtobufCBinaryData b);

/* True if a put or delete of the command, in any list of a transaction, names a
 * key from `from` up to end. */
bool model_may_write(const Pawl__Command__V1__Command *c, const char *from,
                     const char *end);

/*
 * Apply a transaction. out->answer gets the model_txn_answer() of its response.
 */
enum status model_txn(struct model *m, const Etcdserverpb__TxnRequest *rq,
                      struct model_outcome *out, size_t *changes);

enum status
model_change_retention(struct model *m,
                       const Pawl__Command__V1__RetentionChange *rq);

#endif
