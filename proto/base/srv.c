/*
 * srv.c - see srv.h.
 */
#include "proto/base/srv.h"

#include <arpa/nameser.h>
#include <ctype.h>
#include <netdb.h>
#include <resolv.h>
#include <stdlib.h>
#include <string.h>

#include "proto/base/text.h"

/* The data of a record: priority, weight, port, target (RFC 2782). */
#define PORT_OFFSET 4
#define TARGET_OFFSET 6

/* Validate a host name and make it lower case: DNS may vary the case. */
static bool normalize_host(char *host)
{
    for (char *c = host; *c != '\0'; c++) {
        if (!isalnum((unsigned char)*c) && strchr("._-", *c) == nullptr) {
            return false;
        }
        *c = (char)tolower((unsigned char)*c);
    }
    return true;
}

/* Returns false if the record is malformed. */
static bool add_url(const ns_msg *m, const ns_rr *record, const char *scheme,
                    struct buffer *urls)
{
    const unsigned char *data = ns_rr_rdata(*record);
    char host[NS_MAXDNAME];

    if (ns_rr_rdlen(*record) <= TARGET_OFFSET ||
        dn_expand(ns_msg_base(*m), ns_msg_end(*m), data + TARGET_OFFSET, host,
                  sizeof(host)) < 0 ||
        !normalize_host(host)) {
        return false;
    }
    if (host[0] != '\0') { /* the target "." means that there is no server */
        text_printf(urls, "%s%s://%s:%u", urls->size > 0 ? "," : "", scheme,
                    host, ns_get16(data + PORT_OFFSET));
    }
    return true;
}

static bool add_urls(const unsigned char *response, int size,
                     const char *scheme, struct buffer *urls)
{
    ns_msg m;
    ns_rr record;

    if (size > NS_MAXMSG || ns_initparse(response, size, &m) != 0) {
        return false;
    }
    for (int i = 0; i < ns_msg_count(m, ns_s_an); i++) {
        if (ns_parserr(&m, ns_s_an, i, &record) != 0 ||
            (ns_rr_type(record) == ns_t_srv &&
             !add_url(&m, &record, scheme, urls))) {
            return false;
        }
    }
    return true;
}

/* Returns an error message, or NULL. A name without records is not an error. */
static char *look_up(const char *name, const char *scheme, struct buffer *urls)
{
    unsigned char *response = mem_alloc(NS_MAXMSG, 1);
    char *error = nullptr;
    /* res_search() and h_errno are thread-safe in glibc and in musl. */
    int size = res_search(name, ns_c_in, ns_t_srv, response, NS_MAXMSG);

    if (size >= 0 && !add_urls(response, size, scheme, urls)) {
        error = mem_printf("the SRV records for %s are malformed", name);
    } else if (size < 0 && h_errno != HOST_NOT_FOUND && h_errno != NO_DATA) {
        error = mem_printf("DNS lookup for %s failed", name);
    }
    free(response);
    return error;
}

static char *record_name(const struct srv_query *q, const char *ssl)
{
    bool has_suffix = q->suffix != nullptr && q->suffix[0] != '\0';

    return mem_printf("_%s%s%s%s._tcp.%s", q->service, ssl,
                      has_suffix ? "-" : "", has_suffix ? q->suffix : "",
                      q->domain);
}

char *srv_lookup(const struct srv_query *q, char **error)
{
    char *with_tls = record_name(q, "-ssl"), *without = record_name(q, "");
    struct buffer urls = {};

    *error = look_up(with_tls, "https", &urls);
    if (!q->tls_only && (*error == nullptr || q->may_be_partial)) {
        char *second = look_up(without, "http", &urls);

        if (second != nullptr) {
            free(*error);
            *error = second;
        }
    }
    if (q->may_be_partial && urls.size > 0) {
        free(*error);
        *error = nullptr;
    }
    if (*error == nullptr && urls.size == 0) {
        *error =
            mem_printf("no SRV records found for %s%s%s", with_tls,
                       q->tls_only ? "" : " or ", q->tls_only ? "" : without);
    }
    buffer_append(&urls, "", 1);
    if (*error != nullptr) {
        buffer_release(&urls);
    }
    free(with_tls);
    free(without);
    return (char *)urls.data;
}
