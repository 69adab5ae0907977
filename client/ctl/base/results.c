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
    {"cluster_id", nullptr, CTL_MEMBER((h)->cluster_id)},                         \
    {"member_id", nullptr, CTL_MEMBER((h)->member_id)},                           \
    {"revision", nullptr, CTL_NUMBER((h)->revision)},                             \
    {"raft_term", nullptr, CTL_UNSIGNED((h)->raft_term)}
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
        {"header", nullptr, CTL_RECORD(result, ctl_header_fields)}, {}};

    ctl_record(p, fields, "");
}

/* ---- keys ---------------------------------------------------------------- */

void ctl_kv(struct ctl_printer *p, const void *result)
{
    const struct pawl_kv *kv = result;
    const struct ctl_field fields[] = {
        {"key", "KEY", CTL_BYTES(kv->key)},
        {nullptr, "VALUE", CTL_BYTES(kv->value), .is_value = true},
        {"create_revision", "CREATE", CTL_NUMBER(kv->create_revision)},
        {"mod_revision", "MOD", CTL_NUMBER(kv->mod_revision)},
        {"version", "VERSION", CTL_NUMBER(kv->version)},
        {"value", nullptr, CTL_BYTES(kv->value)},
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
        {"kvs", nullptr, CTL_LIST(r->kvs, r->n_kvs, ctl_kv)},
        {"more", nullptr, CTL_BOOL(r->more)},
        {"count", nullptr, CTL_NUMBER(r->count)},
        {},
    };

    ctl_record(p, fields, p->options->count_only ? "{count}\n" : "{kvs}");
}

void ctl_put_result(struct ctl_printer *p, const void *result)
{
    const struct pawl_put_result *r = result;
    const struct ctl_field fields[] = {
        {CTL_HEADER(r)},
        {"prev_kv", nullptr, CTL_RECORD(r->prev_kv, ctl_kv)},
        {},
    };

    ctl_record(p, fields, "OK\n{prev_kv}");
}

void ctl_delete_result(struct ctl_printer *p, const void *result)
{
    const struct pawl_delete_result *r = result;
    const struct ctl_field fields[] = {
        {CTL_HEADER(r)},
        {"deleted", nullptr, CTL_NUMBER(r->deleted)},
        {"prev_kvs", nullptr, CTL_LIST(r->prev_kvs, r->n_prev_kvs, ctl_kv)},
        {},
    };

    ctl_record(p, fields, "{deleted}\n{prev_kvs}");
}

static void describe_response(struct ctl_printer *p, const void *result)
{
    const struct pawl_txn_response *r = result;
    bool as_etcdctl = p->options->as_etcdctl;
    const struct ctl_field one_of[] = {
        {as_etcdctl ? "response_range" : "ResponseRange", nullptr,
         CTL_RECORD(r->get, ctl_get_result)},
        {as_etcdctl ? "response_put" : "ResponsePut", nullptr,
         CTL_RECORD(r->put, ctl_put_result)},
        {as_etcdctl ? "response_delete_range" : "ResponseDeleteRange", nullptr,
         CTL_RECORD(r->deleted, ctl_delete_result)},
        {as_etcdctl ? "response_txn" : "ResponseTxn", nullptr,
         CTL_RECORD(r->nested, ctl_txn_result)},
        {},
    };
    const struct ctl_field fields[] = {
        {"Response", nullptr, CTL_FIELDS(one_of)}, {}};

    ctl_record(p, fields, "\n{Response}");
}

