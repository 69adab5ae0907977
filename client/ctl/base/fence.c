/*
 * fence.c - see fence.h.
 */
#include "client/ctl/base/fence.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "client/ctl/base/connect.h"
#include "proto/base/base.h"

#define VARIABLE "PAWLCTL_FENCE" /* CLUSTER:TOKEN:KEY */

void ctl_export_fence(struct ctl *ctl, const struct pawl_lock_result *lock)
{
    if (!ctl->options.shared && !ctl->options.leave_daemons) {
        char *text =
            mem_printf("%" PRIx64 ":%" PRId64 ":%s", lock->header.cluster_id,
                       lock->token, (const char *)lock->key.data);

        setenv(VARIABLE, ctl_keep(ctl, text), 1);
    }
}

static int inherit_fence(struct ctl *ctl)
{
    const char *text = getenv(VARIABLE), *cluster, *token;
    int64_t id;
    char *key;

    if (text == nullptr || text[0] == '\0') {
        return CTL_OK;
    }
    key = ctl_keep(ctl, mem_strdup(text));
    cluster = strsep(&key, ":");
    token = strsep(&key, ":");
    if (key == nullptr || !ctl_parse_id(cluster, &id) ||
        !ctl_parse_int(token, 1, INT64_MAX, &ctl->fence.token)) {
        return ctl_usage(ctl, nullptr,
                         VARIABLE " was not set by 'pawlctl lock'; unset it");
    }
    ctl->fence.key = pawl_text(key);
    ctl->fence_cluster_id = (uint64_t)id;
    return CTL_OK;
}

int ctl_prepare_fence(struct ctl *ctl)
{
    const char *key = ctl->options.fence_key;
    int64_t token = ctl->options.fence_token;

    if (ctl->options.fenced == CTL_YES) {
        const char *text = getenv("PAWL_FENCING_TOKEN");

        if (key != nullptr || token != 0) {
            return ctl_usage(
                ctl, ctl->subcommand,
                "--fenced cannot be used with --fence-key or --fence-token");
        }
        key = getenv("PAWL_LOCK_KEY");
        if (key == nullptr || text == nullptr ||
            !ctl_parse_int(text, 1, INT64_MAX, &token)) {
            return ctl_usage(
                ctl, ctl->subcommand,
                "--fenced requires PAWL_LOCK_KEY and PAWL_FENCING_TOKEN, which "
                "are set by 'pawlctl lock NAME -- COMMAND'");
        }
    }
    if ((key != nullptr) != (token != 0)) {
        return ctl_usage(
            ctl, ctl->subcommand,
            "--fence-key and --fence-token must be given together");
    }
    if (key != nullptr) {
        ctl->fence = (struct pawl_fence){.key = pawl_text(key), .token = token};
    } else if (ctl->options.fenced != CTL_NO && !ctl->options.as_etcdctl) {
        return inherit_fence(ctl);
    }
    return CTL_OK;
}

int ctl_confirm_fence(struct ctl *ctl)
{
    const struct pawl_get_options o = {.count_only = true};
    enum pawl_status st;
    bool is_denied;

    if (ctl->fence_cluster_id == 0) {
        return CTL_OK;
    }
    /* Whether the key exists does not matter: the write of a holder that has
     * lost its lock is the very one to fence. */
    st = pawl_get(ctl->pawl, ctl->fence.key, &o, nullptr);
    is_denied =
        st == PAWL_DENIED && ctl_last_cause(ctl->pawl) == CAUSE_PERMISSION;
    if (st != PAWL_OK && !is_denied) {
        return ctl_fail(ctl, st);
    }
    if (is_denied || ctl_cluster(ctl->pawl) != ctl->fence_cluster_id) {
        ctl->fence = (struct pawl_fence){};
        ctl->fence_cluster_id = 0;
    }
    return CTL_OK;
}

const struct pawl_fence *ctl_fence(const struct ctl *ctl)
{
    return ctl->fence.token != 0 ? &ctl->fence : nullptr;
}
