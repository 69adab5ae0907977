/*
 * test_receiver.c - a member that is sent chunks of a snapshot: good ones, bad
 * ones, and a stream that breaks. And copies of its own state that fail.
 */
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <sqlite3.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "raft/base.h"
#include "server/node/internal.h"
#include "server/snapshot/file.h"
#include "server/snapshot/internal.h"
#include "server/snapshot/snapshot.h"
#include "server/state/changeset.h"
#include "tests/raft/append.h"
#include "tests/server/faulty_vfs.h"
#include "tests/server/fixture/state_machine.h"
#include "tests/suite.h"

#define CLUSTER 77
#define SENDER 1
#define RECEIVER 2
#define CHUNK ((size_t)64 << 10)

static struct event_base *base;
static struct event *tick;
static struct rpc_loop *loop;
static struct peers *peers;
static struct node *node;
static struct applier *applier;
static struct statedb *statedb;
static struct statethread *statethread;
static struct snapshots *snapshots;
static struct rpc_server *server;
static struct rpc_channel *channel;
static struct state_machine m; /* the sender's */
static char data_dir[300], copy_path[340], error[512];
static struct snapshot_header header;
static uint8_t *bytes; /* of the copy */

/* What the receiver said. */
static struct rpc_call *call;
static bool answered, installed, closed;
static uint64_t offset;
static enum grpc_code code;

/* ---- the disk ------------------------------------------------------------ */

/* Room that it has for what is received, beside what must stay free. */
static uint64_t disk_bytes;
/* The free space ends when the copy for other members is begun. */
static bool copies_meet_the_end;

static uint64_t received_bytes(void)
{
    char *path = mem_printf("%s/snapshot/incoming.db", data_dir);
    struct stat st;
    uint64_t size = stat(path, &st) == 0 ? (uint64_t)st.st_size : 0;

    free(path);
    return size;
}

/* What is copied for others cannot be opened again to be read. */
static bool out_of_files;
static atomic_uint n_not_opened;

/* The parameters' names in libc's headers are reserved to it. */
/* NOLINTBEGIN(readability-inconsistent-declaration-parameter-name) */

int open64(const char *path, int flags, ...) /* SQLite's */
{
    va_list ap;
    int mode;

    va_start(ap, flags);
    mode = (flags & O_CREAT) != 0 ? va_arg(ap, int) : 0;
    va_end(ap);
    if (out_of_files && strstr(path, "/outgoing.db") != NULL &&
        (flags & O_ACCMODE) == O_RDONLY) {
        n_not_opened++;
        errno = EMFILE;
        return -1;
    }
    return (int)syscall(SYS_openat, AT_FDCWD, path, flags, mode);
}

int statvfs(const char *path, struct statvfs *out)
{
    uint64_t all = ((uint64_t)64 << 20) + disk_bytes;

    *out = (struct statvfs){.f_frsize = 1, .f_bavail = all - received_bytes()};
    if (copies_meet_the_end && strstr(path, "/outgoing.db") != NULL) {
        out->f_bavail = 1 << 20;
    }
    return 0;
}

/* NOLINTEND(readability-inconsistent-declaration-parameter-name) */

/* ---- the receiver's world ------------------------------------------------ */

static uint64_t now_ms(void *context)
{
    (void)context;
    return clock_ms();
}

/* A disk that has all at once; the next turn tells. */
static uint64_t batch;

static void log_append(void *context, const struct raft_ready *rd)
{
    (void)context;
    batch = rd->batch;
}

static void log_compact(void *context, raft_index index,
                        const struct raft_configuration *configuration)
{
    (void)context;
    (void)index;
    (void)configuration;
}

static void send_nothing(void *context, const struct raft_message *messages,
                         size_t n)
{
    (void)context;
    (void)messages;
    (void)n;
}

static void state_write(void *context, struct changeset *c)
{
    (void)context;
    statethread_write(statethread, c);
}

static void members(void *context, const struct member *list, size_t n)
{
    (void)context;
    peers_set_members(peers, list, n);
}

