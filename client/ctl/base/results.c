/*
 * results.c - the fields and the text of each result.
 */
#include "client/ctl/base/results.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "proto/base/backup.h"
#include "proto/base/base.h"

/* The fields of a header. The results of leases have them at the top level, as
 * in etcdctl, and not in an object "header". */
/* clang-format off */
#define HEADER_FIELDS(h)                                                       \
    {"cluster_id", NULL, CTL_MEMBER((h)->cluster_id)},                         \
    {"member_id", NULL, CTL_MEMBER((h)->member_id)},                           \
    {"revision", NULL, CTL_NUMBER((h)->revision)},                             \
    {"raft_term", NULL, CTL_UNSIGNED((h)->raft_term)}
/* clang-format on */

void ctl_header_fields(struct ctl_printer *p, const void *result)
{
    const struct pawl_header *h = result;
    const struct ctl_field fields[] = {HEADER_FIELDS(h), {}};

    ctl_record(p, fields, "");
}

void ctl_header_result(struct ctl_printer *p, const void *result)
{
    const struct ctl_field fields[] = {
        {"header", NULL, CTL_RECORD(result, ctl_header_fields)}, {}};

    ctl_record(p, fields, "");
}

/* ---- keys ---------------------------------------------------------------- */

void ctl_kv(struct ctl_printer *p, const void *result)
{
    const struct pawl_kv *kv = result;
    const struct ctl_field fields[] = {
        {"key", "KEY", CTL_BYTES(kv->key)},
        {NULL, "VALUE", CTL_BYTES(kv->value), .is_value = true},
        {"create_revision", "CREATE", CTL_NUMBER(kv->create_revision)},
        {"mod_revision", "MOD", CTL_NUMBER(kv->mod_revision)},
        {"version", "VERSION", CTL_NUMBER(kv->version)},
        {"value", NULL, CTL_BYTES(kv->value)},
        {"lease", "LEASE", CTL_LEASE(kv->lease)},
        {},
    };

    ctl_record(p, fields,
               p->options->print_value_only ? "{VALUE}\n" : "{KEY}\n{VALUE}\n");
}

void ctl_get_result(struct ctl_printer *p, const void *result)
{
    const struct pawl_get_result *r = result;
    const struct ctl_field fields[] = {
        {CTL_HEADER(r)},
        {"kvs", NULL, CTL_LIST(r->kvs, r->n_kvs, ctl_kv)},
        {"more", NULL, CTL_BOOL(r->more)},
        {"count", NULL, CTL_NUMBER(r->count)},
        {},
    };

    ctl_record(p, fields, p->options->count_only ? "{count}\n" : "{kvs}");
}

void ctl_put_result(struct ctl_printer *p, const void *result)
{
    const struct pawl_put_result *r = result;
    const struct ctl_field fields[] = {
        {CTL_HEADER(r)},
        {"prev_kv", NULL, CTL_RECORD(r->prev_kv, ctl_kv)},
        {},
    };

    ctl_record(p, fields, "OK\n{prev_kv}");
}

void ctl_delete_result(struct ctl_printer *p, const void *result)
{
    const struct pawl_delete_result *r = result;
    const struct ctl_field fields[] = {
        {CTL_HEADER(r)},
        {"deleted", NULL, CTL_NUMBER(r->deleted)},
        {"prev_kvs", NULL, CTL_LIST(r->prev_kvs, r->n_prev_kvs, ctl_kv)},
        {},
    };

    ctl_record(p, fields, "{deleted}\n{prev_kvs}");
}

static void describe_response(struct ctl_printer *p, const void *result)
{
    const struct pawl_txn_response *r = result;
    bool as_etcdctl = p->options->as_etcdctl;
    const struct ctl_field one_of[] = {
        {as_etcdctl ? "response_range" : "ResponseRange", NULL,
         CTL_RECORD(r->get, ctl_get_result)},
        {as_etcdctl ? "response_put" : "ResponsePut", NULL,
         CTL_RECORD(r->put, ctl_put_result)},
        {as_etcdctl ? "response_delete_range" : "ResponseDeleteRange", NULL,
         CTL_RECORD(r->deleted, ctl_delete_result)},
        {as_etcdctl ? "response_txn" : "ResponseTxn", NULL,
         CTL_RECORD(r->nested, ctl_txn_result)},
        {},
    };
    const struct ctl_field fields[] = {{"Response", NULL, CTL_FIELDS(one_of)},
                                       {}};

    ctl_record(p, fields, "\n{Response}");
}

