/*
 * login.c - the step of a call that gets an auth token for the handle's user.
 *
 * Each request carries the token. While authentication is off there is no
 * token, and requests go without one.
 *
 * A login costs the server a bcrypt hash. So after a rejected password, the
 * handle and its engine pause their logins, for twice as long each time.
 */
#include "client/c/call/internal.h"

#include <stdlib.h>

#define PAUSE_FIRST_MS 500
#define PAUSE_MAX_MS 10000

static void set_token(struct pawl *p, const char *token)
{
    free(p->token);
    p->token = nullptr;
    if (token != nullptr) {
        p->token = mem_strdup(token);
        p->n_tokens++;
    }
}

static bool take_token(void *context, const ProtobufCMessage *m)
{
    struct pawl *p = context;

    p->shared->has_logged_in = true;
    p->shared->login_pause_ms = 0;
    set_token(p, ((const Etcdserverpb__AuthenticateResponse *)m)->token);
    return true;
}

bool login_step(struct pawl *p, union step_message *m, struct request *r)
{
    if (p->shared->user == nullptr || p->token != nullptr) {
        return false;
    }
    etcdserverpb__authenticate_request__init(&m->login);
    m->login.name = p->shared->user;
    m->login.password = p->shared->password;
    *r = (struct request){
        ETCD_REQUEST("Auth/Authenticate", &m->login, authenticate),
        .retry = RETRY_IDEMPOTENT,
        .take = take_token,
        .context = p,
    };
    p->login_ms = clock_boot_ms();
    return true;
}

bool login_step_done(struct pawl *p, const struct retry_decision *d)
{
    if (d->cause == CAUSE_NO_AUTH) {
        set_token(p, "");
    }
    return p->token != nullptr;
}

void login_record_rejection(struct pawl *p)
{
    struct shared_state *s = p->shared;
    uint64_t ms = MIN(MAX(2 * s->login_pause_ms, PAUSE_FIRST_MS), PAUSE_MAX_MS);

    s->login_pause_ms = ms;
    s->next_login_ms = clock_ms() + ms;
}

uint64_t login_pause_left_ms(const struct pawl *p)
{
    uint64_t now_ms = clock_ms(), next_ms = p->shared->next_login_ms;

    return p->token == nullptr && now_ms < next_ms ? next_ms - now_ms : 0;
}

bool login_again(struct pawl *p, unsigned n_tokens, unsigned *rejections)
{
    if (n_tokens != p->n_tokens) {
        return true; /* another call has logged in meanwhile */
    }
    set_token(p, nullptr);
    return p->shared->user != nullptr &&
           retry_may_replace(rejections, clock_boot_ms() - p->login_ms);
}
