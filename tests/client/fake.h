/*
 * fake.h - a fake server in a thread, on a free port of loopback. The test
 * decides whether it responds, fails, does not respond, or drops its
 * connections after a request. It counts the requests.
 */
#ifndef PAWL_TESTS_FAKE_H
#define PAWL_TESTS_FAKE_H

#include <pthread.h>

#include "pawl.pb-c.h"
#include "proto/rpc/rpc.h"

enum fake_method {
    FAKE_RANGE,
    FAKE_PUT,
    FAKE_DELETE,
    FAKE_TXN,
    FAKE_GRANT,
    FAKE_RENEW,
    FAKE_REVOKE,
    FAKE_INSPECT,
    FAKE_LEASES,
    FAKE_MEMBERS,
    FAKE_STATUS,
    FAKE_ACQUIRE,
    FAKE_RELEASE,
    FAKE_CHECK,
    FAKE_SNAPSHOT,
    FAKE_LOGIN,
    FAKE_OPEN,
    FAKE_WATCH,
    FAKE_SUBSCRIBE,
    FAKE_HEALTH_CHECK,
    FAKE_METHODS
};

enum fake_response {
    FAKE_RESPOND,
    FAKE_FAIL,        /* with code and text */
    FAKE_DROP,        /* lose all connections, listen again on the same port */
    FAKE_NO_RESPONSE, /* never respond */
    FAKE_HELD,        /* respond after fake_let_go() */
    FAKE_RECORDED,    /* as FAKE_FAIL, and the session has recorded that */
};

struct fake_step {
    enum fake_response how;
    enum grpc_code code;
    const char *text;
};

#define FAKE_STEPS 32
#define FAKE_BYTES 128
#define FAKE_TOKEN 17    /* of each key that Acquire returns */
#define FAKE_STREAMS 100 /* on one connection, as with many proxies */

struct fake {
    pthread_t thread;
    struct event_base *base;
    struct rpc_loop *loop;
    struct rpc_server *server;
    int port;
    char address[32]; /* "127.0.0.1:port" */
    bool is_etcd;
    int stop_fd, report_fd;
    struct event *stop_event, *report_event;
    bool drop, stopped;            /* the thread's */
    struct rpc_call *subscription; /* the thread's: the newest open Subscribe */

    pthread_cond_t called;
    pthread_mutex_t mutex;                            /* over all below */
    struct fake_step steps[FAKE_METHODS][FAKE_STEPS]; /* then FAKE_RESPOND */
    size_t n_steps[FAKE_METHODS], next_step[FAKE_METHODS];
    bool is_let_go;
    const Pawl__V1__SubscribeResponse *reports; /* to be sent, or NULL */
    unsigned calls[FAKE_METHODS];
    uint64_t time_left_ms; /* that the last call with a deadline had */
    /* "SESSION/SEQUENCE " for each request that had them. */
    char sequences[FAKE_BYTES];
    _Atomic bool has_sessions;     /* else Open is not implemented */
    _Atomic bool confirms_watches; /* with the response "created" */
    _Atomic bool garbles_watch; /* the next one gets an event without a key */
    /* If not 0, the revision of a watch's responses, which include an event. */
    _Atomic int64_t watch_revision;
    _Atomic bool lists_locks; /* Subscribe completes its list, which is empty */

    /* the one pair that it stores */
    uint8_t key[FAKE_BYTES], value[FAKE_BYTES];
    size_t key_size, value_size;
    bool has_pair;
    size_t value_zeros; /* if not 0, a Range has a value of this size */

    /* of the last request that had them */
    uint8_t range_end[FAKE_BYTES];
    size_t range_end_size;
    char fence_key[FAKE_BYTES], fence_token[FAKE_BYTES];
    bool serializable;
    char min_revision[FAKE_BYTES], wanted_cluster[FAKE_BYTES]; /* "": none */
    char token[FAKE_BYTES]; /* of the last put; "": none */
    /* "mod a = 0; value b != x: put a 1; get b: del a c": comparisons, and the
     * commands of the two lists. */
    char txn[256];
    bool comparisons_fail; /* of all transactions */

    int64_t ttl_s;               /* in keepalive responses; 0: no such lease */
    int64_t leases[FAKE_STEPS];  /* of each Acquire */
    char candidate[FAKE_BYTES];  /* value of the last one; "-": no campaign */
    int64_t revoked;             /* the last revoked lease */
    bool held_by_other;          /* a try does not get the lock */
    _Atomic bool is_unpublished; /* the member list has no client URL */
    _Atomic bool lists_itself;   /* its address is in the member list */
    const char *no_leader;       /* NULL, or why: an error of Status */
    uint8_t snapshot_hash[32];   /* that ends the stream */
    _Atomic uint64_t cluster_id; /* for AuthStatus and Status */
    bool without_hash;           /* it ends early */
    uint64_t snapshot_surplus;   /* bytes that it announces but lacks */
    size_t snapshot_zeros;       /* bytes that it sends before its data */
};

/* The content of a snapshot. Its last piece has the size of a SHA-256. */
#define FAKE_SNAPSHOT_DATA "the whole state of a cluster, sent in two pieces"

void fake_start(struct fake *f);
/* A server with etcd's services only, without fenced writes. */
void fake_start_etcd(struct fake *f);
void fake_stop(struct fake *f);
/* The response to the next call of that method; several calls of this function
 * are used in order. */
void fake_respond_with(struct fake *f, enum fake_method m,
                       enum fake_response how, enum grpc_code code,
                       const char *text);
unsigned fake_calls(struct fake *f, enum fake_method m);
/* Wait until the method has been called `count` times. */
void fake_await_calls(struct fake *f, enum fake_method m, unsigned count);
void fake_let_go(struct fake *f);
void fake_set_ttl(struct fake *f, int64_t ttl_s);
/* Send a message on the open Subscribe stream. m is borrowed for the call. */
void fake_send_reports(struct fake *f, const Pawl__V1__SubscribeResponse *m);

/*
 * Lose this process's connections to f silently, as a NAT does: no data arrives
 * in either direction. New connections work. Returns their number.
 */
unsigned fake_lose_silently(const struct fake *f);

/* A port that refuses connections as long as *fd is open. */
void dead_address(char address[32], int *fd);
/* A port that accepts connections and never responds, as long as *fd is open.
 */
void unresponsive_address(char address[32], int *fd);

#endif
