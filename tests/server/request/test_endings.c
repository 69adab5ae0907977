/*
 * test_endings.c - every protocol, by every kind of wait, by every way in which
 * a waiting call can end.
 *
 * Each run starts a call, keeps it waiting, and ends it. Other clients then
 * open calls, which reuse its memory. Only then does the awaited event happen,
 * because that is when a handler that has kept the ended call would use it.
 */
#include <crypt.h>
#include <semaphore.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "proto/rpc/server.h"
#include "server/gateway/gateway.h"
#include "server/kv/cache.h"
#include "server/locks/waiters.h"
#include "server/node/read.h"
#include "server/node/state.h"
#include "server/snapshot/internal.h"
#include "tests/server/faulty_vfs.h"
#include "tests/server/fixture/users.h"
#include "tests/wire.h"

#define TIMEOUT "20S"
#define TIMEOUT_MS 20000

static struct gateway *gateway;
static struct snapshots *snapshots;
/* While this is set, the member only reads from and writes to its clients. */
static bool is_node_paused;

static void iterate(void)
{
    if (is_node_paused) {
        event_base_loop(one_node.base, EVLOOP_NONBLOCK);
        rpc_loop_flush(one_node.loop);
    } else {
        one_node_iteration();
    }
}

#define until(x) wait_until(x, iterate())

static uint64_t count_calls(void)
{
    return one_node.server->stats.calls_now;
}

/* ---- the waits ----------------------------------------------------------- */

static void block_log(void)
{
    one_node.disk_hangs = true;
}

static bool has_proposal(void)
{
    return node_bulk_bytes(one_node.node) > 0;
}

static void unblock_log(void)
{
    one_node.disk_hangs = false;
}

/* The only voter of a cluster confirms a read index in its next iteration. */
static void pause_node(void)
{
    is_node_paused = true;
}

static bool has_read(void)
{
    return node_has_reads(one_node.node);
}

static void resume_node(void)
{
    is_node_paused = false;
}

static void block_history(void)
{
    faulty_vfs_hold_all_but("state");
}

static sem_t hash_may_end;
static atomic_bool is_hashing;

/* This replaces the function of libcrypt. Every password is correct. */
char *crypt_r(const char *phrase, const char *setting, struct crypt_data *data)
{
    (void)phrase;
    atomic_store(&is_hashing, true);
    while (sem_wait(&hash_may_end) != 0) {
    }
    snprintf(data->output, sizeof(data->output), "%s", setting);
    atomic_store(&is_hashing, false);
    return data->output;
}

static bool has_hash(void)
{
    return atomic_load(&is_hashing);
}

static void end_hash(void)
{
    sem_post(&hash_may_end);
}

static bool has_lock_waiter(void)
{
    size_t n;

    (void)waiters_oldest_ms(one_node.api->waiters, &n);
    return n > 0 && node_pending_proposals(one_node.node) == 0;
}

static void release_lock(void)
{
    static struct fake_write write;

    users_propose(&write, "{\"delete_range\":{\"key\":<lock/1>}}");
}

static bool has_watch(void)
{
    return watch_streams_stats(one_node.api->watches).watches > 0;
}

static bool has_observer(void)
{
    return !LIST_EMPTY(&one_node.api->elections.observers);
}

static void put_leader_key(void)
{
    static struct fake_write write;

    users_propose(&write, "{\"put\":{\"key\":<leader/1>,\"lease\":1}}");
}

static void block_state(void)
{
    one_node.state_hangs = true;
    users_apply("{\"put\":{\"key\":<unwritten>}}");
}

static bool has_backup(void)
{
    return !LIST_EMPTY(&snapshots->backups);
}

static void unblock_state(void)
{
    one_node.state_hangs = false;
}

/* How the revocation of a permission can reach a call that waits. */
enum revocation {
    REVOKED_DURING_WAIT,
    /* No entry is applied during the wait. The revocation is therefore proposed
     * first, and is applied just before the awaited event. */
    REVOKED_BEFORE_EVENT,
    NEEDS_NO_PERMISSION,
};

