/*
 * test_host_names.c - members that know each other by host name, while the
 * names do not resolve. preload/resolver.c answers the look-ups.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "tests/e2e/lib/cluster.h"
#include "tests/e2e/lib/program.h"

#define N 3

/* How the resolver fails. */
static const char *const failures[] = {"fail", "hang"};

static char resolver_path[256];

/*
 * Set the resolver's answer. The file is replaced atomically, because servers
 * read it at any time.
 */
static void resolve_to(const char *answer)
{
    char *next = mem_printf("%s.next", resolver_path);
    FILE *f = fopen(next, "w");

    ck_assert_ptr_nonnull(f);
    ck_assert_int_ge(fputs(answer, f), 0);
    ck_assert_int_eq(fclose(f), 0);
    ck_assert_int_eq(rename(next, resolver_path), 0);
    free(next);
}

static const char *port_of(const struct cluster *c, size_t i)
{
    return strrchr(cluster_peer_address(c, i), ':') + 1;
}

/* Start member i with flags that give all members by host name. */
static void start(struct cluster *c, size_t i)
{
    char *urls[N], *all;
    const char *flags[] = {"--initial-advertise-peer-urls", nullptr,
                           "--initial-cluster", nullptr, nullptr};

    for (size_t k = 0; k < N; k++) {
        urls[k] = mem_printf("http://m%zu.test:%s", k + 1, port_of(c, k));
    }
    all = mem_printf("m1=%s,m2=%s,m3=%s", urls[0], urls[1], urls[2]);
    flags[1] = urls[i];
    flags[3] = all;
    cluster_start_with(c, i, flags);
    for (size_t k = 0; k < N; k++) {
        free(urls[k]);
    }
    free(all);
}

static void wait_for_write(struct cluster *c, size_t i)
{
    uint64_t deadline_ms = clock_ms() + WAIT_TIMEOUT_MS;
    struct client *client = client_new(cluster_address(c, i));
    enum grpc_code code;

    client_set_timeout(client, 3000);
    do {
        struct answer a = client_put(client, "k", "v", 0, nullptr);

        code = a.code;
        ck_assert_msg(code == GRPC_OK || clock_ms() < deadline_ms, "%s",
                      a.text);
        answer_release(&a);
    } while (code != GRPC_OK);
    client_free(client);
}

static bool knows_all(const struct cluster *c, size_t i)
{
    char *path = mem_printf("%s/addresses", cluster_member_dir(c, i));
    FILE *f = fopen(path, "r");
    char line[200];
    size_t n = 0;

    while (f != nullptr && fgets(line, sizeof(line), f) != nullptr) {
        n++;
    }
    if (f != nullptr) {
        fclose(f);
    }
    free(path);
    return n == N - 1;
}

static void wait_until_all_are_known(struct cluster *c)
{
    uint64_t deadline_ms = clock_ms() + WAIT_TIMEOUT_MS;

    for (size_t i = 0; i < N; i++) {
        while (!knows_all(c, i)) {
            ck_assert_uint_lt(clock_ms(), deadline_ms);
            short_sleep();
        }
    }
}

/* A new cluster, in which each member has saved where the others are. Each
 * lookup takes lookup_ms. */
static struct cluster *up(unsigned lookup_ms)
{
    struct cluster *c = cluster_new(&(struct cluster_config){
        .n = N, .heartbeat_ms = "30", .election_ms = "250"});
    char *preload = mem_printf("%.*s/tests/e2e/preload/resolver.so",
                               (int)(strrchr(pawld_path(), '/') - pawld_path()),
                               pawld_path());
    char *host = mem_strdup(cluster_peer_address(c, 0));
    char *answer;

    *strrchr(host, ':') = '\0';
    answer = mem_printf("%s %u", host, lookup_ms);
    snprintf(resolver_path, sizeof(resolver_path), "%s/resolver",
             cluster_dir(c));
    resolve_to(answer);
    setenv("PAWL_TEST_RESOLVER", resolver_path, 1);
    setenv("LD_PRELOAD", preload, 1);
    for (size_t i = 0; i < N; i++) {
        start(c, i);
    }
    for (size_t i = 0; i < N; i++) {
        wait_for_write(c, i);
    }
    wait_until_all_are_known(c);
    free(preload);
    free(answer);
    free(host);
    return c;
}

TEST(new_leader_is_elected_while_host_names_do_not_resolve,
     .runs = ARRAY_LENGTH(failures))
{
    struct cluster *c = up(0);
    size_t leader = cluster_leader(c);

    resolve_to(failures[_i]);
    cluster_kill(c, leader);
    wait_for_write(c, (leader + 1) % N);
    start(c, leader); /* it kept the addresses of the others */
    cluster_settle(c);
    cluster_free(c);
}

/* As after a power failure, when the name servers start last. */
TEST(cluster_starts_while_host_names_do_not_resolve,
     .runs = ARRAY_LENGTH(failures))
{
    struct cluster *c = up(0);

    resolve_to(failures[_i]);
    for (size_t i = 0; i < N; i++) {
        cluster_kill(c, i);
    }
    for (size_t i = 0; i < N; i++) {
        start(c, i);
    }
    wait_for_write(c, 0);
    cluster_settle(c);
    cluster_free(c);
}

/* An attempt to connect has 2 s with these flags. */
TEST(cluster_is_created_while_lookups_take_longer_than_an_attempt)
{
    struct cluster *c = up(3000);

    ck_assert(cluster_log_has(c, 0, "DNS") || cluster_log_has(c, 1, "DNS"));
    cluster_free(c);
}

int main(void)
{
    return program_run(nullptr, nullptr);
}
