/*
 * peertls.c - the certificates and rules for connections between members.
 */
#include "server/daemon/peertls.h"

#include <stdlib.h>
#include <string.h>

#include "server/base/files.h"
#include "server/base/logger.h"
#include "server/recovery/claim.h"

/* Returns NULL for a flag that is missing or empty. */
static const char *given(const char *value)
{
    return value != nullptr && value[0] != '\0' ? value : nullptr;
}

/* ---- member keys --------------------------------------------------------- */

/* The secret must be long and random, because anybody who can connect can try
 * to guess it. */
#define SECRET_CHARACTERS_MIN 32
#define SECRET_CHARACTERS_MAX 1023

/*
 * Returns the only line of the file, which the caller frees, or NULL and an
 * error.
 */
static char *read_secret(const char *path, char **error)
{
    char text[16384], *secret = nullptr;
    size_t size = 0, end = 0;
    int failed = files_read(path, text, sizeof(text) - 1, &size);
    bool has_more;

    text[size] = '\0';
    while (end < size && text[end] != '\r' && text[end] != '\n') {
        end++;
    }
    has_more = end + strspn(text + end, " \t\r\n") < size;
    text[MIN(end, SECRET_CHARACTERS_MAX)] = '\0';
    if (failed != 0) {
        *error = mem_printf("cannot read --cluster-secret-file %s: %s", path,
                            strerror(failed));
    } else if (has_more) {
        *error = mem_printf(
            "--cluster-secret-file %s has more than one line. A "
            "running cluster keeps its secret if you delete all "
            "lines but the first; if that line is a comment or a "
            "header, change the secret as in docs/operate/certificates.md",
            path);
    } else if (strlen(text) < SECRET_CHARACTERS_MIN) {
        *error = mem_printf("--cluster-secret-file %s: the secret must have "
                            "at least %d characters; create it with 'openssl "
                            "rand -hex 32'",
                            path, SECRET_CHARACTERS_MIN);
    } else {
        secret = mem_strdup(text);
        if (strlen(secret) < end) {
            log_line(
                LOG_WARN,
                "--cluster-secret-file %s: only the first %zu bytes are used",
                path, strlen(secret));
        }
    }
    explicit_bzero(text, sizeof(text));
    return secret;
}

/*
 * The cluster secret works as a CA. The operator has never seen that CA, so the
 * errors refer to the secret.
 */
static bool use_own_key(struct peertls *p, const struct options *o,
                        char **error)
{
    struct tls_config config = {.check = TLS_CHECK_KEY,
                                .role = TLS_ROLE_PEER,
                                .min_version = TLS_VERSION_1_3};
    const char *path = given(o->cluster_secret_file);
    char *certificate, *key, *ca, *secret = nullptr;

    if (path != nullptr && (secret = read_secret(path, error)) == nullptr) {
        return false;
    }
    peer_key_certify(&p->key, secret, &certificate, &key, &ca);
    config.cert = certificate;
    config.key = key;
    config.unknown_ca_error =
        secret != nullptr
            ? "cluster secret mismatch: the peer has a different "
              "--cluster-secret-file, or none"
            : "the cluster secret is missing: the peer uses "
              "--cluster-secret-file or --peer-trusted-ca-file, but "
              "the local member does not";
    if (ca != nullptr) {
        config.check = TLS_CHECK_CA;
        config.ca = ca;
        /* Accept any host name, because the key identifies the member. */
        config.any_host = true;
    }
    p->tls = tls_context_new(&config, error);
    free(certificate);
    mem_free_secret(key);
    free(ca);
    mem_free_secret(secret);
    return p->tls != nullptr;
}

/* ---- CA certificates ----------------------------------------------------- */

static void on_reload(void *context, const char *error)
{
    (void)context;
    if (error == nullptr) {
        log_line(LOG_INFO, "reloaded the peer certificate");
    } else {
        log_line(LOG_ERROR,
                 "cannot reload the peer certificate: %s; still using the "
                 "previous one",
                 error);
    }
}

/*
 * Must a member certificate be valid for servers (serverAuth)? The same CA may
 * sign client certificates. Unless a flag lists the allowed names, only
 * serverAuth then keeps a client from connecting as a member. But a
 * --peer-client-cert-file usually does not have serverAuth, so with that flag
 * it is enough that the clients have a different CA.
 */