static const struct wait {
    const char *name;
    const char *method, *json_path, *request;
    void (*block)(void); /* makes the call wait; may be NULL */
    bool (*has_waiter)(void);
    void (*cause_event)(void);
    const char *json_response; /* a part of the response to the event */
    enum revocation revocation;
} waits[] = {
    {"proposal", "/etcdserverpb.KV/Put", "/v3/kv/put", "{\"key\":<a>}",
     block_log, has_proposal, unblock_log, "\"header\"", REVOKED_BEFORE_EVENT},
    {"read index", "/etcdserverpb.KV/Range", "/v3/kv/range", "{\"key\":<a>}",
     pause_node, has_read, resume_node, "\"kvs\"", REVOKED_BEFORE_EVENT},
    {"cursor", "/etcdserverpb.KV/Range", "/v3/kv/range",
     "{\"key\":<a>,\"revision\":2}", block_history, faulty_vfs_is_held,
     faulty_vfs_let_go, "\"kvs\"", REVOKED_DURING_WAIT},
    {"hash of a new password", "/etcdserverpb.Auth/UserAdd",
     "/v3/auth/user/add", "{\"name\":\"new\",\"password\":\"x\"}", nullptr,
     has_hash, end_hash, "\"header\"", REVOKED_DURING_WAIT},
    {"hash for a login", "/etcdserverpb.Auth/Authenticate",
     "/v3/auth/authenticate", "{\"name\":\"admin\",\"password\":\"x\"}",
     nullptr, has_hash, end_hash, "\"token\"", NEEDS_NO_PERMISSION},
    {"lock", "/v3lockpb.Lock/Lock", "/v3/lock/lock",
     "{\"name\":<lock>,\"lease\":2}", nullptr, has_lock_waiter, release_lock,
     "\"key\"", REVOKED_DURING_WAIT},
    {"watch", "/etcdserverpb.Watch/Watch", "/v3/watch",
     "{\"create_request\":{\"key\":<leader/1>}}", nullptr, has_watch,
     put_leader_key, "\"events\"", REVOKED_DURING_WAIT},
    {"observer", "/v3electionpb.Election/Observe", "/v3/election/observe",
     "{\"name\":<leader>}", nullptr, has_observer, put_leader_key, "\"kv\"",
     REVOKED_DURING_WAIT},
    {"backup", "/etcdserverpb.Maintenance/Snapshot", "/v3/maintenance/snapshot",
     "{}", block_state, has_backup, unblock_state, "\"blob\"",
     REVOKED_DURING_WAIT},
};

/* ---- the protocols ------------------------------------------------------- */

enum protocol { GRPC, JSON_OVER_HTTP1, N_PROTOCOLS };

/* The client whose call is ended. */
static struct {
    enum protocol protocol;
    const struct wait *wait;
    struct call grpc;
    int fd;            /* for JSON; -1 once it is closed */
    char json[131072]; /* what has arrived there */
} client;

/* The padding makes the connection large enough to be closed when the server
 * exceeds its memory limit. */
static void start_call(void)
{
    const struct wait *w = client.wait;
    char *token = users_token("admin"), *padding = mem_printf("%060000d", 0);
    struct buffer body = {};

    if (client.protocol == GRPC) {
        /* Only the server knows this deadline, so the client sends no reset. */
        call_open(&client.grpc, w->method,
                  (const char *[]){"token", token, "grpc-timeout", TIMEOUT,
                                   "padding", padding, nullptr});
        users_send(&client.grpc, w->method, w->request);
        rpc_call_half_close(client.grpc.call);
    } else {
        users_expand(&body, w->request);
        client.fd =
            wire_connect((struct wire_socket){.address = one_node.address});
        dprintf(client.fd,
                "POST %s HTTP/1.1\r\nAuthorization: %s\r\nPadding: %s\r\n"
                "Grpc-Timeout: " TIMEOUT "\r\nContent-Length: %zu\r\n\r\n%.*s",
                w->json_path, token, padding, body.size, (int)body.size,
                body.data);
    }
    buffer_release(&body);
    free(padding);
    free(token);
}

static bool has_json(const char *text)
{
    size_t size = strlen(client.json);

    if (client.fd >= 0) {
        (void)recv(client.fd, client.json + size,
                   sizeof(client.json) - 1 - size, MSG_DONTWAIT);
    }
    return strstr(client.json, text) != nullptr;
}

static bool has_error(const char *text)
{
    return client.protocol == GRPC ? strstr(client.grpc.text, text) != nullptr
                                   : has_json(text);
}

