/*
 * join.c - asks those who have data who we are, until that is settled.
 */
#include "server/recovery/join.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "proto/base/url.h"
#include "server/base/logger.h"
#include "server/base/startup.h"
#include "server/recovery/identify.h"

/* Others who start just now answer much sooner. */
#define FOUNDER_WAIT_MS 1000
#define ASK_MS 2000
#define CHANGE_MS 10000
#define PAUSE_MS 250
#define PATIENCE_MS 15000 /* with a cluster that does not know us */
#define LOG_MS 10000

enum joiner_state { ASKING, REJOINING, PAUSING, DECIDED };

struct joiner {
    struct rpc_loop *loop;
    const struct options *options;
    struct trust *trust;
    char **addresses; /* of the others' peer ports */
    size_t *servers;  /* which founder each is of */
    size_t n_addresses;
    char **peer_urls; /* our own */
    size_t n_peer_urls;
    uint64_t logged_ms, rejoin_logged_ms;
    size_t turn; /* whom to ask for a change next */

    enum joiner_state state;
    uint64_t past_id; /* who we were when we joined before; 0: we did not */
    bool founds;      /* as far as anybody says, we are a founder */
    struct identify_question question;
    struct identify_round *round; /* NULL: none is under way */
    uint64_t pause_until_ms;
    uint64_t unknown_since_ms; /* to a cluster that answers; 0: not */
    enum join_outcome outcome;
    char error[512]; /* if that was so before anybody was asked */
};

static bool is_own(const struct joiner *j, const char *url)
{
    for (size_t i = 0; i < j->n_peer_urls; i++) {
        if (strcmp(j->peer_urls[i], url) == 0) {
            return true;
        }
    }
    return false;
}

static void find_others(struct joiner *j)
{
    const struct options *o = j->options;

    j->peer_urls = url_list(o->initial_advertise_peer_urls, &j->n_peer_urls);
    for (size_t i = 0; i < o->n_founders; i++) {
        const struct member *m = &o->founders[i];

        for (size_t k = 0; k < m->n_peer_urls; k++) {
            if (strcmp(m->name, o->name) != 0 && !is_own(j, m->peer_urls[k])) {
                j->addresses = mem_realloc(j->addresses, j->n_addresses + 1,
                                           sizeof(*j->addresses));
                j->servers = mem_realloc(j->servers, j->n_addresses + 1,
                                         sizeof(*j->servers));
                j->servers[j->n_addresses] = i;
                j->addresses[j->n_addresses++] = url_address(m->peer_urls[k]);
            }
        }
    }
}

static bool may_log(uint64_t *logged_ms)
{
    uint64_t now_ms = clock_ms();

    if (*logged_ms != 0 && now_ms - *logged_ms < LOG_MS) {
        return false;
    }
    *logged_ms = now_ms;
    return true;
}

static void take_pause(struct joiner *j)
{
    j->state = PAUSING;
    j->pause_until_ms = clock_ms() + PAUSE_MS;
}

static enum join_outcome decide(struct joiner *j, enum join_outcome outcome)
{
    j->state = DECIDED;
    j->outcome = outcome;
    return outcome;
}

static void ask(struct joiner *j, enum joiner_state state, char *const *address,
                size_t n, uint64_t timeout_ms)
{
    j->state = state;
    j->question = (struct identify_question){
        .addresses = address,
        .servers = state == ASKING ? j->servers : NULL,
        .n_addresses = n,
        .peer_urls = j->peer_urls,
        .n_peer_urls = j->n_peer_urls,
        .rejoin = state == REJOINING,
        .founds = j->founds,
        .timeout_ms = timeout_ms,
        .trust = j->trust,
    };
    if (j->founds || j->past_id != 0) {
        j->question.cluster_id = j->options->cluster_id;
        j->question.member_id = j->options->member_id;
    }
    j->round = identify_ask(j->loop, &j->question);
}

static void ask_all(struct joiner *j)
{
    ask(j, ASKING, j->addresses, j->n_addresses,
        j->founds ? FOUNDER_WAIT_MS : ASK_MS);
}

/* Our member has had data, and we have none. */
static void ask_to_rejoin(struct joiner *j, const struct identity *known)
{
    if (may_log(&j->rejoin_logged_ms)) {
        log_line(LOG_WARN,
                 "member %" PRIx64
                 " had data before, but this data directory is empty: asking "
                 "to join again, as a learner with a new id",
                 known->member_id);
    }
    ask(j, REJOINING, &j->addresses[j->turn++ % j->n_addresses], 1, CHANGE_MS);
}

/*
 * If we ever had data, a majority of the founders once held which that was. Is
 * nobody left who may have been one of the others there and has not told? Who
 * is silent may have been; and who has no data either, if it lost them too. But
 * more than a minority never lose theirs at a time, and we would be of it.
 */
