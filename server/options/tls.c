/*
 * tls.c - checks the flags for TLS, and loads the certificates.
 */
#include "server/options/tls.h"

#include <stdlib.h>
#include <string.h>

#include "proto/base/net.h"
#include "proto/base/text.h"
#include "proto/base/url.h"
#include "proto/tls/cert.h"
#include "server/base/logger.h"
#include "server/options/gonumber.h"
#include "server/options/report.h"

#define YEAR_S (INT64_C(365) * 24 * 3600)

static bool is_on(const char *value)
{
    bool on = false;

    return gonumber_parse_switch("", value, &on) && on;
}

/* urls may be NULL. */
static bool has_tls_url(const char *urls)
{
    size_t n;
    char **list = url_list(urls != nullptr ? urls : "", &n);
    bool found = false;

    for (size_t i = 0; i < n; i++) {
        found = found || url_uses_tls(list[i]);
    }
    url_list_free(list, n);
    return found;
}

static bool uses_https(const struct options *o)
{
    return has_tls_url(o->listen_client_urls) ||
           has_tls_url(o->listen_client_http_urls) ||
           has_tls_url(o->listen_metrics_urls);
}

/* A member without a certificate cannot have TLS URLs. */
static bool check_no_tls(const char *flag, const char *urls)
{
    return !has_tls_url(urls) ||
           report_bad(flag, urls,
                      "https:// and unixs:// URLs require --cert-file and "
                      "--key-file, or --auto-tls");
}

static bool parse_version(const char *flag, const char *text,
                          enum tls_version *out)
{
    *out = TLS_VERSION_DEFAULT;
    if (!text_is_set(text)) {
        return true;
    }
    if (strcmp(text, "TLS1.2") == 0) {
        *out = TLS_VERSION_1_2;
    } else if (strcmp(text, "TLS1.3") == 0) {
        *out = TLS_VERSION_1_3;
    } else {
        return report_bad(flag, text, "expected TLS1.2 or TLS1.3");
    }
    return true;
}

static bool check_versions(const struct options *o)
{
    enum tls_version min, max;

    if (!parse_version("tls-min-version", o->tls_min_version, &min) ||
        !parse_version("tls-max-version", o->tls_max_version, &max)) {
        return false;
    }
    if (max != TLS_VERSION_DEFAULT && max < min) {
        return report_bad("tls-max-version", o->tls_max_version,
                          "must not be lower than --tls-min-version");
    }
    if (text_is_set(o->cipher_suites) && min == TLS_VERSION_1_3) {
        return report_bad("cipher-suites", o->cipher_suites,
                          "cipher suites cannot be configured when "
                          "--tls-min-version is TLS1.3");
    }
    return true;
}

static bool parse_years(const struct options *o, unsigned long *years)
{
    const char *text = o->self_signed_cert_validity;

    return (gonumber_parse(text, years) && *years >= 1 && *years <= 100) ||
           report_bad("self-signed-cert-validity", text,
                      "expected a number of years from 1 to 100");
}

/*
 * With a trusted CA, a URL without TLS is allowed only on a loopback address,
 * and only in addition to a URL with TLS.
 */
static bool check_clear_text(const struct options *o, const char *flag,
                             const char *urls)
{
    size_t n;
    char **list = url_list(urls != nullptr ? urls : "", &n);
    bool has_https = has_tls_url(o->listen_client_urls) ||
                     has_tls_url(o->listen_client_http_urls);
    bool ok = true;

    for (size_t i = 0; ok && i < n; i++) {
        char *address = url_client_address(list[i]);
        bool is_https = url_uses_tls(list[i]);

        if (!is_https && has_https && net_is_loopback(address)) {
            report_line(LOG_WARN,
                        "--%s '%s': any local process can connect to this URL "
                        "without a client certificate",
                        flag, list[i]);
        } else if (!is_https) {
            ok = report_bad(
                flag, list[i],
                "--trusted-ca-file is set, but this URL would accept clients "
                "without a certificate; use https:// or unixs://");
        }
        free(address);
    }
    url_list_free(list, n);
    return ok;
}

/* A flag that protects the port is an error if it would have no effect. */
static bool check_needs_ca(const struct options *o, const char *flag,
                           const char *value)
{
    return !text_is_set(value) || text_is_set(o->trusted_ca_file) ||
           report_bad(flag, value, "requires --trusted-ca-file");
}

static bool check_client_auth(const struct options *o)
{
    if (o->certificates_name_users && !text_is_set(o->trusted_ca_file)) {
        return report_bad("client-cert-auth", o->client_cert_auth,
                          "requires --trusted-ca-file, the CA that signs "
                          "client certificates");
    }
    if (!check_needs_ca(o, "client-cert-allowed-hostname",
                        o->client_cert_allowed_hostname) ||
        !check_needs_ca(o, "client-cert-allowed-cn",
                        o->client_cert_allowed_cn) ||
        !check_needs_ca(o, "client-crl-file", o->client_crl_file)) {
        return false;
    }
    return !text_is_set(o->trusted_ca_file) ||
           (check_clear_text(o, "listen-client-urls", o->listen_client_urls) &&
            check_clear_text(o, "listen-client-http-urls",
                             o->listen_client_http_urls));
}

