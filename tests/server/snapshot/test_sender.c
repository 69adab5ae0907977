/*
 * test_sender.c - a leader sends its state to a member that lags, and to
 * clients as a backup. The test plays the other members.
 */
#include <openssl/sha.h>
#include <stdio.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "proto/base/backup.h"
#include "raft/store/sql/sql.h"
#include "server/node/recovery.h"
#include "server/node/state.h"
#include "server/peers/peers.h"
#include "server/snapshot/internal.h"
#include "tests/server/faulty_vfs.h"
#include "tests/server/fixture/fake_node.h"

#define MEMBERS 5
#define LAGGING 3
#define WINDOW 16384

static struct fake_node me; /* member 1 */
static struct snapshots *snapshots;
static struct rpc_channel *channel;
static atomic_bool is_disk_full;
static bool is_network_stalled; /* nothing is written to any connection */

/* NOLINTNEXTLINE(readability-inconsistent-declaration-parameter-name) */
int statvfs(const char *path, struct statvfs *out)
{
    (void)path;
    *out = (struct statvfs){
        .f_frsize = 1, .f_blocks = ~0u, .f_bavail = is_disk_full ? 0 : ~0u};
    return 0;
}

/* ---- the other members --------------------------------------------------- */

static struct {
    bool is_unreachable, is_cut_off, drops_entries;
} others[MEMBERS + 1];
static struct raft_message responses[1000];
static size_t n_responses;
static char delegates[32]; /* the ids that were asked to send a snapshot */

/* The stream of the snapshot. */
static struct rpc_call *stream;
static unsigned n_streams;
static raft_index snapshot_index;
static uint64_t size, received;

static void on_messages(void *context, const struct raft_message *m, size_t n)
{
    (void)context;
    for (; n > 0; n--, m++) {
        if (!others[m->to].is_cut_off &&
            !(others[m->to].drops_entries && m->type == RAFT_APPEND_ENTRIES)) {
            responses[n_responses++] = (struct raft_message){
                .type = m->type + 1,
                .from = m->to,
                .to = 1,
                .term = m->term,
                .log_index = m->type == RAFT_APPEND_ENTRIES
                                 ? m->log_index + m->n_entries
                                 : 0,
                .context = m->context};
        }
    }
}

static void on_forward(void *context, raft_id to,
                       const Pawl__Peer__V1__Forward *item)
{
    (void)context;
    if (item->snapshot_for == LAGGING &&
        strlen(delegates) + 1 < sizeof(delegates)) {
        delegates[strlen(delegates)] = (char)('0' + to);
    }
}

static void on_raft(struct rpc_call *c, const ProtobufCMessage *m)
{
    Pawl__Peer__V1__Hello *h = ((const Pawl__Peer__V1__RaftBatch *)m)->hello;

    if (h != nullptr && others[h->to].is_unreachable) {
        rpc_call_finish(c, GRPC_UNAVAILABLE, "unreachable");
    } else if (h != nullptr) {
        h->from = h->to;
        h->to = 1;
        rpc_call_send(c, &h->base);
    }
}

static void on_chunk(struct rpc_call *c, const ProtobufCMessage *message)
{
    const Pawl__Peer__V1__SnapshotChunk *m = (const void *)message;

    if (m->header != nullptr) {
        ck_assert_ptr_null(stream);
        stream = c;
        n_streams++;
        snapshot_index = m->header->index;
        size = m->header->size;
    } else {
        ck_assert(m->offset == received && received < size);
        received = MIN(received + WINDOW, size);
        ck_assert(m->is_compressed || m->offset + m->data.len == received);
    }
}

static void on_stream_closed(struct rpc_call *c)
{
    stream = c == stream ? nullptr : stream;
}

static void acknowledge(uint64_t offset, bool installed)
{
    Pawl__Peer__V1__SnapshotAck ack = PAWL__PEER__V1__SNAPSHOT_ACK__INIT;

    ack.offset = offset;
    ack.installed = installed;
    rpc_call_send(stream, &ack.base);
}

/* ---- the leader ---------------------------------------------------------- */

static void delay(struct file_job *j)
{
    (void)j;
    (void)poll(nullptr, 0, 120);
}

static void ignore(struct file_job *j)
{
    (void)j;
}

/* One event loop iteration, in which a tick passes. The snapshot thread is
 * slow, so that each of its jobs lasts for several ticks. */
