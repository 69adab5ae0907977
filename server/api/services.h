/*
 * services.h - what the file of each service offers to the others, and to
 * service.c, which starts, ticks and stops them. Main thread.
 */
#ifndef PAWL_SERVICES_H
#define PAWL_SERVICES_H

#include "server/request/method.h"

/*
 * auth.c: the user of this token. The name is in the arena.
 *
 * ST_INVALID_AUTH_TOKEN  see tokens_identify()
 */
enum status svc_auth_identify(const struct service *s, struct slice token,
                              struct arena *arena, struct auth_subject *who);
/* Its part of service_round(), with the same result. */
bool svc_auth_round(struct service *s);

/* txn.c: etcdserverpb.KV/Txn, which kv.c adds. */
enum status svc_txn_check(struct rpc_call *c, const void *m);
void svc_txn(struct rpc_call *c, const void *m);

/*
 * The services of the client port: NAME.c has a svc_NAME_serve(), which adds
 * its methods. A new service needs no other registration.
 */
/* clang-format off */
#define SERVICES(X) \
    X(auth) X(kv) X(guard) X(history) X(lease) \
    X(cluster) X(figures) X(maintenance) X(storage) X(lock) \
    X(v3lock) X(election) X(health) X(watch)
/* clang-format on */
#define SERVICES_DECLARE(name)                                                 \
    void svc_##name##_serve(struct service *s, struct rpc_server *server);
SERVICES(SERVICES_DECLARE)

/* Fail streams that require a leader, after a long time without one. */
void svc_lease_fail_without_leader(struct service *s);
void svc_figures_start(struct service *s);
void svc_figures_tick(struct service *s);
void svc_figures_stop(struct service *s);
void svc_maintenance_tick(struct service *s);
void svc_election_fail_without_leader(struct service *s);
void svc_election_tick(struct service *s);
void svc_election_touch(struct service *s); /* see rpc_call_touch() */
void svc_storage_tick(struct service *s);
void svc_storage_stop(struct service *s);

struct watch_service *svc_watch_new(struct service *s);
void svc_watch_free(struct watch_service *ws);
void svc_watch_tick(struct watch_service *ws);
void svc_watch_touch(struct watch_service *ws);
void svc_watch_fail_without_leader(struct watch_service *ws);
/* The user may not create this watch. */
void svc_watch_refuse(struct rpc_call *c, enum status why);
/* Permissions have changed: cancel the watches that are not permitted now. */
void svc_watch_check(struct watch_service *ws);

#endif