static bool is_certainly_new(const struct joiner *j,
                             const struct identity *answer)
{
    size_t n = j->options->n_founders, minority = (n - 1) / 2;
    size_t emptied = minority > 0 ? minority - 1 : 0; /* besides us */
    size_t mute = n - 1 - answer->n_knowing - answer->n_empty;

    mute += answer->n_empty < emptied ? answer->n_empty : emptied;
    return mute < n / 2; /* others of a majority */
}

static void say_waiting_to_found(struct joiner *j,
                                 const struct identity *answer)
{
    startup_report(
        "waiting for the other founding members: %zu of %zu have responded; %s",
        answer->n_knowing + answer->n_empty, j->options->n_founders - 1,
        answer->error);
    if (may_log(&j->logged_ms)) {
        log_line(LOG_WARN,
                 "waiting for the other founding members: %zu of %zu have "
                 "responded; %s",
                 answer->n_knowing + answer->n_empty,
                 j->options->n_founders - 1, answer->error);
    }
}

static void say_waiting(struct joiner *j, const struct identity *answer)
{
    startup_report("waiting to join the cluster: %s",
                   answer->found ? "no member has its peer URL yet"
                                 : answer->error);
    if (!may_log(&j->logged_ms)) {
        return;
    }
    if (answer->found) {
        log_line(
            LOG_WARN,
            "waiting to join: no member of the cluster has the peer URL %s yet",
            j->options->initial_advertise_peer_urls);
    } else {
        log_line(LOG_WARN, "waiting for the members of the cluster: %s",
                 answer->error[0] != '\0' ? answer->error
                                          : "no member has data yet");
    }
}

static void take_over(struct join_result *out, struct identity *answer)
{
    out->cluster_id = answer->cluster_id;
    out->member_id = answer->member_id;
    out->members = answer->members;
    answer->members = (struct members){0};
}

/* Nobody of a cluster that answers has our URLs: for too long already? */
static bool is_patience_over(struct joiner *j, const struct identity *answer)
{
    if (!answer->found || answer->member_id != 0) {
        j->unknown_since_ms = 0;
    } else if (j->unknown_since_ms == 0) {
        j->unknown_since_ms = clock_ms();
    }
    return j->unknown_since_ms != 0 &&
           clock_ms() - j->unknown_since_ms >= PATIENCE_MS;
}

/* Until a member that never ran has our URLs: that is us. Or one that did, if
 * we have its data: should it be another's, its data directory shows that. */
static enum join_outcome judge_joining(struct joiner *j,
                                       struct identity *answer,
                                       struct join_result *out)
{
    if (answer->removed) {
        return decide(j, JOIN_REMOVED); /* whoever has our URLs by now */
    }
    if (answer->found && answer->member_id != 0 &&
        (answer->store_id == 0 || j->past_id != 0)) {
        take_over(out, answer);
        return decide(j, JOIN_JOINED);
    }
    if (is_patience_over(j, answer)) {
        snprintf(out->error, sizeof(out->error),
                 "no member of the cluster has the peer URL %s: add this "
                 "member first, with 'pawlctl member add --peer-urls=%s'",
                 j->options->initial_advertise_peer_urls,
                 j->options->initial_advertise_peer_urls);
        return decide(j, JOIN_FAILED);
    }
    if (answer->found && answer->member_id != 0) {
        ask_to_rejoin(j, answer);
    } else {
        say_waiting(j, answer);
        take_pause(j);
    }
    return JOIN_UNDECIDED;
}

/* The member that we would be, if it had data and is not called at our URLs
 * (any more); NULL: else. */
static const struct member *find_moved(const struct joiner *j,
                                       const struct identity *answer)
{
    const struct member *m = members_find(&answer->members, answer->member_id);

    if (m == NULL || m->id != j->options->member_id || answer->store_id == 0 ||
        m->n_peer_urls == 0) {
        return NULL;
    }
    for (size_t i = 0; i < m->n_peer_urls; i++) {
        if (is_own(j, m->peer_urls[i])) {
            return NULL;
        }
    }
    return m;
}

/* Not by itself: it may run there, and only be silent for a moment. */
static enum join_outcome say_moved(struct joiner *j, const struct member *m,
                                   struct join_result *out)
{
    snprintf(out->error, sizeof(out->error),
             "according to --initial-cluster this is member %" PRIx64
             ", which had data and has the peer URL %s now, but this data "
             "directory is empty; if that member is lost, replace it with "
             "'pawlctl member replace %" PRIx64 " %s --peer-urls=%s'",
             m->id, m->peer_urls[0], m->id, j->options->name,
             j->options->initial_advertise_peer_urls);
    return decide(j, JOIN_FAILED);
}

