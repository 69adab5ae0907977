/*
 * lock.c - lock, unlock, lock-check, lock-break, locks, elect. An election is a
 * lock with a value.
 */
#include <inttypes.h>
#include <poll.h>
#include <pwd.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include "client/c/call/thread.h"
#include "client/ctl/base/child.h"
#include "client/ctl/base/connect.h"
#include "client/ctl/base/period.h"
#include "client/ctl/base/supervisor.h"
#include "client/ctl/subcommands/subcommands.h"
#include "proto/base/backup.h"
#include "proto/base/base.h"

#define LOST_TIMEOUT_MS 500
/* The time that a response may take after --timeout has passed. */
#define RESPONSE_MS 1000

/* ---- a thread that prints the holder during a wait ----------------------- */

#define NOTICE_FIRST_MS 1000
#define NOTICE_INTERVAL_MS 60000
/* The timeout of the thread's requests, which bounds how long notice_stop() may
 * take. */
#define NOTICE_CHECK_MS 1000

struct notice {
    const struct ctl *ctl;
    const char *name; /* the name of the lock */
    struct pawl *pawl;
    pthread_t thread;
    int stop; /* an eventfd */
};

/* Prints advice if holder, the oldest key of the lock, is orphaned. */
static void explain_orphan(FILE *err, struct pawl_bytes name,
                           const struct pawl_lock_key *holder)
{
    if (!holder->orphaned) {
        return;
    }
    fprintf(err, "Lock '");
    ctl_print_escaped(err, name);
    fprintf(err,
            "': the holder acquired it before the cluster was recovered, and "
            "may still be running. The lock remains held until lease %" PRIx64
            " expires; if the holder has stopped, release it with 'pawlctl "
            "lock-break'\n",
            (uint64_t)holder->lease);
}

/* Prints why no lock is granted, and returns true, if that is so. */
static bool explain_pause(FILE *err, struct pawl *p)
{
    struct pawl_lease_info *lease;
    bool is_paused = pawl_lease_time_to_live(p, LEASE_RECOVERY_ID, false,
                                             &lease) == PAWL_OK &&
                     lease->granted_ttl_s == LEASE_RECOVERY_TTL_S;

    if (is_paused) {
        fprintf(err,
                "The cluster was recovered, and grants no lock for another "
                "%" PRId64 " s, because an earlier holder may still be "
                "running\n",
                lease->ttl_s + 1);
    }
    pawl_free(lease);
    return is_paused;
}

static void print_holder(const struct notice *n,
                         const struct pawl_check_result *r)
{
    FILE *err = n->ctl->err;

    fputs("Waiting for lock '", err);
    ctl_print_escaped(err, pawl_text(n->name));
    fputs("': held by ", err);
    ctl_print_escaped(err, r->holder);
    fprintf(err, " (token %" PRId64 "%s", r->holder_token,
            r->owner.size > 0 ? ", owner " : "");
    ctl_print_escaped(err, r->owner);
    fprintf(err, "), %" PRId64 " waiting\n", r->waiters);
}

static void print_state(const struct notice *n)
{
    FILE *err = n->ctl->err;
    struct pawl_bytes name = pawl_text(n->name);
    struct pawl_check_result *r;
    struct pawl_queue_result *queue;

    if (pawl_lock_check(n->pawl, name, 0, &r) != PAWL_OK) {
        ctl_say(err, "Waiting for lock '%s': no server is available: %s",
                n->name, pawl_error(n->pawl));
        ctl_explain_failure(n->ctl, n->pawl);
    } else if (r->holder_token != 0) {
        /* During the pause, the oldest key may be that of this waiter. */
        if (!explain_pause(err, n->pawl)) {
            print_holder(n, r);
        }
        if (pawl_lock_inspect(n->pawl, name, 1, &queue) == PAWL_OK &&
            queue->n_keys > 0) {
            explain_orphan(err, name, queue->keys);
        }
        pawl_free(queue);
    } /* else the lock is free, and the waiter gets it now */
    fflush(err);
    pawl_free(r);
}

static void *run_notice(void *context)
{
    struct notice *n = context;
    struct pollfd stop = {.fd = n->stop, .events = POLLIN};

    for (int wait = NOTICE_FIRST_MS; poll(&stop, 1, wait) == 0;
         wait = NOTICE_INTERVAL_MS) {
        print_state(n);
    }
    return nullptr;
}

