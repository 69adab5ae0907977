/*
 * watch.c - the subcommand watch: prints each change, or runs a command for it.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include "client/ctl/base/child.h"
#include "client/ctl/base/connect.h"
#include "client/ctl/subcommands/kv.h"
#include "client/ctl/subcommands/subcommands.h"
#include "proto/base/arena.h"
#include "proto/base/array.h"

/* Linux refuses to run a program if one "NAME=value", with its zero byte, is
 * longer than this. */
#define VARIABLE_BYTES_MAX 131072

/* ---- a command for each event -------------------------------------------- */

/* The environment of one command. setenv() is not used, because it would keep
 * each value in memory until pawlctl exits. */
struct environment {
    struct arena arena;
    /* n variables; the strings are in environ or in the arena. */
    char **variables;
    size_t n;
    FILE *err;
    bool is_too_large; /* a variable is missing because of its size */
};

static void unset(struct environment *env, const char *name)
{
    size_t size = strlen(name);

    for (size_t i = env->n; i-- > 0;) {
        if (strncmp(env->variables[i], name, size) == 0 &&
            env->variables[i][size] == '=') {
            env->variables[i] = env->variables[--env->n];
        }
    }
}

/* A variable is never truncated: if it cannot hold the whole value, it is not
 * set. */
static void set_plain(struct environment *env, const char *name,
                      struct pawl_bytes b)
{
    size_t size_max = VARIABLE_BYTES_MAX - strlen(name) - 2;
    const char *text = b.size > 0 ? b.data : "";

    unset(env, name);
    if (b.size > size_max) {
        env->is_too_large = true;
        fprintf(env->err,
                "pawlctl: watch: %s is not set: its size (%zu bytes) exceeds "
                "the limit of %zu bytes\n",
                name, b.size, size_max);
    } else if (strlen(text) < b.size) {
        fprintf(
            env->err,
            "pawlctl: watch: %s is not set: the value contains a NUL byte\n",
            name);
    } else {
        ARRAY_APPEND(env->variables, env->n,
                     arena_printf(&env->arena, "%s=%s", name, text));
    }
}

static void set_quoted(struct environment *env, const char *name,
                       struct pawl_bytes b)
{
    char *text = nullptr;
    size_t size;
    FILE *out = ctl_memstream(&text, &size);

    ctl_print_quoted(out, b);
    fclose(out);
    set_plain(env, name, pawl_text(text));
    free(text);
}

static void environment_init(struct environment *env, FILE *err,
                             const struct pawl_watch_result *r,
                             const struct pawl_event *e)
{
    char revision[24];

    *env = (struct environment){.err = err};
    arena_init(&env->arena);
    for (char **variable = environ; *variable != nullptr; variable++) {
        ARRAY_APPEND(env->variables, env->n, *variable);
    }
    snprintf(revision, sizeof(revision), "%" PRId64, r->header.revision);
    set_plain(env, "ETCD_WATCH_REVISION", pawl_text(revision));
    set_quoted(env, "ETCD_WATCH_EVENT_TYPE",
               pawl_text(e->deleted ? "DELETE" : "PUT"));
    set_quoted(env, "ETCD_WATCH_KEY", e->kv.key);
    set_quoted(env, "ETCD_WATCH_VALUE", e->kv.value);
    snprintf(revision, sizeof(revision), "%" PRId64, e->kv.mod_revision);
    set_plain(env, "PAWL_REVISION", pawl_text(revision));
    set_plain(env, "PAWL_EVENT", pawl_text(e->deleted ? "delete" : "put"));
    set_plain(env, "PAWL_KEY", e->kv.key);
    set_plain(env, "PAWL_VALUE", e->kv.value);
    ARRAY_APPEND(env->variables, env->n, nullptr);
}

/* The standard input of the command is a file in memory, because writing to a
 * pipe would block if the command does not read it. */
static int run_command(struct ctl *ctl, char **command, char **variables,
                       struct pawl_bytes input)
{
    int fd = memfd_create("value", 0), code = CTL_FAILED;

    if (fd >= 0 &&
        pwrite(fd, input.data, input.size, 0) == (ssize_t)input.size) {
        code = ctl_child_run(ctl, command, variables, fd, false);
    } else {
        ctl_error(ctl, "%s: %s", command[0], strerror(errno));
    }
    if (fd >= 0) {
        close(fd);
    }
    return code;
}