/* A founder, unless somebody knows better. */
static enum join_outcome judge_founding(struct joiner *j,
                                        const struct identity *answer,
                                        struct join_result *out)
{
    const struct options *o = j->options;
    const struct member *moved = find_moved(j, answer);

    if (answer->found && answer->cluster_id != o->cluster_id) {
        snprintf(
            out->error, sizeof(out->error),
            "the other members of --initial-cluster belong to cluster %" PRIx64
            ", but these flags create cluster %" PRIx64
            "; to join the existing cluster, use --initial-cluster-state "
            "existing",
            answer->cluster_id, o->cluster_id);
        return decide(j, JOIN_FAILED);
    }
    if (answer->removed &&
        (answer->member_id == 0 || answer->member_id == o->member_id)) {
        return decide(j, JOIN_REMOVED);
    }
    if (moved != NULL) {
        return say_moved(j, moved, out);
    }
    if (answer->member_id != 0 &&
        (answer->store_id != 0 || answer->member_id != o->member_id)) {
        j->founds = false; /* join, by way of rejoining */
        ask_all(j);
        return JOIN_UNDECIDED;
    }
    if (!is_certainly_new(j, answer)) {
        say_waiting_to_found(j, answer);
        take_pause(j);
        return JOIN_UNDECIDED;
    }
    return decide(j, JOIN_FOUND);
}

static enum join_outcome judge(struct joiner *j, struct join_result *out)
{
    struct identity answer;
    enum join_outcome outcome = JOIN_UNDECIDED;

    identify_end(j->round, &answer);
    j->round = NULL;
    if (j->state == REJOINING) { /* what came of it, the next answer tells */
        if (!answer.found && answer.error[0] != '\0') {
            log_line(LOG_WARN, "cannot join again yet: %s", answer.error);
        }
        take_pause(j);
    } else if (j->founds) {
        outcome = judge_founding(j, &answer, out);
    } else {
        outcome = judge_joining(j, &answer, out);
    }
    identity_release(&answer);
    return outcome;
}

enum join_outcome joiner_step(struct joiner *j, struct join_result *out)
{
    *out = (struct join_result){.cluster_id = j->options->cluster_id,
                                .member_id = j->options->member_id};
    switch (j->state) {
    case PAUSING:
        if (clock_ms() >= j->pause_until_ms) {
            ask_all(j);
        }
        return JOIN_UNDECIDED;
    case DECIDED:
        snprintf(out->error, sizeof(out->error), "%s", j->error);
        return j->outcome;
    default:
        return identify_is_over(j->round) ? judge(j, out) : JOIN_UNDECIDED;
    }
}

/*
 * The others know a founder by the URLs of --initial-cluster. By any other it
 * would not find out that it had data, and found again.
 */
static const struct member *own_founder(const struct options *o)
{
    for (size_t i = 0; i < o->n_founders; i++) {
        if (strcmp(o->founders[i].name, o->name) == 0) {
            return &o->founders[i];
        }
    }
    return NULL;
}

static bool is_called_as_flags_say(struct joiner *j)
{
    const struct options *o = j->options;
    const struct member *m = own_founder(o);
    bool same = m != NULL && m->n_peer_urls == j->n_peer_urls;

    for (size_t i = 0; same && i < m->n_peer_urls; i++) {
        same = is_own(j, m->peer_urls[i]);
    }
    if (!same) {
        snprintf(j->error, sizeof(j->error),
                 "the peer URLs of %s in --initial-cluster differ from "
                 "--initial-advertise-peer-urls %s: they must be the same",
                 o->name, o->initial_advertise_peer_urls);
    }
    return same;
}

struct joiner *joiner_new(struct rpc_loop *loop, const struct options *o,
                          uint64_t past_id, struct trust *trust)
{
    struct joiner *j = mem_alloc(1, sizeof(*j));

    j->trust = trust;
    j->loop = loop;
    j->options = o;
    j->founds = !o->join_existing && past_id == 0;
    j->past_id = past_id;
    find_others(j);
    if (j->founds && !is_called_as_flags_say(j)) {
        (void)decide(j, JOIN_FAILED);
    } else if (j->n_addresses == 0 && o->join_existing) {
        (void)snprintf(j->error, sizeof(j->error),
                       "--initial-cluster-state existing needs an "
                       "--initial-cluster that names the members to join");
        (void)decide(j, JOIN_FAILED);
    } else if (j->n_addresses == 0) {
        (void)decide(j, JOIN_FOUND); /* there is nobody else */
    } else {
        ask_all(j);
    }
    return j;
}

void joiner_free(struct joiner *j)
{
    struct identity answer;

    if (j == NULL) {
        return;
    }
    if (j->round != NULL) {
        identify_end(j->round, &answer);
        identity_release(&answer);
    }
    free(j->servers);
    url_list_free(j->addresses, j->n_addresses);
    url_list_free(j->peer_urls, j->n_peer_urls);
    free(j);
}
