/*
 * net.c - addresses and sockets.
 */
#include "proto/base/net.h"

#include <arpa/inet.h>
#include <errno.h>
#include <linux/sock_diag.h>
#include <linux/sockios.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

#include "proto/base/url.h"

/*
 * Split at the last colon, and remove brackets around the host. Returns false
 * if there is no port, or if the host is too long.
 */
static bool split(const char *address, char *host, size_t size,
                  const char **port)
{
    const char *colon = strrchr(address, ':');
    size_t n;

    if (colon == nullptr || colon[1] == '\0') {
        return false;
    }
    n = (size_t)(colon - address);
    if (n >= 2 && address[0] == '[' && address[n - 1] == ']') {
        address++;
        n -= 2;
    }
    if (n >= size) {
        return false;
    }
    memcpy(host, address, n);
    host[n] = '\0';
    *port = colon + 1;
    return true;
}

/* getaddrinfo() has no Unix sockets, so build the result in one heap block. */
static int resolve_path(const char *path, struct addrinfo **result)
{
    struct {
        struct addrinfo ai;
        struct sockaddr_un address;
    } *block;

    if (path[0] == '\0' || strlen(path) >= sizeof(block->address.sun_path)) {
        return EINVAL;
    }
    block = mem_alloc(1, sizeof(*block));
    block->address.sun_family = AF_UNIX;
    memcpy(block->address.sun_path, path, strlen(path));
    block->ai.ai_family = AF_UNIX;
    block->ai.ai_addr = (struct sockaddr *)&block->address;
    block->ai.ai_addrlen = sizeof(block->address);
    *result = &block->ai;
    return 0;
}

int net_resolve(const char *address, enum net_use use, struct addrinfo **result)
{
    char host[256];
    const char *port;
    int error;
    struct addrinfo hints = {.ai_socktype = SOCK_STREAM,
                             .ai_flags = AI_NUMERICSERV};

    *result = nullptr;
    if (url_socket_path(address) != nullptr) {
        return resolve_path(url_socket_path(address), result);
    }
    if (!split(address, host, sizeof(host), &port)) {
        return EINVAL;
    }
    if (use == NET_LISTEN) {
        /*
         * Only the first address is listened on. Prefer IPv4, as Go does, so
         * that "localhost" is 127.0.0.1 whichever address the resolver lists
         * first.
         */
        hints.ai_flags |= AI_PASSIVE;
        hints.ai_family = AF_INET;
    } else if (use == NET_NUMERIC) {
        hints.ai_flags |= AI_NUMERICHOST;
    }
    error = getaddrinfo(host[0] != '\0' ? host : nullptr, port, &hints, result);
    if (error != 0 && hints.ai_family == AF_INET) {
        hints.ai_family = AF_UNSPEC;
        error =
            getaddrinfo(host[0] != '\0' ? host : nullptr, port, &hints, result);
    }
    switch (error) {
    case 0:
        return 0;
    case EAI_MEMORY:
        abort();
    case EAI_SERVICE:
        return EINVAL;
    default:
        *result = nullptr;
        return EADDRNOTAVAIL;
    }
}

void net_free(struct addrinfo *ai)
{
    if (ai != nullptr && ai->ai_family == AF_UNIX) {
        free(ai);
    } else if (ai != nullptr) {
        freeaddrinfo(ai);
    }
}

union ip_address {
    struct sockaddr_in6 v6;
    struct sockaddr_in v4;
    struct sockaddr any;
};

/* The result is in network byte order. */
static in_port_t port_of(const union ip_address *a)
{
    return a->any.sa_family == AF_INET6 ? a->v6.sin6_port : a->v4.sin_port;
}

static int bound_port(evutil_socket_t fd)
{
    union ip_address address = {};
    socklen_t size = sizeof(address);

    if (getsockname(fd, &address.any, &size) != 0 ||
        address.any.sa_family == AF_UNIX) {
        return 0;
    }
    return ntohs(port_of(&address));
}

bool net_is_loopback(const char *address)
{
    struct addrinfo *ai;
    struct sockaddr_in in;
    struct sockaddr_in6 in6;
    bool is_loopback;

    if (net_resolve(address, NET_LISTEN, &ai) != 0) {
        return false;
    }
    if (ai->ai_family == AF_INET) {
        memcpy(&in, ai->ai_addr, sizeof(in));
        is_loopback = ntohl(in.sin_addr.s_addr) >> 24 == IN_LOOPBACKNET;
    } else if (ai->ai_family == AF_INET6) {
        memcpy(&in6, ai->ai_addr, sizeof(in6));
        is_loopback = IN6_IS_ADDR_LOOPBACK(&in6.sin6_addr);
    } else {
        is_loopback = ai->ai_family == AF_UNIX;
    }
    net_free(ai);
    return is_loopback;
}