static void turn(void)
{
    static struct file_job job;

    if (!job.is_busy) {
        snapshots_submit(snapshots, &job, delay, ignore);
    }
    test_clock_advance(me.config.tick_ms);
    node_tick(me.node);
    do {
        for (size_t i = 0; i < n_responses; i++) {
            (void)node_step(me.node, &responses[i]);
        }
        n_responses = 0;
        node_iteration(me.node);
    } while (fake_node_sync(&me) || n_responses > 0);
    peers_flush(me.peers);
    if (!is_network_stalled) {
        rpc_loop_flush(me.loop);
    }
    (void)poll(nullptr, 0, 1); /* the other threads finish their work */
    event_base_loop(me.base, EVLOOP_ONCE);
}

static void pass_ms(uint64_t ms)
{
    uint64_t end_ms = clock_ms() + ms;

    wait_until(clock_ms() >= end_ms, turn());
}

/* Write enough for a log compaction. */
static void write_entries(void)
{
    struct fake_write puts[20];

    for (size_t i = 0; i < ARRAY_LENGTH(puts); i++) {
        fake_node_propose(&me, &puts[i], PUT_COMMAND(.key = text_bytes("k")));
    }
    wait_until(puts[ARRAY_LENGTH(puts) - 1].done, turn());
    node_flush_state(me.node);
    wait_until(me.reported_persisted == applier_index(me.applier), turn());
}

static void send_snapshots(void *context, const raft_id *members, size_t n)
{
    (void)context;
    snapshots_send(snapshots, members, n);
}

static void on_backup(struct rpc_call *c, const ProtobufCMessage *m)
{
    (void)m;
    snapshots_send_backup(snapshots, c, "3.6.0");
}

static const struct rpc_method methods[] = {
    {PEERS_RAFT_PATH, true, .request = &pawl__peer__v1__raft_batch__descriptor,
     .on_message = on_raft},
    {"/pawl.peer.v1.Peer/Snapshot", true,
     .request = &pawl__peer__v1__snapshot_chunk__descriptor,
     .on_message = on_chunk, .on_close = on_stream_closed},
    {"/backup", .server_streams = true,
     .request = &etcdserverpb__snapshot_request__descriptor,
     .on_message = on_backup, .on_close = snapshots_backup_closed},
};

static void setup(void)
{
    struct initial_member members[MEMBERS] = {};
    struct raft_start log;

    faulty_vfs_install();
    fake_node_init(&me, 1);
    fake_node_add_loop(&me);
    fake_node_add_statedb(&me, 77, true);
    fake_node_listen(&me);
    rpc_server_add(me.server, methods, ARRAY_LENGTH(methods), nullptr);
    channel = fake_node_connect(&me);
    for (size_t i = 0; i < MEMBERS; i++) {
        members[i].peer_url = arena_printf(&me.arena, "http://%s", me.address);
    }
    me.clock = nullptr;
    me.config.log_keep_entries = 4;
    me.env.send = on_messages;
    me.env.forward = on_forward;
    me.env.snapshots = send_snapshots;
    me.peers = peers_new(me.loop, &(struct peers_config){.cluster_id = 77,
                                                         .self = 1,
                                                         .election_ms = 1000,
                                                         .reconnect_ms = 500});
    log = fake_node_first_log(&me.arena, members, MEMBERS);
    fake_node_start(&me, &log);
    snapshots = snapshots_new(
        &(struct snapshots_config){.member_dir = suite_directory(),
                                   .cluster_id = 77,
                                   .self = 1,
                                   .election_ms = 1000,
                                   .bytes_per_second = 20 * WINDOW,
                                   .window_bytes = WINDOW},
        &(struct snapshots_parts){me.loop, me.peers, me.node, me.statedb,
                                  me.statethread});
}

static void teardown(void)
{
    rpc_channel_free(channel);
    snapshots_stop(snapshots);
    rpc_server_free(me.server);
    statethread_free(me.statethread);
    me.statethread = nullptr;
    snapshots_free(snapshots);
    fake_node_release(&me);
}

static void lead(void)
{
    wait_until(applier_term(me.applier) > 1, turn());
    write_entries();
}

static void lead_with_a_lagging_member(void)
{
    others[LAGGING].drops_entries = true;
    lead();
    wait_until(node_member_needs_snapshot(me.node, LAGGING), turn());
}

static bool log_continues_after(raft_index index)
{
    write_entries();
    return raft_first_index(node_raft(me.node)) <= index + 1;
}

/* ---- snapshots ----------------------------------------------------------- */

static void receive_from(uint64_t offset)
{
    received = offset;
    acknowledge(offset, false);
    wait_until(received > offset, turn());
}

