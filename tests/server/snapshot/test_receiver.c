/*
 * test_receiver.c - a member that is sent chunks of a snapshot: good ones, bad
 * ones, and a stream that breaks. And copies of its own state that fail.
 */
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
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
#include <zstd.h>

#include "raft/store/sql/sql.h"
#include "server/base/files.h"
#include "server/node/internal.h"
#include "server/node/recovery.h"
#include "server/node/state.h"
#include "server/peers/peers.h"
#include "server/snapshot/file.h"
#include "server/snapshot/internal.h"
#include "server/snapshot/snapshot.h"
#include "server/state/changeset.h"
#include "tests/raft/append.h"
#include "tests/server/faulty_vfs.h"
#include "tests/server/fixture/fake_node.h"
#include "tests/server/fixture/state_machine.h"
#include "tests/suite.h"

#define CLUSTER 77
#define SENDER 1
#define RECEIVER 2
#define CHUNK ((size_t)64 << 10)

static struct fake_node me; /* the receiver */
static struct snapshots *snapshots;
static struct rpc_channel *channel;
static struct state_machine m; /* the sender's */
static char member_dir[300], copy_path[340], error[512];
static struct snapshot_header header;
static uint8_t *bytes; /* of the copy */

/* The receiver's responses. */
static struct rpc_call *call;
static bool answered, installed, closed;
static uint64_t offset;
static enum grpc_code code;

/* ---- the disk ------------------------------------------------------------ */

/* The disk space for received data, beside the space that must stay free. */
static uint64_t disk_bytes;
/* If true, the disk becomes full when the copy for other members begins. */
static bool copies_meet_the_end;

static uint64_t received_bytes(void)
{
    char *path = mem_printf("%s/snapshot/incoming.db", member_dir);
    struct stat st;
    uint64_t size = stat(path, &st) == 0 ? (uint64_t)st.st_size : 0;

    free(path);
    return size;
}

/* If true, the copy for other members cannot be opened for reading. */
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
    if (out_of_files && strstr(path, "/outgoing.db") != nullptr &&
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
    if (copies_meet_the_end && strstr(path, "/outgoing.db") != nullptr) {
        out->f_bavail = 1 << 20;
    }
    return 0;
}

/* NOLINTEND(readability-inconsistent-declaration-parameter-name) */

/* ---- the receiver -------------------------------------------------------- */

/* One event loop iteration. The node gets no ticks, so it starts no
 * election. */
static void turn(void)
{
    (void)fake_node_sync(&me);
    node_iteration(me.node);
    rpc_loop_flush(me.loop);
    event_base_loop(me.base, EVLOOP_ONCE);
}

static void pass_ticks(void)
{
    for (uint64_t end_ms = clock_ms() + 50; clock_ms() < end_ms;) {
        turn();
    }
}