static bool has_response(void)
{
    const ProtobufCMessage *m = client.grpc.message;

    if (client.protocol != GRPC) {
        return has_json(client.wait->json_response);
    }
    if (m != nullptr &&
        m->descriptor == &etcdserverpb__watch_response__descriptor) {
        return ((const Etcdserverpb__WatchResponse *)m)->n_events > 0;
    }
    return m != nullptr;
}

/* ---- the member ---------------------------------------------------------- */

static void attach_to_service(void)
{
    gateway_serve(gateway, one_node.server);
    gateway_set_api(gateway, one_node.api);
    one_node.api->parts.snapshots = snapshots;
    one_node.service->config.quota_bytes = INT64_MAX;
    /* All writes of clients count as bulk, so has_proposal() sees only them. */
    one_node.service->config.bulk_bytes = 1;
}

static void setup(void)
{
    static const char *const commands[] = {
        "{\"put\":{\"key\":<a>,\"value\":<old>}}",
        "{\"put\":{\"key\":<a>,\"value\":<new>}}",
        "{\"lease_grant\":{\"id\":1,\"ttl\":600}}",
        "{\"lease_grant\":{\"id\":2,\"ttl\":600}}",
        "{\"put\":{\"key\":<lock/1>,\"lease\":1}}",
        "{\"auth\":{\"user_add\":{\"name\":\"root\"}}}",
        "{\"auth\":{\"user_grant_role\":{\"user\":\"root\",\"role\":\"root\"}}"
        "}",
        "{\"auth\":{\"user_add\":{\"name\":\"admin\",\"hashedPassword\":\"$2\"}"
        "}}",
        "{\"auth\":{\"user_grant_role\":{\"user\":\"admin\",\"role\":\"root\"}}"
        "}",
        "{\"auth\":{\"enable\":{\"token_key\":<key>}}}",
    };

    sem_init(&hash_may_end, 0, 0);
    one_node_setup_with_state_thread();
    for (size_t i = 0; i < ARRAY_LENGTH(commands); i++) {
        users_apply(commands[i]);
    }
    node_flush_state(one_node.node);
    until(node_state_index(one_node.node) == applier_index(one_node.applier));
    snapshots = snapshots_new(
        &(struct snapshots_config){.member_dir = suite_directory(),
                                   .cluster_id = 1,
                                   .self = 1,
                                   .bytes_per_second = 1 << 30},
        &(struct snapshots_parts){one_node.loop, nullptr, one_node.node,
                                  one_node.statedb, one_node.statethread});
    gateway = gateway_new(&(struct gateway_config){.serves_json = true});
    attach_to_service();
}

static void teardown(void)
{
    one_node_restart_service(); /* ends all calls */
    snapshots_stop(snapshots);
    statethread_free(one_node.statethread);
    one_node.statethread = nullptr;
    snapshots_free(snapshots);
    one_node_teardown();
    gateway_free(gateway);
}

/* ---- the endings --------------------------------------------------------- */

static void pass_deadline(void)
{
    test_clock_advance(TIMEOUT_MS);
    until(has_error("context deadline exceeded"));
}

static void disconnect(void)
{
    if (client.protocol == GRPC) {
        rpc_channel_free(one_node.channel);
        one_node.channel = fake_node_connect(&one_node);
    } else {
        (void)has_json(""); /* unread bytes would cause a reset */
        close(client.fd);
        client.fd = -1;
    }
}

/* HTTP/1.1 has no RST_STREAM, so that client resets its TCP connection. */
static void reset(void)
{
    const struct linger linger = {.l_onoff = 1, .l_linger = 0};

    if (client.protocol == GRPC) {
        rpc_call_cancel(client.grpc.call);
    } else {
        setsockopt(client.fd, SOL_SOCKET, SO_LINGER, &linger, sizeof(linger));
        disconnect();
    }
}

static void exceed_memory_limit(void)
{
    struct budget *memory = rpc_server_memory(one_node.server);
    size_t max = memory->max;

    memory->max = 1;
    server_enforce_limit(one_node.server);
    ck_assert_uint_eq(one_node.server->stats.out_of_memory, 1);
    memory->max = max;
    until(!rpc_channel_is_up(one_node.channel));
}

static void propose_revocation(void)
{
    static struct fake_write write;

    users_propose(&write, "{\"auth\":{\"user_revoke_role\":"
                          "{\"name\":\"admin\",\"role\":\"root\"}}}");
    iterate();
}

