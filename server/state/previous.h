/*
 * previous.h - cold values that entries replace, for watchers with prev_kv.
 *
 * Catching up is slower than writing, so a watcher that became unsynced for
 * each cold previous value would lag more and more. While a member has a
 * watcher with prev_kv, a Raft entry therefore waits for about 512 KiB of the
 * cold values that it may replace (kv/cache.h). No result depends on this: if a
 * value is still cold afterwards, the watcher becomes unsynced and reads the
 * value later. Main thread.
 */
#ifndef PAWL_PREVIOUS_H
#define PAWL_PREVIOUS_H

#include "server/state/applier.h"

/*
 * Request the cold values of the keys that c may put, or may delete as single
 * keys. kv_is_waiting() is then true if there are such values.
 */
void previous_want(struct kv *kv, const Pawl__Command__V1__Command *c);

/*
 * Also request the cold values of the committed entries that follow an entry
 * which has begun to wait. One wait then serves several entries. Returns the
 * work (task.h).
 */
size_t previous_want_ahead(struct kv *kv, const struct raft_entry *entries,
                           size_t n);

#endif