/* The sender's state: the bootstrap entry, and some keys. */
static void make_copy(const struct raft_entry *bootstrap)
{
    char source[340], value[2000];
    struct statedb *db;
    struct statedb_copy *c;
    struct changeset *changes;
    bool done = false;
    FILE *f;

    snprintf(source, sizeof(source), "%s/source.db", member_dir);
    snprintf(copy_path, sizeof(copy_path), "%s/copy.db", member_dir);
    state_machine_entry(&m, RAFT_ENTRY_CONFIG, bootstrap->data,
                        bootstrap->size);
    memset(value, 'x', sizeof(value) - 1);
    value[sizeof(value) - 1] = '\0';
    for (int i = 0; i < 200; i++) {
        char key[16];

        snprintf(key, sizeof(key), "k%d", i);
        state_machine_put(&m, key, value, 0);
    }
    ck_assert_int_eq(statedb_open(source, nullptr, CLUSTER, SENDER, &db, error,
                                  sizeof(error)),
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

static unsigned n_corruption_reports;

static void on_state_corrupt(void *context, const char *why)
{
    (void)context;
    (void)why;
    n_corruption_reports++;
}

static struct snapshots *new_snapshots(void)
{
    struct snapshots_config config = {.member_dir = member_dir,
                                      .cluster_id = CLUSTER,
                                      .self = RECEIVER,
                                      .bytes_per_second = 1 << 20,
                                      .on_state_corrupt = on_state_corrupt};
    struct snapshots_parts parts = {me.loop, me.peers, me.node, me.statedb,
                                    me.statethread};

    return snapshots_new(&config, &parts);
}

static void serve(void)
{
    fake_node_listen(&me);
    snapshots = new_snapshots();
    snapshots_serve(snapshots, me.server);
    channel = fake_node_connect(&me);
}

static void setup(void)
{
    struct peers_config pc = {.cluster_id = CLUSTER, .self = RECEIVER};
    struct raft_start log;

    snprintf(member_dir, sizeof(member_dir), "%s", suite_directory());
    state_machine_init(&m, nullptr, nullptr);
    faulty_vfs_install();
    fake_node_init(&me, RECEIVER);
    fake_node_add_loop(&me);
    fake_node_add_statedb(&me, CLUSTER, true);
    me.clock = nullptr;
    me.peers = peers_new(me.loop, &pc);
    log = fake_node_first_log(&me.arena, nullptr, 2);
    fake_node_start(&me, &log);
    wait_until(applier_index(me.applier) >= 1, turn());
    make_copy(&log.entries[0]);
    disk_bytes = 10 * header.size;
    serve();
}

static void teardown(void)
{
    char command[400];

    rpc_channel_free(channel);
    rpc_server_free(me.server);
    snapshots_stop(snapshots);
    statethread_free(me.statethread);
    me.statethread = nullptr;
    snapshots_free(snapshots);
    fake_node_release(&me);
    state_machine_release(&m);
    snapshot_header_release(&header);
    free(bytes);
    snprintf(command, sizeof(command), "rm -r '%s/snapshot'", member_dir);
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
    call = nullptr;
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
    first.header = header.size > 0 ? &h : nullptr;
    call = rpc_call_start(channel, "/pawl.peer.v1.Peer/Snapshot",
                          &pawl__peer__v1__snapshot_ack__descriptor, nullptr, 0,
                          10000, &events, nullptr);
    rpc_call_send(call, &first.base);
    while (!answered && !closed) {
        turn();
    }
}

/* A stream is rejected until the timer has freed the previous transfer. */
static void send_header_until_accepted(void)
{
    wait_until((send_header(), !closed), poll(nullptr, 0, 1));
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
    for (uint64_t at = offset; at < header.size && call != nullptr;
         at += CHUNK) {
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
    ck_assert_uint_eq(applier_index(me.applier), 1);
    ck_assert(!kv_get(applier_kv(me.applier), slice_of_text("k0"), &pair));
}

/* ---- tests --------------------------------------------------------------- */

/* Sends that many bytes of the file as a zstd frame without its last bytes. */
static void send_compressed(uint64_t at, size_t size, size_t n_missing)
{
    Pawl__Peer__V1__SnapshotChunk c = PAWL__PEER__V1__SNAPSHOT_CHUNK__INIT;
    static uint8_t frame[CHUNK];

    c.data.len = ZSTD_compress(frame, sizeof(frame), bytes + at, size, 1);
    ck_assert(!ZSTD_isError(c.data.len));
    c.data.len -= n_missing;
    c.data.data = frame;
    c.is_compressed = true;
    c.offset = at;
    c.checksum = snapshot_checksum(at, bytes + at, size);
    rpc_call_send(call, &c.base);
}

TEST(snapshot_may_have_compressed_and_plain_chunks)
{
    send_header();
    send_compressed(0, SNAPSHOT_CHUNK_BYTES, 0);
    offset = SNAPSHOT_CHUNK_BYTES;
    send_rest();
    ck_assert(installed);
    ck_assert_uint_eq(applier_digest(me.applier), applier_digest(m.applier));
}

TEST(compressed_chunk_that_is_truncated_or_too_large_is_rejected, .runs = 2)
{
    send_header();
    send_compressed(0, SNAPSHOT_CHUNK_BYTES + (_i == 0), _i == 1);
    wait_until(closed, turn());
    ck_assert_int_eq(code, GRPC_DATA_LOSS);
    expect_old_state();
}

TEST(D5_complete_snapshot_is_installed_and_a_second_one_is_stale)
{
    struct raft *r = node_raft(me.node);
    struct kv_change pair;

    send_header();
    ck_assert_uint_eq(offset, 0);
    send_rest();
    ck_assert_int_eq(code, GRPC_OK);
    ck_assert(installed);
    ck_assert_uint_eq(applier_digest(me.applier), applier_digest(m.applier));
    ck_assert_uint_eq(raft_last_applied(r), header.index);
    ck_assert_uint_eq(raft_first_index(r), header.index + 1);
    ck_assert(kv_get(applier_kv(me.applier), slice_of_text("k0"), &pair));
    ck_assert(statedb_fetch(me.statedb, STATEDB_FOR_READS, 2, 0, &me.arena,
                            &(Mvccpb__KeyValue){}));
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
    case 0: /* corrupted on the way */
        send_chunk(0, CHUNK, good ^ 1);
        break;
    case 1: /* a gap */
        send_good(CHUNK);
        break;
    case 2: /* a duplicate */
        send_good(0);
        send_good(0);
        break;
    case 3: /* an empty chunk */
        send_chunk(0, 0, snapshot_checksum(0, bytes, 0));
        break;
    default: /* another chunk's bytes under this offset */
        send_chunk(0, CHUNK, snapshot_checksum(CHUNK, bytes, CHUNK));
        break;
    }
}

TEST(D5_chunk_beyond_the_announced_size_ends_the_stream)
{
    header.size = CHUNK - 1;
    send_header();
    send_chunk(0, CHUNK, snapshot_checksum(0, bytes, CHUNK));
    wait_until(closed, turn());
    ck_assert_int_eq(code, GRPC_DATA_LOSS);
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
    send_header_until_accepted();
    send_rest();
    ck_assert(installed);
    ck_assert_uint_eq(applier_digest(me.applier), applier_digest(m.applier));
}

TEST(requests_are_rejected_only_while_a_snapshot_is_received)
{
    ck_assert(!node_cannot_apply(me.node));
    send_header();
    ck_assert(node_cannot_apply(me.node));
    send_bad(0);
    while (!closed) {
        turn();
    }
    ck_assert(!node_cannot_apply(me.node));
}

/* Every chunk's checksum is right, but the whole is not what was announced. */
TEST(D5_snapshot_that_differs_from_its_header_is_removed)
{
    bytes[header.size / 2] ^= 1;
    send_header();
    send_rest();
    ck_assert_int_eq(code, GRPC_DATA_LOSS);
    expect_old_state();
    bytes[header.size / 2] ^= 1;
    send_header_until_accepted();
    ck_assert_uint_eq(offset, 0); /* begins at 0 */
    send_rest();
    ck_assert(installed);
}

TEST(D8_broken_stream_is_replaced_by_the_next)
{
    snapshots->config.window_bytes = CHUNK / 4; /* so that it resumes */
    send_header();
    send_good(0);
    wait_until(offset == CHUNK, turn());
    send_good(CHUNK);
    rpc_loop_flush(me.loop);
    rpc_call_cancel(call);
    send_header_until_accepted();
    ck_assert_uint_ge(offset, CHUNK / 2);
    send_rest();
    ck_assert(installed);
    ck_assert_uint_eq(applier_digest(me.applier), applier_digest(m.applier));
}

/* The first sender may have lost its connection without a notice. */
TEST(D6_second_stream_ends_the_first_and_is_rejected)
{
    send_header();
    send_header();
    ck_assert_int_eq(code, GRPC_UNAVAILABLE);
    ck_assert(!node_cannot_apply(me.node));
}

TEST(stream_is_rejected_with_an_invalid_header_or_after_lost_files, .runs = 3)
{
    header.term = _i == 0 ? 0 : header.term;
    header.size = _i == 1 ? 0 : header.size;
    node_set_files_lost(me.node);
    send_header();
    ck_assert_int_eq(code, _i < 2 ? GRPC_INVALID_ARGUMENT : GRPC_UNAVAILABLE);
}

/* ---- installation at a bad moment ---------------------------------------- */

/*
 * Send a complete, valid snapshot, and wait until the state thread is to
 * install it.
 */
static void wait_for_install(void)
{
    send_header();
    for (uint64_t at = 0; at < header.size; at += CHUNK) {
        send_good(at);
    }
    while (!me.node->restoring) {
        turn();
    }
}

/*
 * The state thread holds changes that wait for a full disk. Space becomes free,
 * and the process is stopped before the thread has retried.
 */
TEST(F7_D6_shutdown_is_clean_while_a_snapshot_waits_for_a_full_disk)
{
    ck_assert(applier_has_changes(me.applier));
    fault = (struct fault){
        .kinds = FAULT_WRITE, .code = SQLITE_FULL, .always = true};
    node_flush_state(me.node);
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

TEST(D6_install_continues_after_a_second_stream_or_a_lost_one, .runs = 2)
{
    pthread_mutex_lock(&gate);
    statethread_call(me.statethread, pass_gate, ignore, nullptr);
    wait_for_install();
    answered = false;
    wait_until(answered, turn()); /* the sender must not time out */
    if (_i == 1) {
        rpc_call_cancel(call);
    }
    send_header();
    ck_assert_int_eq(code, GRPC_UNAVAILABLE);
    ck_assert(node_cannot_apply(me.node));
    pthread_mutex_unlock(&gate);
    wait_until(applier_index(me.applier) == header.index, turn());
}

/* The copy uses the connection that the installation closes. */
TEST(D6_install_cancels_a_copy_of_the_old_state)
{
    pthread_mutex_lock(&gate);
    statethread_call(me.statethread, pass_gate, ignore, nullptr);
    send_header();
    for (uint64_t at = 0; at < header.size; at += CHUNK) {
        send_good(at);
    }
    do {
        ck_assert(!snapshot_copy_acquire(snapshots, 1, COPY_FOR_MEMBERS,
                                         &(bool){false}));
        turn();
    } while (!snapshots->copy->unwanted);
    pass_ticks();
    ck_assert(!me.node->restoring);
    pthread_mutex_unlock(&gate);
    wait_until(installed && snapshots->copy == nullptr, turn());
    ck_assert_uint_eq(n_corruption_reports, 0);
}

TEST(D4_install_that_a_reader_has_blocked_succeeds_later)
{
    sqlite3 *shell;

    ck_assert_int_eq(sqlite3_open(fake_node_state_path(), &shell), SQLITE_OK);
    ck_assert(sql_execute(shell, "BEGIN; SELECT * FROM state"));
    node_flush_state(me.node);
    send_header();
    send_rest();
    ck_assert_int_eq(code, GRPC_UNAVAILABLE);
    expect_old_state();
    sqlite3_close(shell);
    send_header_until_accepted();
    send_rest();
    ck_assert(installed);
}

/*
 * The process must exit with a readable reason, and not crash on a closed
 * database.
 */
TEST(D4_an_install_that_fails_half_way_ends_the_process_at_once,
     .exit_status = 1)
{
    char *path = mem_printf("%s/snapshot/incoming.db", member_dir);

    pthread_mutex_lock(&gate);
    statethread_call(me.statethread, pass_gate, ignore, nullptr);
    wait_for_install();
    statethread_call(me.statethread, scrub, ignore, nullptr);
    ck_assert_int_eq(unlink(path), 0);
    free(path);
    pthread_mutex_unlock(&gate);
    while (me.node->restoring) {
        turn();
    }
}

/* ---- a disk with space for one ------------------------------------------- */

/*
 * The next snapshot is the same copy or another one. If the partial one kept
 * its space, one broken stream would leave the member permanently without a
 * state.
 */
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
    send_header_until_accepted();
    ck_assert_uint_eq(offset, 0);
}

/* A quarantined file is removed only if the next attempt then has space. */
TEST(F7_snapshot_without_space_is_rejected, .runs = 2)
{
    char *kept = arena_printf(&me.arena, "%s/state.db.corrupt-1", member_dir);

    ck_assert_int_eq(files_replace(kept, "ab", 1 + (size_t)_i), 0);
    disk_bytes = header.size - 2;
    ck_assert(!snapshots_lack_space(snapshots));
    send_header();
    ck_assert(closed);
    ck_assert(snapshots_lack_space(snapshots));
    ck_assert_int_eq(access(kept, F_OK), -_i);
    ck_assert_int_eq(code, GRPC_UNAVAILABLE);
}

TEST(other_failure_to_open_the_file_removes_no_quarantined_file)
{
    char *kept = arena_printf(&me.arena, "%s/state.db.corrupt-1", member_dir);

    ck_assert_int_eq(files_replace(kept, "ab", 2), 0);
    (void)mkdir(snapshots->directory, 0700);
    ck_assert_int_eq(
        mkdir(arena_printf(&me.arena, "%s/incoming.db", snapshots->directory),
              0700),
        0);
    send_header();
    ck_assert(closed && !snapshots_lack_space(snapshots));
    ck_assert_int_eq(access(kept, F_OK), 0);
}

/* Catch up from the leader's log instead, up to the snapshot's index. */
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
    ck_assert_int_eq(
        node_step(me.node, append_seal(node_raft(me.node), &message)), RAFT_OK);
    free(entries);
}

TEST(D2_snapshot_that_the_log_has_overtaken_is_confirmed_but_not_used)
{
    send_header();
    come_by_the_log();
    send_rest();
    ck_assert(installed && code == GRPC_OK);
    ck_assert_uint_eq(kv_count(applier_kv(me.applier)), 0);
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

/* A disconnected member may keep the partial snapshot for days. */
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
    ck_assert(!snapshots->timer_runs); /* except for one check each second */
}

TEST(F7_snapshot_of_an_earlier_process_is_removed_when_obsolete)
{
    char *path = mem_printf("%s/snapshot/incoming.db", member_dir);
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

/* The log needs the space more, and its reserve is soon used up. */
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

/* ---- its own state for others -------------------------------------------- */

/*
 * Otherwise a leader without a free descriptor would set an intact state.db
 * aside.
 */
TEST(F2_unreadable_copy_does_not_count_as_corruption)
{
    char outgoing[340];

    snprintf(outgoing, sizeof(outgoing), "%s/snapshot/outgoing.db", member_dir);
    out_of_files = true;
    while (n_not_opened < 2 || access(outgoing, F_OK) == 0) {
        snapshots_send_requested(snapshots, SENDER, 1);
        turn();
    }
    ck_assert_uint_eq(n_corruption_reports, 0);
}

static atomic_bool syncs_fail;
static atomic_uint n_failed_syncs;

/* Only syncs of the copy fail. They lose the data, as Linux may. */
int fsync(int fd)
{
    char path[40], name[PATH_MAX] = "";

    snprintf(path, sizeof(path), "/proc/self/fd/%d", fd);
    if (!syncs_fail || readlink(path, name, sizeof(name) - 1) < 0 ||
        strstr(name, "/outgoing.db") == nullptr || truncate(path, 5000) != 0) {
        return (int)syscall(SYS_fsync, fd);
    }
    n_failed_syncs++;
    errno = EIO;
    return -1;
}

TEST(F1_copy_whose_sync_has_failed_does_not_count_as_corruption)
{
    syncs_fail = true;
    while (n_failed_syncs < 2 && n_corruption_reports == 0) {
        snapshots_send_requested(snapshots, SENDER, 1);
        turn();
    }
    syncs_fail = false;
    ck_assert_uint_eq(n_corruption_reports, 0);
}

/* A receiver checks neither the pages nor the old values again. */
TEST(F2_copy_of_a_corrupt_file_is_reported_and_not_sent)
{
    char *path = mem_printf("%s/state.db", member_dir);
    struct snapshots_stats stats = {};
    sqlite3 *db;

    send_header();
    send_rest();
    ck_assert(installed);
    ck_assert_int_eq(sqlite3_open(path, &db), SQLITE_OK);
    ck_assert_int_eq(sqlite3_exec(db, "DELETE FROM value_parts WHERE id = 1",
                                  nullptr, nullptr, nullptr),
                     SQLITE_OK);
    ck_assert_int_eq(sqlite3_changes(db), 1);
    ck_assert_int_eq(sqlite3_close(db), SQLITE_OK);
    while (n_corruption_reports == 0 && stats.copies == 0) {
        snapshots_send_requested(snapshots, SENDER, 1);
        turn();
        snapshots_get_stats(snapshots, &stats);
    }
    ck_assert_uint_eq(stats.copies, 0);
    free(path);
}

static struct copy *acquire_copy(raft_index from, enum copy_use use)
{
    struct copy *c;
    bool failed = false;

    snapshots_wake(snapshots);
    wait_until((c = snapshot_copy_acquire(snapshots, from, use, &failed)) !=
                   nullptr,
               turn());
    return c;
}

/* The user of the first copy stands for a backup whose client is slow. */
TEST(copy_that_is_still_sent_does_not_delay_a_newer_one)
{
    struct copy *old, *newer;
    uint8_t *before, *after;
    size_t size;

    node_flush_state(me.node);
    old = acquire_copy(1, COPY_FOR_BACKUPS);
    size = old->header.size;
    before = mem_alloc(size, 1);
    after = mem_alloc(size, 1);
    ck_assert_int_eq(snapshot_read(old->fd, 0, before, size), (ssize_t)size);
    send_header(); /* so that there is a newer state */
    send_rest();
    newer = acquire_copy(header.index, COPY_FOR_BACKUPS);
    ck_assert_uint_eq(newer->header.index, header.index);
    pass_ticks();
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

    node_flush_state(me.node);
    unverified = acquire_copy(1, COPY_FOR_BACKUPS);
    verified = acquire_copy(1, COPY_FOR_MEMBERS);
    ck_assert_ptr_ne(verified, unverified);
    ck_assert_ptr_eq(acquire_copy(1, COPY_FOR_BACKUPS), verified);
    snapshot_copy_release(unverified);
    snapshot_copy_release(verified);
    snapshot_copy_release(verified);
}

TEST(F2_corruption_that_a_backup_finds_is_reported_once)
{
    struct copy *c;

    node_flush_state(me.node);
    c = acquire_copy(1, COPY_FOR_BACKUPS);
    snapshot_copy_report_corruption(c, "a row is invalid");
    snapshot_copy_report_corruption(c, "a row is invalid");
    snapshot_copy_release(c);
    ck_assert_uint_eq(n_corruption_reports, 1);
}

/* Otherwise the requesting member would wait forever, although other members
 * have a state. */
TEST(F7_member_without_space_for_a_copy_rejects_a_snapshot_request)
{
    copies_meet_the_end = true;
    wait_until(snapshots_send_requested(snapshots, SENDER, 1), turn());
    wait_until(!snapshots_send_requested(snapshots, SENDER, 1), turn());
    /* The member may have space by now. */
    ck_assert(snapshots_send_requested(snapshots, SENDER, 1));
}

TEST(F7_copy_for_other_members_leaves_free_space)
{
    struct snapshots_stats stats;
    char outgoing[340];
    bool begun = false;

    snprintf(outgoing, sizeof(outgoing), "%s/snapshot/outgoing.db", member_dir);
    copies_meet_the_end = true;
    while (!begun || access(outgoing, F_OK) == 0) {
        snapshots_send_requested(snapshots, SENDER, 1);
        begun = begun || access(outgoing, F_OK) == 0;
        turn();
    }
    snapshots_get_stats(snapshots, &stats);
    ck_assert_uint_eq(stats.copies, 0);
}

int main(void)
{
    return suite_run(setup, teardown);
}
