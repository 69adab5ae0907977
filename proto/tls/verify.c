/*
 * verify.c - is the certificate of the other side acceptable? OpenSSL checks
 * its signatures, its dates and its use; here are revocation, and whose
 * certificates are allowed.
 */
#include <openssl/x509v3.h>
#include <string.h>

#include "proto/tls/internal.h"

char *tls_common_name(X509 *cert)
{
    const X509_NAME *subject = X509_get_subject_name(cert);
    unsigned char *utf8 = NULL;
    char *name = NULL;
    int i = -1, last = -1, size;

    while ((i = X509_NAME_get_index_by_NID(subject, NID_commonName, i)) >= 0) {
        last = i;
    }
    if (last < 0) {
        return NULL;
    }
    size = ASN1_STRING_to_UTF8(
        &utf8, X509_NAME_ENTRY_get_data(X509_NAME_get_entry(subject, last)));
    if (size > 0 && memchr(utf8, 0, (size_t)size) == NULL) {
        name = mem_printf("%.*s", size, (const char *)utf8);
    }
    OPENSSL_free(utf8);
    return name;
}

/* ---- revocation ---------------------------------------------------------- */

/*
 * As in etcd, a list has no end: when the next one is late, clients are not
 * locked out. A list counts for certificates of its own issuer.
 */
static bool is_in_list(X509_STORE_CTX *store, X509 *cert)
{
    STACK_OF(X509_CRL) *lists =
        X509_STORE_CTX_get1_crls(store, X509_get_issuer_name(cert));
    X509_REVOKED *entry;
    bool found = false;

    for (int i = 0; i < sk_X509_CRL_num(lists); i++) {
        found |= X509_CRL_get0_by_cert(sk_X509_CRL_value(lists, i), &entry,
                                       cert) == 1;
    }
    sk_X509_CRL_pop_free(lists, X509_CRL_free);
    return found;
}

/* The certificate, or that of a CA between it and one that we trust. */
static bool is_revoked(X509_STORE_CTX *store)
{
    STACK_OF(X509) *chain = X509_STORE_CTX_get0_chain(store);

    for (int i = 0; i < sk_X509_num(chain); i++) {
        if (is_in_list(store, sk_X509_value(chain, i))) {
            return true;
        }
    }
    return false;
}

/* ---- allowed names ------------------------------------------------------- */

static bool has_common_name(X509 *cert, const char *name)
{
    char *own = tls_common_name(cert);
    bool equal = own != NULL && strcmp(own, name) == 0;

    free(own);
    return equal;
}

static bool is_for_host(X509 *cert, const char *host)
{
    return tls_is_ip_address(host)
               ? X509_check_ip_asc(cert, host, 0) == 1
               : X509_check_host(cert, host, 0,
                                 X509_CHECK_FLAG_NEVER_CHECK_SUBJECT,
                                 NULL) == 1;
}

/* list: separated by commas; NULL: any. */
static bool matches_one(X509 *cert, const char *list,
                        bool (*matches)(X509 *cert, const char *name))
{
    char *copy = list != NULL ? mem_strdup(list) : NULL, *rest = copy, *name;
    bool found = list == NULL;

    while (!found && (name = strsep(&rest, ",")) != NULL) {
        found = *name != '\0' && matches(cert, name);
    }
    free(copy);
    return found;
}

int tls_verify(X509_STORE_CTX *store, void *context)
{
    const struct tls *t = context;
    X509 *cert = X509_STORE_CTX_get0_cert(store);
    int error = X509_V_OK;

    if (X509_verify_cert(store) != 1) {
        return 0;
    }
    if (is_revoked(store)) {
        error = X509_V_ERR_CERT_REVOKED;
    } else if (t->only_servers &&
               (X509_get_extended_key_usage(cert) & XKU_SSL_SERVER) == 0) {
        error = TLS_ERROR_NO_SERVER;
    } else if (!matches_one(cert, t->names, has_common_name)) {
        error = TLS_ERROR_COMMON_NAME;
    } else if (!matches_one(cert, t->hosts, is_for_host)) {
        error = X509_V_ERR_HOSTNAME_MISMATCH;
    }
    X509_STORE_CTX_set_error(store, error);
    return error == X509_V_OK;
}