static void persisted(void *context, raft_index index)
{
    (void)context;
    node_persisted(node, index);
}

/* Only so that a turn ends; the node's time stands still: no elections. */
static void on_tick(evutil_socket_t fd, short what, void *arg)
{
    (void)fd;
    (void)what;
    (void)arg;
}

static void turn(void)
{
    if (batch != 0) {
        node_stable(node, batch);
        batch = 0;
    }
    node_round(node);
    rpc_loop_flush(loop);
    event_base_loop(base, EVLOOP_ONCE);
}

static void start_ticking(void)
{
    struct timeval tv = {.tv_usec = 5000};

    tick = event_new(base, -1, EV_PERSIST, on_tick, NULL);
    event_add(tick, &tv);
}

static uint8_t *founding_entry(struct raft_entry *e)
{
    struct raft_server servers[] = {{1, RAFT_VOTER}, {2, RAFT_VOTER}};
    char url[] = "http://127.0.0.1:1", *urls = url, name[] = "";
    struct member list[] = {
        {.id = 1, .name = name, .peer_urls = &urls, .n_peer_urls = 1},
        {.id = 2, .name = name, .peer_urls = &urls, .n_peer_urls = 1},
    };
    struct raft_configuration c = {.servers = servers, .n_servers = 2};
    uint8_t *data;

    *e = (struct raft_entry){.index = 1, .term = 1, .type = RAFT_ENTRY_CONFIG};
    c.extra = members_encode(list, 2, NULL, &c.extra_size);
    data = raft_configuration_encode(&c, &e->size);
    e->data = data;
    free(c.extra);
    return data;
}

static void drop_forward(void *context, raft_id to,
                         const Pawl__Peer__V1__Forward *item)
{
    (void)context;
    (void)to;
    (void)item;
}

static void build_node(const struct raft_entry *founding)
{
    struct node_config config;
    struct node_env env = {
        .now_ms = now_ms,
        .log_append = log_append,
        .log_compact = log_compact,
        .send = send_nothing,
        .forward = drop_forward,
        .state_write = state_write,
        .members = members,
    };
    struct raft_start start = {.hard_state = {.term = 1, .commit = 1},
                               .entries = founding,
                               .n_entries = 1};

    node_config_defaults(&config);
    config.id = RECEIVER;
    config.incarnation = 9;
    node = node_new(&config, &env, &start, applier);
    peers_set_node(peers, node);
    while (applier_index(applier) < 1) {
        turn();
    }
}

/* The sender's state: the founding entry, and some keys. */
static void make_copy(const struct raft_entry *founding)
{
    char source[340], value[2000];
    struct statedb *db;
    struct statedb_copy *c;
    struct changeset *changes;
    bool done = false;
    FILE *f;

    snprintf(source, sizeof(source), "%s/source.db", data_dir);
    snprintf(copy_path, sizeof(copy_path), "%s/copy.db", data_dir);
    state_machine_entry(&m, RAFT_ENTRY_CONFIG, founding->data, founding->size);
    memset(value, 'x', sizeof(value) - 1);
    value[sizeof(value) - 1] = '\0';
    for (int i = 0; i < 200; i++) {
        char key[16];

        snprintf(key, sizeof(key), "k%d", i);
        state_machine_put(&m, key, value, 0);
    }
    ck_assert_int_eq(
        statedb_open(source, NULL, CLUSTER, SENDER, &db, error, sizeof(error)),
        STATEDB_OK);
    changes = applier_take_changes(m.applier);
    ck_assert_int_eq(statedb_write(db, &changes, 1), STATEDB_OK);
    changeset_free(changes);
    c = statedb_copy_begin(db, copy_path, error, sizeof(error));
    while (!done) {
        ck_assert(statedb_copy_step(c, 100, &done, error, sizeof(error)));
    }
    statedb_copy_end(c);
    statedb_close(db);
    ck_assert(snapshot_describe(copy_path, &header, error, sizeof(error)));
    bytes = mem_alloc(header.size, 1);
    f = fopen(copy_path, "re");
    ck_assert_uint_eq(fread(bytes, 1, header.size, f), header.size);
    ck_assert_int_eq(fclose(f), 0);
}