void ctl_txn_result(struct ctl_printer *p, const void *result)
{
    const struct pawl_txn_result *r = result;
    const struct ctl_field fields[] = {
        {CTL_HEADER(r)},
        {"succeeded", NULL, CTL_BOOL(r->succeeded)},
        {"responses", NULL,
         CTL_LIST(r->responses, r->n_responses, describe_response)},
        {},
    };

    ctl_record(p, fields,
               r->succeeded ? "SUCCESS\n{responses}" : "FAILURE\n{responses}");
}

/* As in etcdctl, a delete has no value, so its line is empty. */
static void describe_event(struct ctl_printer *p, const void *result)
{
    const struct pawl_event *e = result;
    const struct pawl_kv *kv = &e->kv;
    const struct ctl_field fields[] = {
        {"type", NULL, CTL_NUMBER(e->deleted)},
        {"kv", NULL, CTL_RECORD(kv, ctl_kv)},
        {"prev_kv", NULL, CTL_RECORD(e->prev_kv, ctl_kv)},
        {},
    };

    if (p->format == CTL_FIELD_LINES) { /* etcdctl prints the type as a word */
        fprintf(p->out, "\"Type\" : %s\n", e->deleted ? "DELETE" : "PUT");
    }
    ctl_record(p, fields + (p->format == CTL_FIELD_LINES),
               e->deleted ? "DELETE\n{prev_kv}{kv}" : "PUT\n{prev_kv}{kv}");
}

void ctl_watch_result(struct ctl_printer *p, const void *result)
{
    const struct pawl_watch_result *r = result;
    const struct ctl_field header[] = {HEADER_FIELDS(&r->header), {}};
    const struct ctl_field fields[] = {
        {"Header", NULL, CTL_FIELDS(header)},
        {"Events", NULL, CTL_LIST(r->events, r->n_events, describe_event),
         .json = CTL_ALWAYS},
        {"CompactRevision", NULL, CTL_NUMBER(0), .json = CTL_ALWAYS},
        {"Canceled", NULL, CTL_BOOL(false), .json = CTL_ALWAYS},
        {"CancelReason", NULL, CTL_TEXT(""),
         .json = p->options->as_etcdctl ? CTL_ALWAYS : CTL_NEVER},
        {"Created", NULL, CTL_BOOL(false), .json = CTL_ALWAYS},
        {"revision", NULL, CTL_NUMBER(r->header.revision), .json = CTL_NEVER},
        {},
    };

    if (p->format == CTL_TABLE) {
        p->format = CTL_SIMPLE;
    }
    ctl_record(p, fields,
               r->n_events > 0 ? "{Events}" : "progress notify: {revision}\n");
}

/* ---- leases -------------------------------------------------------------- */

static void describe_lease(struct ctl_printer *p,
                           const struct pawl_lease_result *r, bool is_grant,
                           const char *text)
{
    const struct ctl_field fields[] = {
        HEADER_FIELDS(&r->header),
        {"ID", "LEASE", CTL_LEASE(r->lease), .json = CTL_ALWAYS},
        {"TTL", "TTL", CTL_NUMBER(r->ttl_s), .json = CTL_ALWAYS},
        {"Error", NULL, CTL_TEXT(""),
         .json = is_grant ? CTL_ALWAYS : CTL_NEVER},
        {},
    };

    ctl_record(p, fields, text);
}

void ctl_grant_result(struct ctl_printer *p, const void *result)
{
    describe_lease(p, result, true, "lease {ID} granted with TTL({TTL}s)\n");
}

void ctl_renewal_result(struct ctl_printer *p, const void *result)
{
    describe_lease(p, result, false, "lease {ID} keepalived with TTL({TTL})\n");
}

#define LEASE_INFO "lease {id} granted with TTL({TTL}s), remaining({LEFT}s)"

