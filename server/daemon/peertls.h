/*
 * peertls.h - sets up mTLS between members. The flags choose one of three
 * authentication modes:
 *
 *     no flag                each member has its own member key, see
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
    /* The member key. A newly generated key is not saved yet. */
    struct peer_key key;
    struct trust *trust;
    /*
     * True if the handshake requires the cluster secret or a certificate from
     * the CA.
     */
    bool requires_ca_or_secret;
};

/*
 * Returns false on a failure. Then *error is a message for the operator, which
 * the caller frees.
 */
bool peertls_init(struct peertls *p, const struct options *o, char **error);
void peertls_release(struct peertls *p);

#endif
