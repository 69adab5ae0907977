/*
 * introduce.c - asks the servers of --initial-cluster for addresses and keys.
 */
#include "server/recovery/introduce.h"

#define PAUSE_MS 1000

/* Only the newest list counts: a server that lags, or was removed, may have old
 * addresses. */
static void use_responses(struct introduction *i)
{
    const Pawl__Peer__V1__IdentifyResponse *newest = NULL;
    struct members list = {0};

    for (size_t k = 0; k < i->round->n; k++) {
        const Pawl__Peer__V1__IdentifyResponse *rs =
            i->round->calls[k].response;

        if (rs != NULL && rs->has_data &&
            rs->cluster == i->options->cluster_id &&
            (newest == NULL || rs->applied_index > newest->applied_index)) {
            newest = rs;
        }
    }
    if (newest == NULL) {
        return;
    }
    members_put_all(&list, newest->members, newest->n_members);
    peers_expect_members(i->peers, list.list, list.n);
    if (!peers_has_list(i->peers)) {
        peers_set_members(i->peers, list.list, list.n);
    }
    members_release(&list);
}

void introduction_tick(struct introduction *i)
{
    static const Pawl__Peer__V1__IdentifyRequest rq =
        PAWL__PEER__V1__IDENTIFY_REQUEST__INIT;
    const struct options *o = i->options;

    if (i->round != NULL && i->round->n_open == 0) {
        use_responses(i);
        introduction_release(i);
    } else if (i->round == NULL && clock_ms() >= i->next_ms &&
               peers_needs_introduction(i->peers)) {
        i->next_ms = clock_ms() + PAUSE_MS;
        i->round = identify_ask(i->loop, i->trust, o->election_ms, o->founders,
                                o->n_founders, o->name, &rq);
    }
}

void introduction_release(struct introduction *i)
{
    identify_round_free(i->round);
    i->round = NULL;
}