/* In a table, a lease has one row for each of its keys. */
void ctl_lease_info(struct ctl_printer *p, const void *result)
{
    const struct pawl_lease_info *r = result;
    const char *text = r->ttl_s < 0       ? "lease {id} already expired\n"
                       : p->options->keys ? LEASE_INFO
                           ", attached keys([{keys}])\n"
                                          : LEASE_INFO "\n";

    if (r->ttl_s < 0 && p->format == CTL_TABLE) {
        p->format = CTL_SIMPLE;
    }
    for (size_t i = 0; i == 0 || (p->format == CTL_TABLE && i < r->n_keys);
         i++) {
        const struct ctl_field fields[] = {
            HEADER_FIELDS(&r->header),
            {"id", "LEASE", CTL_LEASE(r->lease), .json = CTL_ALWAYS},
            {"ttl", NULL, CTL_NUMBER(r->ttl_s), .json = CTL_ALWAYS},
            {"granted-ttl", "TTL", CTL_NUMBER(r->granted_ttl_s),
             .json = CTL_ALWAYS},
            {NULL, "LEFT", CTL_NUMBER(r->ttl_s)},
            {"keys", NULL, CTL_KEYS(r->keys, r->n_keys, " "),
             .json = CTL_ALWAYS},
            {NULL, "KEY",
             CTL_BYTES(i < r->n_keys ? r->keys[i] : pawl_text(""))},
            {},
        };

        ctl_record(p, fields, text);
    }
}

static void describe_lease_id(struct ctl_printer *p, const void *result)
{
    const int64_t *id = result;
    const struct ctl_field fields[] = {{"id", "LEASE", CTL_LEASE(*id)}, {}};

    ctl_record(p, fields, NULL);
}

void ctl_lease_list_result(struct ctl_printer *p, const void *result)
{
    const struct pawl_lease_list_result *r = result;
    const struct ctl_field fields[] = {
        HEADER_FIELDS(&r->header),
        {"leases", NULL, CTL_LIST(r->leases, r->n_leases, describe_lease_id),
         .json = CTL_ALWAYS},
        {"n", NULL, CTL_NUMBER(r->n_leases), .json = CTL_NEVER},
        {},
    };

    ctl_record(p, fields,
               p->format == CTL_TABLE ? "{leases}"
                                      : "found {n} leases\n{leases}");
}

/* ---- locks --------------------------------------------------------------- */

void ctl_lock_result(struct ctl_printer *p, const void *result)
{
    const struct pawl_lock_result *r = result;
    const struct ctl_field fields[] = {
        {CTL_HEADER(r)},
        {"key", "KEY", CTL_BYTES(r->key)},
        {"token", "TOKEN", CTL_NUMBER(r->token)},
        {"lease", "LEASE", CTL_LEASE(r->lease)},
        {"ttl", "TTL", CTL_NUMBER(r->ttl_s)},
        {"holder_token", NULL, CTL_NUMBER(r->holder_token)},
        {},
    };

    ctl_record(p, fields, "{key}\n{token}\n");
}

void ctl_release_result(struct ctl_printer *p, const void *result)
{
    const struct pawl_release_result *r = result;
    const struct ctl_field fields[] = {
        {CTL_HEADER(r)},
        {"released", NULL, CTL_BOOL(r->released), .json = CTL_ALWAYS},
        {},
    };

    ctl_record(p, fields, r->released ? "released\n" : "not held\n");
}

#define MODE_BYTES 32

static const char *mode_of(const struct pawl_lock_key *k, char text[MODE_BYTES])
{
    snprintf(text, MODE_BYTES, "permits=%" PRId64, k->permits);
    return k->campaign      ? "election"
           : k->shared      ? "shared"
           : k->permits > 0 ? text
                            : "exclusive";
}

