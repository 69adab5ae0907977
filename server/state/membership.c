/*
 * membership.c - checks a membership change and computes the resulting
 * configuration.
 */
#include "server/state/membership.h"

#include <inttypes.h>
#include <openssl/evp.h>
#include <stdlib.h>
#include <string.h>

#include "proto/base/text.h"
#include "proto/base/url.h"

/* The maximum number of learners without auto_promote, such as read replicas.
 * They are limited because the leader sends each of them the whole log. */
#define LEARNERS_MAX 16

typedef Pawl__Command__V1__MemberChange member_change;

/* ---- the members --------------------------------------------------------- */

static size_t index_of(const struct members *ms, const struct member *m)
{
    return (size_t)(m - ms->list);
}

/* Returns true for a voter, and for a learner that is about to become a voter
 * without replacing another member. */
static bool is_to_vote(const struct member *m)
{
    return !m->is_learner || (m->auto_promote && m->replaces == 0);
}

static bool is_started(const struct member *m)
{
    return m->name[0] != '\0'; /* a member publishes its name at start (CLU3) */
}

static size_t quorum(size_t n_voters)
{
    return n_voters / 2 + 1;
}

/*
 * The number of voters, how many of them have ever started, and how many have
 * responded recently.
 */
struct tally {
    size_t voters, started, active;
};

/* Count the voters other than the member except. With joining_too, learners
 * that are about to become additional voters count as well. */
static struct tally count(const struct membership_view *v, bool joining_too,
                          uint64_t except)
{
    struct tally t = {};

    for (size_t i = 0; i < v->members->n; i++) {
        const struct member *m = &v->members->list[i];

        if (m->id != except && (joining_too ? is_to_vote(m) : !m->is_learner)) {
            t.voters++;
            t.started += is_started(m);
            t.active += v->active[i];
        }
    }
    return t;
}

/* Returns true if a member other than owner and other_owner has one of the URLs
 * of the change. Pass 0 for no owner. */
static bool url_is_taken(const struct members *ms, const member_change *change,
                         uint64_t owner, uint64_t other_owner)
{
    for (size_t i = 0; i < ms->n; i++) {
        for (size_t j = 0; j < change->n_peer_urls; j++) {
            if (ms->list[i].id != owner && ms->list[i].id != other_owner &&
                member_has_url(&ms->list[i], change->peer_urls[j])) {
                return true;
            }
        }
    }
    return false;
}

/* Returns the member that m replaces when it becomes a voter, or 0 if there is
 * none or it was already removed. */
static uint64_t replaced_by(const struct members *ms, const struct member *m)
{
    return m->replaces != 0 && members_find(ms, m->replaces) != nullptr
               ? m->replaces
               : 0;
}

/* ---- checking a change --------------------------------------------------- */

/*
 * A voter may be added only if the larger cluster has a quorum without the new
 * voter (CLU8). A single voter is exempt, because it could otherwise never get
 * a second one.
 */
static enum status check_quorum_for_new_voter(const struct membership_view *v)
{
    struct tally t = count(v, true, 0);

    if (t.voters == 1 && t.started == 1) {
        return ST_OK;
    }
    if (t.started < quorum(t.voters + 1)) {
        return ST_MEMBER_NOT_ENOUGH_STARTED;
    }
    return t.active < quorum(t.voters + 1) ? ST_UNHEALTHY : ST_OK;
}

static enum status check_learners(const struct members *ms)
{
    size_t learners = 0;

    for (size_t i = 0; i < ms->n; i++) {
        learners += ms->list[i].is_learner && !ms->list[i].auto_promote;
    }
    return learners >= LEARNERS_MAX ? ST_TOO_MANY_LEARNERS : ST_OK;
}

static enum status check_new_id(const struct members *ms, uint64_t id)
{
    if (members_is_removed(ms, id)) {
        return ST_MEMBER_NOT_FOUND; /* as etcd does (CLU5) */
    }
    return members_find(ms, id) != nullptr || id == 0 ? ST_MEMBER_EXIST : ST_OK;
}

