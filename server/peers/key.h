/*
 * key.h - the member key: the key pair of a data directory, which identifies a
 * member to the others (README.md, "Authentication"). It is an Ed25519 key.
 *
 * The private key is in two files, DATA-DIR/peerkey and peerkey.copy, because
 * without it the member has to be replaced. One intact file is enough; the
 * other file is then written again.
 */
#ifndef PAWL_PEERKEY_H
#define PAWL_PEERKEY_H

#include "server/state/applier.h"

/* The names of the two files and of their temporary files, for
 * claim_check_unused(). */
#define PEER_KEY_FILES                                                         \
    "peerkey", "peerkey.copy", "peerkey.new", "peerkey.copy.new"

struct peer_key {
    uint8_t secret[32];
    uint8_t hash[PEER_KEY_BYTES]; /* SHA-256 of the public key, as
                                     tls_peer_key() has it */
    bool is_saved;                /* both files have the key */
};

/* Read the key, or make a new one if neither file is intact. Nothing is
 * written. Returns 0, or an errno if a file exists but cannot be read. */
int peer_key_load(struct peer_key *k, const char *member_dir);
/* Write both files, unless both have the key already. Returns 0 or an errno. */
int peer_key_save(struct peer_key *k, const char *member_dir);

/*
 * Make a certificate for the key. Without a cluster secret it is self-signed.
 * With a secret, it is signed by a CA whose private key is computed from the
 * secret. So all members of a cluster have the same CA, and only a server with
 * the secret can get a certificate. *ca gets the certificate of that CA, or
 * NULL. All results are in PEM format, and the caller frees them.
 */
void peer_key_certify(const struct peer_key *k, const char *cluster_secret,
                      char **certificate, char **private_key, char **ca);

#endif