static unsigned n_unsound;

static void on_state_damaged(void *context, const char *why)
{
    (void)context;
    (void)why;
    n_unsound++;
}

static struct snapshots *new_snapshots(void)
{
    struct snapshots_config config = {.data_dir = data_dir,
                                      .cluster_id = CLUSTER,
                                      .self = RECEIVER,
                                      .bytes_per_second = 1 << 20,
                                      .on_state_damaged = on_state_damaged};
    struct snapshots_parts parts = {loop, peers, node, statedb, statethread};

    return snapshots_new(&config, &parts);
}

static void serve(void)
{
    struct rpc_limits limits;
    struct rpc_channel_config cc = {.connect_timeout_ms = 2000};
    char address[32];
    int port;

    rpc_limits_defaults(&limits);
    server = rpc_server_new(loop, &limits);
    snapshots = new_snapshots();
    snapshots_serve(snapshots, server);
    ck_assert_int_eq(rpc_server_listen(server, "127.0.0.1:0", &port), 0);
    snprintf(address, sizeof(address), "127.0.0.1:%d", port);
    cc.address = address;
    rpc_limits_defaults(&cc.limits);
    channel = rpc_channel_new(loop, &cc);
}

static void setup(void)
{
    struct peers_config pc = {.cluster_id = CLUSTER, .self = RECEIVER};
    struct raft_entry founding;
    uint8_t *data = founding_entry(&founding);
    char state[340];

    snprintf(data_dir, sizeof(data_dir), "%s", suite_directory());
    snprintf(state, sizeof(state), "%s/state.db", data_dir);
    state_machine_init(&m, NULL, NULL);
    m.term = 1;
    base = event_base_new();
    start_ticking();
    loop = rpc_loop_new(base);
    peers = peers_new(loop, &pc);
    faulty_vfs_install();
    ck_assert_int_eq(statedb_open(state, FAULTY_VFS, CLUSTER, RECEIVER,
                                  &statedb, error, sizeof(error)),
                     STATEDB_OK);
    applier = applier_new();
    statethread = statethread_new(base, statedb, persisted, NULL);
    build_node(&founding);
    make_copy(&founding);
    raft_mem_free(data);
    disk_bytes = 10 * header.size;
    serve();
}

static void teardown(void)
{
    char command[400];

    rpc_channel_free(channel);
    rpc_server_free(server);
    snapshots_stop(snapshots);
    statethread_free(statethread);
    snapshots_free(snapshots);
    node_free(node);
    peers_free(peers);
    rpc_loop_free(loop);
    applier_free(applier);
    statedb_close(statedb);
    event_free(tick);
    event_base_free(base);
    state_machine_release(&m);
    snapshot_header_release(&header);
    free(bytes);
    snprintf(command, sizeof(command), "rm -r '%s/snapshot'", data_dir);
    ck_assert_int_eq(system(command), 0);
}

/* ---- the sender ---------------------------------------------------------- */

static void on_ack(struct rpc_call *c, const ProtobufCMessage *message)
{
    const Pawl__Peer__V1__SnapshotAck *ack =
        (const Pawl__Peer__V1__SnapshotAck *)message;

    (void)c;
    answered = true;
    installed = installed || ack->installed;
    offset = ack->offset;
}

static void on_close(struct rpc_call *c, enum grpc_code how, const char *text,
                     bool maybe_processed)
{
    (void)text;
    (void)maybe_processed;
    if (c != call) {
        return; /* an earlier one */
    }
    closed = true;
    code = how;
    call = NULL;
}

static const struct rpc_call_events events = {on_ack, on_close};

