/*
 * population.c - proposes the commands that create a population, in batches.
 */
#include "tests/hostile/population.h"

#include "proto/base/bytes.h"
#include "server/base/logger.h"
#include "server/node/proposal.h"
#include "server/request/write.h"

#define BATCH 500
#define WRITERS 1000

struct batch {
    struct node *node;
    bool (*step)(void);
    struct arena arena;
    struct node_proposal proposals[BATCH];
    size_t n;
};

static void on_done(struct node_proposal *p, enum status st,
                    const struct apply_result *result)
{
    st = st == ST_OK ? result->status : st;
    if (st != ST_OK) {
        log_die("the store cannot be populated: %s", status_text(st));
    }
    p->done = nullptr;
}

static void complete(struct batch *b)
{
    for (; b->n > 0; b->n--) {
        while (b->proposals[b->n - 1].done != nullptr) {
            (void)b->step();
        }
    }
    arena_reset(&b->arena);
}

static void propose(struct batch *b, Pawl__Command__V1__Command *cmd)
{
    b->proposals[b->n] = (struct node_proposal){.done = on_done};
    node_propose(b->node, &b->proposals[b->n++], cmd, &b->arena, false);
}

#define PROPOSE_AUTH(b, CASE, field, request)                                  \
    do {                                                                       \
        Pawl__Command__V1__AuthChange change =                                 \
            PAWL__COMMAND__V1__AUTH_CHANGE__INIT;                              \
                                                                               \
        change.change_case = PAWL__COMMAND__V1__AUTH_CHANGE__CHANGE_##CASE;    \
        change.field = (request);                                              \
        propose(b, COMMAND_WITH(AUTH, auth, &change));                         \
    } while (0)

static char *name_of(struct batch *b, size_t i)
{
    return arena_printf(&b->arena, "%0*zu", i > 1 ? 100 : 1, i);
}

/* These keys are in the attackers' range, but belong to no shape. */
static ProtobufCBinaryData key_of(struct batch *b, size_t i, int digits)
{
    return bytes_of(
        slice_of_text(arena_printf(&b->arena, "kp/%0*zu", digits, i)));
}

static void add_user(struct batch *b, size_t i)
{
    Etcdserverpb__AuthUserAddRequest rq =
        ETCDSERVERPB__AUTH_USER_ADD_REQUEST__INIT;

    rq.name = name_of(b, i);
    PROPOSE_AUTH(b, USER_ADD, user_add, &rq);
}

static void add_role(struct batch *b, size_t i)
{
    Etcdserverpb__AuthRoleAddRequest rq =
        ETCDSERVERPB__AUTH_ROLE_ADD_REQUEST__INIT;

    rq.name = name_of(b, i);
    PROPOSE_AUTH(b, ROLE_ADD, role_add, &rq);
}

static void add_permission(struct batch *b, size_t i)
{
    Etcdserverpb__AuthRoleGrantPermissionRequest rq =
        ETCDSERVERPB__AUTH_ROLE_GRANT_PERMISSION_REQUEST__INIT;
    Authpb__Permission permission = AUTHPB__PERMISSION__INIT;

    permission.key = key_of(b, i, 100);
    rq.name = name_of(b, 0);
    rq.perm = &permission;
    PROPOSE_AUTH(b, ROLE_GRANT_PERMISSION, role_grant_permission, &rq);
}

static void grant_role(struct batch *b, size_t user, size_t role)
{
    Etcdserverpb__AuthUserGrantRoleRequest rq =
        ETCDSERVERPB__AUTH_USER_GRANT_ROLE_REQUEST__INIT;

    rq.user = name_of(b, user);
    rq.role = name_of(b, role);
    PROPOSE_AUTH(b, USER_GRANT_ROLE, user_grant_role, &rq);
}

static void grant_to_first_user(struct batch *b, size_t i)
{
    grant_role(b, 0, i);
}

static void grant_common_role(struct batch *b, size_t i)
{
    grant_role(b, i, 1);
}

static void add_login(struct batch *b, size_t i)
{
    Pawl__Command__V1__Login rq = PAWL__COMMAND__V1__LOGIN__INIT;

    (void)i;
    rq.ttl = 200; /* less than that of the clients, whose logins must stay */
    propose(b, COMMAND_WITH(LOGIN, login, &rq));
}

static void add_guard(struct batch *b, size_t i)
{
    Pawl__Command__V1__GuardChange rq = PAWL__COMMAND__V1__GUARD_CHANGE__INIT;

    rq.prefix = key_of(b, 1 + i, 1000);
    rq.lock = key_of(b, 0, 1000);
    propose(b, COMMAND_WITH(GUARD, guard, &rq));
}

static void add_revision(struct batch *b, size_t i)
{
    Etcdserverpb__PutRequest rq = ETCDSERVERPB__PUT_REQUEST__INIT;
    Pawl__Command__V1__Command *cmd = COMMAND_WITH(PUT, put, &rq);

    rq.key = bytes_of(slice_of_text("k"));
    cmd->user = name_of(b, i % WRITERS);
    propose(b, cmd);
}

static void add_all(struct batch *b, size_t n,
                    void (*add)(struct batch *b, size_t i))
{
    for (size_t i = 0; i < n; i++) {
        add(b, i);
        if (b->n == BATCH || i + 1 == n) {
            complete(b);
        }
    }
}

void population_add(const struct population *p, struct node *node,
                    bool (*step)(void))
{
    struct batch b = {.node = node, .step = step};

    arena_init(&b.arena);
    add_all(&b, p->n_roles, add_role);
    add_all(&b, p->n_users, add_user);
    add_all(&b, p->n_roles, grant_to_first_user);
    add_all(&b, p->n_users, grant_common_role);
    add_all(&b, p->n_permissions, add_permission);
    add_all(&b, p->n_logins, add_login);
    add_all(&b, p->n_guards, add_guard);
    add_all(&b, p->n_revisions, add_revision);
    arena_release(&b.arena);
}