static void describe_lock_key(struct ctl_printer *p, const void *result)
{
    const struct pawl_lock_key *k = result;
    char mode[MODE_BYTES];
    const struct ctl_field fields[] = {
        {NULL, "STATE",
         CTL_TEXT(k->orphaned ? "orphaned"
                  : k->holds  ? "holds"
                              : "waits")},
        {"holds", NULL, CTL_BOOL(k->holds), .json = CTL_ALWAYS},
        {"orphaned", NULL, CTL_BOOL(k->orphaned)},
        {"mode", "MODE", CTL_TEXT(mode_of(k, mode))},
        {"token", "TOKEN", CTL_NUMBER(k->token)},
        {"since", "SINCE", CTL_TIME(k->since_s)},
        {"key", "KEY", CTL_BYTES(k->key)},
        {"lease", NULL, CTL_LEASE(k->lease)},
        {"owner", "OWNER", CTL_BYTES(k->owner)},
        {},
    };

    p->format = p->format == CTL_SIMPLE ? CTL_TABLE : p->format;
    ctl_record(p, fields, NULL);
}

bool ctl_is_holder(const struct pawl_queue_result *r, int64_t token)
{
    for (size_t i = 0; i < r->n_keys; i++) {
        if (r->keys[i].token == token) {
            return r->keys[i].holds && !r->keys[i].orphaned;
        }
    }
    return false;
}

/* Chooses the text for a queue. Its first lines, with the holder and its token,
 * are meant for scripts. */
static const char *queue_text(const struct ctl_printer *p,
                              const struct pawl_queue_result *r)
{
    if (r->n_keys == 0) {
        return "not held\n";
    }
    if (p->format == CTL_TABLE) {
        return "{queue}";
    }
    if (r->n_keys > 1) {
        return "{holder}\n{holder_token}\n{owner}\n\n{queue}";
    }
    return r->keys[0].owner.size > 0 ? "{holder}\n{holder_token}\n{owner}\n"
                                     : "{holder}\n{holder_token}\n";
}

static size_t count_waiters(const struct pawl_queue_result *r)
{
    size_t n = 0;

    for (size_t i = 0; i < r->n_keys; i++) {
        n += !r->keys[i].holds;
    }
    return n;
}

void ctl_queue_result(struct ctl_printer *p, const void *result)
{
    static const struct pawl_lock_key none;
    const struct pawl_queue_result *r = result;
    const struct pawl_lock_key *first = r->n_keys > 0 ? r->keys : &none;
    int64_t token = p->options->token;
    const struct ctl_field fields[] = {
        {CTL_HEADER(r)},
        {"held", NULL, CTL_BOOL(ctl_is_holder(r, token)),
         .json = token != 0 ? CTL_ALWAYS : CTL_NEVER},
        {"holder", NULL, CTL_BYTES(first->key)},
        {"holder_token", NULL, CTL_NUMBER(first->token)},
        {"waiters", NULL, CTL_NUMBER(count_waiters(r))},
        {"owner", NULL, CTL_BYTES(first->owner), .is_escaped = true},
        {"queue", NULL, CTL_LIST(r->keys, r->n_keys, describe_lock_key)},
        {},
    };

    ctl_record(p, fields, queue_text(p, r));
}

void ctl_broken_result(struct ctl_printer *p, const void *result)
{
    const struct pawl_lock_key *k = result;
    const struct ctl_field fields[] = {
        {"key", NULL, CTL_BYTES(k->key), .is_escaped = true},
        {"token", NULL, CTL_NUMBER(k->token)},
        {},
    };

    ctl_record(p, fields, "broken: {key} (token {token})\n");
}

static void describe_lock(struct ctl_printer *p, const void *result)
{
    const struct pawl_lock_summary *l = result;
    char mode[MODE_BYTES];
    const struct ctl_field fields[] = {
        {"name", "NAME", CTL_BYTES(l->name)},
        {"mode", "MODE", CTL_TEXT(mode_of(&l->holder, mode))},
        {"holder", NULL, CTL_BYTES(l->holder.key)},
        {"holder_token", "TOKEN", CTL_NUMBER(l->holder.token)},
        {"since", "HELD SINCE", CTL_TIME(l->holder.since_s)},
        {"orphaned", NULL, CTL_BOOL(l->holder.orphaned)},
        {"holders", "HOLDERS", CTL_NUMBER(l->holders)},
        {"waiters", "WAITERS", CTL_NUMBER(l->waiters), .json = CTL_ALWAYS},
        {"owner", NULL, CTL_BYTES(l->holder.owner)},
        {NULL, "HOLDER",
         CTL_BYTES(l->holder.owner.size > 0 ? l->holder.owner : l->holder.key)},
        {},
    };

    p->format = p->format == CTL_SIMPLE ? CTL_TABLE : p->format;
    ctl_record(p, fields, NULL);
}

