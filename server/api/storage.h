/*
 * storage.h - the state of the calls that work on state.db: compaction,
 * hashes and defragmentation. Main thread.
 */
#ifndef PAWL_API_STORAGE_H
#define PAWL_API_STORAGE_H

#include "server/request/method.h"

/* Initially all zero. Only storage.c uses the fields. */
struct storage_calls {
    LIST_HEAD(, storage_call) list;
    bool has_step; /* one of the calls has a step on the state thread */
};

extern const struct method_table storage_service;

void storage_calls_tick(struct storage_calls *calls);
/* A call whose step is on the state thread is freed when that step is done. */
void storage_calls_stop(struct storage_calls *calls);

#endif
