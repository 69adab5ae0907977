/*
 * endpoints.c - parses a list such as
 * "127.0.0.1:2379,http://[::1]:2379,host,unix://path".
 */
#include "client/c/call/endpoints.h"

#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "client/c/pawl.h"
#include "proto/base/base.h"
#include "proto/base/text.h"
#include "proto/base/url.h"

#define DEFAULT_PORT "2379"
#define ENDPOINTS_MAX 64
#define HTTPS "https://"

static bool fail(char *error, const char *what, const char *item)
{
    snprintf(error, PAWL_ERROR_BYTES, "endpoint '%.100s': %s", item, what);
    return false;
}

/* A port has only digits, and is in the range from 1 to 65535. */
static bool port_is_valid(const char *s)
{
    size_t size = strspn(s, "0123456789");
    long port = strtol(s, nullptr, 10);

    return size <= 5 && s[size] == '\0' && port >= 1 && port <= 65535;
}

/* The size of the host part, brackets included; 0 if it is missing or invalid.
 */
static size_t host_size(const char *s)
{
    bool bracketed = s[0] == '[';
    size_t size = bracketed ? strcspn(s, "]") + 1 : strcspn(s, ":");

    if (bracketed && (size <= 2 || s[size - 1] != ']')) {
        return 0;
    }
    for (size_t i = 0; i < size; i++) {
        if (!isalnum((unsigned char)s[i]) &&
            strchr(bracketed ? ".-_[]:%" : ".-_", s[i]) == nullptr) {
            return 0;
        }
    }
    return size;
}

/* Parses an endpoint from which the scheme has been removed. */
static bool parse_address(const char *s, bool tls, char **out, char *error)
{
    const char *rest = s + host_size(s);

    if (rest == s) {
        return fail(error, "expected host:port", s);
    }
    if (rest[0] != '\0' && strchr(rest + 1, ':') != nullptr) {
        return fail(error,
                    "an IPv6 address must be in brackets, as in [::1]:2379", s);
    }
    if (rest[0] != '\0' && (rest[0] != ':' || !port_is_valid(rest + 1))) {
        return fail(error, "the port must be a number from 1 to 65535", s);
    }
    *out = mem_printf("%s%s%s", tls ? HTTPS : "", s,
                      rest[0] == '\0' ? ":" DEFAULT_PORT : "");
    return true;
}

static bool parse_item(char *s, bool tls, char **out, char *error)
{
    if (url_socket_path(s) != nullptr) {
        *out = url_client_address(s);
        return *out != nullptr ||
               fail(error, "a Unix socket requires " URL_PATH_RULE, s);
    }
    if (strpbrk(s, " \t\r\n") != nullptr) {
        return fail(error, "separate endpoints with commas, not spaces", s);
    }
    if (text_begins_with(s, HTTPS) || text_begins_with(s, "http://")) {
        tls = text_begins_with(s, HTTPS);
        s += strlen(tls ? HTTPS : "http://");
    }
    if (strstr(s, "://") != nullptr) {
        return fail(
            error, "only http://, https://, unix:// and unixs:// are supported",
            s);
    }
    if (s[0] != '\0' && s[strlen(s) - 1] == '/') {
        s[strlen(s) - 1] = '\0';
    }
    return parse_address(s, tls, out, error);
}

bool endpoints_parse(const char *list, bool tls, struct endpoints *out,
                     char *error)
{
    char *copy = mem_strdup(list), *rest = copy, *item;
    bool ok = true;

    *out = (struct endpoints){mem_alloc(ENDPOINTS_MAX, sizeof(char *)), 0};
    while (ok && (item = strsep(&rest, ",")) != nullptr) {
        item += strspn(item, " \t");
        for (size_t n = strlen(item);
             n > 0 && isspace((unsigned char)item[n - 1]); n--) {
            item[n - 1] = '\0';
        }
        ok = out->n < ENDPOINTS_MAX
                 ? parse_item(item, tls, &out->addresses[out->n], error)
                 : fail(error, "too many endpoints", item);
        out->n += ok;
    }
    if (!ok && strchr(list, '@') != nullptr) {
        /* A comma may have split the password, so no item can be quoted. */
        snprintf(error, PAWL_ERROR_BYTES,
                 "invalid endpoint: expected host:port, without a user or a "
                 "password");
    }
    if (!ok) {
        endpoints_release(out);
    }
    free(copy);
    return ok;
}

const char *endpoint_address(const char *endpoint)
{
    return endpoint + (text_begins_with(endpoint, HTTPS) ? strlen(HTTPS) : 0);
}

void endpoints_release(struct endpoints *e)
{
    url_list_free(e->addresses, e->n);
    *e = (struct endpoints){};
}
