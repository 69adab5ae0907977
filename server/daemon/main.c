/*
 * main.c - the life of the process pawld, from its flags to its exit. pawld.h
 * lists its parts, and start.h and daemon.h run the member itself.
 */
#include "server/daemon/pawld.h"

#include <errno.h>
#include <inttypes.h>
#include <malloc.h>
#include <signal.h>
#include <string.h>
#include <time.h>

#include "proto/base/portable.h"
#include "proto/datadir/restoremark.h"
#include "server/audit/audit.h"
#include "server/base/files.h"
#include "server/base/lockwait.h"
#include "server/base/logger.h"
#include "server/base/looptimer.h"
#include "server/base/notifier.h"
#include "server/base/version.h"
#include "server/daemon/crash.h"
#include "server/daemon/readahead.h"
#include "server/options/images.h"
#include "server/peers/addresses.h"
#include "server/recovery/claim.h"

/* At most this much of state.db, or a quarter of the memory, is read ahead. It
 * is the largest size that etcd recommends, and etcd reads all of its file. */
#define READAHEAD_BYTES_MAX ((uint64_t)8 << 30)

/*
 * After startup has waited this long for other members, the service manager is
 * told that startup is complete. A script may start those members only after
 * `systemctl start` has returned. Members that are running respond sooner, so
 * most join errors still make that command fail.
 */
#define READY_WHILE_WAITING_MS 3000

/* This timer only wakes the loop, so that start_step() is called. */
static void on_time(void *context)
{
    (void)context;
}

static enum start_status wait_for_members(struct pawld *p)
{
    struct looptimer *timer = looptimer_new(p->base, on_time, nullptr);
    uint64_t since_ms = 0;
    enum start_status status;

    looptimer_repeat(timer, START_STEP_MS);
    while ((status = start_step(p->start)) == START_WAITING) {
        since_ms = since_ms != 0 ? since_ms : clock_ms();
        if (clock_ms() - since_ms >= READY_WHILE_WAITING_MS) {
            notifier_set_ready(p->notifier);
        }
        rpc_loop_flush(p->loop);
        event_base_loop(p->base, EVLOOP_ONCE);
    }
    rpc_loop_flush(p->loop); /* send the responses to other members */
    looptimer_free(timer);
    return status;
}

/* Ends the process if the member cannot start. */
static void start(struct pawld *p)
{
    const struct start_config config = {
        .release = &this_release,
        .options = &p->options,
        .loop = p->loop,
        .members = p->members,
        .incarnation = random_u64() | 1,
        .key = &p->peertls.key,
        .trust = p->peertls.trust,
    };
    enum start_status status;

    p->start = start_new(&config);
    status = wait_for_members(p);
    if (status == START_IDENTIFIED) {
        p->addresses =
            addressfile_new(p->options.member_dir, rpc_loop_dns_cache(p->loop));
        status = wait_for_members(p);
    }
    if (status != START_READY) {
        exit_unstarted(p, status);
    }
    claim_mark(p->options.member_dir);
    claim_end_restore(p->options.data_dir);
}

static void on_hangup(evutil_socket_t number, short what, void *arg)
{
    (void)number;
    (void)what;
    audit_reopen(((struct pawld *)arg)->audit);
}

static void open_audit_log(struct pawld *p)
{
    const char *path = p->options.audit_log;

    if (path == nullptr) {
        return;
    }
    p->audit = audit_new(p->base, path);
    if (p->audit == nullptr) {
        log_die("cannot open the audit log %s: %s", path, strerror(errno));
    }
    audit_set_waiting_max(p->audit, p->bounds.audit);
    p->hangup = evsignal_new(p->base, SIGHUP, on_hangup, p);
    event_add(p->hangup, nullptr);
}

