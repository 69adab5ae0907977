/*
 * test_jsoncall.c - the JSON API: its paths, idle calls, chunks, slow clients.
 */
#include <arpa/inet.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <unistd.h>

#include "proto/base/text.h"
#include "proto/rpc/server.h"
#include "server/gateway/gateway.h"
#include "server/gateway/jsoncall.h"
#include "tests/server/fixture/one_node.h"
#include "tests/suite.h"

#define IDLE_MS 20000
#define WATCH "{\"create_request\":{\"key\":\"YQ==\"}}"

struct client {
    int fd;
    char text[4096]; /* received */
    size_t size;
};

static struct gateway *gateway;

static void setup(void)
{
    one_node_setup_with_state();
    gateway = gateway_new(&(struct gateway_config){.serves_json = true});
    gateway_serve(gateway, one_node.server);
    gateway_set_api(gateway, one_node.api);
}

static void teardown(void)
{
    one_node_teardown();
    gateway_free(gateway);
}

static int open_connection(void)
{
    long port = strtol(strchr(one_node.address, ':') + 1, nullptr, 10);
    struct sockaddr_in to = {.sin_family = AF_INET,
                             .sin_port = htons((uint16_t)port),
                             .sin_addr = {htonl(INADDR_LOOPBACK)}};
    int fd = socket(AF_INET, SOCK_STREAM, 0);

    ck_assert_int_eq(connect(fd, (struct sockaddr *)&to, sizeof(to)), 0);
    return fd;
}

static struct client post(const char *path, const char *body)
{
    struct client c = {.fd = open_connection()};

    dprintf(c.fd, "POST /v3/%s HTTP/1.1\r\nContent-Length: %zu\r\n\r\n%s", path,
            strlen(body), body);
    return c;
}

static bool has_received(struct client *c, const char *text)
{
    ssize_t n = recv(c->fd, c->text + c->size, sizeof(c->text) - 1 - c->size,
                     MSG_DONTWAIT);

    c->size += n > 0 ? (size_t)n : 0;
    c->text[c->size] = '\0';
    return strstr(c->text, text) != nullptr;
}

static void call(const char *path, const char *body)
{
    struct client c = post(path, body);

    one_node_until(has_received(&c, "}"));
    ck_assert_msg(has_received(&c, "HTTP/1.1 200"), "%s", c.text);
    close(c.fd);
}

static void expect_no_data(struct client *c)
{
    c->size = 0;
    one_node_pass_ms(2 * IDLE_MS);
    one_node_settle();
    (void)has_received(c, ""); /* only to fill c->text */
    ck_assert_str_eq(c->text, "");
}

/* A client may use the absence of data to leave a member that is cut off. */
TEST(idle_watch_gets_no_bytes_until_its_event)
{
    struct client c = post("watch", WATCH);

    one_node_until(has_received(&c, "}\n\r\n"));
    expect_no_data(&c);
    call("kv/put", "{\"key\":\"YQ==\"}");
    one_node_until(has_received(&c, "\"events\""));
    close(c.fd);
}

TEST(stream_for_nginx_begins_after_the_body_and_forbids_buffering)
{
    struct client c = {.fd = open_connection()};

    dprintf(c.fd,
            "POST /v3/watch HTTP/1.1\r\nContent-Length: %zu\r\n\r\n" WATCH,
            strlen(WATCH "\n"));
    one_node_until(watch_streams_stats(one_node.api->watches).watches == 1);
    one_node_settle();
    ck_assert(!has_received(&c, "HTTP"));
    dprintf(c.fd, "\n");
    one_node_until(has_received(&c, "\"created\""));
    ck_assert(has_received(&c, "X-Accel-Buffering: no\r\n"));
    close(c.fd);
}

/* The libraries for Python and Java can call only methods that have a path.
 * These methods have none on purpose. */
static const char *const methods_without_path[] = {
    /* Only pawlctl calls these two. Scripts have etcd's cluster/member/add. */
    "/pawl.v1.Cluster/Add",
    "/pawl.v1.Cluster/Replace",
    /* The web UI gets the stats from ClusterStats. */
    "/pawl.v1.Maintenance/Stats",
};

static void check_json_path(void *n_exempt, const struct rpc_method *m,
                            const struct rpc_method_stats *stats)
{
    bool is_exempt = false;

    (void)stats;
    if (strncmp(m->path, "/pawl.v1.", strlen("/pawl.v1.")) != 0) {
        return;
    }
    for (size_t i = 0; i < ARRAY_LENGTH(methods_without_path); i++) {
        is_exempt |= strcmp(methods_without_path[i], m->path) == 0;
    }
    if (is_exempt) {
        ck_assert_msg(json_call_path_of(m->path) == nullptr,
                      "%s has a path: remove it from methods_without_path[]",
                      m->path);
        (*(size_t *)n_exempt)++;
    } else {
        ck_assert_msg(json_call_path_of(m->path) != nullptr,
                      "%s needs a row in paths[] of server/gateway/jsoncall.c",
                      m->path);
    }
}