static bool needs_server_usage(const struct options *o)
{
    const char *ca = given(o->peer_trusted_ca_file);
    bool is_of_clients = ca != nullptr && o->trusted_ca_file != nullptr &&
                         strcmp(ca, o->trusted_ca_file) == 0;

    return given(o->peer_cert_allowed_cn) == nullptr &&
           given(o->peer_cert_allowed_hostname) == nullptr &&
           (given(o->peer_client_cert_file) == nullptr || is_of_clients);
}

/*
 * Returns the first flag that is set and implies CA-signed certificates, or
 * NULL.
 */
static const char *certificate_flag(const struct options *o)
{
    const char *const flags[][2] = {
        {"peer-cert-file", o->peer_cert_file},
        {"peer-key-file", o->peer_key_file},
        {"peer-client-cert-file", o->peer_client_cert_file},
        {"peer-client-key-file", o->peer_client_key_file},
        {"peer-trusted-ca-file", o->peer_trusted_ca_file},
        {"peer-crl-file", o->peer_crl_file},
        {"peer-cert-allowed-cn", o->peer_cert_allowed_cn},
        {"peer-cert-allowed-hostname", o->peer_cert_allowed_hostname},
    };

    for (size_t i = 0; i < ARRAY_LENGTH(flags); i++) {
        if (given(flags[i][1]) != nullptr) {
            return flags[i][0];
        }
    }
    return nullptr;
}

/* Each member is both a client and a server of the others, so both sides always
 * need a certificate. */
static bool use_certificates(struct peertls *p, const struct options *o,
                             char **error)
{
    const struct tls_config config = {
        .check = TLS_CHECK_CA,
        .role = TLS_ROLE_PEER,
        .cert_file = given(o->peer_cert_file),
        .key_file = given(o->peer_key_file),
        .client_cert_file = given(o->peer_client_cert_file),
        .client_key_file = given(o->peer_client_key_file),
        .ca_file = given(o->peer_trusted_ca_file),
        .crl_file = given(o->peer_crl_file),
        .names = given(o->peer_cert_allowed_cn),
        .hosts = given(o->peer_cert_allowed_hostname),
        .only_servers = needs_server_usage(o),
        .min_version = TLS_VERSION_1_3,
        .on_reload = on_reload,
    };

    if (config.cert_file == nullptr || config.key_file == nullptr ||
        config.ca_file == nullptr) {
        *error =
            mem_printf("--%s requires --%s", certificate_flag(o),
                       config.cert_file == nullptr  ? "peer-cert-file"
                       : config.key_file == nullptr ? "peer-key-file"
                                                    : "peer-trusted-ca-file");
    } else if ((config.client_cert_file == nullptr) !=
               (config.client_key_file == nullptr)) {
        *error = mem_printf("--peer-client-cert-file and "
                            "--peer-client-key-file must be given together");
    } else if (config.names != nullptr && config.hosts != nullptr) {
        *error = mem_printf("--peer-cert-allowed-cn cannot be used with "
                            "--peer-cert-allowed-hostname");
    } else if (given(o->cluster_secret_file) != nullptr) {
        *error = mem_printf(
            "--cluster-secret-file cannot be used with --peer-cert-file");
    } else {
        p->tls = tls_context_new(&config, error);
    }
    return p->tls != nullptr;
}

/* ---- struct peertls ------------------------------------------------------ */

bool peertls_init(struct peertls *p, const struct options *o, char **error)
{
    bool has_certificates = certificate_flag(o) != nullptr;
    int failed;

    *p = (struct peertls){};
    /* The key is the first file that pawld reads in the data directory. */
    *error = claim_check_writable(o->member_dir);
    if (*error != nullptr) {
        return false;
    }
    failed = peer_key_load(&p->key, o->member_dir);
    if (failed != 0) {
        *error = mem_printf("cannot read the member key in %s: %s",
                            o->member_dir, strerror(failed));
        return false;
    }
    if (has_certificates ? !use_certificates(p, o, error)
                         : !use_own_key(p, o, error)) {
        return false;
    }
    p->requires_ca_or_secret =
        has_certificates || given(o->cluster_secret_file) != nullptr;
    p->trust = trust_new(p->tls, &p->key, has_certificates);
    return true;
}

void peertls_release(struct peertls *p)
{
    trust_free(p->trust);
    tls_context_free(p->tls);
    explicit_bzero(&p->key, sizeof(p->key));
}