static enum status check_add(const struct membership_view *v,
                             const member_change *change)
{
    enum status st = change->is_learner ? ST_OK : check_quorum_for_new_voter(v);

    if (st == ST_OK) {
        st = check_new_id(v->members, change->id);
    }
    if (st == ST_OK && url_is_taken(v->members, change, 0, 0)) {
        st = ST_PEER_URL_EXIST;
    }
    if (st == ST_OK && change->is_learner && !change->auto_promote) {
        st = check_learners(v->members);
    }
    return st;
}

/* A voter may be removed only if the remaining voters have a quorum (CLU9). So
 * the last voter cannot be removed (C12). */
static enum status check_remove(const struct membership_view *v,
                                const member_change *change)
{
    const struct member *m = members_find(v->members, change->id);
    struct tally rest = count(v, false, change->id);

    if (m == nullptr) {
        return ST_MEMBER_NOT_FOUND;
    }
    if (m->is_learner) {
        return ST_OK;
    }
    if (rest.started < quorum(rest.voters)) {
        return ST_MEMBER_NOT_ENOUGH_STARTED;
    }
    if (m->id != v->leader && !v->active[index_of(v->members, m)]) {
        return ST_OK; /* removing an inactive voter cannot cost the quorum */
    }
    return rest.active < quorum(rest.voters) ? ST_UNHEALTHY : ST_OK;
}

/* Returns the learner that is to replace the member id, or 0. */
static uint64_t replacement_of(const struct members *ms, uint64_t id)
{
    for (size_t i = 0; i < ms->n; i++) {
        if (ms->list[i].replaces == id) {
            return ms->list[i].id;
        }
    }
    return 0;
}

static enum status check_update(const struct membership_view *v,
                                const member_change *change)
{
    const struct member *m = members_find(v->members, change->id);
    uint64_t replacement = replacement_of(v->members, change->id);

    if (m == nullptr) {
        return ST_MEMBER_NOT_FOUND;
    }
    /* A member and its replacement may share URLs. */
    return url_is_taken(v->members, change, m->id,
                        replacement != 0 ? replacement : m->replaces)
               ? ST_PEER_URL_EXIST
               : ST_OK;
}

/* Check that the voters have a quorum after a promotion. leaves is the member
 * that the promotion removes, or 0. */
static enum status check_voters_after(const struct membership_view *v,
                                      uint64_t leaves)
{
    struct tally t = count(v, false, leaves);

    /* The promoted member counts as started (CLU11), and as active, because it
     * has caught up. */
    if (t.started + 1 < quorum(t.voters + 1)) {
        return ST_MEMBER_NOT_ENOUGH_STARTED;
    }
    return t.active + 1 < quorum(t.voters + 1) ? ST_UNHEALTHY : ST_OK;
}

static enum status check_promote(const struct membership_view *v,
                                 const member_change *change)
{
    const struct member *m = members_find(v->members, change->id);

    if (m == nullptr) {
        return ST_MEMBER_NOT_FOUND;
    }
    if (!m->is_learner) {
        return ST_MEMBER_NOT_LEARNER;
    }
    if (!v->caught_up[index_of(v->members, m)]) {
        return ST_LEARNER_NOT_READY;
    }
    return check_voters_after(v, replaced_by(v->members, m));
}

static enum status check_replace(const struct membership_view *v,
                                 const member_change *change)
{
    const struct member *m = members_find(v->members, change->id);
    enum status st;

    if (m == nullptr) {
        return ST_MEMBER_NOT_FOUND;
    }
    st = check_new_id(v->members, change->new_id);
    if (st != ST_OK) {
        return st;
    }
    if (change->only_if_unresponsive && v->active[index_of(v->members, m)]) {
        return ST_MEMBER_ALIVE;
    }
    if (replacement_of(v->members, m->id) != 0) {
        return ST_MEMBER_BEING_REPLACED;
    }
    /*
     * A member that is itself a replacement may share URLs with the member that
     * it replaces.
     */
    return url_is_taken(v->members, change, m->id, m->replaces)
               ? ST_PEER_URL_EXIST
               : ST_OK;
}

