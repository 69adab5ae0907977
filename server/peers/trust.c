/*
 * trust.c - the keys of servers at the addresses of members.
 */
#include "server/peers/trust.h"

#include <stdlib.h>
#include <string.h>

#include "proto/base/array.h"
#include "server/state/members.h"

struct seen {
    char *address;
    /* The key that the server at this address has presented. */
    uint8_t key[PEER_KEY_BYTES];
};

struct trust {
    struct tls *tls;
    const struct peer_key *key;
    /* Peer certificates are signed by a CA, so member keys are not compared. */
    bool has_ca;
    struct seen *seen; /* one for each address of a member */
    size_t n;
};

struct trust *trust_new(struct tls *tls, const struct peer_key *key,
                        bool has_ca)
{
    struct trust *t = mem_alloc(1, sizeof(*t));

    t->tls = tls;
    t->key = key;
    t->has_ca = has_ca;
    return t;
}

void trust_free(struct trust *t)
{
    if (t != nullptr) {
        trust_keep_only(t, nullptr, 0);
        free(t->seen);
        free(t);
    }
}

struct tls *trust_tls(const struct trust *t)
{
    return t != nullptr ? t->tls : nullptr;
}

bool trust_compares_keys(const struct trust *t)
{
    return t != nullptr && !t->has_ca;
}

struct slice trust_own_key(const struct trust *t)
{
    return t != nullptr ? (struct slice){t->key->hash, sizeof(t->key->hash)}
                        : (struct slice){};
}

static struct seen *find(const struct trust *t, const char *address)
{
    for (size_t i = 0; i < t->n; i++) {
        if (strcmp(t->seen[i].address, address) == 0) {
            return &t->seen[i];
        }
    }
    return nullptr;
}

void trust_record_server(struct trust *t, const char *address,
                         const struct rpc_channel *ch)
{
    uint8_t key[PEER_KEY_BYTES];
    struct seen *s;

    if (!trust_compares_keys(t) || !rpc_channel_peer_key(ch, key)) {
        return;
    }
    s = find(t, address);
    if (s == nullptr) {
        ARRAY_APPEND(t->seen, t->n,
                     (struct seen){.address = mem_strdup(address)});
        s = &t->seen[t->n - 1];
    }
    memcpy(s->key, key, sizeof(key));
}

void trust_keep_only(struct trust *t, const struct member *members, size_t n)
{
    size_t n_kept = 0;

    if (t == nullptr) {
        return;
    }
    for (size_t i = 0; i < t->n; i++) {
        size_t k = 0;

        while (k < n && !member_has_address(&members[k], t->seen[i].address)) {
            k++;
        }
        if (k < n) {
            t->seen[n_kept++] = t->seen[i];
        } else {
            free(t->seen[i].address);
        }
    }
    t->n = n_kept;
}

enum status trust_check_caller(const struct trust *t, struct slice known,
                               const char *address, const struct rpc_call *c)
{
    uint8_t key[PEER_KEY_BYTES];
    const struct seen *s;

    if (!trust_compares_keys(t)) {
        return ST_OK;
    }
    if (!rpc_call_peer_key(c, key)) {
        return ST_UNKNOWN_MEMBER_KEY;
    }
    if (known.size > 0) {
        ASSERT(known.size == sizeof(key));
        return memcmp(key, known.data, sizeof(key)) == 0
                   ? ST_OK
                   : ST_MEMBER_KEY_MISMATCH;
    }
    s = address != nullptr ? find(t, address) : nullptr;
    return s != nullptr && memcmp(key, s->key, sizeof(key)) == 0
               ? ST_OK
               : ST_UNKNOWN_MEMBER_KEY;
}

bool trust_check_server(const struct trust *t, struct slice known,
                        const struct rpc_channel *ch)
{
    uint8_t key[PEER_KEY_BYTES];

    return !trust_compares_keys(t) ||
           (rpc_channel_peer_key(ch, key) &&
            (known.size == 0 || memcmp(key, known.data, sizeof(key)) == 0));
}
