/*
 * unknown.c - see unknown.h.
 */
#include "server/options/unknown.h"

#include <fnmatch.h>
#include <string.h>

#include "proto/base/base.h"
#include "proto/base/distance.h"

bool unknown_is_close(const char *name, const char *flag)
{
    return edit_distance(name, flag) <= strlen(flag) / 3;
}

bool unknown_is_about_security(const char *name)
{
    static const char *const words[] = {
        "audit", "auth",       "bcrypt",   "ca-file",  "cert",   "cipher",
        "cors",  "crl",        "key-file", "password", "secret", "security",
        "ssl",   "transport-", "tls",      "whitelist"};

    for (size_t i = 0; i < ARRAY_LENGTH(words); i++) {
        if (strcasestr(name, words[i]) != nullptr) {
            return true;
        }
    }
    return false;
}

bool unknown_is_kubernetes_variable(const char *name, const char *value)
{
    return fnmatch("*service-host", name, 0) == 0 ||
           fnmatch("*service-port*", name, 0) == 0 ||
           fnmatch("*port-[0-9]*-*p*", name, 0) == 0 || /* tcp, udp, sctp */
           (fnmatch("*port", name, 0) == 0 && strstr(value, "://") != nullptr);
}
