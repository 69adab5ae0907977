/*
 * variables.c - chooses between a PAWLCTL_ variable and its ETCDCTL_ synonym.
 */
#include "client/ctl/base/variables.h"

#include <openssl/sha.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "proto/base/base.h"
#include "proto/base/text.h"

#define OWN_PREFIX "PAWLCTL_"
#define ETCD_PREFIX "ETCDCTL_"
#define INHERITED "PAWLCTL_INHERITED"
#define NAME_BYTES 64
#define DIGEST_BYTES 9 /* 8 hex digits and a zero byte */

struct variable {
    char name[sizeof(OWN_PREFIX) + NAME_BYTES];
    const char *value; /* NULL: not set */
};

static struct variable look_up(const char *prefix, const char *name)
{
    struct variable v;

    snprintf(v.name, sizeof(v.name), "%s%s", prefix, name);
    v.value = getenv(v.name);
    return v;
}

/* If "NAME=VALUE" begins with prefix, this copies the rest of NAME. */
static bool take_name(const char *entry, const char *prefix,
                      char name[NAME_BYTES])
{
    if (strncmp(entry, prefix, strlen(prefix)) != 0) {
        return false;
    }
    entry += strlen(prefix);
    return snprintf(name, NAME_BYTES, "%.*s", (int)strcspn(entry, "="), entry) <
           NAME_BYTES;
}

/* A password is left out, because it could be guessed from a digest in a log.
 */
static size_t size_without_password(const char *entry)
{
    const char *name = entry + strlen(OWN_PREFIX); /* or the other prefix */

    if (text_begins_with(name, "PASSWORD=")) {
        return strcspn(entry, "=") + 1;
    }
    return text_begins_with(name, "USER=") ? strcspn(entry, ":")
                                           : strlen(entry);
}

static const char *digest(const char *entry, char text[DIGEST_BYTES])
{
    uint8_t hash[SHA256_DIGEST_LENGTH];

    SHA256((const uint8_t *)entry, size_without_password(entry), hash);
    snprintf(text, DIGEST_BYTES, "%02x%02x%02x%02x", hash[0], hash[1], hash[2],
             hash[3]);
    return text;
}

static bool is_inherited(const struct variable *v)
{
    const char *list = getenv(INHERITED);
    char *entry = mem_printf("%s=%s", v->name, v->value), text[DIGEST_BYTES];
    bool found = list != NULL && strstr(list, digest(entry, text)) != NULL;

    free(entry);
    return found;
}

static bool is_overridden(const char *name)
{
    struct variable own = look_up(OWN_PREFIX, name);
    struct variable etcd = look_up(ETCD_PREFIX, name);

    return own.value != NULL && etcd.value != NULL && etcd.value[0] != '\0' &&
           is_inherited(&own) && !is_inherited(&etcd);
}

const char *ctl_variable(const char *name)
{
    const char *own = look_up(OWN_PREFIX, name).value;

    return own != NULL && !is_overridden(name)
               ? own
               : look_up(ETCD_PREFIX, name).value;
}

static bool is_in_conflict(const char *name)
{
    struct variable own = look_up(OWN_PREFIX, name);
    struct variable etcd = look_up(ETCD_PREFIX, name);

    if (own.value == NULL || etcd.value == NULL ||
        strcmp(own.value, etcd.value) == 0 ||
        is_inherited(&own) != is_inherited(&etcd)) {
        return false;
    }
    /* Other inherited values may differ only in form, as a path that was made
     * absolute does. */
    return !is_inherited(&own) || strcmp(name, "ENDPOINTS") == 0;
}

void ctl_variables_warn(FILE *err)
{
    char name[NAME_BYTES];

    for (char **entry = environ; entry != NULL && *entry != NULL; entry++) {
        if (take_name(*entry, OWN_PREFIX, name) && is_in_conflict(name)) {
            fprintf(err,
                    "Warning: ETCDCTL_%s is ignored, because PAWLCTL_%s has a "
                    "different value\n",
                    name, name);
        }
    }
}

void ctl_variables_unset_overridden(void)
{
    char name[NAME_BYTES];

    for (size_t i = 0; environ != NULL && environ[i] != NULL;) {
        if (take_name(environ[i], OWN_PREFIX, name) && is_overridden(name)) {
            unsetenv(look_up(OWN_PREFIX, name).name);
            i = 0; /* the entries have moved */
        } else {
            i++;
        }
    }
}

void ctl_variables_mark_inherited(void)
{
    char name[NAME_BYTES], text[DIGEST_BYTES];
    struct buffer list = {0};

    for (char **entry = environ; entry != NULL && *entry != NULL; entry++) {
        if (take_name(*entry, OWN_PREFIX, name) ||
            take_name(*entry, ETCD_PREFIX, name)) {
            text_printf(&list, "%s%s", list.size > 0 ? "," : "",
                        digest(*entry, text));
        }
    }
    buffer_append(&list, "", 1);
    setenv(INHERITED, (const char *)list.data, 1);
    buffer_release(&list);
}