static void revoke_permission(void)
{
    if (client.wait->revocation == REVOKED_BEFORE_EVENT) {
        client.wait->cause_event();
    } else {
        propose_revocation();
    }
    until(has_error("permission denied"));
    if (client.wait->has_waiter == has_watch) {
        reset(); /* only the watch was canceled, and not its stream */
    }
}

/* The node keeps running, so the event still happens after the shutdown. */
static void shut_down(void)
{
    rpc_server_drain(one_node.server, nullptr, nullptr);
    iterate();
    rpc_server_free(one_node.server);
    one_node.server = nullptr;
    end_hash(); /* the shutdown waits for the thread that hashes */
    one_node_restart_service();
    attach_to_service();
}

static const struct ending {
    const char *name;
    void (*end)(void);
} endings[] = {
    {"deadline", pass_deadline},
    {"reset", reset},
    {"disconnect", disconnect},
    {"memory limit", exceed_memory_limit},
    {"revoked permission", revoke_permission},
    {"shutdown", shut_down},
};

/* ---- the tests ----------------------------------------------------------- */

#define N_CALLS (N_PROTOCOLS * ARRAY_LENGTH(waits))

static const struct wait *wait_of(int run)
{
    return &waits[(size_t)run % N_CALLS / N_PROTOCOLS];
}

static const struct ending *ending_of(int run)
{
    return &endings[(size_t)run / N_CALLS];
}

static void start_waiting(int run)
{
    client.protocol = (enum protocol)(run % N_PROTOCOLS);
    client.wait = wait_of(run);
    if (client.wait->block != nullptr) {
        client.wait->block();
    }
    ck_assert(!client.wait->has_waiter());
    start_call();
    until(client.wait->has_waiter());
    iterate();
    ck_assert(!has_response());
}

/* This shows that each row of waits[] causes the event that its call needs. */
TEST(waiting_call_gets_its_response_after_the_event, .runs = N_CALLS)
{
    start_waiting(_i);
    client.wait->cause_event();
    until(has_response());
}

static bool is_possible(int run)
{
    return ending_of(run)->end != revoke_permission ||
           wait_of(run)->revocation != NEEDS_NO_PERMISSION;
}

TEST(event_after_the_end_of_a_call_reaches_no_client,
     .runs = N_CALLS * ARRAY_LENGTH(endings), .only_if = is_possible)
{
    const struct ending *ending = ending_of(_i);
    const struct wait *wait = wait_of(_i);
    static struct call others[4];

    printf("run %d: %s, %s, %s\n", _i,
           _i % N_PROTOCOLS == GRPC ? "gRPC" : "JSON", wait->name,
           ending->name);
    fflush(stdout);
    if (ending->end == revoke_permission &&
        wait->revocation == REVOKED_BEFORE_EVENT) {
        propose_revocation();
    }
    start_waiting(_i);
    ending->end();
    until(count_calls() == 0);

    for (size_t i = 0; i < ARRAY_LENGTH(others); i++) {
        call_open(&others[i], "/etcdserverpb.Watch/Watch", nullptr);
    }
    until(count_calls() == ARRAY_LENGTH(others));
    wait->cause_event();
    until(!wait->has_waiter() && node_pending_proposals(one_node.node) == 0);
    /* The virtual clock advances only once all threads have done their jobs. */
    (void)poll(nullptr, 0, 1);
    one_node_settle();

    ck_assert(!has_response());
    ck_assert_uint_eq(count_calls(), ARRAY_LENGTH(others));
    for (size_t i = 0; i < ARRAY_LENGTH(others); i++) {
        ck_assert(!others[i].closed);
        ck_assert_int_eq(others[i].n_messages, 0);
    }
    /* A stopped member cannot remove the key, which stays until its lease ends.
     */
    if (ending->end != shut_down) {
        ck_assert_int_eq(one_node_get("lock/2").version, 0);
    }
    rpc_channel_free(one_node.channel);
    one_node.channel = nullptr;
    if (client.protocol != GRPC && client.fd >= 0) {
        disconnect();
    }
    until(rpc_server_memory(one_node.server)->used == 0);
}

/* ---- every method, canceled after every step of the member --------------- */

#define STEPS 40
#define EVENT_STEP 10 /* by then, a call for a lock is in its queue */

