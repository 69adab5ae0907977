/*
 * url.c - parses URLs.
 */
#include "proto/base/url.h"

#include <arpa/inet.h>
#include <ctype.h>
#include <stdlib.h>
#include <string.h>

#include "proto/base/array.h"
#include "proto/base/base.h"
#include "proto/base/text.h"

/*
 * The longest host name that DNS allows. The limit matters because the URLs of
 * all members are in each configuration entry, and in the first message of a
 * snapshot, which must be small.
 */
#define HOST_BYTES_MAX 255

static bool is_port(const char *text, size_t size)
{
    uint64_t port;

    return size <= 5 &&
           text_to_number((struct slice){(const uint8_t *)text, size}, 10,
                          &port) &&
           port <= 65535;
}

/*
 * A host has only printable ASCII. International names are encoded as xn--, and
 * % starts an IPv6 zone.
 */
static bool is_host(const char *text, size_t size)
{
    for (size_t i = 0; i < size; i++) {
        if (text[i] <= ' ' || text[i] > '~') {
            return false;
        }
    }
    return size > 0 && size <= HOST_BYTES_MAX;
}

static bool begins_with(const char *text, const char *prefix)
{
    return strncasecmp(text, prefix, strlen(prefix)) == 0;
}

char *url_address(const char *text)
{
    const char *host, *colon;
    char *address;
    size_t size;

    if (!begins_with(text, "http://") && !begins_with(text, "https://")) {
        return nullptr;
    }
    host = strstr(text, "://") + 3;
    size = strcspn(host, "/");
    if (host[size] == '/' && host[size + 1] != '\0') {
        return nullptr;
    }
    colon = memrchr(host, ':', size);
    if (colon == nullptr || !is_host(host, (size_t)(colon - host)) ||
        !is_port(colon + 1, (size_t)(host + size - colon - 1))) {
        return nullptr;
    }
    address = mem_printf("%.*s", (int)size, host);
    /* Reject "http://unix:file:1", whose address would name a Unix socket. */
    if (url_socket_path(address) != nullptr) {
        free(address);
        return nullptr;
    }
    return address;
}

char *url_client_address(const char *text)
{
    const char *path = url_socket_path(text);

    if (path == nullptr) {
        return url_address(text);
    }
    /*
     * Reject '%', '?' and '#', because etcd would decode '%', and end the path
     * at the other two.
     */
    return is_host(path, strlen(path)) && strlen(path) <= URL_PATH_BYTES_MAX &&
                   strpbrk(path, "%?#") == nullptr
               ? mem_strdup(text)
               : nullptr;
}

bool url_uses_tls(const char *text)
{
    return begins_with(text, "https://") ||
           (begins_with(text, "unixs:") && url_socket_path(text) != nullptr);
}

const char *url_socket_path(const char *text)
{
    const char *rest;

    if (!begins_with(text, "unix:") && !begins_with(text, "unixs:")) {
        return nullptr;
    }
    rest = strchr(text, ':') + 1;
    if (begins_with(rest, "//")) {
        return rest + 2;
    }
    return is_port(rest, strlen(rest)) ? nullptr : rest;
}

char *url_host(const char *address)
{
    const char *path = url_socket_path(address);
    const char *host = path != nullptr ? text_file_name(path) : address;
    const char *colon = strrchr(host, ':');
    int size = colon != nullptr ? (int)(colon - host) : (int)strlen(host);

    if (host[0] == '[' && size >= 2) {
        return mem_printf("%.*s", size - 2, host + 1);
    }
    return mem_printf("%.*s", size, host);
}

char **url_list(const char *text, size_t *n)
{
    char **list = nullptr;

    *n = 0;
    while (*text != '\0') {
        size_t size, end;

        text += strspn(text, " \t\r\n");
        end = size = strcspn(text, ",");
        while (size > 0 && isspace((unsigned char)text[size - 1])) {
            size--;
        }
        if (size > 0) {
            ARRAY_APPEND(list, *n, mem_printf("%.*s", (int)size, text));
        }
        text += end + (text[end] == ',');
    }
    return list;
}

void url_list_free(char **list, size_t n)
{
    for (size_t i = 0; i < n; i++) {
        free(list[i]);
    }
    free(list);
}

bool url_is_ip_address(const char *host)
{
    struct in6_addr address;

    return inet_pton(AF_INET, host, &address) == 1 ||
           inet_pton(AF_INET6, host, &address) == 1;
}