static void send_header(void)
{
    Pawl__Peer__V1__SnapshotChunk first = PAWL__PEER__V1__SNAPSHOT_CHUNK__INIT;
    Pawl__Peer__V1__Hello hello = PAWL__PEER__V1__HELLO__INIT;
    Pawl__Peer__V1__SnapshotHeader h;

    answered = installed = closed = false;
    code = GRPC_OK; /* not that of an earlier call */
    hello.cluster = CLUSTER;
    hello.from = SENDER;
    hello.to = RECEIVER;
    hello.version = 1;
    snapshot_header_encode(&header, &h);
    first.hello = &hello;
    first.header = &h;
    call = rpc_call_start(channel, "/pawl.peer.v1.Peer/Snapshot",
                          &pawl__peer__v1__snapshot_ack__descriptor, NULL, 0,
                          10000, &events, NULL);
    rpc_call_send(call, &first.base);
    while (!answered && !closed) {
        turn();
    }
}

static void send_chunk(uint64_t at, size_t size, uint64_t checksum)
{
    Pawl__Peer__V1__SnapshotChunk c = PAWL__PEER__V1__SNAPSHOT_CHUNK__INIT;

    c.offset = at;
    c.data.data = bytes + at;
    c.data.len = size;
    c.checksum = checksum;
    rpc_call_send(call, &c.base);
}

static void send_good(uint64_t at)
{
    size_t size = header.size - at < CHUNK ? header.size - at : CHUNK;

    send_chunk(at, size, snapshot_checksum(at, bytes + at, size));
}

static void send_rest(void)
{
    for (uint64_t at = offset; at < header.size && call != NULL; at += CHUNK) {
        send_good(at);
    }
    while (!closed) {
        turn();
    }
}

static void expect_old_state(void)
{
    struct kv_change pair;

    ck_assert(!installed);
    ck_assert_uint_eq(applier_index(applier), 1);
    ck_assert(!kv_get(applier_kv(applier), text_slice("k0"), &pair));
}

/* ---- tests --------------------------------------------------------------- */

TEST(D5_complete_snapshot_is_installed_and_a_second_one_is_stale)
{
    struct raft *r = node_raft(node);
    struct kv_change pair;

    send_header();
    ck_assert_uint_eq(offset, 0);
    send_rest();
    ck_assert_int_eq(code, GRPC_OK);
    ck_assert(installed);
    ck_assert_uint_eq(applier_digest(applier), applier_digest(m.applier));
    ck_assert_uint_eq(raft_last_applied(r), header.index);
    ck_assert_uint_eq(raft_first_index(r), header.index + 1);
    ck_assert(kv_get(applier_kv(applier), text_slice("k0"), &pair));
    send_header(); /* a duplicate: acknowledged at once, without changes */
    ck_assert(installed);
    while (!closed) {
        turn();
    }
    ck_assert_int_eq(code, GRPC_OK);
}

static void send_bad(int kind)
{
    uint64_t good = snapshot_checksum(0, bytes, CHUNK);

    switch (kind) {
    case 0: /* damaged on the way */
        send_chunk(0, CHUNK, good ^ 1);
        break;
    case 1: /* a hole */
        send_good(CHUNK);
        break;
    case 2: /* twice the same */
        send_good(0);
        send_good(0);
        break;
    case 3: /* nothing */
        send_chunk(0, 0, snapshot_checksum(0, bytes, 0));
        break;
    default: /* another chunk's bytes under this offset */
        send_chunk(0, CHUNK, snapshot_checksum(CHUNK, bytes, CHUNK));
        break;
    }
}

TEST(D5_a_bad_chunk_ends_the_stream_and_leaves_the_state, .runs = 5)
{
    send_header();
    send_bad(_i);
    while (!closed) {
        turn();
    }
    ck_assert_int_eq(code, GRPC_DATA_LOSS);
    expect_old_state();
    do { /* the next stream comes through once the last one is put away */
        send_header();
    } while (closed);
    send_rest();
    ck_assert(installed);
    ck_assert_uint_eq(applier_digest(applier), applier_digest(m.applier));
}

/* Every chunk's checksum is right, but the whole is not what was announced. */
TEST(requests_are_refused_only_while_a_snapshot_is_received)
{
    ck_assert(!node_cannot_apply(node));
    send_header();
    ck_assert(node_cannot_apply(node));
    send_bad(0);
    while (!closed) {
        turn();
    }
    ck_assert(!node_cannot_apply(node));
}