/* Does nothing with --quiet or --try. */
static void notice_start(struct notice *n)
{
    const struct ctl *ctl = n->ctl;
    struct pawl_options o = ctl_pawl_options(ctl, ctl->options.endpoints);

    if (ctl->options.quiet || ctl->options.try_only) {
        return;
    }
    o.connect_timeout_ms = o.call_timeout_ms =
        ctl_scaled_ms(ctl, NOTICE_CHECK_MS);
    o.endpoints_in_order = false;
    n->stop = eventfd(0, EFD_CLOEXEC);
    if (n->stop < 0) {
        return;
    }
    n->pawl = pawl_open(&o, nullptr);
    if (n->pawl == nullptr || !pawl_start_thread(&n->thread, run_notice, n)) {
        pawl_close(n->pawl); /* keep waiting, without progress messages */
        n->pawl = nullptr;
        close(n->stop);
    }
}

static void notice_stop(struct notice *n)
{
    if (n->pawl == nullptr) {
        return;
    }
    (void)eventfd_write(n->stop, 1);
    pthread_join(n->thread, nullptr);
    pawl_close(n->pawl);
    close(n->stop);
}

/* ---- lock ---------------------------------------------------------------- */

/* For example "ann@host1, pid 7". */
static const char *default_owner(struct ctl *ctl)
{
    const struct passwd *user = getpwuid(geteuid());
    char host[256] = "", uid[16];

    (void)gethostname(host, sizeof(host) - 1); /* a failure leaves it empty */
    /* A static pawlctl finds only the users in /etc/passwd. */
    snprintf(uid, sizeof(uid), "%u", (unsigned)geteuid());
    return ctl_keep(ctl, mem_printf("%s@%s, pid %d",
                                    user != nullptr ? user->pw_name : uid, host,
                                    (int)getpid()));
}

static enum pawl_status request(struct pawl *p, const char *name,
                                const char *value,
                                const struct pawl_lock_options *options,
                                struct pawl_hold **hold)
{
    return value == nullptr
               ? pawl_lock_hold(p, pawl_text(name), options, hold)
               : pawl_election_hold(p, pawl_text(name), pawl_text(value),
                                    options, hold);
}

/* Returns the remaining part of --timeout, but at least 1; or -1 if there is no
 * limit. */
static int64_t wait_left_ms(const struct ctl_options *o, uint64_t start_ms)
{
    int64_t left = o->wait_ms - (int64_t)(clock_ms() - start_ms);

    return o->wait_ms < 0 ? -1 : MAX(left, 1);
}

/*
 * The lock is requested in two calls. The first call does not wait for the
 * holder, so it fails within --command-timeout if no server is reachable. The
 * second call may wait for hours. Both are cancelled when the descriptor `ends`
 * becomes readable.
 */
static enum pawl_status acquire(struct ctl *ctl, const char *name,
                                const char *value, int ends,
                                struct pawl_hold **hold)
{
    const struct ctl_options *o = &ctl->options;
    uint64_t start_ms = clock_ms();
    struct pawl_lock_options options = {
        .ttl_s = o->ttl_s,
        .try_only = true,
        .cancel_fd = &ends,
        .shared = o->shared,
        .permits = o->permits,
        .delay_s = o->delay_s,
    };
    bool waits = !o->try_only && o->wait_ms != 0;
    bool is_rejected;
    uint64_t limit_ms = (uint64_t)o->wait_ms + ctl_scaled_ms(ctl, RESPONSE_MS);
    enum pawl_status st;

    if (value == nullptr) {
        options.owner =
            pawl_text(o->owner != nullptr ? o->owner : default_owner(ctl));
    }
    if (waits && o->wait_ms > 0 && limit_ms < o->command_timeout_ms) {
        pawl_set_call_timeout(ctl->pawl, (uint32_t)limit_ms);
    }
    st = request(ctl->pawl, name, value, &options, hold);
    /* A full or frozen cluster may recover. Any other such rejection fails the
     * second call too. */
    is_rejected = st == PAWL_LIMIT_EXCEEDED || st == PAWL_REJECTED;
    if (is_rejected && waits && !o->quiet) {
        ctl_say(ctl->err, "Waiting for lock '%s': %s", name,
                pawl_error(ctl->pawl));
        fflush(ctl->err);
    }
    if ((st == PAWL_NOT_ACQUIRED || is_rejected) && waits) {
        options.try_only = false;
        options.wait_ms = wait_left_ms(o, start_ms);
        st = request(ctl->pawl, name, value, &options, hold);
    }
    pawl_set_call_timeout(ctl->pawl, (uint32_t)o->command_timeout_ms);
    /* The outcome need not be reported as unknown: a key that is left in the
     * queue is deleted when its lease expires, and nobody renews that lease. */
    return st == PAWL_MAYBE_APPLIED ? PAWL_UNAVAILABLE : st;
}

