/*
 * admincommand.c - the commands about users, guards and members, and
 * configuration entries. commandtable.h describes the job of each command's
 * function.
 */
#include <string.h>

#include "server/state/internal.h"

/* Encoding this many bytes of a user or role costs a unit of work (task.h). */
#define RECORD_BYTES_PER_UNIT 64
/* Visiting and moving this many logins costs a unit of work. */
#define LOGINS_PER_UNIT 64

/* ---- users and roles ----------------------------------------------------- */

enum status command_auth(struct applier *a, const command *c,
                         struct arena *arena, struct apply_result *out)
{
    const struct auth_subject who = {c->user, c->auth_revision};
    struct auth_record *records;
    size_t n, n_users, n_roles, work_before = auth_work(a->auth);
    enum status st = auth_apply(a->auth, who, c->auth, arena, &records, &n);

    /* A change may visit or move all users and roles. */
    (void)auth_users(a->auth, &n_users);
    (void)auth_roles(a->auth, &n_roles);
    out->work += n > 0 ? n_users + n_roles : 0;
    out->work += auth_work(a->auth) - work_before;
    for (size_t i = 0; i < n; i++) {
        out->work += records[i].data.size / RECORD_BYTES_PER_UNIT;
        applier_record(a, &(struct changeset_row){.kind = CHANGESET_AUTH,
                                                  .auth = records[i]});
    }
    out->permissions_changed = n > 0;
    return st;
}

/* ---- logins -------------------------------------------------------------- */

static void record_login(void *applier, const struct auth_record *record)
{
    applier_record(applier, &(struct changeset_row){.kind = CHANGESET_AUTH,
                                                    .auth = *record});
}

static struct auth_login_change login_change(struct applier *a, uint64_t ttl_s,
                                             struct arena *arena)
{
    return (struct auth_login_change){
        .uptime_s = (uint64_t)a->current_revmeta.uptime_s,
        .ttl_s = ttl_s,
        .arena = arena,
        .on_record = record_login,
        .context = a,
    };
}

enum status command_login(struct applier *a, const command *c,
                          struct arena *arena, struct apply_result *out)
{
    const struct auth_login_change change =
        login_change(a, c->login->ttl, arena);

    /* At the limit, all logins are searched for the one to replace. */
    if (auth_login_count(a->auth) >= AUTH_LOGINS_MAX) {
        out->work += AUTH_LOGINS_MAX / LOGINS_PER_UNIT;
    }
    if (change.ttl_s > 0) {
        auth_add_login(a->auth, a->index + 1, &change);
    }
    out->login_revision = c->login->auth_revision;
    return ST_OK;
}

enum status command_login_renewal(struct applier *a, const command *c,
                                  struct arena *arena, struct apply_result *out)
{
    const Pawl__Command__V1__LoginRenewal *rq = c->login_renewal;
    const struct auth_login_change change = login_change(a, rq->ttl, arena);

    out->work += auth_login_count(a->auth);
    for (size_t i = 0; i < rq->n_indexes; i++) {
        auth_renew_login(a->auth, rq->indexes[i], &change);
    }
    auth_expire_logins(a->auth, &change);
    return ST_OK;
}

/* ---- guards -------------------------------------------------------------- */

const char *command_describe_guard(enum status st, const struct guard *g,
                                   struct arena *arena)
{
    return arena_printf(arena, "%s: prefix \"%s\", lock \"%s\"",
                        status_text(st), arena_printable(arena, g->prefix),
                        arena_printable(arena, g->lock));
}

enum status command_guard(struct applier *a, const command *c,
                          struct arena *arena, struct apply_result *out)
{
    const Pawl__Command__V1__GuardChange *rq = c->guard;
    const struct guard g = {slice_of(rq->prefix), slice_of(rq->lock)};
    const struct guard *old = guards_find_overlap(&a->guards, g.prefix);
    enum status st = ST_OK;

    if (g.lock.size == 0) {
        out->guard_changed = guards_remove(&a->guards, g.prefix);
    } else if (old == nullptr || !slice_equal(old->prefix, g.prefix) ||
               !slice_equal(old->lock, g.lock)) {
        st = guards_add(&a->guards, &g);
        out->guard_changed = st == ST_OK;
    }
    if (st == ST_GUARD_OVERLAP) {
        ASSERT(old != nullptr);
        out->text = command_describe_guard(st, old, arena);
    }
    if (out->guard_changed) {
        out->work += a->guards.n; /* the locks of all guards were compared */
        applier_record(
            a, &(struct changeset_row){.kind = CHANGESET_GUARD, .guard = g});
    }
    return st;
}