TEST(D5_snapshot_that_differs_from_its_header_is_removed)
{
    bytes[header.size / 2] ^= 1;
    send_header();
    send_rest();
    ck_assert_int_eq(code, GRPC_DATA_LOSS);
    expect_old_state();
    bytes[header.size / 2] ^= 1;
    do {
        send_header();
    } while (closed);
    ck_assert_uint_eq(offset, 0); /* begins at 0 */
    send_rest();
    ck_assert(installed);
}

TEST(D8_broken_stream_is_replaced_by_the_next)
{
    send_header();
    send_good(0);
    rpc_loop_flush(loop);
    rpc_call_cancel(call);
    do {
        send_header();
    } while (closed);
    send_rest();
    ck_assert(installed);
    ck_assert_uint_eq(applier_digest(applier), applier_digest(m.applier));
}

/* ---- put in place at a bad moment ---------------------------------------- */

/* All is there and sound, and it is the state thread's turn. */
static void wait_for_install(void)
{
    send_header();
    for (uint64_t at = 0; at < header.size; at += CHUNK) {
        send_good(at);
    }
    while (!node->restoring) {
        turn();
    }
}

/* The state thread waits with changes for a full disk; there is space again,
 * and the process is told to stop before it has tried. */
TEST(F7_D6_shutdown_is_clean_while_a_snapshot_waits_for_a_full_disk)
{
    ck_assert(applier_has_changes(applier));
    fault = (struct fault){
        .kinds = FAULT_WRITE, .code = SQLITE_FULL, .always = true};
    node_flush_state(node);
    wait_for_install();
    while (fault.failed == 0) {
        turn();
    }
    fault = (struct fault){.after = -1};
    /* The rest is teardown(). */
}

static pthread_mutex_t gate = PTHREAD_MUTEX_INITIALIZER;

static void pass_gate(void *context, struct statedb *db)
{
    (void)context;
    (void)db;
    pthread_mutex_lock(&gate);
    pthread_mutex_unlock(&gate);
}

static void scrub(void *context, struct statedb *db)
{
    (void)context;
    (void)statedb_scrub(db, 10);
}

static void ignore(void *context)
{
    (void)context;
}

/* With a reason that an operator can read, not by touching what is closed. */
TEST(D4_an_install_that_fails_half_way_ends_the_process_at_once,
     .exit_status = 1)
{
    char *path = mem_printf("%s/snapshot/incoming.db", data_dir);

    pthread_mutex_lock(&gate);
    statethread_call(statethread, pass_gate, ignore, NULL);
    wait_for_install();
    statethread_call(statethread, scrub, ignore, NULL);
    ck_assert_int_eq(unlink(path), 0);
    free(path);
    pthread_mutex_unlock(&gate);
    while (node->restoring) {
        turn();
    }
}

/* ---- a disk with room for one -------------------------------------------- */

/* The same copy again, or another. Else one broken stream, and
 * this member never gets its state. */
TEST(D8_partly_received_snapshot_uses_no_space_of_the_next, .runs = 2)
{
    disk_bytes = header.size + CHUNK;

    send_header();
    for (uint64_t at = 0; at < header.size - CHUNK; at += CHUNK) {
        send_good(at);
    }
    while (offset < header.size / 2) {
        turn();
    }
    rpc_call_cancel(call);
    ck_assert(closed);
    header.hash[0] ^= (uint8_t)_i;
    do { /* the next one is taken once the last one is put away */
        send_header();
    } while (closed);
    ck_assert_uint_eq(offset, 0);
}

TEST(F7_snapshot_without_space_is_rejected)
{
    disk_bytes = header.size - 1;
    ck_assert(!snapshots_lack_room(snapshots));
    send_header();
    ck_assert(closed);
    ck_assert(snapshots_lack_room(snapshots));
    ck_assert_int_eq(code, GRPC_UNAVAILABLE);
}

