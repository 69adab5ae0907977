/* range.h - a range of keys, as the etcd API encodes it. */
#ifndef PAWL_CLIENT_RANGE_H
#define PAWL_CLIENT_RANGE_H

#include "client/c/pawl.h"

/* A key, and the end of its range. end is empty for a single key. */
struct range {
    struct pawl_bytes key, end;
    /* The memory of a computed end, or NULL. The caller frees it. */
    unsigned char *own;
};

/* Returns false if more than one of end, prefix and from_key is given. *r
 * borrows key and end. */
bool range_init(struct range *r, struct pawl_bytes key, struct pawl_bytes end,
                bool prefix, bool from_key);
#define RANGE_ERROR "only one of end, prefix and from_key can be given"

/* Returns true if a delete would remove all keys without the option for it. */
static inline bool range_lacks_all_keys(struct pawl_bytes key,
                                        const struct pawl_delete_options *o)
{
    return key.size == 0 && (o->prefix || o->from_key) && !o->all_keys;
}
#define ALL_KEYS_ERROR "the key is empty; to delete all keys, set all_keys"

#endif