/*
 * A failed release is printed, but does not change the exit code, because the
 * lock is released anyway when its lease expires. The timeout is short if the
 * lock is lost: then its lease has probably expired, or no server is reachable.
 */
static void release_lock(struct ctl *ctl, struct pawl_hold *hold, bool lost)
{
    enum pawl_status st;

    /* The command is terminated while the lease is still valid, so libpawl may
     * know of no loss. Its release would then skip the lock-delay. The renewals
     * end when pawlctl exits. */
    if (ctl->has_reported_loss && hold->lock->delay_s > 0) {
        return;
    }
    if (lost) {
        pawl_set_call_timeout(ctl->pawl, ctl_scaled_ms(ctl, LOST_TIMEOUT_MS));
    }
    st = pawl_hold_release(ctl->pawl, hold);
    if (st != PAWL_OK && st != PAWL_LOST) {
        ctl_say(ctl->err,
                "Warning: the lock or its lease may remain until the lease "
                "expires: %s",
                pawl_error(ctl->pawl));
    }
}

/* Without a command: hold the lock until a signal arrives. */
static int await_signal(struct ctl *ctl, const struct pawl_hold *hold)
{
    if (ctl->options.as_etcdctl) { /* it prints the key and its value */
        struct pawl_get_result *r;
        enum pawl_status st = pawl_get(ctl->pawl, hold->lock->key, nullptr, &r);
        int code = ctl_report(ctl, st, ctl_get_result, r);

        if (code != CTL_OK) {
            return code;
        }
    } else {
        ctl_print(ctl->out, &ctl->options, ctl_lock_result, hold->lock);
    }
    if (fflush(ctl->out) != 0) {
        return CTL_FAILED; /* the token could not be printed */
    }
    /* The user may have meant a subcommand, as in `pawlctl lock list`. */
    if (!ctl->options.quiet && isatty(fileno(ctl->out))) {
        ctl_say(ctl->err,
                "Holding '%s' until you press Ctrl-C; 'pawlctl locks' lists "
                "all locks",
                ctl->arguments[0]);
    }
    if (ctl_child_hold(hold->keepalive) != 0) {
        return CTL_OK;
    }
    ctl_child_print_loss(ctl, hold, "the lock was lost");
    return CTL_LOST;
}

/* A script starts a background command with SIGINT ignored. etcdctl handles
 * that signal all the same while it waits, so Ctrl-C leaves no lock behind. */
static void accept_sigint_as_etcdctl(const struct ctl *ctl)
{
    if (ctl->options.as_etcdctl && ctl->command[0] == nullptr) {
        signal(SIGINT, SIG_DFL);
    }
}

static bool is_free(struct pawl *p, const char *name)
{
    struct pawl_check_result *r;
    bool has_no_key = pawl_lock_check(p, pawl_text(name), 0, &r) == PAWL_OK &&
                      r->holder_token == 0;

    pawl_free(r);
    return has_no_key;
}

/* During the pause, the error names this client as the holder of a free lock.
 * Another holder is reported, because it may outlast the pause. */
static int report_not_acquired(struct ctl *ctl, const char *name)
{
    const char *error = ctl_keep(ctl, mem_strdup(pawl_error(ctl->pawl)));

    if (!ctl->options.quiet &&
        !(explain_pause(ctl->err, ctl->pawl) && is_free(ctl->pawl, name))) {
        ctl_error(ctl, "%s", error);
    }
    return CTL_NOT_ACQUIRED;
}

/* Acquires the lock; runs the command, or holds the lock until a signal
 * arrives; releases it. value is NULL for a lock, and the candidate's value for
 * an election. */
