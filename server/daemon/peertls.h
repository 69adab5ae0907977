/*
 * peertls.h - sets up the way in which members authenticate each other. The
 * flags choose one of three:
 *
 *     no flag                each member has a key of its own, see
 *                            server/peers/trust.h
 *     --cluster-secret-file  likewise, and each certificate is signed with a
 *                            key that is computed from the secret
 *     --peer-cert-file ...   a CA decides which servers are members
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
        key; /* The key of the data directory. A new key is not saved yet. */
    struct trust *trust;
    /* The handshake requires the secret, or a certificate of the CA. */
    bool rejects_outsiders;
};

/* Returns false on a failure. Then *error is a text for the operator, which the
 * caller frees. */
bool peertls_init(struct peertls *p, const struct options *o, char **error);
void peertls_release(struct peertls *p);

#endif