void ctl_lock_list_result(struct ctl_printer *p, const void *result)
{
    const struct pawl_lock_list_result *r = result;
    const struct ctl_field fields[] = {
        {CTL_HEADER(r)},
        {"locks", NULL, CTL_LIST(r->locks, r->n_locks, describe_lock),
         .json = CTL_ALWAYS},
        {"more", NULL, CTL_BOOL(r->more)},
        {},
    };

    ctl_record(p, fields, "{locks}");
}

/* ---- the cluster --------------------------------------------------------- */

const char *ctl_without_scheme(const char *url)
{
    const char *end = strstr(url, "://");

    return end != NULL ? end + 3 : url;
}

bool ctl_advertises(const Etcdserverpb__Member *m, const char *endpoint)
{
    for (size_t i = 0; i < m->n_clienturls; i++) {
        if (strcmp(ctl_without_scheme(m->clienturls[i]),
                   ctl_without_scheme(endpoint)) == 0) {
            return true;
        }
    }
    return false;
}

struct member {
    const Etcdserverpb__Member *message;
    const struct ctl_answers *answers; /* NULL: the member was not queried */
};

/* A server that was asked without a login may not tell its ID. */
static bool is_response_of(const struct ctl_answer *a,
                           const Etcdserverpb__Member *m)
{
    return a->status != NULL ? a->status->header->member_id == m->id
                             : HAS_SYMPTOM(a->symptoms, SYMPTOM_NO_USER) &&
                                   ctl_advertises(m, a->endpoint);
}

static bool responds(const struct member *m)
{
    for (size_t i = 0; m->answers != NULL && i < m->answers->n; i++) {
        if (is_response_of(&m->answers->list[i], m->message)) {
            return true;
        }
    }
    return m->answers == NULL;
}

static void describe_member(struct ctl_printer *p, const void *result)
{
    const struct member *r = result;
    const Etcdserverpb__Member *m = r->message;
    const char *status = m->name[0] == '\0' ? "unstarted"
                         : responds(r)      ? "started"
                                            : "unreachable";
    const struct ctl_field more[] = {
        {NULL, "ID", CTL_MEMBER(m->id)},
        {NULL, "STATUS", CTL_TEXT(status)},
        {NULL, "NAME", CTL_TEXT(m->name)},
        {NULL, "PEER ADDRS", CTL_TEXTS(m->peerurls, m->n_peerurls, ",")},
        {NULL, "CLIENT ADDRS", CTL_TEXTS(m->clienturls, m->n_clienturls, ",")},
        {NULL, "IS LEARNER", CTL_BOOL(m->islearner != 0)},
        {"responds", NULL, CTL_BOOL(responds(r)),
         .json = r->answers != NULL ? CTL_ALWAYS : CTL_NEVER},
        {},
    };

    ctl_message(p, m, more, NULL);
}

void ctl_members_result(struct ctl_printer *p, const void *result)
{
    const struct ctl_members *r = result;
    struct ctl_field all = ctl_field_of(r->response, "members");
    struct member *list = mem_alloc(all.n + 1, sizeof(*list));
    const void *added = p->options->as_etcdctl
                            ? ctl_field_of(r->response, "member").items
                            : NULL;
    const struct ctl_field fields[] = {
        ctl_field_of(r->response, "header"),
        {"member", NULL, CTL_RECORD(added, ctl_plain_message)},
        {"members", NULL, CTL_LIST(list, all.n, describe_member),
         .json = CTL_ALWAYS},
        {},
    };

    for (size_t i = 0; i < all.n; i++) {
        list[i] = (struct member){((Etcdserverpb__Member *const *)all.items)[i],
                                  r->answers};
    }
    ctl_record(p, fields, "{members}");
    free(list);
}