static int hold_lock(struct ctl *ctl, const char *name, const char *value,
                     char **command)
{
    struct pawl_hold *hold;
    struct notice notice = {.ctl = ctl, .name = name};
    int64_t start_s = clock_wall_ms() / 1000;
    /* Reloading a service on all machines must not terminate its standbys. At
     * a terminal, SIGHUP means that the user has left. */
    bool ignores_sighup = command[0] != nullptr && !ctl_has_terminal();
    enum pawl_status st;
    int code, ends;

    notice_start(&notice);
    /* Signals are blocked before the wait. If a signal killed pawlctl just as
     * it acquired the lock, the lock would remain held until the lease
     * expires. */
    ends = ignores_sighup ? ctl_child_block_as_standby() : ctl_child_block();
    st = acquire(ctl, name, value, ends, &hold);
    close(ends);
    if (ignores_sighup) {
        ctl_child_discard_sighup();
    }
    if (st != PAWL_OK) {
        ctl_child_unblock();
        notice_stop(&notice);
        return st == PAWL_NOT_ACQUIRED ? report_not_acquired(ctl, name)
                                       : ctl_fail(ctl, st);
    }
    notice_stop(&notice);
    if (command[0] == nullptr) {
        code = await_signal(ctl, hold);
    } else if (ctl->options.period_s != 0) {
        code = ctl_period_run_once(ctl, hold, name, start_s, command);
    } else {
        code = ctl_child_run_locked(ctl, hold, command, nullptr);
    }
    ctl->has_run_command = command[0] != nullptr;
    release_lock(ctl, hold, code == CTL_LOST);
    if (command[0] != nullptr) {
        ctl_child_unblock();
    }
    return code;
}

static int prepare_lock(struct ctl *ctl)
{
    bool has_period = ctl->options.period_s != 0;

    if (has_period && ctl->arguments[1] == nullptr) {
        return ctl_usage(ctl, ctl->subcommand, "--once-per requires a COMMAND");
    }
    if (has_period && (ctl->options.shared || ctl->options.permits != 0)) {
        return ctl_usage(
            ctl, ctl->subcommand,
            "--once-per cannot be used with --shared or --permits");
    }
    if (ctl->options.period_s > CTL_PERIOD_MAX_S) {
        return ctl_usage(ctl, ctl->subcommand,
                         "--once-per must be at most 28d, because months "
                         "differ in length; for a monthly cron job, use 1d");
    }
    if (ctl->options.try_only && ctl->options.wait_ms >= 0) {
        return ctl_usage(ctl, ctl->subcommand,
                         "--try cannot be used with --timeout");
    }
    if (ctl->options.shared && ctl->options.permits != 0) {
        return ctl_usage(ctl, ctl->subcommand,
                         "--shared cannot be used with --permits");
    }
    return CTL_OK;
}

static int run_lock(struct ctl *ctl)
{
    /* Under etcdctl, the command cannot consume the input of a shell loop. */
    if (ctl->options.as_etcdctl &&
        freopen("/dev/null", "r", stdin) == nullptr) {
        return ctl_error(ctl, "cannot open /dev/null");
    }
    accept_sigint_as_etcdctl(ctl);
    return hold_lock(ctl, ctl->arguments[0], nullptr, ctl->command);
}

/* ---- unlock, lock-check, lock-break, locks ------------------------------- */

static int parse_token(struct ctl *ctl)
{
    if (ctl->n == 2 &&
        !ctl_parse_int(ctl->arguments[1], 1, INT64_MAX, &ctl->options.token)) {
        return ctl_usage(ctl, ctl->subcommand,
                         "'%s' is not a valid fencing token",
                         ctl->arguments[1]);
    }
    return CTL_OK;
}

static int run_unlock(struct ctl *ctl)
{
    struct pawl_release_result *r;
    enum pawl_status st = pawl_lock_release(
        ctl->pawl, pawl_text(ctl->arguments[0]), ctl->options.token, &r);
    bool was_not_held = st == PAWL_OK && !r->released;
    int code = ctl_report(ctl, st, ctl_release_result, r);

    return was_not_held ? CTL_NOT_FOUND : code;
}

static int run_check(struct ctl *ctl)
{
    const char *name = ctl->arguments[0];
    int64_t token = ctl->options.token;
    struct pawl_queue_result *r;
    enum pawl_status st = pawl_lock_inspect(ctl->pawl, pawl_text(name), 0, &r);

    if (st != PAWL_OK) {
        return ctl_fail(ctl, st);
    }
    ctl_print(ctl->out, &ctl->options, ctl_queue_result,
              ctl_defer(ctl, pawl_free, r));
    if (r->n_keys > 0) {
        explain_orphan(ctl->err, pawl_text(name), r->keys);
    }
    if (r->n_keys == 0) {
        return CTL_NOT_FOUND;
    }
    return token == 0 || ctl_is_holder(r, token) ? CTL_OK : CTL_FENCED;
}