static int run_commands(struct ctl *ctl, const struct pawl_watch_result *r,
                        char **command)
{
    bool is_refused = false;
    int code = CTL_OK;

    for (size_t i = 0; i < r->n_events && code == CTL_OK; i++) {
        struct environment env;

        environment_init(&env, ctl->err, r, &r->events[i]);
        if (!ctl->options.as_etcdctl) {
            code =
                run_command(ctl, command, env.variables, r->events[i].kv.value);
        } else if (!env.is_too_large) {
            code = run_command(ctl, command, env.variables, pawl_text(""));
        } else { /* the command has no other way to get the value */
            is_refused = true;
            code = ctl_error(
                ctl,
                "%s was not run: the change does not fit in its environment",
                command[0]);
        }
        free(env.variables);
        arena_release(&env.arena);
    }
    ctl->has_run_command = code != CTL_OK && !is_refused;
    if (ctl->has_run_command && ctl->options.as_etcdctl) {
        return ctl_error(ctl, "%s exited with %d", command[0], code);
    }
    return code;
}

/* ---- watch --------------------------------------------------------------- */

/* Handles changes until the watch, the command or the output fails. */
static int handle_events(struct ctl *ctl, struct pawl_watch *w, char **command)
{
    int code = CTL_OK;

    while (code == CTL_OK) {
        struct pawl_watch_result *r;
        enum pawl_status status = pawl_watch_next(w, -1, &r);

        if (status != PAWL_OK) {
            char error[PAWL_ERROR_BYTES];

            pawl_watch_error(w, error, sizeof(error));
            ctl_error(ctl, "%s", error);
            return ctl_exit_of(status);
        }
        if (command[0] == nullptr || r->n_events == 0 ||
            ctl->options.as_etcdctl) {
            ctl_print(ctl->out, &ctl->options, ctl_watch_result, r);
            code = fflush(ctl->out) == 0 ? CTL_OK : CTL_FAILED;
        }
        if (command[0] != nullptr && code == CTL_OK) {
            code = run_commands(ctl, r, command);
        }
        pawl_free(r);
    }
    return code;
}

static int prepare_watch(struct ctl *ctl)
{
    const char *key = getenv("ETCDCTL_WATCH_KEY");
    const char *end = getenv("ETCDCTL_WATCH_RANGE_END");

    if (ctl->options.as_etcdctl && ((key != nullptr && key[0] != '\0') ||
                                    (end != nullptr && end[0] != '\0'))) {
        return ctl_usage(
            ctl, ctl->subcommand,
            "ETCDCTL_WATCH_KEY and ETCDCTL_WATCH_RANGE_END are not supported");
    }
    return ctl_check_range(ctl);
}

static int run_watch(struct ctl *ctl)
{
    const struct ctl_options *o = &ctl->options;
    struct pawl_watch_options options = {
        .end = ctl_range_end(ctl),
        .prefix = o->prefix,
        .from_key = o->from_key,
        .revision = o->revision,
        .prev_kv = o->prev_kv,
        .no_puts = o->no_puts,
        .no_deletes = o->no_deletes,
        .progress = o->progress_notify,
    };
    struct pawl_watch *w;
    enum pawl_status status;
    int code;

    status =
        pawl_watch_start(ctl->pawl, pawl_text(ctl->arguments[0]), &options, &w);
    if (status != PAWL_OK) {
        return ctl_fail(ctl, status);
    }
    code = handle_events(ctl, w, ctl->command);
    pawl_watch_stop(w);
    return code;
}

const struct ctl_subcommand ctl_watch_subcommands[] = {
    {"watch", nullptr, "KEY [END] [-- COMMAND ...]",
     "watch keys and print their changes",
     "Prints each change from now on, or starting at revision --rev, until\n"
     "interrupted (Ctrl-C). If a server fails, the watch resumes on another\n"
     "one without missing a change. With END, watches all keys from KEY up\n"
     "to, but not including, END.\n\n"
     "With COMMAND, runs it once per change, sequentially. The change is\n"
     "passed in the environment: PAWL_EVENT (put or delete), PAWL_KEY,\n"
     "PAWL_VALUE and PAWL_REVISION, and ETCD_WATCH_* as etcdctl sets them.\n"
     "If COMMAND fails, pawlctl exits with its exit code. Signals are\n"
     "forwarded as for 'lock'.\n\n"
     "The value is also passed on COMMAND's standard input. Read it from\n"
     "there if it may be about 128 KiB or larger, or contain a NUL byte,\n"
     "because PAWL_VALUE is not set in those cases.\n",
     .min = 1, .max = 2, .expected = CTL_RANGE_EXPECTED, .takes_command = true,
     .prepare = prepare_watch,
     .flags = {CTL_FLAG(prefix), CTL_FLAG(from_key), CTL_FLAG(revision),
               CTL_FLAG(prev_kv), CTL_FLAG(no_puts), CTL_FLAG(no_deletes),
               CTL_FLAG(progress_notify)},
     .run = run_watch},
    {},
};
