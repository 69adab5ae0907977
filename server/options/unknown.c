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

/* Does text begin with an everyday word, such as "author" and not "authority"?
 */
static bool is_other_word(const char *text)
{
    return fnmatch("author", text, FNM_CASEFOLD) == 0 ||
           fnmatch("author[!i]*", text, FNM_CASEFOLD) == 0 ||
           fnmatch("certain*", text, FNM_CASEFOLD) == 0 ||
           fnmatch("secretar[iy]*", text, FNM_CASEFOLD) == 0;
}

bool unknown_is_about_security(const char *name)
{
    static const char *const words[] = {
        "audit", "auth",       "bcrypt",   "ca-file",  "cert",   "cipher",
        "cors",  "crl",        "key-file", "password", "secret", "security",
        "ssl",   "transport-", "tls",      "whitelist"};

    for (size_t i = 0; i < ARRAY_LENGTH(words); i++) {
        for (const char *c = name; (c = strcasestr(c, words[i])) != nullptr;
             c++) {
            if (!is_other_word(c)) {
                return true;
            }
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