/* Requests by the end of the method's path. The default is an empty one. */
static const char *const requests[][2] = {
    {"/Put", "{\"key\":<a>}"},
    {"/Range", "{\"key\":<a>,\"revision\":2}"},
    {"/RangeStream", "{\"key\":<a>,\"revision\":2}"},
    {"/Txn", "{\"compare\":[{\"key\":<cold/1>,\"target\":\"VALUE\"}]}"},
    {"/Compact", "{\"revision\":2,\"physical\":true}"},
    {".Watch/Watch", "{\"create_request\":{\"key\":<lock/1>}}"},
    {"/LeaseTimeToLive", "{\"ID\":1,\"keys\":true}"},
    {"/Renew", "{\"leases\":[1,2]}"},
    {"/UserAdd", "{\"name\":\"new\",\"password\":\"x\"}"},
    {"/Authenticate", "{\"name\":\"admin\",\"password\":\"x\"}"},
    {"/Lock", "{\"name\":<lock>,\"lease\":2}"},
    {"/Acquire", "{\"name\":<lock>,\"lease\":2}"},
    {"/Campaign", "{\"name\":<lock>,\"lease\":2}"},
    {"/Inspect", "{\"name\":<lock>}"},
    {"/Subscribe", "{\"block\":1}"},
    {"/Leader", "{\"name\":<cold>}"},
    {"/Observe", "{\"name\":<cold>}"},
};

static const char *request_for(const char *method)
{
    for (size_t i = 0; i < ARRAY_LENGTH(requests); i++) {
        const char *found = strstr(method, requests[i][0]);

        if (found != nullptr && strcmp(found, requests[i][0]) == 0) {
            return requests[i][1];
        }
    }
    return "{}";
}

/* A step is a tick, or one part of an event loop iteration. */
static void run_step(unsigned step, bool waits_for_threads)
{
    if (step == EVENT_STEP) {
        one_node.slept_ms += 3000; /* a grant needs a new lease query */
        release_lock();
    }
    if (step % 5 == 0) {
        (void)node_iteration(one_node.node);
    } else if (step % 5 == 1) {
        (void)api_iteration(one_node.api);
    } else if (step % 5 == 2) {
        (void)fake_node_sync(&one_node);
    } else if (step % 5 == 3) {
        one_node.now_ms += 50;
        test_clock_advance(50);
        node_tick(one_node.node);
        api_tick(one_node.api);
    } else {
        (void)poll(nullptr, 0, waits_for_threads ? 1 : 0);
        iterate();
    }
}

/* A cancellation by the client would take effect only in the event loop. */
static void abort_call(void *was_waiting, struct rpc_call *c)
{
    rpc_call_abort(c, GRPC_CANCELLED, "canceled");
    *(bool *)was_waiting = true;
}

/* Returns false if the call has ended by itself within that many steps. */
static bool cancel_after(unsigned n_steps, const char *method)
{
    static struct call x;
    bool was_waiting = false;

    users_apply("{\"put\":{\"key\":<lock/1>,\"lease\":1}}");
    one_node.slept_ms += 3000; /* the member is no longer in sync */
    end_hash();
    pause_node();
    users_start(&x, method, "admin", request_for(method));
    until(count_calls() > 0 || x.closed);
    for (unsigned i = 0; i < STEPS; i++) {
        if (i == n_steps) {
            rpc_server_each_call(one_node.server, abort_call, &was_waiting);
            ck_assert(i > 0 || !has_read());
            ck_assert(!was_waiting ||
                      node_newest_lease_query(one_node.node) == nullptr);
        }
        run_step(i, i < n_steps);
    }
    resume_node();
    (void)poll(nullptr, 0, 1); /* all threads do their jobs */
    until(x.closed && node_pending_proposals(one_node.node) == 0 &&
          !has_backup());
    ck_assert(!was_waiting || one_node_get("lock/2").version == 0);
    users_apply("{\"delete_range\":{\"key\":<lock/2>}}");
    return was_waiting;
}

/* AuthDisable would invalidate the token of all further calls. */
static void cancel_after_each_step(void *context, const struct rpc_method *m,
                                   const struct rpc_method_stats *stats)
{
    unsigned n = 0;

    (void)context;
    (void)stats;
    printf("%s\n", m->path);
    fflush(stdout);
    while (n < STEPS && strstr(m->path, "AuthDisable") == nullptr &&
           cancel_after(n, m->path)) {
        n++;
    }
    ck_assert(n > 0 || m->on_close == service_closed);
}