/* Otherwise the member would need one snapshot after another. */
TEST(D1_log_is_kept_until_the_receiver_of_a_snapshot_has_caught_up)
{
    lead_with_a_lagging_member();
    wait_until(stream != nullptr, turn());
    ck_assert(snapshots_send_requested(snapshots, LAGGING, 1));
    for (uint64_t at = 0; at < size; at += WINDOW) {
        receive_from(at);
        acknowledge(at, false); /* a liveness signal */
        pass_ms(4000);
        ck_assert(log_continues_after(snapshot_index));
        ck_assert_uint_le(received, at + WINDOW);
    }
    acknowledge(size, false);
    pass_ms(500);
    acknowledge(size, true);
    wait_until(stream == nullptr, turn());
    ck_assert(!node_member_needs_snapshot(me.node, LAGGING));
    ck_assert(log_continues_after(snapshot_index));
    others[LAGGING].drops_entries = false;
    wait_until(!log_continues_after(snapshot_index), turn());
    ck_assert_uint_eq(n_streams, 1);
}

enum {
    SILENCE,
    LOST_STREAM,
    TOO_HIGH,
    TOO_LOW,
    BEYOND_THE_FILE,
    UNREADABLE,
    N_FAILURES
};

TEST(D8_failed_transfer_is_retried_and_resumed, .runs = N_FAILURES)
{
    uint64_t start_ms;

    lead_with_a_lagging_member();
    wait_until(stream != nullptr, turn());
    start_ms = clock_ms();
    if (_i == UNREADABLE) {
        ck_assert_int_eq(truncate(snapshots->copy->path, 0), 0);
        acknowledge(0, false);
    } else if (_i == BEYOND_THE_FILE) {
        acknowledge(size + 1, false);
    } else {
        receive_from(WINDOW);
    }
    if (_i == LOST_STREAM) {
        rpc_call_finish(stream, GRPC_UNAVAILABLE, "stopped");
        stream = nullptr;
    } else if (_i == TOO_HIGH || _i == TOO_LOW) {
        acknowledge(received, false); /* the next read begins */
        acknowledge(_i == TOO_HIGH ? received + 1 : 0, false);
    }
    wait_until(n_streams == 2, turn());
    ck_assert_int_eq(clock_ms() - start_ms > 10000, _i == SILENCE);
    if (_i != UNREADABLE) {
        receive_from(2 * WINDOW);
    }
}

TEST(deposed_leader_ends_its_transfer_at_once)
{
    lead_with_a_lagging_member();
    wait_until(stream != nullptr, turn());
    (void)node_step(me.node,
                    &(struct raft_message){
                        .type = RAFT_HEARTBEAT,
                        .from = 2,
                        .to = 1,
                        .term = raft_current_term(node_raft(me.node)) + 1});
    pass_ms(500);
    ck_assert_ptr_null(stream);
}

TEST(D8_unreachable_member_gets_its_snapshot_when_it_returns)
{
    others[LAGGING].is_unreachable = true;
    lead_with_a_lagging_member();
    pass_ms(2 * peers_attempt_ms(1000));
    ck_assert_uint_eq(n_streams, 0);
    others[LAGGING].is_unreachable = false;
    wait_until(stream != nullptr, turn());
}

/* If nobody responds, the leader tries to make a copy again. */
TEST(F7_leader_without_space_asks_each_member_that_can_send_a_snapshot)
{
    is_disk_full = others[4].is_unreachable = true;
    lead_with_a_lagging_member();
    wait_until(delegates[0] != '\0', turn());
    is_disk_full = false;
    wait_until(stream != nullptr, turn());
    ck_assert_str_eq(delegates, "2255");
}

TEST(F7_leader_waits_and_keeps_its_log_while_another_member_sends_a_snapshot)
{
    raft_index index;

    is_disk_full = true;
    lead_with_a_lagging_member();
    index = raft_first_index(node_raft(me.node)) - 1;
    for (size_t n = 1; n <= 4; n++) {
        wait_until(strlen(delegates) == n, turn());
        snapshots_on_delegated(snapshots, LAGGING, 0);
        snapshots_on_delegated(snapshots, 4, index); /* another transfer */
        ck_assert(log_continues_after(index));
    }
    ck_assert_str_eq(delegates, "2222");
    snapshots_on_delegated(snapshots, LAGGING, index + 8);
    ck_assert(!node_member_needs_snapshot(me.node, LAGGING));
    pass_ms(200);
    ck_assert(log_continues_after(index + 8) && !log_continues_after(index));
}

/* ---- backups ------------------------------------------------------------- */

static struct buffer file;
static int result; /* an enum grpc_code; -1: the call is open */

static void on_blob(struct rpc_call *c, const ProtobufCMessage *m)
{
    const Etcdserverpb__SnapshotResponse *r = (const void *)m;

    (void)c;
    buffer_append(&file, r->blob.data, r->blob.len);
    ck_assert(r->remaining_bytes > 0 || file.size > WINDOW);
}