static void describe_alarm(struct ctl_printer *p, const void *result)
{
    const Etcdserverpb__AlarmMember *a = result;
    const struct ctl_field more[] = {
        {"decimal", NULL, CTL_UNSIGNED(a->memberid), .json = CTL_NEVER},
        {NULL, "MEMBER", CTL_MEMBER(a->memberid)},
        {NULL, "ALARM",
         CTL_TEXT(a->alarm == ETCDSERVERPB__ALARM_TYPE__NOSPACE ? "NOSPACE"
                                                                : "CORRUPT")},
        {},
    };

    ctl_message(p, a, more,
                p->options->as_etcdctl ? "memberID:{decimal} alarm:{ALARM}\n"
                                       : "memberID:{decimal} alarm:{ALARM} \n");
}

void ctl_alarms_result(struct ctl_printer *p, const void *result)
{
    const Etcdserverpb__AlarmResponse *r = result;
    const struct ctl_field more[] = {
        {"alarms", NULL, CTL_MESSAGES(r->alarms, r->n_alarms, describe_alarm)},
        {},
    };

    ctl_message(p, r, more, "{alarms}");
}

void ctl_backup_result(struct ctl_printer *p, const void *result)
{
    const struct ctl_backup *b = result;
    const struct ctl_field fields[] = {
        {"hash", "HASH", CTL_TEXT(b->hash), .json = CTL_ALWAYS},
        {"revision", "REVISION", CTL_NUMBER(b->revision), .json = CTL_ALWAYS},
        {"totalKey", "KEYS", CTL_NUMBER(b->keys), .json = CTL_ALWAYS},
        {"totalSize", "SIZE", CTL_SIZE(b->bytes), .json = CTL_ALWAYS},
        {"stale", "STALE", CTL_BOOL(b->is_stale)},
        {},
    };

    ctl_record(p, fields,
               b->is_stale
                   ? "revision {REVISION}, {KEYS} keys, {SIZE}; " BACKUP_NOTE
                     "\n"
                   : "revision {REVISION}, {KEYS} keys, {SIZE}\n");
}

/* ---- endpoints ----------------------------------------------------------- */

const char *ctl_version_of(const struct ctl_answer *a)
{
    return a->stats != NULL ? a->stats->pawl_version : a->status->version;
}

/* Prints the endpoint, and its response as an object with that name. */
static void describe_answer(struct ctl_printer *p, const struct ctl_answer *a,
                            const char *name, const void *response,
                            const struct ctl_field *more)
{
    struct ctl_field inner[CTL_FIELDS_MAX + 1];
    const struct ctl_field fields[] = {
        {"Endpoint", "ENDPOINT", CTL_TEXT(a->endpoint)},
        {name, NULL, CTL_FIELDS(inner)},
        {},
    };

    ctl_message_fields(inner, response, more);
    ctl_record(p, fields, NULL);
}

static void describe_etcdctl_status(struct ctl_printer *p,
                                    const struct ctl_answer *a)
{
    const Etcdserverpb__StatusResponse *r = a->status;
    const Etcdserverpb__DowngradeInfo *d = r->downgradeinfo;
    double used = 100.0 * (double)r->dbsizeinuse / (double)MAX(r->dbsize, 1);
    char *unused =
        mem_printf("%d%%", used >= 0 && used < 100 ? 100 - (int)used : 0);
    const struct ctl_field more[] = {
        {NULL, "ID", CTL_MEMBER(r->header->member_id)},
        {NULL, "VERSION", CTL_TEXT(r->version)},
        {NULL, "STORAGE VERSION", CTL_TEXT(r->storageversion)},
        {NULL, "DB SIZE", CTL_SIZE(r->dbsize)},
        {NULL, "IN USE", CTL_SIZE(r->dbsizeinuse)},
        {NULL, "PERCENTAGE NOT IN USE", CTL_TEXT(unused)},
        {NULL, "QUOTA", CTL_SIZE(r->dbsizequota)},
        {NULL, "IS LEADER",
         CTL_BOOL(r->leader != 0 && r->leader == r->header->member_id)},
        {NULL, "IS LEARNER", CTL_BOOL(r->islearner != 0)},
        {NULL, "RAFT TERM", CTL_UNSIGNED(r->raftterm)},
        {NULL, "RAFT INDEX", CTL_UNSIGNED(r->raftindex)},
        {NULL, "RAFT APPLIED INDEX", CTL_UNSIGNED(r->raftappliedindex)},
        {NULL, "ERRORS", CTL_TEXTS(r->errors, r->n_errors, ", ")},
        {NULL, "DOWNGRADE TARGET VERSION",
         CTL_TEXT(d != NULL ? d->targetversion : "")},
        {NULL, "DOWNGRADE ENABLED", CTL_BOOL(d != NULL && d->enabled)},
        {},
    };

    describe_answer(p, a, "Status", r, more);
    free(unused);
}