bool options_check_tls(const struct options *o)
{
    bool automatic;
    unsigned long years;

    if (!gonumber_parse_switch("auto-tls", o->auto_tls, &automatic) ||
        !check_versions(o) || !parse_years(o, &years) ||
        !check_client_auth(o)) {
        return false;
    }
    if (text_is_set(o->cert_file) != text_is_set(o->key_file)) {
        return text_is_set(o->cert_file) ? report_bad("cert-file", o->cert_file,
                                                      "requires --key-file")
                                         : report_bad("key-file", o->key_file,
                                                      "requires --cert-file");
    }
    return text_is_set(o->cert_file) || automatic ||
           (check_no_tls("listen-client-urls", o->listen_client_urls) &&
            check_no_tls("listen-client-http-urls",
                         o->listen_client_http_urls) &&
            check_no_tls("listen-metrics-urls", o->listen_metrics_urls));
}

/* ---- the certificates ---------------------------------------------------- */

/*
 * The certificate of --auto-tls has the hosts of all client URLs, where a
 * certificate can represent them. It has no common name: the name of a member
 * may be longer than the 64 bytes that X.509 allows there.
 */
static bool create_certificate(const struct options *o, struct cert *out,
                               char **error)
{
    char *all = mem_printf(
        "%s,%s,%s,%s", o->listen_client_urls, o->advertise_client_urls,
        text_is_set(o->listen_client_http_urls) ? o->listen_client_http_urls
                                                : "",
        text_is_set(o->listen_metrics_urls) ? o->listen_metrics_urls : "");
    struct cert_request request = {.uses = CERT_SERVER, .organization = "pawl"};
    unsigned long years = 1;
    size_t n;
    char **urls = url_list(all, &n), **hosts = mem_alloc(n, sizeof(*hosts));
    bool ok;

    for (size_t i = 0; i < n; i++) {
        char *address = url_client_address(urls[i]);
        char *host = url_host(address);

        if (cert_is_host(host)) {
            hosts[request.n_hosts++] = mem_strdup(host);
        }
        free(host);
        free(address);
    }
    (void)parse_years(o, &years);
    request.hosts = (const char *const *)hosts;
    request.valid_s = (int64_t)years * YEAR_S;
    ok = cert_create(&request, nullptr, out, error);
    url_list_free(hosts, request.n_hosts);
    url_list_free(urls, n);
    free(all);
    return ok;
}

static void on_reload(void *context, const char *error)
{
    (void)context;
    if (error == nullptr) {
        log_line(LOG_INFO, "reloaded the certificates for the client port; new "
                           "connections will use them");
    } else {
        log_line(LOG_ERROR,
                 "cannot reload the certificates for the client port: %s; "
                 "still using the previous ones",
                 error);
    }
}

struct tls *tlsoptions_load(const struct options *o)
{
    struct tls_config config = {.on_reload = on_reload};
    struct cert own = {};
    char *error = nullptr;
    struct tls *tls;

    if (!uses_https(o)) {
        if (text_is_set(o->cert_file) || is_on(o->auto_tls)) {
            log_line(LOG_WARN,
                     "--%s has no effect: no client URL begins with https://",
                     text_is_set(o->cert_file) ? "cert-file" : "auto-tls");
        }
        return nullptr;
    }
    (void)parse_version("", o->tls_min_version, &config.min_version);
    (void)parse_version("", o->tls_max_version, &config.max_version);
    config.cipher_suites = o->cipher_suites;
    if (text_is_set(o->trusted_ca_file)) {
        config.check = TLS_CHECK_CA;
        config.ca_file = o->trusted_ca_file;
        config.crl_file = o->client_crl_file;
        config.names = o->client_cert_allowed_cn;
        config.hosts = o->client_cert_allowed_hostname;
    }
    if (text_is_set(o->cert_file)) {
        config.cert_file = o->cert_file;
        config.key_file = o->key_file;
    } else if (is_on(o->auto_tls) && create_certificate(o, &own, &error)) {
        config.cert = own.certificate;
        config.key = own.key;
    }
    tls = error == nullptr ? tls_context_new(&config, &error) : nullptr;
    if (tls == nullptr) {
        log_die("cannot set up TLS on the client port: %s", error);
    }
    cert_release(&own);
    return tls;
}

void tlsoptions_warn_of_urls(const struct tls *tls, const char *flag,
                             bool always, const char *list)
{
    size_t n;
    char **urls = url_list(list, &n);

    if (tls_own_rejection(tls) != nullptr) {
        log_line(LOG_WARN,
                 "members with the same TLS settings will reject new "
                 "connections with this member: %s",
                 tls_own_rejection(tls));
    }
    for (size_t i = 0; i < n; i++) {
        if ((always || url_uses_tls(urls[i])) &&
            !tls_is_for_url(tls, urls[i])) {
            log_line(
                LOG_WARN,
                "the certificate in --%s is not valid for the advertised URL "
                "%s, so connections to that URL will fail; add the host with "
                "'pawlctl cert add-host', or advertise another URL",
                flag, urls[i]);
        }
    }
    url_list_free(urls, n);
}
