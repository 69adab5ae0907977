/*
 * login.c - calls of a handle that has a user: each request carries a token,
 * which a login returns.
 *
 * If a server refuses the token, the library logs in again and repeats the
 * request, once: a refused request has changed nothing. While authentication is
 * off there is no token, and requests go without one.
 */
#include "client/internal.h"

#include <stdlib.h>
#include <string.h>

static void *token_convert(const void *m)
{
    const Etcdserverpb__AuthenticateResponse *from = m;
    const char **to = result_new(sizeof(*to));

    *to = result_text(to, from->token);
    return to;
}

static bool has_error(const struct pawl *p, const char *text)
{
    return strncmp(p->error, text, strlen(text)) == 0;
}

static void set_token(struct pawl *p, const char *token)
{
    free(p->token);
    p->token = token != NULL ? mem_strdup(token) : NULL;
}

enum pawl_status login(struct pawl *p)
{
    Etcdserverpb__AuthenticateRequest m =
        ETCDSERVERPB__AUTHENTICATE_REQUEST__INIT;
    const struct request r = {
        ETCD_REQUEST("Auth/Authenticate", &m, authenticate),
        .retry = RETRY_IDEMPOTENT,
        .convert = token_convert,
    };
    struct reply reply;

    if (p->user == NULL || p->token != NULL) {
        return PAWL_OK;
    }
    m.name = p->user;
    m.password = p->password;
    reply = call_run_once(p, &r);
    if (reply.status == PAWL_OK) {
        set_token(p, *(const char **)reply.result);
        pawl_free(reply.result);
    } else if (has_error(p, "etcdserver: authentication is not enabled")) {
        set_token(p, "");
        return pawl_fail(p, PAWL_OK, "%s", "");
    }
    return reply.status;
}

bool login_is_refused(struct pawl *p, const char *error)
{
    static const char *const errors[] = {
        "etcdserver: invalid auth token",
        "etcdserver: revision of auth store is old",
        "etcdserver: user name is empty",
    };

    for (size_t i = 0; p->user != NULL && i < ARRAY_LENGTH(errors); i++) {
        /* A watch has it after other words. */
        if (strstr(error, errors[i]) != NULL) {
            set_token(p, NULL);
            return true;
        }
    }
    return false;
}

size_t login_metadata(const struct pawl *p, struct rpc_metadata *md)
{
    if (p->token == NULL || p->token[0] == '\0') {
        return 0;
    }
    *md = (struct rpc_metadata){"token",
                                {(const uint8_t *)p->token, strlen(p->token)}};
    return 1;
}

/*
 * A refused token is replaced once. But a long call, such as a wait for a lock,
 * may outlast several restarts of members, and each ends its token. So the
 * token is also replaced if an earlier attempt with it was not refused.
 */
struct reply call_run(struct pawl *p, const struct request *r)
{
    bool maybe_applied = false;

    if (r->endpoint != NULL && *r->endpoint >= p->endpoints.n) {
        return (struct reply){.status = pawl_fail(p, PAWL_INVALID,
                                                  "there is no endpoint %zu",
                                                  *r->endpoint)};
    }
    if (r->endpoint == NULL && identity_check(p) != PAWL_OK) {
        return (struct reply){.status = PAWL_REFUSED};
    }
    for (bool is_first = true;; is_first = false) {
        struct reply reply = {.status = login(p)};
        bool repeats = false;

        if (reply.status == PAWL_OK) {
            reply = call_run_once(p, r);
            repeats = reply.status != PAWL_OK &&
                      login_is_refused(p, p->error) &&
                      (is_first || reply.maybe_applied);
        }
        maybe_applied = maybe_applied || reply.maybe_applied;
        if (!repeats) {
            reply.maybe_applied = maybe_applied;
            return reply;
        }
    }
}
