/*
 * network.c - namespaces and a bridge. A partition is an entry in a member's
 * neighbour table: the address of a host that does not exist.
 */
#include "tests/e2e/lib/network.h"

#include <arpa/inet.h>
#include <check.h>
#include <errno.h>
#include <fcntl.h>
#include <net/if_arp.h>
#include <sched.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <unistd.h>

#include "tests/e2e/lib/cluster.h"

#define NET "10.77.0."
#define HUB 254    /* the test's host number on the bridge */
#define NO_HOST 99 /* no host has it */

struct network {
    size_t n;
    int own; /* the test's original namespace */
    int hub;
    int spaces[CLUSTER_MAX];
    int sockets[CLUSTER_MAX]; /* one in each namespace, for ioctl() */
    char hosts[CLUSTER_MAX][16];
    bool cut[CLUSTER_MAX][CLUSTER_MAX];
};

/* ---- namespaces ---------------------------------------------------------- */

static int open_space(void)
{
    int fd = open("/proc/self/ns/net", O_RDONLY | O_CLOEXEC);

    ck_assert_int_ge(fd, 0);
    return fd;
}

static int new_space(void)
{
    ck_assert_msg(unshare(CLONE_NEWNET) == 0,
                  "a network of our own is needed for this test, and that "
                  "takes root: unshare: %s",
                  strerror(errno));
    return open_space();
}

static void go_to(int space)
{
    ck_assert_msg(setns(space, CLONE_NEWNET) == 0, "setns: %s",
                  strerror(errno));
}

/* Run `ip` or `tc` with these arguments in the given namespace. */
__attribute__((format(printf, 2, 3))) static void
run_in(int space, const char *format, ...)
{
    char words[256], output[512], *save = nullptr;
    const char *argv[32] = {nullptr};
    size_t n = 0;
    va_list ap;

    va_start(ap, format);
    vsnprintf(words, sizeof(words), format, ap);
    va_end(ap);
    for (char *w = strtok_r(words, " ", &save); w != nullptr;
         w = strtok_r(nullptr, " ", &save)) {
        ck_assert_uint_lt(n + 1, 32);
        argv[n++] = w;
    }
    go_to(space);
    ck_assert_msg(run_program(argv, WAIT_TIMEOUT_MS, output, sizeof(output)) ==
                      0,
                  "%s %s ...: %s (iproute2 is needed, see scripts/deps)",
                  argv[0], argv[1], output);
}

/* ---- the bridge ---------------------------------------------------------- */

/*
 * Set the neighbour table's entry for host, in the namespace of the socket fd.
 */
static void set_neighbour(int fd, unsigned host, unsigned address)
{
    struct arpreq rq = {.arp_flags = ATF_PERM | ATF_COM, .arp_dev = "eth0"};
    struct sockaddr_in *in = (struct sockaddr_in *)&rq.arp_pa;
    const uint8_t mac[] = {0x02, 0x77, 0, 0, 0, (uint8_t)address};
    char text[16];

    snprintf(text, sizeof(text), NET "%u", host);
    in->sin_family = AF_INET;
    ck_assert_int_eq(inet_pton(AF_INET, text, &in->sin_addr), 1);
    rq.arp_ha.sa_family = ARPHRD_ETHER;
    memcpy(rq.arp_ha.sa_data, mac, sizeof(mac));
    ck_assert_msg(ioctl(fd, SIOCSARP, &rq) == 0, "SIOCSARP: %s",
                  strerror(errno));
}

static void plug_in(struct network *net, size_t i)
{
    unsigned host = (unsigned)i + 1;
    int space = net->spaces[i];

    /* `ip` opens the descriptor by this path of our process. */
    run_in(net->hub,
           "/bin/ip link add v%u type veth peer name eth0 address "
           "02:77:00:00:00:%02x "
           "netns /proc/%d/fd/%d",
           host, host, (int)getpid(), space);
    run_in(net->hub, "/bin/ip link set v%u master eth0 up", host);
    run_in(space, "/bin/ip addr add " NET "%u/24 dev eth0", host);
    run_in(space, "/bin/ip link set eth0 up");
    run_in(space, "/bin/ip link set lo up");
    net->sockets[i] = socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    ck_assert_int_ge(net->sockets[i], 0);
    set_neighbour(net->sockets[i], HUB, HUB);
}

struct network *network_new(size_t n)
{
    struct network *net = mem_alloc(1, sizeof(*net));

    ck_assert_uint_le(n, CLUSTER_MAX);
    net->n = n;
    net->own = open_space();
    for (size_t i = 0; i < n; i++) {
        snprintf(net->hosts[i], sizeof(net->hosts[i]), NET "%zu", i + 1);
        net->spaces[i] = new_space();
    }
    net->hub = new_space();
    run_in(net->hub,
           "/bin/ip link add eth0 address 02:77:00:00:00:%02x type bridge",
           HUB);
    run_in(net->hub, "/bin/ip addr add " NET "%u/24 dev eth0", HUB);
    run_in(net->hub, "/bin/ip link set eth0 up");
    for (size_t i = 0; i < n; i++) {
        plug_in(net, i);
    }
    go_to(net->hub);
    network_heal(net);
    return net;
}

void network_free(struct network *net)
{
    go_to(net->own);
    for (size_t i = 0; i < net->n; i++) {
        close(net->sockets[i]);
        close(net->spaces[i]);
    }
    close(net->hub);
    close(net->own);
    free(net);
}

const char *network_host(const struct network *net, size_t i)
{
    ck_assert_uint_lt(i, net->n);
    return net->hosts[i];
}

void network_enter(const struct network *net, size_t i)
{
    if (setns(net->spaces[i], CLONE_NEWNET) != 0) {
        _exit(125);
    }
}

/* ---- partitions ---------------------------------------------------------- */

void network_cut(struct network *net, size_t from, size_t to, bool cut)
{
    ck_assert_uint_ne(from, to);
    net->cut[from][to] = cut;
    set_neighbour(net->sockets[from], (unsigned)to + 1,
                  cut ? NO_HOST : (unsigned)to + 1);
}

void network_cut_both(struct network *net, size_t a, size_t b, bool cut)
{
    network_cut(net, a, b, cut);
    network_cut(net, b, a, cut);
}

void network_cut_from_all(struct network *net, size_t i, bool cut)
{
    for (size_t other = 0; other < net->n; other++) {
        if (other != i) {
            network_cut_both(net, i, other, cut);
        }
    }
}

void network_heal(struct network *net)
{
    for (size_t from = 0; from < net->n; from++) {
        for (size_t to = 0; to < net->n; to++) {
            if (from != to) {
                network_cut(net, from, to, false);
            }
        }
    }
}

bool network_is_cut(const struct network *net, size_t from, size_t to)
{
    return net->cut[from][to];
}

void network_limit(struct network *net, unsigned mbit)
{
    for (size_t i = 0; i < net->n; i++) {
        run_in(net->spaces[i],
               "/sbin/tc qdisc replace dev eth0 root tbf rate %umbit burst "
               "64kb limit 128kb",
               mbit);
    }
    go_to(net->hub);
}
