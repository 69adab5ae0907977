/*
 * pair.h - a pawld and an etcd, which get the same requests.
 *
 * ETCD in the environment is the path of etcd's program; without it, etcd is
 * found in PATH. Main thread. A server that does not start fails the test.
 */
#ifndef E2E_PAIR_H
#define E2E_PAIR_H

#include "tests/e2e/lib/cluster.h"

enum { PAWL, ETCD, BOTH };

struct etcd {
    pid_t pid;
    char *address;
    struct client *client;
    int version; /* 304 is 3.4 */
};

/* A cluster of one, with its data in dir. Waits until it responds. */
void etcd_start(struct etcd *e, const char *dir);
void etcd_stop(struct etcd *e);

struct pair {
    struct cluster *cluster; /* of pawld: one member */
    struct client *clients[BOTH];
    struct etcd etcd;
};

/* Start both servers. cache_bytes is the --value-cache-bytes of pawld. */
void pair_up(struct pair *p, const char *cache_bytes);
void pair_down(struct pair *p);

/* One request to both servers, and their responses. */
struct exchange {
    const char *path;
    const ProtobufCMessage *request;
    struct answer answers[BOTH];
};

/* Release both answers afterwards. */
struct exchange pair_call(struct pair *p, const char *path,
                          const ProtobufCMessage *request,
                          const ProtobufCMessageDescriptor *response);
void exchange_release(struct exchange *x);

#endif