void ctl_status_answer(struct ctl_printer *p, const void *result)
{
    const struct ctl_answer *a = result;
    const Etcdserverpb__StatusResponse *r = a->status;
    const Pawl__V1__StatsResponse none = PAWL__V1__STATS_RESPONSE__INIT;
    const Pawl__V1__StatsResponse *stats = a->stats != NULL ? a->stats : &none;

    if (r != NULL && p->options->as_etcdctl) {
        describe_etcdctl_status(p, a);
    } else if (r != NULL) {
        uint64_t id = r->header->member_id;
        const struct ctl_field more[] = {
            {NULL, "ID", CTL_MEMBER(id)},
            {NULL, "VERSION", CTL_TEXT(ctl_version_of(a))},
            {NULL, "DB SIZE", CTL_SIZE(r->dbsize)},
            {NULL, "IS LEADER", CTL_BOOL(r->leader != 0 && r->leader == id)},
            {NULL, "IS LEARNER", CTL_BOOL(r->islearner != 0)},
            {NULL, "RAFT TERM", CTL_UNSIGNED(r->raftterm)},
            {NULL, "RAFT INDEX", CTL_UNSIGNED(r->raftindex)},
            {NULL, "APPLIED", CTL_UNSIGNED(r->raftappliedindex)},
            {NULL, "ERRORS", CTL_TEXTS(r->errors, r->n_errors, ",")},
            {"downgradeInfo", NULL, CTL_BOOL(false), .json = CTL_NEVER},
            {"pawlVersion", NULL, CTL_TEXT(stats->pawl_version)},
            {"level", NULL, CTL_UNSIGNED(stats->level)},
            {"clusterLevel", NULL, CTL_UNSIGNED(stats->cluster_level)},
            {},
        };

        describe_answer(p, a, "Status", r, more);
    }
}

void ctl_hash_answer(struct ctl_printer *p, const void *result)
{
    const struct ctl_answer *a = result;

    if (a->hash != NULL) {
        const struct ctl_field more[] = {
            {NULL, "HASH", CTL_UNSIGNED(a->hash->hash)},
            {NULL, p->options->as_etcdctl ? "HASH REVISION" : "REVISION",
             CTL_NUMBER(a->hash->hash_revision)},
            {},
        };

        describe_answer(p, a, "HashKV", a->hash, more);
    }
}

void ctl_health_answer(struct ctl_printer *p, const void *result)
{
    const struct ctl_answer *a = result;
    const struct ctl_field fields[] = {
        {"endpoint", "ENDPOINT", CTL_TEXT(a->endpoint)},
        {"health", "HEALTH", CTL_BOOL(a->error == NULL), .json = CTL_ALWAYS},
        {"took", "TOOK", CTL_DURATION(a->took_us), .json = CTL_ALWAYS},
        {"error", "ERROR", CTL_TEXT(a->error != NULL ? a->error : "")},
        {},
    };

    ctl_record(p, fields,
               a->error != NULL ? "{endpoint} is unhealthy: {error}\n"
                                : "{endpoint} is healthy: successfully "
                                  "committed proposal: took = {took}\n");
}

void ctl_print_answers(FILE *out, const struct ctl_options *options,
                       ctl_describe *describe, const struct ctl_answers *all)
{
    ctl_print(
        out, options, ctl_list,
        &(struct ctl_field){NULL, NULL, CTL_LIST(all->list, all->n, describe)});
}