/* The leader's log reaches back to ours: entries up to that of the snapshot. */
static void come_by_the_log(void)
{
    size_t n = (size_t)header.index - 1;
    struct raft_entry *entries = mem_alloc(n, sizeof(*entries));
    struct raft_message message = {.type = RAFT_APPEND_ENTRIES,
                                   .from = SENDER,
                                   .to = RECEIVER,
                                   .term = 1,
                                   .log_index = 1,
                                   .log_term = 1,
                                   .commit = header.index,
                                   .n_entries = n,
                                   .entries = entries};

    for (size_t i = 0; i < n; i++) {
        entries[i] = (struct raft_entry){
            .index = i + 2, .term = 1, .type = RAFT_ENTRY_NOOP};
    }
    ck_assert_int_eq(node_step(node, append_seal(node_raft(node), &message)),
                     RAFT_OK);
    free(entries);
}

TEST(F7_partly_received_snapshot_is_removed_when_obsolete)
{
    send_header();
    send_good(0);
    while (offset < CHUNK) {
        turn();
    }
    rpc_call_cancel(call);
    for (int i = 0; i < 20; i++) {
        turn();
    }
    ck_assert_uint_eq(received_bytes(), CHUNK);
    come_by_the_log();
    while (received_bytes() > 0) {
        turn();
    }
}

/* A disconnected member may keep it for days. */
TEST(partly_received_snapshot_is_checked_rarely)
{
    send_header();
    send_good(0);
    while (offset < CHUNK) {
        turn();
    }
    rpc_call_cancel(call);
    while (snapshots->partial_index == 0) {
        turn();
    }
    ck_assert(!snapshots->timer_runs); /* but for a look each second */
}

TEST(F7_snapshot_of_an_earlier_process_is_removed_when_obsolete)
{
    char *path = mem_printf("%s/snapshot/incoming.db", data_dir);
    int fd =
        snapshot_receive_open(path, &header, 0, &offset, error, sizeof(error));
    struct snapshots *later;

    ck_assert_int_ge(fd, 0);
    ck_assert(snapshot_receive_write(fd, 0, bytes, CHUNK, true, error,
                                     sizeof(error)));
    close(fd);
    free(path);
    later = new_snapshots();
    come_by_the_log();
    while (received_bytes() > 0) {
        turn();
    }
    snapshots_stop(later);
    snapshots_free(later);
}

/* The log needs it more, and what it has in reserve is soon used up. */
TEST(F7_received_snapshot_leaves_free_space)
{
    send_header();
    send_good(0);
    while (offset < CHUNK) {
        turn();
    }
    disk_bytes = 2 * CHUNK - 1;
    send_good(CHUNK);
    while (!closed) {
        turn();
    }
    ck_assert_int_eq(code, GRPC_UNAVAILABLE);
    while (received_bytes() > 0) {
        turn();
    }
}

/* ---- its own state for others ---------------------------------------------
 */

/* Else a leader without a free descriptor sets a sound state.db aside. */
TEST(F2_unreadable_copy_does_not_count_as_damage)
{
    char outgoing[340];

    snprintf(outgoing, sizeof(outgoing), "%s/snapshot/outgoing.db", data_dir);
    out_of_files = true;
    while (n_not_opened < 2 || access(outgoing, F_OK) == 0) {
        snapshots_send_requested(snapshots, SENDER, 1);
        turn();
    }
    ck_assert_uint_eq(n_unsound, 0);
}

/* A receiver checks neither the pages nor the old values again. */
TEST(F2_copy_of_a_damaged_file_is_reported_and_not_sent)
{
    char *path = mem_printf("%s/state.db", data_dir);
    struct snapshots_figures f = {0};
    sqlite3 *db;

    send_header();
    send_rest();
    ck_assert(installed);
    ck_assert_int_eq(sqlite3_open(path, &db), SQLITE_OK);
    ck_assert_int_eq(sqlite3_exec(db, "DELETE FROM value_parts WHERE id = 1",
                                  NULL, NULL, NULL),
                     SQLITE_OK);
    ck_assert_int_eq(sqlite3_changes(db), 1);
    ck_assert_int_eq(sqlite3_close(db), SQLITE_OK);
    while (n_unsound == 0 && f.copies == 0) {
        snapshots_send_requested(snapshots, SENDER, 1);
        turn();
        snapshots_get_figures(snapshots, &f);
    }
    ck_assert_uint_eq(f.copies, 0);
    free(path);
}