enum status membership_check(const struct membership_view *v,
                             const member_change *change)
{
    switch (change->kind) {
    case PAWL__COMMAND__V1__MEMBER_CHANGE__KIND__ADD:
        return check_add(v, change);
    case PAWL__COMMAND__V1__MEMBER_CHANGE__KIND__REMOVE:
        return check_remove(v, change);
    case PAWL__COMMAND__V1__MEMBER_CHANGE__KIND__UPDATE:
        return check_update(v, change);
    case PAWL__COMMAND__V1__MEMBER_CHANGE__KIND__PROMOTE:
    case PAWL__COMMAND__V1__MEMBER_CHANGE__KIND__SWAP:
        return check_promote(v, change);
    case PAWL__COMMAND__V1__MEMBER_CHANGE__KIND__REPLACE:
        return check_replace(v, change);
    default:
        return ST_COMMAND_NOT_APPLIED; /* a kind of change from a newer release
                                        */
    }
}

/* ---- the result of a change ---------------------------------------------- */

/* The member list after a change. Its strings are borrowed from the old list
 * and from the change. */
struct draft {
    struct member *list;
    /*
     * For each member, whether it is removed. A removed member stays in the
     * list, but is not a server of the new configuration.
     */
    bool *leaves;
    size_t n;
};

static struct member *draft_find(struct draft *d, uint64_t id)
{
    struct member *m =
        members_find(&(struct members){.list = d->list, .n = d->n}, id);

    ASSERT(m != nullptr); /* membership_check() has found it */
    return m;
}

static void draft_init(struct draft *d, const struct members *ms)
{
    d->list = mem_alloc(ms->n + 1, sizeof(*d->list));
    d->leaves = mem_alloc(ms->n + 1, sizeof(*d->leaves));
    d->n = ms->n;
    for (size_t i = 0; i < ms->n; i++) {
        d->list[i] = ms->list[i];
        /* The published name and client URLs are left out, so that applying the
         * entry keeps whatever the member has published by then. */
        d->list[i].name = (char *)"";
        d->list[i].n_client_urls = 0;
    }
}

static void draft_add(struct draft *d, const struct member *m)
{
    size_t i = d->n++;

    for (; i > 0 && d->list[i - 1].id > m->id; i--) {
        d->list[i] = d->list[i - 1];
        d->leaves[i] = d->leaves[i - 1];
    }
    d->list[i] = *m;
    d->leaves[i] = false;
}

/* Marks a member as removed. */
static void draft_drop(struct draft *d, uint64_t id)
{
    for (size_t i = 0; i < d->n; i++) {
        d->leaves[i] = d->leaves[i] || d->list[i].id == id;
    }
}

static struct member new_member(const member_change *change)
{
    return (struct member){
        .id = change->id,
        .name = (char *)"",
        .peer_urls = change->peer_urls,
        .n_peer_urls = change->n_peer_urls,
        .is_learner = true,
        .auto_promote = change->auto_promote || !change->is_learner,
    };
}

static void replace(struct draft *d, const member_change *change)
{
    struct member *old = draft_find(d, change->id);
    struct member m = new_member(change);

    m.id = change->new_id;
    m.auto_promote = true;
    m.replaces = old->id;
    if (old->is_learner) { /* a learner can be removed immediately */
        m.auto_promote = old->auto_promote;
        m.replaces = old->replaces;
        draft_drop(d, old->id);
    }
    draft_add(d, &m);
}

