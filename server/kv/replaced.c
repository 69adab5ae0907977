/*
 * replaced.c - key-value pairs that were replaced or deleted before state.db
 * had them.
 *
 * They are in an index whose key is the position of the change that replaced
 * the pair.
 */
#include <endian.h>
#include <stdlib.h>
#include <string.h>

#include "server/kv/internal.h"

/* Positions are encoded big-endian, so that the byte order of the index is the
 * order of the changes. */
static void encode_position(uint8_t *to, int64_t mod_revision, uint32_t sub)
{
    uint64_t revision = htobe64((uint64_t)mod_revision);

    sub = htobe32(sub);
    memcpy(to, &revision, sizeof(revision));
    memcpy(to + sizeof(revision), &sub, sizeof(sub));
}

void replaced_keep(struct kv *kv, const struct record *r, int64_t mod_revision,
                   uint32_t sub)
{
    struct replaced *p = mem_alloc(1, sizeof(*p));

    *p = (struct replaced){
        .item = {p->position, sizeof(p->position), .live = true},
        .by_mod_revision = mod_revision,
        .value_size = r->value_size,
        .create_revision = r->create_revision,
        .version = r->version,
        .lease = r->lease,
        .value = r->value,
    };
    encode_position(p->position, mod_revision, sub);
    index_insert(kv->replaced, &p->item);
}

const struct replaced *replaced_find(const struct kv *kv, int64_t mod_revision,
                                     uint32_t sub)
{
    uint8_t position[POSITION_BYTES];

    encode_position(position, mod_revision, sub);
    return (const struct replaced *)index_find(
        kv->replaced, (struct slice){position, sizeof(position)});
}

static void free_pair(void *item)
{
    struct replaced *p = item;

    free(value_block(p->value, p->value_size));
    free(p);
}

void replaced_release(struct kv *kv, size_t n_max)
{
    for (size_t n = 0; kv->releases && n < n_max; n++) {
        struct index_cursor c;
        struct replaced *oldest = (struct replaced *)index_seek(
            kv->replaced, (struct slice){nullptr, 0}, false, &c);

        kv->releases =
            oldest != nullptr && oldest->by_mod_revision <= kv->persisted;
        if (kv->releases) {
            index_remove(kv->replaced, &oldest->item);
            free_pair(&oldest->item);
        }
    }
}

void replaced_free_all(struct kv *kv)
{
    index_free(kv->replaced, free_pair);
}
