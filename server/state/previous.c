/*
 * previous.c - requests the cold values that entries replace, for watchers with
 * prev_kv. The row of each command (commandtable.h) names these values.
 */
#include "server/state/previous.h"

#include "proto/base/bytes.h"
#include "server/base/task.h"
#include "server/kv/cache.h"
#include "server/state/commandtable.h"

/*
 * The look-ahead limit: how many bytes of later entries are inspected. An old
 * value is about as long as the new one in the entry, so this is the limit of
 * kv_want_previous().
 */
#define AHEAD_BYTES ((size_t)512 << 10)

void previous_want(struct kv *kv, const command *c)
{
    const struct command_kind *kind;

    if (c == nullptr || !kv_has_previous_watchers(kv)) {
        return;
    }
    kind = command_kind_of(c);
    if (kind->want_previous != nullptr) {
        kind->want_previous(kv, c);
    }
}

size_t previous_want_ahead(struct kv *kv, const struct raft_entry *entries,
                           size_t n)
{
    struct arena arena;
    size_t bytes = 0, i;

    if (!kv_has_previous_watchers(kv)) {
        return 0;
    }
    arena_init(&arena);
    for (i = 0; i < n && i < BATCH_PAIRS_MAX; i++) {
        const struct raft_entry *e = &entries[i];

        if (e->size > AHEAD_BYTES - bytes) {
            break;
        }
        bytes += e->size;
        if (e->type == RAFT_ENTRY_COMMAND) {
            previous_want(kv, pawl__command__v1__command__unpack(
                                  &arena.allocator, e->size, e->data));
            arena_reset(&arena);
        }
    }
    arena_release(&arena);
    return i + bytes / WORK_UNIT_BYTES;
}
