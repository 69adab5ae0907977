/*
 * auth.h - the state of the service etcdserverpb.Auth. Main thread.
 */
#ifndef PAWL_API_AUTH_H
#define PAWL_API_AUTH_H

#include "server/node/proposal.h"
#include "server/request/caller.h"
#include "server/request/method.h"

struct login_config {
    const char *token; /* borrowed; see tokens_new(); NULL selects "simple" */
    uint64_t token_ttl_s; /* 0 selects 300 */
    unsigned bcrypt_cost; /* 0 selects 10 */
};

/* Only auth.c uses the fields. */
struct logins {
    struct node_proposal renewal; /* must be first, for casts */
    bool is_renewing;             /* renewal and arena are in use */
    struct arena arena;
    const uint64_t *indexes; /* the logins of that renewal; in the arena */
    size_t n_indexes;
    uint64_t renewal_due_ms;
    struct service *service;
    struct passwords *passwords;
    struct warnlimit wrong_passwords;
};

extern const struct method_table auth_service;

void logins_init(struct logins *l, struct service *s, unsigned bcrypt_cost);
void logins_release(struct logins *l);
/* Renews the logins that are in use, and lets the others expire. */
void logins_tick(struct logins *l);

#endif