void ctl_txn_result(struct ctl_printer *p, const void *result)
{
    const struct pawl_txn_result *r = result;
    const struct ctl_field fields[] = {
        {CTL_HEADER(r)},
        {"succeeded", nullptr, CTL_BOOL(r->succeeded)},
        {"responses", nullptr,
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
        {"type", nullptr, CTL_NUMBER(e->deleted)},
        {"kv", nullptr, CTL_RECORD(kv, ctl_kv)},
        {"prev_kv", nullptr, CTL_RECORD(e->prev_kv, ctl_kv)},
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
        {"Header", nullptr, CTL_FIELDS(header)},
        {"Events", nullptr, CTL_LIST(r->events, r->n_events, describe_event),
         .json = CTL_ALWAYS},
        {"CompactRevision", nullptr, CTL_NUMBER(0), .json = CTL_ALWAYS},
        {"Canceled", nullptr, CTL_BOOL(false), .json = CTL_ALWAYS},
        {"CancelReason", nullptr, CTL_TEXT(""),
         .json = p->options->as_etcdctl ? CTL_ALWAYS : CTL_NEVER},
        {"Created", nullptr, CTL_BOOL(false), .json = CTL_ALWAYS},
        {"revision", nullptr, CTL_NUMBER(r->header.revision),
         .json = CTL_NEVER},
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
        {"Error", nullptr, CTL_TEXT(""),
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
            {"ttl", nullptr, CTL_NUMBER(r->ttl_s), .json = CTL_ALWAYS},
            {"granted-ttl", "TTL", CTL_NUMBER(r->granted_ttl_s),
             .json = CTL_ALWAYS},
            {nullptr, "LEFT", CTL_NUMBER(r->ttl_s)},
            {"keys", nullptr, CTL_KEYS(r->keys, r->n_keys, " "),
             .json = CTL_ALWAYS},
            {nullptr, "KEY",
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

    ctl_record(p, fields, nullptr);
}

void ctl_lease_list_result(struct ctl_printer *p, const void *result)
{
    const struct pawl_lease_list_result *r = result;
    const struct ctl_field fields[] = {
        HEADER_FIELDS(&r->header),
        {"leases", nullptr, CTL_LIST(r->leases, r->n_leases, describe_lease_id),
         .json = CTL_ALWAYS},
        {"n", nullptr, CTL_NUMBER(r->n_leases), .json = CTL_NEVER},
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
        {"holder_token", nullptr, CTL_NUMBER(r->holder_token)},
        {},
    };

    ctl_record(p, fields, "{key}\n{token}\n");
}

void ctl_release_result(struct ctl_printer *p, const void *result)
{
    const struct pawl_release_result *r = result;
    const struct ctl_field fields[] = {
        {CTL_HEADER(r)},
        {"released", nullptr, CTL_BOOL(r->released), .json = CTL_ALWAYS},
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
        {nullptr, "STATE",
         CTL_TEXT(k->orphaned ? "orphaned"
                  : k->holds  ? "holds"
                              : "waits")},
        {"holds", nullptr, CTL_BOOL(k->holds), .json = CTL_ALWAYS},
        {"orphaned", nullptr, CTL_BOOL(k->orphaned)},
        {"mode", "MODE", CTL_TEXT(mode_of(k, mode))},
        {"token", "TOKEN", CTL_NUMBER(k->token)},
        {"since", "SINCE", CTL_TIME(k->since_s)},
        {"key", "KEY", CTL_BYTES(k->key)},
        {"lease", nullptr, CTL_LEASE(k->lease)},
        {"owner", "OWNER", CTL_BYTES(k->owner)},
        {},
    };

    p->format = p->format == CTL_SIMPLE ? CTL_TABLE : p->format;
    ctl_record(p, fields, nullptr);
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
        {"held", nullptr, CTL_BOOL(ctl_is_holder(r, token)),
         .json = token != 0 ? CTL_ALWAYS : CTL_NEVER},
        {"holder", nullptr, CTL_BYTES(first->key)},
        {"holder_token", nullptr, CTL_NUMBER(first->token)},
        {"waiters", nullptr, CTL_NUMBER(count_waiters(r))},
        {"owner", nullptr, CTL_BYTES(first->owner), .is_escaped = true},
        {"queue", nullptr, CTL_LIST(r->keys, r->n_keys, describe_lock_key)},
        {},
    };

    ctl_record(p, fields, queue_text(p, r));
}

void ctl_broken_result(struct ctl_printer *p, const void *result)
{
    const struct pawl_lock_key *k = result;
    const struct ctl_field fields[] = {
        {"key", nullptr, CTL_BYTES(k->key), .is_escaped = true},
        {"token", nullptr, CTL_NUMBER(k->token)},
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
        {"holder", nullptr, CTL_BYTES(l->holder.key)},
        {"holder_token", "TOKEN", CTL_NUMBER(l->holder.token)},
        {"since", "HELD SINCE", CTL_TIME(l->holder.since_s)},
        {"orphaned", nullptr, CTL_BOOL(l->holder.orphaned)},
        {"holders", "HOLDERS", CTL_NUMBER(l->holders)},
        {"waiters", "WAITERS", CTL_NUMBER(l->waiters), .json = CTL_ALWAYS},
        {"owner", nullptr, CTL_BYTES(l->holder.owner)},
        {nullptr, "HOLDER",
         CTL_BYTES(l->holder.owner.size > 0 ? l->holder.owner : l->holder.key)},
        {},
    };

    p->format = p->format == CTL_SIMPLE ? CTL_TABLE : p->format;
    ctl_record(p, fields, nullptr);
}

void ctl_lock_list_result(struct ctl_printer *p, const void *result)
{
    const struct pawl_lock_list_result *r = result;
    const struct ctl_field fields[] = {
        {CTL_HEADER(r)},
        {"locks", nullptr, CTL_LIST(r->locks, r->n_locks, describe_lock),
         .json = CTL_ALWAYS},
        {"more", nullptr, CTL_BOOL(r->more)},
        {},
    };

    ctl_record(p, fields, "{locks}");
}

/* ---- the cluster --------------------------------------------------------- */

const char *ctl_without_scheme(const char *url)
{
    const char *end = strstr(url, "://");

    return end != nullptr ? end + 3 : url;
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
    return a->status != nullptr ? a->status->header->member_id == m->id
                                : HAS_SYMPTOM(a->symptoms, SYMPTOM_NO_USER) &&
                                      ctl_advertises(m, a->endpoint);
}

static bool responds(const struct member *m)
{
    for (size_t i = 0; m->answers != nullptr && i < m->answers->n; i++) {
        if (is_response_of(&m->answers->list[i], m->message)) {
            return true;
        }
    }
    return m->answers == nullptr;
}

static void describe_member(struct ctl_printer *p, const void *result)
{
    const struct member *r = result;
    const Etcdserverpb__Member *m = r->message;
    const char *status = m->name[0] == '\0' ? "unstarted"
                         : responds(r)      ? "started"
                                            : "unreachable";
    const struct ctl_field more[] = {
        {nullptr, "ID", CTL_MEMBER(m->id)},
        {nullptr, "STATUS", CTL_TEXT(status)},
        {nullptr, "NAME", CTL_TEXT(m->name)},
        {nullptr, "PEER ADDRS", CTL_TEXTS(m->peerurls, m->n_peerurls, ",")},
        {nullptr, "CLIENT ADDRS",
         CTL_TEXTS(m->clienturls, m->n_clienturls, ",")},
        {nullptr, "IS LEARNER", CTL_BOOL(m->islearner != 0)},
        {"responds", nullptr, CTL_BOOL(responds(r)),
         .json = r->answers != nullptr ? CTL_ALWAYS : CTL_NEVER},
        {},
    };

    ctl_message(p, m, more, nullptr);
}

void ctl_members_result(struct ctl_printer *p, const void *result)
{
    const struct ctl_members *r = result;
    struct ctl_field all = ctl_field_of(r->response, "members");
    struct member *list = mem_alloc(all.n + 1, sizeof(*list));
    const void *added = p->options->as_etcdctl
                            ? ctl_field_of(r->response, "member").items
                            : nullptr;
    const struct ctl_field fields[] = {
        ctl_field_of(r->response, "header"),
        {"member", nullptr, CTL_RECORD(added, ctl_plain_message)},
        {"members", nullptr, CTL_LIST(list, all.n, describe_member),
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
        {"decimal", nullptr, CTL_UNSIGNED(a->memberid), .json = CTL_NEVER},
        {nullptr, "MEMBER", CTL_MEMBER(a->memberid)},
        {nullptr, "ALARM",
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
        {"alarms", nullptr,
         CTL_MESSAGES(r->alarms, r->n_alarms, describe_alarm)},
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
    return a->stats != nullptr ? a->stats->pawl_version : a->status->version;
}

/* Prints the endpoint, and its response as an object with that name. */
static void describe_answer(struct ctl_printer *p, const struct ctl_answer *a,
                            const char *name, const void *response,
                            const struct ctl_field *more)
{
    struct ctl_field inner[CTL_FIELDS_MAX + 1];
    const struct ctl_field fields[] = {
        {"Endpoint", "ENDPOINT", CTL_TEXT(a->endpoint)},
        {name, nullptr, CTL_FIELDS(inner)},
        {},
    };

    ctl_message_fields(inner, response, more);
    ctl_record(p, fields, nullptr);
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
        {nullptr, "ID", CTL_MEMBER(r->header->member_id)},
        {nullptr, "VERSION", CTL_TEXT(r->version)},
        {nullptr, "STORAGE VERSION", CTL_TEXT(r->storageversion)},
        {nullptr, "DB SIZE", CTL_SIZE(r->dbsize)},
        {nullptr, "IN USE", CTL_SIZE(r->dbsizeinuse)},
        {nullptr, "PERCENTAGE NOT IN USE", CTL_TEXT(unused)},
        {nullptr, "QUOTA", CTL_SIZE(r->dbsizequota)},
        {nullptr, "IS LEADER",
         CTL_BOOL(r->leader != 0 && r->leader == r->header->member_id)},
        {nullptr, "IS LEARNER", CTL_BOOL(r->islearner != 0)},
        {nullptr, "RAFT TERM", CTL_UNSIGNED(r->raftterm)},
        {nullptr, "RAFT INDEX", CTL_UNSIGNED(r->raftindex)},
        {nullptr, "RAFT APPLIED INDEX", CTL_UNSIGNED(r->raftappliedindex)},
        {nullptr, "ERRORS", CTL_TEXTS(r->errors, r->n_errors, ", ")},
        {nullptr, "DOWNGRADE TARGET VERSION",
         CTL_TEXT(d != nullptr ? d->targetversion : "")},
        {nullptr, "DOWNGRADE ENABLED", CTL_BOOL(d != nullptr && d->enabled)},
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
    const Pawl__V1__StatsResponse *stats =
        a->stats != nullptr ? a->stats : &none;

    if (r != nullptr && p->options->as_etcdctl) {
        describe_etcdctl_status(p, a);
    } else if (r != nullptr) {
        uint64_t id = r->header->member_id;
        const struct ctl_field more[] = {
            {nullptr, "ID", CTL_MEMBER(id)},
            {nullptr, "VERSION", CTL_TEXT(ctl_version_of(a))},
            {nullptr, "DB SIZE", CTL_SIZE(r->dbsize)},
            {nullptr, "IS LEADER", CTL_BOOL(r->leader != 0 && r->leader == id)},
            {nullptr, "IS LEARNER", CTL_BOOL(r->islearner != 0)},
            {nullptr, "RAFT TERM", CTL_UNSIGNED(r->raftterm)},
            {nullptr, "RAFT INDEX", CTL_UNSIGNED(r->raftindex)},
            {nullptr, "APPLIED", CTL_UNSIGNED(r->raftappliedindex)},
            {nullptr, "ERRORS", CTL_TEXTS(r->errors, r->n_errors, ",")},
            {"downgradeInfo", nullptr, CTL_BOOL(false), .json = CTL_NEVER},
            {"pawlVersion", nullptr, CTL_TEXT(stats->pawl_version)},
            {"level", nullptr, CTL_UNSIGNED(stats->level)},
            {"clusterLevel", nullptr, CTL_UNSIGNED(stats->cluster_level)},
            {},
        };

        describe_answer(p, a, "Status", r, more);
    }
}

void ctl_hash_answer(struct ctl_printer *p, const void *result)
{
    const struct ctl_answer *a = result;

    if (a->hash != nullptr) {
        const struct ctl_field more[] = {
            {nullptr, "HASH", CTL_UNSIGNED(a->hash->hash)},
            {nullptr, p->options->as_etcdctl ? "HASH REVISION" : "REVISION",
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
        {"health", "HEALTH", CTL_BOOL(a->error == nullptr), .json = CTL_ALWAYS},
        {"took", "TOOK", CTL_DURATION(a->took_us), .json = CTL_ALWAYS},
        {"error", "ERROR", CTL_TEXT(a->error != nullptr ? a->error : "")},
        {},
    };

    ctl_record(p, fields,
               a->error != nullptr ? "{endpoint} is unhealthy: {error}\n"
                                   : "{endpoint} is healthy: successfully "
                                     "committed proposal: took = {took}\n");
}

void ctl_print_answers(FILE *out, const struct ctl_options *options,
                       ctl_describe *describe, const struct ctl_answers *all)
{
    ctl_print(out, options, ctl_list,
              &(struct ctl_field){nullptr, nullptr,
                                  CTL_LIST(all->list, all->n, describe)});
}