static int net_connect(const struct addrinfo *ai, evutil_socket_t *fd)
{
    int error;

    *fd = socket(ai->ai_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (*fd < 0) {
        return errno;
    }
    net_set_nodelay(*fd);
    if (connect(*fd, ai->ai_addr, ai->ai_addrlen) != 0 &&
        errno != EINPROGRESS) {
        error = errno;
        evutil_closesocket(*fd);
        return error;
    }
    return 0;
}

/*
 * A process that is killed leaves the file of its Unix socket, and bind() needs
 * a free name. The file is removed only if it is a socket on which no process
 * listens. Returns 0, or EEXIST for another kind of file.
 */
static int remove_stale_socket(const struct addrinfo *ai)
{
    const char *path = ((const struct sockaddr_un *)ai->ai_addr)->sun_path;
    struct stat file;
    evutil_socket_t fd;
    int error;

    if (lstat(path, &file) != 0) {
        return 0;
    }
    if (!S_ISSOCK(file.st_mode)) {
        return EEXIST;
    }
    error = net_connect(ai, &fd);
    if (error == 0) {
        evutil_closesocket(fd);
    } else if (error == ECONNREFUSED) {
        /* Ignore an error: bind() fails if the file is still there. */
        (void)unlink(path);
    }
    return 0;
}

static int listen_at(const struct sockaddr *address, socklen_t size,
                     int backlog, evutil_socket_t *fd)
{
    int zero = 0, one = 1, error;

    *fd = socket(address->sa_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC,
                 0);
    if (*fd < 0) {
        return errno;
    }
    (void)setsockopt(*fd, SOL_SOCKET, SO_REUSEADDR, &one, sizeof(one));
    /* Override net.ipv6.bindv6only. Other families reject the option. */
    (void)setsockopt(*fd, IPPROTO_IPV6, IPV6_V6ONLY, &zero, sizeof(zero));
    if (bind(*fd, address, size) != 0 || listen(*fd, backlog) != 0) {
        error = errno;
        evutil_closesocket(*fd);
        return error;
    }
    return 0;
}

/* Listen on a dual-stack socket, or on IPv4 alone if IPv6 is unavailable. */
static int listen_at_wildcard(in_port_t port, int backlog, evutil_socket_t *fd)
{
    union ip_address a = {.v6 = {.sin6_family = AF_INET6, .sin6_port = port}};
    union ip_address b = {.v4 = {.sin_family = AF_INET, .sin_port = port}};
    int error = listen_at(&a.any, sizeof(a.v6), backlog, fd);

    if (error == 0 || error == EADDRINUSE) {
        return error;
    }
    return listen_at(&b.any, sizeof(b.v4), backlog, fd);
}

static bool is_wildcard(const union ip_address *a)
{
    return a->any.sa_family == AF_INET6
               ? IN6_IS_ADDR_UNSPECIFIED(&a->v6.sin6_addr)
               : a->any.sa_family == AF_INET &&
                     a->v4.sin_addr.s_addr == INADDR_ANY;
}

int net_listen(const struct addrinfo *ai, int backlog, evutil_socket_t *fd,
               int *port)
{
    union ip_address ip = {};
    int error = ai->ai_family == AF_UNIX ? remove_stale_socket(ai) : 0;

    if (error != 0) {
        return error;
    }
    memcpy(&ip, ai->ai_addr, MIN(sizeof(ip), ai->ai_addrlen));
    error = is_wildcard(&ip)
                ? listen_at_wildcard(port_of(&ip), backlog, fd)
                : listen_at(ai->ai_addr, ai->ai_addrlen, backlog, fd);
    if (error == 0 && port != nullptr) {
        *port = bound_port(*fd);
    }
    return error;
}

int net_connect_numeric(const char *address, evutil_socket_t *fd)
{
    struct addrinfo *ai;
    int error = net_resolve(address, NET_NUMERIC, &ai);

    if (error == 0) {
        error = net_connect(ai, fd);
        net_free(ai);
    }
    return error;
}

void net_set_nodelay(evutil_socket_t fd)
{
    int one = 1;

    (void)setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &one, sizeof(one));
}