static int prepare_break(struct ctl *ctl)
{
    if (ctl->options.reason == nullptr || ctl->options.reason[0] == '\0') {
        return ctl_usage(ctl, ctl->subcommand,
                         "--reason is required; it is shown to the holder");
    }
    return parse_token(ctl);
}

/*
 * Each holder's lock is broken by its token, so a client that gets the lock
 * meanwhile keeps it. Orphaned waiters are broken too, because they may have
 * become holders in the cluster from before the recovery.
 */
static int run_break(struct ctl *ctl)
{
    const struct ctl_options *o = &ctl->options;
    struct pawl_queue_result *r;
    enum pawl_status st =
        pawl_lock_inspect(ctl->pawl, pawl_text(ctl->arguments[0]), 0, &r);
    int code = CTL_NOT_FOUND;

    for (size_t i = 0; st == PAWL_OK && i < r->n_keys; i++) {
        const struct pawl_lock_key *k = &r->keys[i];

        if (!(k->holds || k->orphaned) ||
            (o->token != 0 && k->token != o->token)) {
            continue;
        }
        st = pawl_lock_break(ctl->pawl, k->key, k->token, o->reason, nullptr);
        if (st == PAWL_OK) {
            ctl_print(ctl->out, o, ctl_broken_result, k);
            code = CTL_OK;
        }
    }
    pawl_free(r);
    if (st != PAWL_OK) {
        return ctl_fail(ctl, st);
    }
    if (code == CTL_NOT_FOUND) {
        ctl_error(ctl, "the lock is not held%s",
                  o->token != 0 ? " with this token" : "");
    }
    return code;
}

static int run_list(struct ctl *ctl)
{
    struct pawl_lock_list_result *r;
    enum pawl_status st = pawl_lock_list(
        ctl->pawl, pawl_text(ctl->n > 0 ? ctl->arguments[0] : ""),
        ctl->options.limit, &r);

    for (size_t i = 0; st == PAWL_OK && i < r->n_locks; i++) {
        explain_orphan(ctl->err, r->locks[i].name, &r->locks[i].holder);
    }
    return ctl_report(ctl, st, ctl_lock_list_result, r);
}

/* ---- elect --------------------------------------------------------------- */

/* If there is no leader, key and value are printed as empty lines, because any
 * word could be mistaken for a value. */
static bool print_leader(void *context, const struct pawl_leader_result *leader)
{
    struct ctl *ctl = context;
    bool exists = leader->kv.create_revision != 0;
    const struct pawl_get_result r = {
        .header = leader->header,
        .kvs = &leader->kv,
        .n_kvs = exists || ctl->options.format != CTL_JSON,
        .count = exists && !ctl->options.as_etcdctl,
    };

    if (!exists) {
        ctl_say(ctl->err, "Election '%s' has no leader", ctl->arguments[0]);
    }
    ctl_print(ctl->out, &ctl->options, ctl_get_result, &r);
    return fflush(ctl->out) == 0;
}

static int listen_to(struct ctl *ctl, const char *name)
{
    struct pawl_observe_options options = {
        .context = ctl, .report_vacancy = !ctl->options.as_etcdctl};
    enum pawl_status st;

    /* This first read fails within --command-timeout if no server is reachable.
     * The observation itself would retry forever. */
    st = pawl_election_leader(ctl->pawl, pawl_text(name), nullptr);
    if (st == PAWL_OK || st == PAWL_NOT_FOUND) {
        int signals = ctl_child_block();

        options.cancel_fd = &signals;
        st = pawl_election_observe(ctl->pawl, pawl_text(name), print_leader,
                                   &options);
        close(signals);
        if (st == PAWL_TIMEOUT) {
            if (!ctl->options.as_etcdctl) {
                ctl_child_unblock(); /* the pending signal kills pawlctl */
            }
            return CTL_OK;
        }
    }
    return st == PAWL_OK ? CTL_FAILED : ctl_fail(ctl, st);
}

