/*
 * roster.c - what this member knows about the other members: their links, their
 * names and their keys. All other files in this folder look members up here.
 */
#include "proto/base/bytes.h"
#include "server/node/base.h"
#include "server/peers/internal.h"
#include "server/peers/trust.h"

struct link *peers_find_link(const struct peers *p, raft_id id)
{
    for (size_t i = 0; i < p->n_links; i++) {
        if (p->links[i]->id == id) {
            return p->links[i];
        }
    }
    return nullptr;
}

const struct members *peers_known_members(const struct peers *p)
{
    return applier_member_set(node_applier(p->node));
}

struct member_label link_label(const struct link *k)
{
    return members_label(peers_known_members(k->peers), k->id);
}

/* ---- keys ---------------------------------------------------------------- */

/*
 * Returns the record with the public key of member `id`, or NULL if that key is
 * unknown.
 */
static const struct member *find_key(const struct peers *p, raft_id id)
{
    const struct member *m = members_find(peers_known_members(p), id);

    return m != nullptr && member_key(m).size > 0
               ? m
               : members_find(&p->expected, id);
}

struct slice peers_key_of(const struct peers *p, raft_id id)
{
    const struct member *m = find_key(p, id);

    if (m != nullptr) {
        return member_key(m);
    }
    return id == p->config.self ? trust_own_key(p->config.trust)
                                : (struct slice){};
}

void peers_expect_key(struct peers *p, raft_id id, struct slice key)
{
    struct member m = {.id = id, .name = (char *)""};

    member_set_key(&m, key);
    if (id != p->config.self && member_key(&m).size > 0 &&
        members_find(&p->expected, id) == nullptr) {
        members_put(&p->expected, &m);
    }
}

void peers_remember(struct peers *p, const Pawl__Peer__V1__Hello *h,
                    const uint8_t *key)
{
    peers_expect_key(
        p, h->from,
        trust_compares_keys(p->config.trust)
            ? (struct slice){key, key != nullptr ? PEER_KEY_BYTES : 0}
            : slice_of(h->key));
}

void peers_expect_keys(struct peers *p, Pawl__Command__V1__Member *const *list,
                       size_t n)
{
    for (size_t i = 0; i < n; i++) {
        peers_expect_key(p, list[i]->id, slice_of(list[i]->peer_key));
    }
}

bool peers_names_other_key(const struct peers *p,
                           const Pawl__Peer__V1__Hello *h)
{
    const struct member *m = find_key(p, h->from);

    return !trust_compares_keys(p->config.trust) && m != nullptr &&
           !member_has_key(m, slice_of(h->key));
}

/* If the member key is unknown, the server at its address is trusted,
 * but only if the member is in the list or was removed from it. */
bool peers_is_server(const struct peers *p, raft_id id,
                     const struct rpc_channel *ch)
{
    const struct link *k = peers_find_link(p, id);
    struct slice known = peers_key_of(p, id);

    return !trust_compares_keys(p->config.trust) ||
           ((known.size > 0 || (k != nullptr && k->kind != LINK_UNLISTED)) &&
            trust_check_server(p->config.trust, known, ch));
}

Pawl__Command__V1__Member **peers_list_members(const struct peers *p,
                                               struct arena *arena, size_t *n)
{
    const struct member *members = applier_members(node_applier(p->node), n);
    Pawl__Command__V1__Member **list = arena_alloc(arena, *n * sizeof(*list));

    for (size_t i = 0; i < *n; i++) {
        list[i] = arena_alloc(arena, sizeof(**list));
        member_fill(list[i], &members[i]);
        list[i]->peer_key = bytes_of(peers_key_of(p, members[i].id));
    }
    return list;
}

struct tls *peers_tls(const struct peers *p)
{
    return trust_tls(p->config.trust);
}
