/*
 * caller.c - finds the user of a request, and checks that user's permissions.
 */
#include "server/request/caller.h"

#include <string.h>
#include <time.h>

#include "server/state/access.h"

/* Each kind of wrong credentials is logged at most once in this interval. */
#define REJECTED_LOG_MS 60000

/*
 * A call's invalid token is checked again only if the signing key has changed.
 * Otherwise all requests with forged tokens that wait for one read index would
 * have their signatures checked in one event loop iteration.
 */
static enum status find_user_of_token(struct rpc_call *c, struct arena *arena,
                                      struct auth_subject *who)
{
    const struct service *s = service_of(c);
    struct slice key = auth_token_key(service_auth(c));
    struct caller *caller = caller_of(c);
    enum status st;

    if (caller->has_invalid_token && slice_equal(caller->token_key, key)) {
        return ST_INVALID_AUTH_TOKEN;
    }
    st = tokens_identify(s->tokens, service_auth(c), caller->metadata.token,
                         caller_clock_for_tokens(s), arena, who);
    if (st == ST_INVALID_AUTH_TOKEN) {
        caller->has_invalid_token = true;
        caller->token_key = arena_copy_slice(rpc_call_arena(c), key);
    }
    return st;
}

struct caller *caller_of(struct rpc_call *c)
{
    struct caller *caller = rpc_call_get_caller(c);

    if (caller == nullptr) {
        caller = arena_alloc(rpc_call_arena(c), sizeof(*caller));
        metadata_parse(&caller->metadata, c);
        rpc_call_set_caller(c, caller);
    }
    return caller;
}

/* A grpc-gateway proxy marks the requests that it forwards. Its certificate
 * says nothing about who sent them. */
const char *caller_certificate_user(const struct service *s,
                                    const struct rpc_call *c)
{
    struct slice value;

    if (!s->config.certificates_name_users ||
        rpc_call_metadata(c, "grpcgateway-accept", &value)) {
        return nullptr;
    }
    return rpc_call_tls_name(c);
}

/*
 * A certificate does not depend on its user's password, so an open call that it
 * has identified follows the auth revision. The call keeps its old revision,
 * and thus becomes invalid, if the user was deleted and created again. This
 * member may never have seen the user missing, for example if a snapshot has
 * brought both changes.
 */
static void refresh_certificate_user(struct caller *caller,
                                     const struct auth *a)
{
    const struct auth_user *u;

    if (caller->metadata.has_token || caller->who.user == nullptr) {
        return;
    }
    u = auth_find_user(a, caller->who.user);
    if (u != nullptr && u->created <= caller->who.revision) {
        caller->who.revision = auth_revision(a);
    }
}

/* A token takes precedence over the client's certificate (AUT3). */
struct caller *caller_identify(struct rpc_call *c)
{
    struct caller *caller = caller_of(c);
    const char *name;

    refresh_certificate_user(caller, service_auth(c));
    if (caller->is_identified || !auth_is_enabled(service_auth(c))) {
        return caller;
    }
    name = caller_certificate_user(service_of(c), c);
    caller->is_identified = true;
    caller->identity = ST_OK;
    caller->who = (struct auth_subject){};
    if (caller->metadata.has_token) {
        caller->identity =
            find_user_of_token(c, rpc_call_arena(c), &caller->who);
    } else if (name != nullptr && name[0] != '\0') {
        caller->who.user =
            arena_copy(rpc_call_arena(c), name, strlen(name) + 1);
        caller->who.revision = auth_revision(service_auth(c));
    }
    if (caller->identity == ST_OK && caller->who.user != nullptr) {
        rpc_call_set_user(c, caller->who.user);
    }
    return caller;
}

struct auth_subject caller_subject(struct rpc_call *c)
{
    return auth_is_enabled(service_auth(c)) ? caller_identify(c)->who
                                            : (struct auth_subject){};
}

enum status caller_check(struct rpc_call *c, const ProtobufCMessage *m)
{
    const struct caller *caller = caller_identify(c);

    /* A stream may have been opened before authentication was turned off. */
    if (caller->identity != ST_OK && auth_is_enabled(service_auth(c)) &&
        access_rule(m->descriptor) != ACCESS_PUBLIC) {
        return caller->identity;
    }
    return applier_permits(service_of(c)->applier, caller->who, m);
}

enum status caller_permits(struct rpc_call *c)
{
    return auth_is_enabled(service_auth(c))
               ? caller_check(c, rpc_call_request(c))
               : ST_OK;
}

enum status caller_may_read(struct rpc_call *c, struct slice key,
                            struct slice range_end)
{
    const struct caller *caller = caller_identify(c);

    if (!auth_is_enabled(service_auth(c))) {
        return ST_OK;
    }
    return caller->identity != ST_OK ? caller->identity
                                     : auth_check(service_auth(c), caller->who,
                                                  key, range_end, AUTH_READ);
}

bool caller_has_old_login(struct rpc_call *c)
{
    struct caller *caller = caller_of(c);

    refresh_certificate_user(caller, service_auth(c));
    return auth_check_user(service_auth(c), caller->who) ==
           ST_AUTH_OLD_REVISION;
}

enum status caller_check_token(struct rpc_call *c)
{
    struct auth_subject who;
    struct arena arena;
    enum status st = ST_OK;

    arena_init(&arena);
    if (auth_is_enabled(service_auth(c)) && caller_of(c)->metadata.has_token) {
        st = find_user_of_token(c, &arena, &who);
    }
    arena_release(&arena);
    return st;
}

void caller_keep_token_alive(struct rpc_call *c)
{
    if (tokens_login_ttl_s(service_of(c)->tokens) > 0) {
        (void)caller_check_token(c); /* a successful check counts as a use */
    }
}

struct tokens_time caller_clock_for_tokens(const struct service *s)
{
    return (struct tokens_time){
        .ms = node_now_ms(s->node),
        .unix_s = time(nullptr),
        .applied_index = applier_index(s->applier),
        .unconfirmed_ms = node_unconfirmed_ms(s->node),
    };
}

void caller_log_rejection(struct warnlimit *l, const struct rpc_call *c,
                          const char *reason)
{
    l->interval_ms = REJECTED_LOG_MS;
    warnlimit_add(l, clock_ms(), 0, "client %s was rejected: %s",
                  rpc_call_peer(c), reason);
}
