/*
 * dns_cache.c - a short list, with the most recently set name first.
 */
#include "proto/base/dns_cache.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/queue.h>

#include "proto/base/base.h"
#include "proto/base/text.h"

struct entry {
    TAILQ_ENTRY(entry) link;
    char *name, *addresses;
};

struct dns_cache {
    TAILQ_HEAD(entry_list, entry) entries;
    size_t n_entries;
    /* Incremented whenever a name is added or its addresses change. */
    uint64_t version;
};

struct dns_cache *dns_cache_new(void)
{
    struct dns_cache *c = mem_alloc(1, sizeof(*c));

    TAILQ_INIT(&c->entries);
    return c;
}

static void drop(struct dns_cache *c, struct entry *e)
{
    TAILQ_REMOVE(&c->entries, e, link);
    c->n_entries--;
    free(e->name);
    free(e->addresses);
    free(e);
}

void dns_cache_free(struct dns_cache *c)
{
    struct entry *e;

    while ((e = TAILQ_FIRST(&c->entries)) != nullptr) {
        drop(c, e);
    }
    free(c);
}

static struct entry *find(const struct dns_cache *c, const char *name)
{
    struct entry *e;

    TAILQ_FOREACH(e, &c->entries, link)
    {
        if (strcmp(e->name, name) == 0) {
            return e;
        }
    }
    return nullptr;
}

const char *dns_cache_find(const struct dns_cache *c, const char *name)
{
    const struct entry *e = find(c, name);

    return e != nullptr ? e->addresses : nullptr;
}

void dns_cache_set(struct dns_cache *c, const char *name, const char *addresses)
{
    struct entry *old = find(c, name);
    struct entry *e = mem_alloc(1, sizeof(*e));

    c->version += old == nullptr || strcmp(old->addresses, addresses) != 0;
    e->name = mem_strdup(name);
    e->addresses = mem_strdup(addresses);
    TAILQ_INSERT_HEAD(&c->entries, e, link);
    c->n_entries++;
    if (old != nullptr) {
        drop(c, old);
    } else if (c->n_entries > DNS_CACHE_MAX) {
        drop(c, TAILQ_LAST(&c->entries, entry_list));
    }
}

uint64_t dns_cache_version(const struct dns_cache *c)
{
    return c->version;
}

char *dns_cache_format(const struct dns_cache *c)
{
    struct buffer text = {};
    const struct entry *e;

    TAILQ_FOREACH_REVERSE(e, &c->entries, entry_list, link)
    {
        text_printf(&text, "%s %s\n", e->name, e->addresses);
    }
    buffer_append(&text, "", 1);
    return (char *)text.data;
}

void dns_cache_parse(struct dns_cache *c, const char *text)
{
    char *copy = mem_strdup(text), *rest = copy, *line;

    while ((line = strsep(&rest, "\n")) != nullptr) {
        char *name = strsep(&line, " ");

        if (name[0] != '\0' && line != nullptr && line[0] != '\0') {
            dns_cache_set(c, name, line);
        }
    }
    free(copy);
}