/* Applies the membership change to the new member list. */
static void change_draft(struct draft *d, const member_change *change)
{
    struct member m = new_member(change);
    struct member *known;

    switch (change->kind) {
    case PAWL__COMMAND__V1__MEMBER_CHANGE__KIND__ADD:
        draft_add(d, &m);
        break;
    case PAWL__COMMAND__V1__MEMBER_CHANGE__KIND__REMOVE:
        draft_drop(d, change->id);
        break;
    case PAWL__COMMAND__V1__MEMBER_CHANGE__KIND__UPDATE:
        known = draft_find(d, change->id);
        known->peer_urls = change->peer_urls;
        known->n_peer_urls = change->n_peer_urls;
        break;
    case PAWL__COMMAND__V1__MEMBER_CHANGE__KIND__REPLACE:
        replace(d, change);
        break;
    default: /* PROMOTE, SWAP: the request need not name the replaced member */
        known = draft_find(d, change->id);
        known->is_learner = false;
        draft_drop(d, known->replaces);
        break;
    }
}

void membership_target(const struct members *ms, const member_change *change,
                       struct raft_configuration *target)
{
    struct draft d;

    draft_init(&d, ms);
    change_draft(&d, change);
    *target = (struct raft_configuration){};
    target->servers = mem_alloc(d.n, sizeof(*target->servers));
    for (size_t i = 0; i < d.n; i++) {
        if (!d.leaves[i]) {
            target->servers[target->n_servers++] = (struct raft_server){
                d.list[i].id, d.list[i].is_learner ? RAFT_LEARNER : RAFT_VOTER};
        }
    }
    target->extra = members_encode(d.list, d.n, change, &target->extra_size);
    free(d.list);
    free(d.leaves);
}

void membership_target_release(struct raft_configuration *target)
{
    free(target->servers);
    free(target->extra);
    *target = (struct raft_configuration){};
}

void membership_promotion(const struct members *ms, const struct member *m,
                          member_change *change)
{
    pawl__command__v1__member_change__init(change);
    change->kind = replaced_by(ms, m) != 0
                       ? PAWL__COMMAND__V1__MEMBER_CHANGE__KIND__SWAP
                       : PAWL__COMMAND__V1__MEMBER_CHANGE__KIND__PROMOTE;
    change->id = m->id;
}

/* ---- URLs and ids -------------------------------------------------------- */

bool membership_urls_are_valid(char *const *urls, size_t n)
{
    if (n > MEMBERSHIP_URLS_MAX) {
        return false;
    }
    for (size_t i = 0; i < n; i++) {
        char *address = url_address(urls[i]);

        free(address);
        if (address == nullptr) {
            return false;
        }
        for (size_t j = 0; j < i; j++) {
            if (strcmp(urls[i], urls[j]) == 0) {
                return false;
            }
        }
    }
    return n > 0;
}

/* Returns the first bytes of SHA-1 as a number, which is never 0. */
static uint64_t sha1_id(const void *data, size_t size)
{
    uint8_t digest[EVP_MAX_MD_SIZE];
    uint64_t id = 0;

    if (EVP_Digest(data, size, digest, nullptr, EVP_sha1(), nullptr) != 1) {
        abort(); /* OpenSSL has no SHA-1 */
    }
    for (size_t i = 0; i < sizeof(id); i++) {
        id = id << 8 | digest[i];
    }
    return id != 0 ? id : 1;
}

uint64_t membership_new_id(char *const *urls, size_t n, const char *token,
                           uint64_t time_ns)
{
    char **sorted = mem_alloc(n, sizeof(*sorted));
    struct buffer b = {};
    uint64_t id;

    memcpy(sorted, urls, n * sizeof(*sorted));
    qsort(sorted, n, sizeof(*sorted), text_compare);
    for (size_t i = 0; i < n; i++) {
        buffer_append(&b, sorted[i], strlen(sorted[i]));
    }
    buffer_append(&b, token, strlen(token));
    if (time_ns != 0) {
        char text[24];

        snprintf(text, sizeof(text), "%" PRIu64, time_ns);
        buffer_append(&b, text, strlen(text));
    }
    id = sha1_id(b.data, b.size);
    buffer_release(&b);
    free(sorted);
    return id;
}
