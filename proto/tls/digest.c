/*
 * digest.c - summarises whom the files trust and revoke, so that members can
 * compare their files. Members of different versions compare these numbers, so
 * their calculation must not change.
 */
#include <stdlib.h>

#include "proto/base/array.h"
#include "proto/tls/internal.h"

struct hashes {
    uint64_t *list;
    size_t n, capacity;
};

static void add(struct hashes *h, const X509_NAME *name, const ASN1_STRING *id)
{
    uint8_t sha[32] = {};
    /* This hash is of the canonical form, by which names are compared. */
    uint64_t hash = X509_NAME_hash_ex(name, nullptr, nullptr, nullptr);

    (void)EVP_Digest(ASN1_STRING_get0_data(id), (size_t)ASN1_STRING_length(id),
                     sha, nullptr, EVP_sha256(), nullptr);
    for (size_t i = 0; i < sizeof(sha); i++) {
        hash = (hash ^ sha[i]) * UINT64_C(0x100000001b3); /* FNV-1a */
    }
    ARRAY_PUSH(h->list, h->n, h->capacity, hash);
}

static void add_revoked(struct hashes *h, const struct tls_part *part)
{
    for (int i = 0; i < sk_X509_CRL_num(part->lists); i++) {
        X509_CRL *list = sk_X509_CRL_value(part->lists, i);
        STACK_OF(X509_REVOKED) *all = X509_CRL_get_REVOKED(list);

        for (int k = 0; k < sk_X509_REVOKED_num(all); k++) {
            add(h, X509_CRL_get_issuer(list),
                X509_REVOKED_get0_serialNumber(sk_X509_REVOKED_value(all, k)));
        }
    }
}

static int compare(const void *a, const void *b)
{
    uint64_t x = *(const uint64_t *)a, y = *(const uint64_t *)b;

    return (x > y) - (x < y);
}

/* Frees the hashes, and returns the sum of the distinct ones, but never 0. */
static uint64_t sum(struct hashes *h)
{
    uint64_t total = 0;

    if (h->n > 0) {
        qsort(h->list, h->n, sizeof(h->list[0]), compare);
    }
    for (size_t i = 0; i < h->n; i++) {
        total += i == 0 || h->list[i] != h->list[i - 1] ? h->list[i] : 0;
    }
    free(h->list);
    return total | 1;
}

struct tls_digests tls_digest_parts(const struct tls_parts *parts)
{
    struct hashes cas = {}, revoked = {};

    for (int i = 0; i < sk_X509_num(parts->authorities.certs); i++) {
        const X509 *ca = sk_X509_value(parts->authorities.certs, i);

        add(&cas, X509_get_subject_name(ca), X509_get0_pubkey_bitstr(ca));
    }
    add_revoked(&revoked, &parts->authorities);
    add_revoked(&revoked, &parts->revocations);
    return (struct tls_digests){sum(&cas), sum(&revoked)};
}