static struct copy *acquire_copy(raft_index from, enum copy_use use)
{
    struct copy *c;
    bool failed = false;

    snapshots_wake(snapshots);
    wait_until((c = snapshot_copy_acquire(snapshots, from, use, &failed)) !=
                   NULL,
               turn());
    return c;
}

/* The user of the first copy stands for a backup whose client is slow. */
TEST(copy_that_is_still_sent_does_not_delay_a_newer_one)
{
    struct copy *old, *newer;
    uint8_t *before, *after;
    size_t size;

    node_flush_state(node);
    old = acquire_copy(1, COPY_FOR_BACKUPS);
    size = old->header.size;
    before = mem_alloc(size, 1);
    after = mem_alloc(size, 1);
    ck_assert_int_eq(snapshot_read(old->fd, 0, before, size), (ssize_t)size);
    send_header(); /* so that there is a newer state */
    send_rest();
    newer = acquire_copy(header.index, COPY_FOR_BACKUPS);
    ck_assert_uint_eq(newer->header.index, header.index);
    ck_assert_int_eq(snapshot_read(old->fd, 0, after, size), (ssize_t)size);
    ck_assert(memcmp(before, after, size) == 0);
    snapshot_copy_release(old);
    wait_until(LIST_EMPTY(&snapshots->replaced_copies), turn());
    ck_assert_int_eq(access(newer->path, F_OK), 0);
    snapshot_copy_release(newer);
    free(before);
    free(after);
}

TEST(F2_member_does_not_get_the_unverified_copy_of_a_backup)
{
    struct copy *unverified, *verified;

    node_flush_state(node);
    unverified = acquire_copy(1, COPY_FOR_BACKUPS);
    verified = acquire_copy(1, COPY_FOR_MEMBERS);
    ck_assert_ptr_ne(verified, unverified);
    ck_assert_ptr_eq(acquire_copy(1, COPY_FOR_BACKUPS), verified);
    snapshot_copy_release(unverified);
    snapshot_copy_release(verified);
    snapshot_copy_release(verified);
}

TEST(F2_damage_that_backups_find_in_two_copies_is_reported)
{
    node_flush_state(node);
    for (int i = 0; i < 2; i++) {
        struct copy *c = acquire_copy(1, COPY_FOR_BACKUPS);

        ck_assert_uint_eq(n_unsound, 0);
        snapshot_copy_report_damage(c, "a row is invalid");
        snapshot_copy_report_damage(c, "a row is invalid");
        snapshot_copy_release(c);
    }
    ck_assert_uint_eq(n_unsound, 1);
}

/* Otherwise the requesting member would wait forever, although other members
 * have a state. */
TEST(F7_member_without_space_for_a_copy_reports_that_it_has_none)
{
    copies_meet_the_end = true;
    wait_until(snapshots_send_requested(snapshots, SENDER, 1), turn());
    wait_until(!snapshots_send_requested(snapshots, SENDER, 1), turn());
    /* It may have room by now. */
    ck_assert(snapshots_send_requested(snapshots, SENDER, 1));
}

TEST(F7_copy_for_other_members_leaves_free_space)
{
    struct snapshots_figures f;
    char outgoing[340];
    bool begun = false;

    snprintf(outgoing, sizeof(outgoing), "%s/snapshot/outgoing.db", data_dir);
    copies_meet_the_end = true;
    while (!begun || access(outgoing, F_OK) == 0) {
        snapshots_send_requested(snapshots, SENDER, 1);
        begun = begun || access(outgoing, F_OK) == 0;
        turn();
    }
    snapshots_get_figures(snapshots, &f);
    ck_assert_uint_eq(f.copies, 0);
}

int main(void)
{
    return suite_run(setup, teardown);
}