static void on_end(struct rpc_call *c, enum grpc_code code, const char *text,
                   bool maybe_processed)
{
    (void)c, (void)text, (void)maybe_processed;
    result = (int)code;
}

static void start_backup(const char *stale)
{
    static const struct rpc_call_events events = {on_blob, on_end};
    Etcdserverpb__SnapshotRequest rq = ETCDSERVERPB__SNAPSHOT_REQUEST__INIT;
    struct rpc_call *c = rpc_call_start(
        channel, "/backup", &etcdserverpb__snapshot_response__descriptor,
        &(struct rpc_metadata){BACKUP_STALE_METADATA, slice_of_text(stale)}, 1,
        0, &events, nullptr);

    result = -1;
    rpc_call_send(c, &rq.base);
    rpc_call_half_close(c);
}

/* Returns false if the backup has failed. */
static bool finish_backup(void)
{
    uint8_t hash[SHA256_DIGEST_LENGTH];

    wait_until(result >= 0, turn());
    if (result == GRPC_OK) {
        SHA256(file.data, file.size - sizeof(hash), hash);
        ck_assert_mem_eq(hash, file.data + file.size - sizeof(hash),
                         sizeof(hash));
    }
    buffer_release(&file);
    return result == GRPC_OK;
}

static void lose_the_quorum(void)
{
    others[2].is_cut_off = others[3].is_cut_off = others[4].is_cut_off = true;
}

static void fill_the_disk(void)
{
    is_disk_full = true;
}

static void stall_the_disk(void)
{
    node_check_disk(me.node,
                    (struct stall){.ticks = 100000, .thread_name = "log"});
}

static void lose_the_files(void)
{
    ck_assert(suite_remove_tree(suite_directory()));
    node_set_files_lost(me.node);
}

/* The others commit an entry that this member can never sync. */
static void lose_an_entry_too(void)
{
    static struct fake_write put;

    me.disk_hangs = true;
    fake_node_propose(&me, &put, PUT_COMMAND(.key = text_bytes("k")));
    wait_until(put.done, turn());
    lose_the_files();
}

static void corrupt_the_file(void)
{
    sqlite3 *db;

    ck_assert_int_eq(sqlite3_open(fake_node_state_path(), &db), SQLITE_OK);
    ck_assert(sql_execute(db, "UPDATE revisions SET version = 99"));
    sqlite3_close(db);
}

static const struct {
    void (*fault)(void);
    bool allows_backup, allows_stale_backup;
} faults[] = {
    {lose_the_quorum, false, true},   {lose_the_files, true, true},
    {lose_an_entry_too, false, true}, {fill_the_disk, false, false},
    {stall_the_disk, false, false},   {corrupt_the_file, false, false}};

TEST(backup_is_complete_and_up_to_date_or_fails, .runs = ARRAY_LENGTH(faults))
{
    lead();
    faults[_i].fault();
    start_backup("false");
    ck_assert_int_eq(finish_backup(), faults[_i].allows_backup);
    start_backup("true");
    ck_assert_int_eq(finish_backup(), faults[_i].allows_stale_backup);
}

TEST(backup_has_the_writes_since_the_previous_one)
{
    static struct fake_write put;

    lead();
    for (int i = 0; i < 2; i++) {
        fake_node_propose(
            &me, &put,
            PUT_COMMAND(.key = text_bytes(i == 0 ? "first" : "second")));
        wait_until(put.done, turn());
        start_backup("false");
        wait_until(result >= 0, turn());
        ck_assert(memmem(file.data, file.size, i == 0 ? "first" : "second", 5));
        ck_assert(finish_backup());
    }
}

TEST(backup_in_progress_fails_if_the_disk_stalls)
{
    lead();
    start_backup("false");
    wait_until(file.size > 0, turn());
    stall_the_disk();
    ck_assert(!finish_backup());
    wait_until(LIST_EMPTY(&snapshots->backups), turn());
}

TEST(backup_for_a_slow_client_queues_only_a_window)
{
    struct rpc_stats stats;

    lead();
    start_backup("false");
    wait_until(!LIST_EMPTY(&snapshots->backups), turn());
    is_network_stalled = true;
    pass_ms(5000);
    rpc_server_get_stats(me.server, &stats);
    ck_assert_uint_lt(stats.queued_bytes, WINDOW + 1000);
    is_network_stalled = false;
    ck_assert(finish_backup());
}

TEST(backup_beyond_the_limit_is_rejected)
{
    lead();
    for (int i = 0; i <= SNAPSHOT_BACKUPS_MAX; i++) {
        start_backup("false");
    }
    ck_assert(!finish_backup());
}

int main(void)
{
    return suite_run(setup, teardown);
}
