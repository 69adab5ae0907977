/*
 * fence.c - see fence.h.
 */
#include "client/ctl/base/fence.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "client/ctl/base/connect.h"
#include "proto/base/base.h"

#define VARIABLE "PAWLCTL_FENCE"
#define DAEMON_LOCKS "PAWLCTL_FENCED"

/* Returns the name of the nth variable of a list, from 1. */
static const char *nth_name(struct ctl *ctl, const char *list, size_t n)
{
    return ctl_keep(ctl, mem_printf("%s_%zu", list, n));
}

/* Returns NULL if the variable is unset or empty. */
static const char *value_of(const char *name)
{
    const char *text = getenv(name);

    return text != nullptr && text[0] != '\0' ? text : nullptr;
}

static void add_lock(struct ctl *ctl, const char *list, const char *text)
{
    const char *listed;
    size_t n = 1;

    while ((listed = value_of(nth_name(ctl, list, n))) != nullptr &&
           strcmp(listed, text) != 0) {
        n++;
    }
    setenv(nth_name(ctl, list, n), text, 1);
}

void ctl_export_fence(struct ctl *ctl, const struct pawl_lock_result *lock)
{
    const char *text = ctl_keep(
        ctl, mem_printf("%" PRIx64 ":%" PRId64 ":%s", lock->header.cluster_id,
                        lock->token, (const char *)lock->key.data));

    if (ctl->options.leave_daemons) {
        add_lock(ctl, DAEMON_LOCKS, text);
        return;
    }
    if (value_of(VARIABLE) != nullptr) {
        add_lock(ctl, VARIABLE, value_of(VARIABLE));
    }
    add_lock(ctl, VARIABLE, text);
    if (!ctl->options.shared) { /* a shared lock's token fences only reads */
        setenv(VARIABLE, text, 1);
    }
}

/* Leaves *fence alone if the variable is unset. The cluster's ID is not
 * compared: it is the server that rejects a token of another cluster. */
static int read_variable(struct ctl *ctl, const char *name,
                         struct pawl_fence *fence)
{
    const char *cluster, *token;
    int64_t id;
    char *key;

    if (value_of(name) == nullptr) {
        return CTL_OK;
    }
    key = ctl_keep(ctl, mem_strdup(value_of(name)));
    cluster = strsep(&key, ":");
    token = strsep(&key, ":");
    if (key == nullptr || !ctl_parse_id(cluster, &id) ||
        !ctl_parse_int(token, 1, INT64_MAX, &fence->token)) {
        return ctl_usage(ctl, nullptr,
                         "%s was not set by 'pawlctl lock'; unset it", name);
    }
    fence->key = pawl_text(key);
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
        ctl->needs_enclosing_locks = true;
    }
    if ((key != nullptr) != (token != 0)) {
        return ctl_usage(
            ctl, ctl->subcommand,
            "--fence-key and --fence-token must be given together");
    }
    if (key != nullptr) {
        ctl->fence = (struct pawl_fence){.key = pawl_text(key), .token = token};
    } else if (ctl->options.fenced != CTL_NO && !ctl->options.as_etcdctl) {
        ctl->needs_enclosing_locks = true;
        return read_variable(ctl, VARIABLE, &ctl->fence);
    }
    return CTL_OK;
}

/* The server decides, as it would for a write: an empty transaction with the
 * lock's token succeeds only while that lock is held, in any mode. */
static int check_lock(struct ctl *ctl, const char *name)
{
    const struct pawl_fence sent = ctl->fence;
    struct pawl_fence lock = {};
    int code = read_variable(ctl, name, &lock);
    struct pawl_txn *empty;

    if (code != CTL_OK || lock.token == 0 ||
        (lock.token == sent.token &&
         strcmp(lock.key.data, sent.key.data) == 0)) {
        return code;
    }
    empty = pawl_txn_new();
    ctl->fence = lock; /* for the advice of ctl_fail() */
    code = ctl_finish(ctl, pawl_txn_commit(ctl->pawl, empty, &lock, nullptr));
    if (code != CTL_OK && ctl->options.fenced == CTL_YES) {
        ctl_say(ctl->err,
                "The write also needs the enclosing lock with the key '%s'. To "
                "use only one lock, pass --fence-key and --fence-token.",
                (const char *)lock.key.data);
    }
    ctl->fence = sent;
    pawl_txn_free(empty);
    return code;
}

static int check_list(struct ctl *ctl, const char *list)
{
    int code = CTL_OK;

    for (size_t n = 1;
         code == CTL_OK && value_of(nth_name(ctl, list, n)) != nullptr; n++) {
        code = check_lock(ctl, nth_name(ctl, list, n));
    }
    return code;
}

int ctl_check_other_locks(struct ctl *ctl)
{
    int code;

    if (!ctl->needs_enclosing_locks || ctl->options.dry_run) {
        return CTL_OK;
    }
    code = check_lock(ctl, VARIABLE);
    if (code == CTL_OK && ctl->options.fenced == CTL_YES) {
        code = check_list(ctl, DAEMON_LOCKS);
    }
    return code == CTL_OK ? check_list(ctl, VARIABLE) : code;
}

const struct pawl_fence *ctl_fence(const struct ctl *ctl)
{
    ASSERT(ctl->subcommand->writes_keys);
    return ctl->fence.token != 0 ? &ctl->fence : nullptr;
}
