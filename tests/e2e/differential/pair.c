/*
 * pair.c - starts both servers and sends requests to both at once.
 */
#include "tests/e2e/differential/pair.h"

#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#define CALL_MS 60000 /* the machine may be busy */
/*
 * These timeouts allow a lease of 1 s; a shorter TTL is raised to that (LEA2).
 */
#define HEARTBEAT_MS "50"
#define ELECTION_MS "500"

static pid_t start_process(const char *dir, const char *address)
{
    const char *program = getenv("ETCD");
    char *peers = free_address();
    char *log = mem_printf("%s.log", dir);
    char *client_url = mem_printf("http://%s", address);
    char *peer_url = mem_printf("http://%s", peers);
    char *cluster = mem_printf("default=%s", peer_url);
    pid_t pid = fork();

    if (pid == 0) {
        (void)prctl(PR_SET_PDEATHSIG, SIGKILL);
        (void)!freopen(log, "w", stderr);
        (void)execlp(
            program != nullptr ? program : "etcd", "etcd", "--data-dir", dir,
            "--listen-client-urls", client_url, "--advertise-client-urls",
            client_url, "--listen-peer-urls", peer_url,
            "--initial-advertise-peer-urls", peer_url, "--initial-cluster",
            cluster, "--heartbeat-interval", HEARTBEAT_MS, "--election-timeout",
            ELECTION_MS, "--quota-backend-bytes", "8000000000", "--log-level",
            "error", "--unsafe-no-fsync", (char *)nullptr);
        _exit(127);
    }
    free(peers);
    free(log);
    free(client_url);
    free(peer_url);
    free(cluster);
    return pid;
}

/* Wait until etcd responds, and return its version: "3.7.4" is 307. */
static int wait_for_version(struct etcd *e)
{
    uint64_t deadline_ms = clock_ms() + WAIT_TIMEOUT_MS;
    int major = 0, minor = 0;
    struct answer a;

    while ((a = client_get(e->client, "a", 0, false)).code != GRPC_OK) {
        answer_release(&a);
        ck_assert_msg(clock_ms() < deadline_ms &&
                          waitpid(e->pid, nullptr, WNOHANG) == 0,
                      "etcd does not run: it is in Debian's etcd-server; ETCD "
                      "can name another one");
        short_sleep();
    }
    answer_release(&a);
    a = client_status(e->client);
    ck_assert_int_eq(a.code, GRPC_OK);
    ck_assert_int_eq(sscanf(a.status->version, "%d.%d", &major, &minor), 2);
    printf("etcd %s\n", a.status->version);
    answer_release(&a);
    return 100 * major + minor;
}

void etcd_start(struct etcd *e, const char *dir)
{
    e->address = free_address();
    e->pid = start_process(dir, e->address);
    e->client = client_new(e->address);
    client_set_timeout(e->client, CALL_MS);
    e->version = wait_for_version(e);
}

void etcd_stop(struct etcd *e)
{
    client_free(e->client);
    kill(e->pid, SIGKILL);
    (void)waitpid(e->pid, nullptr, 0);
    free(e->address);
}

void pair_up(struct pair *p, const char *cache_bytes)
{
    char *dir;

    *p = (struct pair){.cluster = cluster_new(&(struct cluster_config){
                           .n = 1,
                           .heartbeat_ms = HEARTBEAT_MS,
                           .election_ms = ELECTION_MS,
                       })};
    cluster_start_with(
        p->cluster, 0,
        (const char *[]){"--value-cache-bytes", cache_bytes, nullptr});
    cluster_settle(p->cluster);
    dir = mem_printf("%s/etcd", cluster_dir(p->cluster));
    etcd_start(&p->etcd, dir);
    p->clients[ETCD] = p->etcd.client;
    p->clients[PAWL] = client_new(cluster_address(p->cluster, 0));
    client_set_timeout(p->clients[PAWL], CALL_MS);
    free(dir);
}

void pair_down(struct pair *p)
{
    client_free(p->clients[PAWL]);
    etcd_stop(&p->etcd);
    cluster_free(p->cluster);
}

struct exchange pair_call(struct pair *p, const char *path,
                          const ProtobufCMessage *request,
                          const ProtobufCMessageDescriptor *response)
{
    struct exchange x = {.path = path, .request = request};
    struct call calls[BOTH];

    for (int i = 0; i < BOTH; i++) {
        call_start(&calls[i], p->clients[i], path, request, response, nullptr,
                   0);
    }
    for (int i = 0; i < BOTH; i++) {
        ck_assert(call_wait(&calls[i], CALL_MS + WAIT_TIMEOUT_MS));
        x.answers[i] = calls[i].answer;
    }
    return x;
}

void exchange_release(struct exchange *x)
{
    answer_release(&x->answers[PAWL]);
    answer_release(&x->answers[ETCD]);
}
