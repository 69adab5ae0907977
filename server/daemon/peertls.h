/*
 * peertls.h - how the members of a cluster authenticate each other, by the
 * flags:
 *
 *     none                  each member has its own key; see
 * server/peers/trust.h
 *     --cluster-secret-file the same, and each certificate is signed with a key
 *                           that is computed from the secret
 *     --peer-cert-file ...  certificates of a CA decide which servers are
 * members
 *
 * Connections between members always use TLS, whatever the scheme of the URLs.
 */
#ifndef PAWL_PEERTLS_H
#define PAWL_PEERTLS_H

#include "proto/tls/tls.h"
#include "server/options/options.h"
#include "server/peers/trust.h"

struct peertls {
    struct tls *tls;
    struct peer_key
        key; /* of the data directory; not saved yet, if it is new */
    struct trust *trust;
    bool rejects_strangers; /* in the handshake: by the secret, or by a CA */
};

/* False: *error is a text for the operator, which the caller frees. */
bool peertls_init(struct peertls *p, const struct options *o, char **error);
void peertls_release(struct peertls *p);

#endif