static int prepare_elect(struct ctl *ctl)
{
    const struct ctl_options *o = &ctl->options;

    if (o->listen &&
        (o->wait_ms >= 0 || o->try_only || o->ttl_s > 0 || o->delay_s > 0)) {
        return ctl_usage(
            ctl, ctl->subcommand,
            "--listen cannot be used with --timeout, --try, --ttl or --delay");
    }
    if (o->as_etcdctl && !o->listen && ctl->n < 2) {
        return ctl_usage(ctl, ctl->subcommand, "expected a value, or --listen");
    }
    if (!o->listen && o->print_value_only) {
        return ctl_usage(ctl, ctl->subcommand,
                         "--print-value-only requires --listen");
    }
    if (o->listen && ctl->arguments[1] != nullptr) {
        return ctl_usage(ctl, ctl->subcommand,
                         "--listen takes only an election name");
    }
    return prepare_lock(ctl);
}

static int run_elect(struct ctl *ctl)
{
    accept_sigint_as_etcdctl(ctl);
    if (ctl->options.listen) {
        return listen_to(ctl, ctl->arguments[0]);
    }
    return hold_lock(ctl, ctl->arguments[0],
                     ctl->n == 2 ? ctl->arguments[1] : "", ctl->command);
}

const struct ctl_subcommand ctl_lock_subcommands[] = {
    {"lock", nullptr, "NAME [-- COMMAND ...]",
     "acquire a lock, run COMMAND, release it",
     "Without COMMAND, prints the lock's key and fencing token, and holds\n"
     "the lock until interrupted (Ctrl-C).\n\n"
     "With COMMAND, runs it while the lock is held, and exits with its exit\n"
     "code (128 + N if it was killed by signal N). The lock's key and token\n"
     "are passed in the environment as PAWL_LOCK_KEY and\n"
     "PAWL_FENCING_TOKEN. A pawlctl started by COMMAND inherits the endpoint\n"
     "and TLS flags, but not --user and --password.\n\n"
     "That pawlctl's writes of keys are fenced, except under the name\n"
     "etcdctl: they fail once any enclosing lock, even a shared one, has\n"
     "been released or lost. A write to another cluster, or by a user who\n"
     "may not read the lock, needs --fenced=false. A lock with\n"
     "--leave-daemons counts only for a write with --fenced, which also\n"
     "fails if sudo or ssh has dropped the variables.\n\n"
     "The lock is released when COMMAND and all its descendants, including\n"
     "daemons, have exited. SIGINT, SIGTERM and SIGQUIT are forwarded to\n"
     "all of them; SIGHUP, SIGUSR1, SIGUSR2 and SIGWINCH only to\n"
     "COMMAND. With --leave-daemons, the lock is released as soon as\n"
     "COMMAND itself exits. Remaining processes, such as gpg-agent, keep\n"
     "running without the lock if COMMAND succeeded, and are killed\n"
     "otherwise. pawlctl prints a warning in both cases.\n\n"
     "With --once-per, COMMAND is skipped, with a message and exit code 0,\n"
     "if it has already succeeded in the current period. An interrupted run\n"
     "does not count. Periods are counted from 1970 using this machine's\n"
     "clock: in UTC for periods of up to 1h, and in local time for longer\n"
     "ones, up to 28d. The key NAME/succeeded records the last success;\n"
     "delete it to run COMMAND again. PAWL_PERIOD is the start of the\n"
     "period that the run counts for, such as 2031-05-06T00:00:00, with a\n"
     "trailing Z for periods of up to 1h. A period of 7d begins on "
     "Thursday.\n\n"
     "If the lease cannot be renewed, COMMAND receives SIGTERM while the\n"
     "lock is still held. If the lease expires, the lock's key is deleted,\n"
     "or pawlctl is killed, COMMAND and all its descendants receive\n"
     "SIGKILL. pawlctl exits with 8 if the lock was lost.\n\n"
     "While another client holds the lock, pawlctl waits and prints the\n"
     "holder to standard error. If no server can serve the first request\n"
     "within --command-timeout, it exits with 5. Once it is queued, it\n"
     "waits until --timeout expires, even if no server is reachable. It\n"
     "also waits while the cluster is full or frozen.\n\n"
     "With --shared, any number of clients can hold the lock together, and\n"
     "their tokens fence only reads. With --permits N, up to N clients can.\n"
     "Clients acquire the lock in the order of their requests, regardless\n"
     "of mode. PAWL_HOLDER_TOKEN is the token of the oldest holder: all\n"
     "clients with lower tokens have lost the lock.\n\n"
     "With --delay, the lock of a failed holder stays unavailable for that\n"
     "long after --ttl has expired. Releasing the lock, or 'lock-break',\n"
     "frees it immediately.\n\n"
     "With --try, or when --timeout expires, pawlctl exits with 75 if\n"
     "another client holds the lock.\n",
     .min = 1, .max = 1,
     .expected = "a lock name, and an optional command after --",
     .takes_command = true, .has_optional_dashes = true,
     .prepare = prepare_lock,
     .flags = {CTL_FLAG(ttl_s), CTL_FLAG(wait_ms), CTL_FLAG(try_only),
               CTL_FLAG(quiet), CTL_FLAG(owner), CTL_FLAG(shared),
               CTL_FLAG(permits), CTL_FLAG(delay_s), CTL_FLAG(period_s),
               CTL_FLAG(leave_daemons)},
     .run = run_lock},
    {"unlock", nullptr, "KEY TOKEN", "release a lock",
     "KEY and TOKEN are the two lines that 'pawlctl lock' prints. Exits\n"
     "with 3 if this key and token no longer hold a lock.\n",
     .min = 2, .max = 2, .expected = "a lock key and its fencing token",
     .prepare = parse_token, .run = run_unlock},
    {"lock-check", nullptr, "NAME [TOKEN]", "print a lock's holder and waiters",
     "Prints the key and the fencing token of the oldest holder, and its\n"
     "owner if it has one (see 'lock --owner'). If there are other holders\n"
     "or waiters, a table of the whole queue follows; -w table prints only\n"
     "the table. Exits with 3 if the lock is not held, and with 7 if TOKEN\n"
     "does not hold it.\n",
     .min = 1, .max = 2,
     .expected = "a lock name and an optional fencing token",
     .prepare = parse_token, .run = run_check},
    {"lock-break", nullptr, "NAME [TOKEN]", "forcibly release a lock",
     "Removes all current holders of the lock, or only the one with TOKEN.\n"
     "The next waiter acquires the lock immediately. The old holder\n"
     "receives --reason. Its token is rejected immediately, but it may keep\n"
     "working for a moment. Its lease and the other keys of that lease are\n"
     "kept. After a cluster recovery, the holders and waiters from before\n"
     "the recovery are orphaned, and all of them count as holders.\n\n"
     "Exits with 3 if the lock is not held, or not held with TOKEN.\n",
     .min = 1, .max = 2,
     .expected = "a lock name and an optional fencing token",
     .prepare = prepare_break, .flags = {CTL_FLAG(reason)}, .run = run_break},
    {"locks", nullptr, "[PREFIX]", "list locks and elections",
     "Prints a table of the held locks and elections whose names begin with\n"
     "PREFIX and that the user may read. TOKEN and HOLDER refer to the\n"
     "oldest holder. HOLDER shows its owner, its value in an election, or\n"
     "its key.\n",
     .min = 0, .max = 1, .flags = {CTL_FLAG(limit)}, .run = run_list},
    {"elect", nullptr, "NAME [VALUE] [-- COMMAND ...]",
     "win an election, then run COMMAND",
     "Waits until this candidate wins the election NAME, and then runs\n"
     "COMMAND. Without COMMAND, prints the candidate's key and fencing\n"
     "token, and remains the leader until interrupted (Ctrl-C). VALUE, for\n"
     "example an address, is returned to clients that query the leader.\n\n"
     "An election is a lock with a value. The environment, signal handling,\n"
     "exit codes and the behaviour on lease loss are the same as for\n"
     "'pawlctl lock'.\n\n"
     "With --listen, prints the current leader's key and value, and then\n"
     "each new leader or value. While there is no leader, both lines are\n"
     "empty, and a message is printed to standard error. If a server fails,\n"
     "pawlctl fails over to another server.\n",
     .min = 1, .max = 2,
     .expected = "an election name, an optional value, and an optional command "
                 "after --",
     .takes_command = true, .prepare = prepare_elect,
     .flags = {CTL_FLAG(listen), CTL_FLAG(print_value_only), CTL_FLAG(ttl_s),
               CTL_FLAG(wait_ms), CTL_FLAG(try_only), CTL_FLAG(quiet),
               CTL_FLAG(delay_s), CTL_FLAG(leave_daemons)},
     .run = run_elect},
    {},
};