/* The server lists the methods, so a new service needs no change here. */
TEST(every_method_of_pawl_v1_has_a_json_path)
{
    size_t n_exempt = 0;

    rpc_server_each_method(one_node.server, check_json_path, &n_exempt);
    ck_assert_uint_eq(n_exempt, ARRAY_LENGTH(methods_without_path));
}

TEST(renew_and_subscribe_have_json_paths)
{
    struct client renew;
    struct client subscribe = post("pawl/lock/subscribe", "{\"block\":\"1\"}");

    one_node_grant(1, 60);
    renew = post("pawl/lease/renew", "{\"leases\":[\"2\",1]}");
    one_node_until(has_received(&renew, "\"ttls\":[\"0\",\"60\"]"));
    one_node_until(has_received(&subscribe, "\"listed_revision\":\"1\""));
    close(renew.fd);
    close(subscribe.fd);
}

TEST(idle_watch_gets_the_heartbeats_that_it_asks_for)
{
    struct client c = {.fd = open_connection()};

    dprintf(c.fd,
            "POST /v3/watch HTTP/1.1\r\npawl-progress-ms: 100\r\n"
            "Content-Length: %zu\r\n\r\n" WATCH,
            strlen(WATCH));
    one_node_until(has_received(&c, "\"created\""));
    one_node_pass_ms(200);
    one_node_until(has_received(&c, "\"watch_id\":\"-1\""));
    close(c.fd);
}

TEST(observer_without_a_leader_gets_no_bytes)
{
    struct client c = post("election/observe", "{\"name\":\"YQ==\"}");

    one_node_until(!LIST_EMPTY(&one_node.api->elections.observers));
    expect_no_data(&c);
    close(c.fd);
}

TEST(lock_that_fails_after_a_long_wait_has_an_error_status)
{
    struct client c;

    one_node_grant(1, 600);
    one_node_grant(2, 600);
    call("lock/lock", "{\"name\":\"YQ==\",\"lease\":1}");
    c = post("lock/lock", "{\"name\":\"YQ==\",\"lease\":2}");
    one_node_until(locks_waiting(applier_locks(one_node.applier)) == 1);
    one_node_pass_ms(IDLE_MS);
    call("lease/revoke", "{\"ID\":2}");
    one_node_until(has_received(&c, "\"code\""));
    ck_assert_msg(!has_received(&c, "HTTP/1.1 200"), "%s", c.text);
    close(c.fd);
}

TEST(lock_request_leaves_the_queue_at_its_deadline)
{
    const char *body = "{\"name\":\"YQ==\",\"lease\":2}";
    struct client c = {.fd = open_connection()};

    one_node_grant(1, 600);
    one_node_grant(2, 600);
    call("lock/lock", "{\"name\":\"YQ==\",\"lease\":1}");
    dprintf(c.fd,
            "POST /v3/lock/lock HTTP/1.1\r\nGrpc-Timeout: 5S\r\n"
            "Content-Length: %zu\r\n\r\n%s",
            strlen(body), body);
    one_node_until(locks_waiting(applier_locks(one_node.applier)) == 1);
    test_clock_advance(5000);
    one_node_until(has_received(&c, "HTTP/1.1 504"));
    one_node_until(locks_waiting(applier_locks(one_node.applier)) == 0);
    close(c.fd);
}

TEST(each_message_of_a_stream_has_its_own_chunk)
{
    struct client c = post("watch", WATCH WATCH);

    one_node_until(has_received(&c, "\"watch_id\":\"1\""));
    ck_assert_msg(!has_received(&c, "}\n{"), "%s", c.text);
    close(c.fd);
}

/* Append what has arrived to all, as a string. */
static bool has_gathered(int fd, struct buffer *all, const char *text)
{
    ssize_t n;

    buffer_reserve(all, 65536 + 1);
    n = recv(fd, all->data + all->size, 65536, MSG_DONTWAIT);
    all->size += n > 0 ? (size_t)n : 0;
    all->data[all->size] = '\0';
    return strstr((char *)all->data, text) != nullptr;
}

/* In base64: around the sizes of the parts in which a message is written. */
static const int value_bytes[] = {65000, 65400, 131072, 1000000};