static void begin(struct pawld *p)
{
    const char *ca = p->options.trusted_ca_file;
    struct daemon_config config;

    ports_warn_if_container_is_unreachable(&p->options);
    open_audit_log(p);
    daemon_config_defaults(&config, p->start);
    config.is_exposed = ports_are_exposed(p->options.listen_peer_urls, false);
    config.ports = (struct service_ports){
        .client_tls = p->tls,
        .admits_any_client = (ca == nullptr || ca[0] == '\0') &&
                             ports_are_exposed_to_clients(&p->options, false),
        .has_clear_text = ports_are_exposed_to_clients(&p->options, true),
        .admits_any_peer =
            config.is_exposed && !p->peertls.requires_ca_or_secret,
    };
    p->start->identify.has_peer_credentials = p->peertls.requires_ca_or_secret;
    p->start->identify.serves_any_peer_as_client =
        config.is_exposed ? config.ports.admits_any_client
                          : ca == nullptr || ca[0] == '\0';
    config.audit = p->audit;
    config.on_diverged = exit_on_diverged;
    config.on_state_corrupt = exit_on_state_corrupt;
    p->memory.max = p->options.memory_bytes_max;
    p->daemon = daemon_new(&config, p->start, p->clients);
    startup_server_free(p->startup_server);
    certificates_start_reader(p);
    p->readahead =
        readahead_new(p->base, p->start->dir.state_path,
                      MIN(p->options.ram_bytes / 4, READAHEAD_BYTES_MAX));
    p->holds_clients = splitbrain_is_waiting(&p->daemon->splitbrain);
    rpc_server_set_accepting(p->clients, !p->holds_clients);
    gateway_set_api(p->gateway, p->daemon->api);
    gateway_set_api(p->metrics_gateway, p->daemon->api);
    log_line(LOG_INFO,
             "pawld %s started: member %" PRIx64 " (%s) of cluster %" PRIx64
             ", serves clients on %s and members on %s, data in %s",
             PAWL_VERSION, p->options.member_id, p->options.name,
             p->options.cluster_id, p->options.listen_client_urls,
             p->options.listen_peer_urls, p->options.data_dir);
}

/* The order matters: first the connections, then the parts that they use, then
 * the threads, and last the files. */
static void shut_down(struct pawld *p)
{
    notifier_free(p->notifier);
    lockwait_stop();
    rpc_server_free(p->metrics);
    rpc_server_free(p->members);
    rpc_server_free(p->clients);
    gateway_free(p->gateway);
    gateway_free(p->metrics_gateway);
    daemon_stop(p->daemon, true);
    daemon_free(p->daemon);
    if (p->audit != nullptr) {
        event_free(p->hangup);
        audit_free(p->audit);
    }
    addressfile_free(p->addresses);
    if (p->exit_status == EXIT_REMOVED) {
        start_record_removal(p->start);
    }
    readahead_free(p->readahead);
    start_free(p->start);
    /* This thread may hang, so it ends after the data is written. */
    worker_free(p->tls_reader);
    tls_context_free(p->tls);
    peertls_release(&p->peertls);
    rpc_loop_free(p->loop);
    event_free(p->interrupt);
    event_free(p->terminate);
    event_base_free(p->base);
}

int main(int argc, char **argv)
{
    struct pawld p = {.start_time = time(nullptr)};
    enum options_result parsed;

    crash_install();
    images_exec_tool(argc, argv);
    if (!tls_count_memory()) {
        log_die("cannot track TLS memory usage: a preloaded library has "
                "already used OpenSSL");
    }
    portable_init();
    process_ignore_signals();
    parsed = options_parse(&p.options, argc, argv);
    /* The restore itself reports any other error. */
    if (parsed != OPTIONS_DONE && p.options.is_restore &&
        files_is_no_space(restoremark_write(p.options.data_dir))) {
        log_die(
            "restore: no space or inode is left in %s, not even for the "
            "marker of an unfinished restore. Free some, and run the "
            "restore again; a member that starts there first would be empty",
            p.options.data_dir);
    }
    if (parsed != OPTIONS_RUN) {
        options_release(&p.options);
        return parsed == OPTIONS_DONE ? 0 : 2;
    }
    logger_set_level(p.options.level);
    process_drop_privileges(&p);
    logger_start();
    event_set_log_callback(process_on_libevent_message);
    if (p.options.restore_from != nullptr) {
        return offline_restore(&p.options);
    }
    if (p.options.is_init) {
        return offline_request_init(&p.options);
    }
    log_line(LOG_INFO, "starting pawld %s (etcd API %s)", PAWL_VERSION,
             ETCD_VERSION);
    signal(SIGPIPE, SIG_IGN);
    process_raise_file_limit();
#ifdef __GLIBC__
    /*
     * Large blocks are allocated with mmap(), so they return to the system when
     * they are freed. By default glibc soon keeps such blocks in its heap,
     * which then needs up to twice the memory that --client-memory-bytes
     * counts.
     */
    (void)mallopt(M_MMAP_THRESHOLD, 256 << 10);
#endif
    process_divide_memory(&p);
    process_configure_sqlite();
    p.base = process_new_event_base();
    p.loop = rpc_loop_new(p.base);
    p.notifier = notifier_new();
    ports_listen_to_members(&p);
    ports_listen_to_clients(&p);
    start(&p);
    loop_listen_to_signals(&p);
    begin(&p);
    loop_run(&p);
    shut_down(&p);
    options_release(&p.options);
    if (p.exit_status == EXIT_REMOVED) {
        exit_removed();
    }
    return p.exit_status;
}
