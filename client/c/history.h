/*
 * history.h - the changes of several keys in one request, for pawlctl.
 */
#ifndef PAWL_CLIENT_HISTORY_H
#define PAWL_CLIENT_HISTORY_H

#include "client/c/pawl.h"

struct history_page {
    struct pawl_history_result result; /* `more` is about the first key */
    size_t
        n_next; /* this many further keys are listed with all their changes */
    /* For each change, the index of its key. Like n_next, it comes from the
     * server unchecked. */
    const uint32_t *key_numbers;
};

/* As pawl_history() for keys[0]. The page also has as many of the other n - 1
 * keys as fit within the limit. The caller frees it with pawl_free(). */
enum pawl_status history_read(struct pawl *p, const struct pawl_bytes *keys,
                              size_t n,
                              const struct pawl_history_options *options,
                              struct history_page **result);

#endif