void command_summarize_guard(const struct apply_result *result,
                             struct summary *s)
{
    s->numbers[0] = result->guard_changed;
    s->n = 1;
}

enum status command_replay_guard(const struct replay *r,
                                 struct apply_result *out)
{
    ASSERT(r->n_numbers == 1);
    out->guard_changed = r->numbers[0] != 0;
    return ST_OK;
}

/* ---- members ------------------------------------------------------------- */

static void record_member(struct applier *a, const struct member *m,
                          struct arena *arena)
{
    struct changeset_row row = {.kind = CHANGESET_MEMBER};

    row.member.id = m->id;
    row.member.is_learner = m->is_learner;
    row.member.auto_promote = m->auto_promote;
    row.member.replaces = m->replaces;
    row.member.peer_key = member_key(m);
    row.member.name = slice_of_text(m->name);
    row.member.peer_urls = urls_join(m->peer_urls, m->n_peer_urls, arena);
    row.member.client_urls = urls_join(m->client_urls, m->n_client_urls, arena);
    applier_record(a, &row);
}

/*
 * Returns true if a member publishes another peer key than before. Its first
 * key is final (F6). The only member of a cluster is exempt: it may have lost
 * its key files, and no other member could replace it.
 */
static bool has_other_key(const struct applier *a, const struct member *known,
                          const Pawl__Command__V1__MemberPublish *rq)
{
    struct slice key = member_key(known);

    return a->members.n > 1 && key.size > 0 &&
           rq->peer_key.len == PEER_KEY_BYTES &&
           memcmp(key.data, rq->peer_key.data, key.size) != 0;
}

enum status command_member_publish(struct applier *a, const command *c,
                                   struct arena *arena,
                                   struct apply_result *out)
{
    const Pawl__Command__V1__MemberPublish *rq = c->member_publish;
    struct member *known = members_find(&a->members, rq->id);
    struct member m;

    if (known == nullptr) {
        out->text =
            arena_printf(arena, "pawl: not applied: member %llx not found",
                         (unsigned long long)rq->id);
        return ST_COMMAND_NOT_APPLIED;
    }
    if (has_other_key(a, known, rq)) {
        out->text = arena_printf(
            arena, "pawl: not applied: member %llx has a different member key",
            (unsigned long long)rq->id);
        return ST_COMMAND_NOT_APPLIED;
    }
    m = *known;
    m.name = rq->name;
    member_set_key(&m, slice_of(rq->peer_key));
    m.client_urls = rq->client_urls;
    m.n_client_urls = rq->n_client_urls;
    members_put(&a->members, &m);
    record_member(a, members_find(&a->members, rq->id), arena);
    return ST_OK;
}

static void record_members(struct applier *a, struct arena *arena)
{
    applier_record(a,
                   &(struct changeset_row){.kind = CHANGESET_MEMBERS_CLEARED});
    for (size_t i = 0; i < a->members.n; i++) {
        record_member(a, &a->members.list[i], arena);
    }
    for (size_t i = 0; i < a->members.n_removed; i++) {
        struct changeset_row row = {.kind = CHANGESET_MEMBER_REMOVED};

        row.member.id = a->members.removed[i];
        applier_record(a, &row);
    }
}

void configuration_apply(struct applier *a, const struct raft_entry *e,
                         struct arena *arena, struct apply_result *out)
{
    const Pawl__Command__V1__MemberList *list;
    struct raft_configuration c;

    if (!raft_configuration_decode(&c, e->data, e->size)) {
        return; /* cannot happen: the Raft core has decoded it before */
    }
    /* If the list cannot be decoded, new members get no addresses. That result
     * is the same on all members. */
    list = members_decode(&c, arena);
    members_update(&a->members, &c, list);
    /* state.db stores the configuration, so that a new log can be started from
     * a copy of it. This row is not in the digest; the member rows that follow
     * are. */
    (void)changeset_append(
        a->changes,
        &(struct changeset_row){.kind = CHANGESET_CONFIGURATION,
                                .configuration = {e->data, e->size}},
        0);
    record_members(a, arena);
    if (list != nullptr && list->change != nullptr) {
        out->member = list->change->member;
        out->incarnation = list->change->incarnation;
        out->request = list->change->request;
        out->half_done = raft_configuration_is_joint(&c);
    }
    raft_configuration_release(&c);
}