void net_set_timeout(evutil_socket_t fd, uint64_t ms)
{
    unsigned int timeout = (unsigned int)ms;
    int one = 1, idle_s = (int)(ms / 2000), interval_s = (int)(ms / 6000);

    idle_s = idle_s > 0 ? idle_s : 1;
    interval_s = interval_s > 0 ? interval_s : 1;
    (void)setsockopt(fd, SOL_SOCKET, SO_KEEPALIVE, &one, sizeof(one));
    (void)setsockopt(fd, IPPROTO_TCP, TCP_KEEPIDLE, &idle_s, sizeof(idle_s));
    (void)setsockopt(fd, IPPROTO_TCP, TCP_KEEPINTVL, &interval_s,
                     sizeof(interval_s));
    (void)setsockopt(fd, IPPROTO_TCP, TCP_USER_TIMEOUT, &timeout,
                     sizeof(timeout));
}

void net_limit_unsent(evutil_socket_t fd)
{
    int bytes = 64 << 10;

    (void)setsockopt(fd, IPPROTO_TCP, TCP_NOTSENT_LOWAT, &bytes, sizeof(bytes));
}

bool net_has_unsent(evutil_socket_t fd)
{
    int bytes;

    /* A FIN counts as one byte. */
    return ioctl(fd, SIOCOUTQNSD, &bytes) == 0 && bytes > 1;
}

void net_discard_at_close(evutil_socket_t fd)
{
    const struct linger never = {.l_onoff = 1};

    (void)setsockopt(fd, SOL_SOCKET, SO_LINGER, &never, sizeof(never));
}

size_t net_buffered_bytes(evutil_socket_t fd)
{
    uint32_t info[SK_MEMINFO_VARS] = {};
    socklen_t size = sizeof(info);

    (void)getsockopt(fd, SOL_SOCKET, SO_MEMINFO, info, &size);
    /* TCP has its output in the first field, a Unix socket in the second. */
    return (size_t)MAX(info[SK_MEMINFO_WMEM_QUEUED],
                       info[SK_MEMINFO_WMEM_ALLOC]) +
           info[SK_MEMINFO_RMEM_ALLOC];
}

void net_format(char *out, const struct sockaddr *address)
{
    char host[INET6_ADDRSTRLEN];
    const struct sockaddr_in6 *in6;
    const struct sockaddr_in *in;
    bool mapped;

    switch (address->sa_family) {
    case AF_INET:
        in = (const struct sockaddr_in *)(const void *)address;
        inet_ntop(AF_INET, &in->sin_addr, host, sizeof(host));
        snprintf(out, NET_NAME_BYTES, "%s:%u", host, ntohs(in->sin_port));
        break;
    case AF_INET6:
        in6 = (const struct sockaddr_in6 *)(const void *)address;
        /*
         * Print a mapped address as IPv4. It belongs to an IPv4 client of a
         * port that is open for IPv6 too.
         */
        mapped = IN6_IS_ADDR_V4MAPPED(&in6->sin6_addr);
        inet_ntop(mapped ? AF_INET : AF_INET6,
                  &in6->sin6_addr.s6_addr[mapped ? 12 : 0], host, sizeof(host));
        snprintf(out, NET_NAME_BYTES, mapped ? "%s:%u" : "[%s]:%u", host,
                 ntohs(in6->sin6_port));
        break;
    default:
        snprintf(out, NET_NAME_BYTES, NET_UNIX_NAME);
        break;
    }
}

/* Unlike net_format(), this keeps the interface of a link-local address. */
static char *format_numeric(const struct addrinfo *ai)
{
    char host[NI_MAXHOST], port[NI_MAXSERV];

    if (getnameinfo(ai->ai_addr, ai->ai_addrlen, host, sizeof(host), port,
                    sizeof(port), NI_NUMERICHOST | NI_NUMERICSERV) != 0) {
        abort(); /* cannot fail: numeric, and the buffer is large enough */
    }
    return mem_printf(ai->ai_family == AF_INET6 ? "[%s]:%s" : "%s:%s", host,
                      port);
}

char *net_format_all(const struct addrinfo *ai)
{
    char *all = format_numeric(ai);

    while ((ai = ai->ai_next) != nullptr) {
        char *before = all, *one = format_numeric(ai);

        all = mem_printf("%s %s", before, one);
        free(before);
        free(one);
    }
    return all;
}