TEST(large_message_of_a_stream_is_one_chunk, .runs = ARRAY_LENGTH(value_bytes))
{
    char *put =
        mem_printf("{\"key\":\"YQ==\",\"value\":\"%0*d\"}", value_bytes[_i], 0);
    struct client c = post("watch", WATCH), writer = {.fd = open_connection()};
    struct buffer all = {};
    size_t sent = 0, size = strlen(put);
    char *chunk;

    one_node_until(has_received(&c, "}\n\r\n"));
    dprintf(writer.fd,
            "POST /v3/kv/put HTTP/1.1\r\nContent-Length: %zu\r\n\r\n", size);
    wait_until(sent == size, {
        ssize_t n = send(writer.fd, put + sent, size - sent, MSG_DONTWAIT);

        sent += n > 0 ? (size_t)n : 0;
        one_node_iteration();
    });
    one_node_until(has_received(&writer, "HTTP/1.1 200"));
    call("kv/deleterange", "{\"key\":\"YQ==\"}");
    one_node_until(has_gathered(c.fd, &all, "\"3\"}}]}}\n\r\n"));
    chunk = (char *)all.data;
    for (int i = 0; i < 2; i++) { /* the put, the delete */
        size = strtoul(chunk, &chunk, 16);
        ck_assert_mem_eq(chunk, "\r\n{\"result\":", 12);
        ck_assert_uint_eq(size, strcspn(chunk + 2, "\n") + 1);
        ck_assert_mem_eq(chunk + size, "}\n\r\n", 4);
        chunk += size + 4;
    }
    close(c.fd);
    close(writer.fd);
    buffer_release(&all);
    free(put);
}

TEST(errors_have_the_fields_of_all_versions_of_etcd)
{
    struct client c = post("kv/put", "{}");

    one_node_until(has_received(&c, "}"));
    ck_assert_str_eq(strchr(c.text, '{'),
                     "{\"error\":\"etcdserver: key is not provided\","
                     "\"name\":\"EMPTY_KEY\",\"retry\":false,\"code\":3,"
                     "\"message\":\"etcdserver: key is not provided\"}");
    close(c.fd);
    c = post("watch", WATCH "{");
    one_node_until(has_received(&c, "EOF\"}}\n"));
    ck_assert_msg(has_received(&c,
                               "{\"error\":{\"grpc_code\":3,\"http_code\":400,"
                               "\"http_status\":\"Bad Request\",\"code\":3,"
                               "\"message\":\"unexpected EOF\"}}\n"),
                  "%s", c.text);
    close(c.fd);
}

/* The search in tests/hostile/ checks the work that such a query causes. */
TEST(last_of_many_excluded_checks_is_found)
{
    struct client c = {.fd = open_connection()};
    struct buffer query = {};

    for (int i = 0; i < 4000; i++) {
        text_add(&query, "exclude&");
    }
    dprintf(c.fd,
            "GET /readyz?%.*sexcluded=data_corruption&exclude=non%%5Flearner"
            "&verbose HTTP/1.1\r\n\r\n",
            (int)query.size, query.data);
    one_node_until(has_received(&c, "\nok\n"));
    ck_assert(has_received(&c, "[+]data_corruption"));
    ck_assert(!has_received(&c, "non_learner"));
    buffer_release(&query);
    close(c.fd);
}

/* The clients pause in the request line, in a header, and in the body. */
TEST(thousand_slow_clients_do_not_block_another)
{
    enum { N = 1000 };
    static const char *const parts[] = {
        "POST /v3/kv/ran", "ge HTTP/1.1\r\nContent-Le",
        "ngth: 14\r\n\r\n{\"key\":", "\"YQ==\"}"};
    static struct client slow[N];
    struct rlimit files;

    getrlimit(RLIMIT_NOFILE, &files);
    files.rlim_cur = files.rlim_max;
    ck_assert_int_eq(setrlimit(RLIMIT_NOFILE, &files), 0);
    one_node.server->limits.client_timeout_ms = 3600000;
    for (size_t i = 0; i < N; i++) {
        slow[i].fd = open_connection();
        one_node_iteration();
    }
    for (size_t part = 0; part < ARRAY_LENGTH(parts); part++) {
        call("kv/put", "{\"key\":\"YQ==\"}");
        for (size_t i = 0; i < N; i++) {
            dprintf(slow[i].fd, "%s", parts[part]);
        }
    }
    for (size_t i = 0; i < N; i++) {
        one_node_until(has_received(&slow[i], "\"version\":\"4\""));
        close(slow[i].fd);
    }
}

int main(void)
{
    return suite_run(setup, teardown);
}
