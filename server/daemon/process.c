/*
 * process.c - sets up the process: its limits, privileges and signals, and the
 * libraries that it uses.
 */
#include "server/daemon/pawld.h"

#include <inttypes.h>
#include <signal.h>
#include <sqlite3.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/stat.h>

#include "server/backup/restore.h"
#include "server/base/files.h"
#include "server/base/lockwait.h"
#include "server/base/logger.h"
#include "server/base/owner.h"
#include "server/base/sqlitehooks.h"
#include "server/daemon/crash.h"
#include "server/recovery/claim.h"

void process_raise_file_limit(void)
{
    struct rlimit limit;

    if (getrlimit(RLIMIT_NOFILE, &limit) == 0) {
        limit.rlim_cur = limit.rlim_max;
        /* If this call fails, the old limit stays. */
        (void)setrlimit(RLIMIT_NOFILE, &limit);
    }
}

/* In a sticky --data-dir, owner_become() creates "member", after which
 * claim_check_data_dir() would take the directory for a member's. */
static void check_sticky_data_dir(const struct options *o)
{
    struct stat st;
    char *error = stat(o->data_dir, &st) == 0 && (st.st_mode & S_ISVTX) != 0
                      ? claim_check_data_dir(o->data_dir, o->member_dir)
                      : nullptr;

    if (error != nullptr) {
        log_die("%s", error);
    }
}

void process_drop_privileges(struct pawld *p)
{
    const struct options *o = &p->options;

    if (o->restore_from != nullptr) {
        check_sticky_data_dir(o);
        restore_drop_privileges(&p->options);
    } else if (o->is_init) {
        /* With a mistyped path, no member would ever see the request. */
        if (!files_exist(o->data_dir)) {
            log_die("--init: the data directory %s does not exist",
                    o->data_dir);
        }
        check_sticky_data_dir(o);
        owner_become(o->member_dir, nullptr, 0);
    }
    /* Except for sockets, only this user may access the files of pawld. */
    p->socket_mode = 0777 & ~umask(077);
    (void)prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0);
    /*
     * PR_SET_DUMPABLE is used, because some core dump handlers ignore the size
     * limit for core dumps.
     */
    if (!o->dumpable) {
        (void)prctl(PR_SET_DUMPABLE, 0, 0, 0, 0);
    }
}

void process_divide_memory(struct pawld *p)
{
    struct options *o = &p->options;

    o->ram_bytes = ram_bytes("");
    p->bounds = ram_plan(o->ram_bytes, o->memory_bytes_max,
                         o->memory_quota_bytes, o->cache_bytes_max);
    o->memory_bytes_max = p->bounds.clients;
    o->memory_quota_bytes = p->bounds.data;
    log_line(
        LOG_INFO,
        "the machine or cgroup has %" PRIu64 " MiB of memory; limits: %" PRIu64
        " MiB for data (--quota-memory-bytes; up to twice that while "
        "installing a snapshot), %zu MiB for the value cache "
        "(--value-cache-bytes), %zu MiB for clients (--client-memory-bytes)",
        o->ram_bytes >> 20, o->memory_quota_bytes >> 20, p->bounds.cache >> 20,
        o->memory_bytes_max >> 20);
    if (p->bounds.total > o->ram_bytes) {
        log_line(LOG_WARN,
                 "under full load this member may need %" PRIu64
                 " MiB of memory, and risks being OOM-killed; add memory, or "
                 "lower --client-memory-bytes, --value-cache-bytes and "
                 "--quota-memory-bytes",
                 p->bounds.total >> 20);
    }
}

void process_on_libevent_message(int severity, const char *text)
{
    log_line(severity == EVENT_LOG_ERR ? LOG_ERROR : LOG_WARN, "libevent: %s",
             text);
    if (severity == EVENT_LOG_ERR) {
        /* Flush the log, because libevent may abort the process next. */
        logger_flush();
    }
}

struct event_base *process_new_event_base(void)
{
    struct event_config *config = event_config_new();
    struct event_base *base;

    event_config_set_flag(config, EVENT_BASE_FLAG_PRECISE_TIMER);
    base = event_base_new_with_config(config);
    event_config_free(config);
    if (base == nullptr) {
        log_die("cannot create the libevent event loop");
    }
    return base;
}

/*
 * SQLite maps the index of a WAL into memory. If the file system has no block
 * for a changed page, SIGBUS is the only report. The thread is then in SQLite,
 * and holds no lock of the logger or of libc, so it may log.
 */
static void on_bus_error(int number, siginfo_t *info, void *context)
{
    (void)context;
    if (info->si_code != BUS_ADRERR) { /* not caused by a mapped file */
        crash_on_signal(number);
        return;
    }
    /* NOLINTNEXTLINE(bugprone-signal-handler,cert-sig30-c) */
    log_die("cannot access state.db-shm or another mapped file (SIGBUS): no "
            "space left, or the disk has failed; exiting. No acknowledged "
            "write is lost. Free some space or fix the disk, then restart");
}

void process_configure_sqlite(void)
{
    const struct sigaction bus_error = {.sa_sigaction = on_bus_error,
                                        .sa_flags = SA_SIGINFO | SA_NODEFER};

    (void)sqlite3_config(SQLITE_CONFIG_MEMSTATUS, 0); /* only for speed */
    (void)sqlite3_config(SQLITE_CONFIG_MULTITHREAD);
    sqlitehooks_install();
    lockwait_install();
    (void)sigaction(SIGBUS, &bus_error, nullptr); /* cannot fail */
}

/* A preloaded profiler may have installed a handler, which is kept. */
static void ignore_unless_handled(int number)
{
    struct sigaction now;

    if (sigaction(number, nullptr, &now) == 0 && now.sa_handler == SIG_DFL) {
        signal(number, SIG_IGN);
    }
}

void process_ignore_signals(void)
{
    static const int unused[] = {SIGALRM, SIGIO,     SIGPROF, SIGPWR, SIGUSR1,
                                 SIGUSR2, SIGVTALRM, SIGXCPU, SIGXFSZ};

    for (size_t i = 0; i < ARRAY_LENGTH(unused); i++) {
        ignore_unless_handled(unused[i]);
    }
    for (int number = SIGRTMIN; number <= SIGRTMAX; number++) {
        ignore_unless_handled(number);
    }
    /* Later, SIGHUP reopens the audit log, if there is one. */
    signal(SIGHUP, SIG_IGN);
}