/* This is a single run, so that a sample of the rows leaves out no method. */
TEST(each_call_can_be_canceled_after_each_step_of_the_member)
{
    one_node.service->config.entry_history = one_node.history;
    kv_set_cache_max(applier_kv(one_node.applier), 1);
    users_apply(arena_printf(
        &one_node.arena, "{\"put\":{\"key\":<cold/1>,\"value\":<%0999d>}}", 0));
    one_node.in_steps = true;
    rpc_server_each_method(one_node.server, cancel_after_each_step, nullptr);
    rpc_channel_free(one_node.channel);
    one_node.channel = nullptr;
    until(rpc_server_memory(one_node.server)->used == 0);
}

/* Returns true if the call was denied. */
static bool is_denied(const char *method, const char *user, bool rechecks)
{
    static struct call x;
    bool was_waiting = false;

    users_apply("{\"put\":{\"key\":<lock/1>,\"lease\":1}}");
    one_node.slept_ms += 3000;
    end_hash();
    pause_node();
    users_start(&x, method, user, request_for(method));
    until(count_calls() > 0 || x.closed);
    for (unsigned i = 0; i < STEPS && !x.closed; i++) {
        if (rechecks) {
            authorizer_check_calls(&one_node.api->authorizer);
        }
        run_step(i, true);
    }
    rpc_server_each_call(one_node.server, abort_call, &was_waiting);
    resume_node();
    until(x.closed && node_pending_proposals(one_node.node) == 0 &&
          !has_backup());
    users_apply("{\"delete_range\":{\"key\":<lock/2>}}");
    return x.code == GRPC_PERMISSION_DENIED;
}

static void recheck_after_each_step(void *context, const struct rpc_method *m,
                                    const struct rpc_method_stats *stats)
{
    (void)context;
    (void)stats;
    if (strstr(m->path, "AuthDisable") == nullptr) {
        ck_assert_msg(!is_denied(m->path, "admin", true), "%s", m->path);
        ck_assert_msg(is_denied(m->path, "guest", true) ==
                          is_denied(m->path, "guest", false),
                      "%s", m->path);
    }
}

/* Each change of permissions makes the member check all open calls again. */
TEST(change_of_other_permissions_at_any_step_affects_no_call)
{
    users_apply("{\"auth\":{\"user_add\":{\"name\":\"guest\"}}}");
    one_node.in_steps = true;
    rpc_server_each_method(one_node.server, recheck_after_each_step, nullptr);
}

/* These requests wait before any method has them. The first one is rejected
 * only after a read index. */
TEST(request_can_be_canceled_while_it_waits_outside_a_method, .runs = 4)
{
    static const char *const paths[] = {nullptr, "/health", "/readyz",
                                        "/metrics"};

    pause_node();
    client.protocol = paths[_i] == nullptr ? GRPC : JSON_OVER_HTTP1;
    if (client.protocol == GRPC) {
        users_start(&client.grpc, "/etcdserverpb.KV/Range", "invalid", "{}");
    } else {
        client.fd =
            wire_connect((struct wire_socket){.address = one_node.address});
        dprintf(client.fd, "GET %s HTTP/1.1\r\n\r\n", paths[_i]);
    }
    until(has_read() || tasks_are_ready(node_tasks(one_node.node)));
    reset();
    until(!has_read() && !tasks_are_ready(node_tasks(one_node.node)));
    test_clock_advance(TIMEOUT_MS);
    one_node_settle();
}

static void on_rejected(struct rpc_call *c, enum grpc_code code,
                        const char *text, bool maybe_processed)
{
    (void)maybe_processed;
    ck_assert_int_eq(c->client.http_status, 415);
    ck_assert_msg(code == GRPC_INVALID_ARGUMENT, "%s", text);
    *(bool *)rpc_call_context(c) = true;
}

/* HTTP/2 carries only gRPC, so the third protocol has no call that could wait.
 */
TEST(json_over_http2_is_rejected_before_it_waits, .runs = ARRAY_LENGTH(waits))
{
    static const struct rpc_call_events events = {.on_close = on_rejected};
    const struct rpc_metadata type = {"content-type",
                                      slice_of_text("application/json")};
    bool is_rejected = false;

    (void)rpc_call_start(one_node.channel, waits[_i].json_path, nullptr, &type,
                         1, TIMEOUT_MS, &events, &is_rejected);
    until(is_rejected && count_calls() == 0);
    ck_assert(!waits[_i].has_waiter());
}

int main(void)
{
    return suite_run(setup, teardown);
}
