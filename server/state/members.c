/*
 * members.c - the list of members.
 */
#include "server/state/members.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "proto/base/array.h"
#include "proto/base/bytes.h"
#include "proto/base/url.h"

static void member_release(struct member *m)
{
    free(m->name);
    url_list_free(m->peer_urls, m->n_peer_urls);
    url_list_free(m->client_urls, m->n_client_urls);
}

struct slice member_key(const struct member *m)
{
    static const uint8_t none[PEER_KEY_BYTES];

    return memcmp(m->peer_key, none, sizeof(none)) != 0
               ? (struct slice){m->peer_key, sizeof(m->peer_key)}
               : (struct slice){};
}

bool member_has_key(const struct member *m, struct slice key)
{
    return key.size > 0 && key.size == member_key(m).size &&
           memcmp(key.data, m->peer_key, key.size) == 0;
}

bool member_has_address(const struct member *m, const char *wanted)
{
    bool found = false;

    for (size_t i = 0; !found && i < m->n_peer_urls; i++) {
        char *address = url_address(m->peer_urls[i]);

        found = address != nullptr && strcmp(address, wanted) == 0;
        free(address);
    }
    return found;
}

bool member_has_url(const struct member *m, const char *url)
{
    for (size_t i = 0; i < m->n_peer_urls; i++) {
        if (strcmp(m->peer_urls[i], url) == 0) {
            return true;
        }
    }
    return false;
}

void member_set_key(struct member *m, struct slice key)
{
    if (key.size == sizeof(m->peer_key)) {
        memcpy(m->peer_key, key.data, key.size);
    }
}

void members_release(struct members *ms)
{
    for (size_t i = 0; i < ms->n; i++) {
        member_release(&ms->list[i]);
    }
    free(ms->list);
    free(ms->removed);
    *ms = (struct members){};
}

static size_t index_of(const struct members *ms, uint64_t id)
{
    size_t i = 0;

    while (i < ms->n && ms->list[i].id < id) {
        i++;
    }
    return i;
}

struct member *members_find(const struct members *ms, uint64_t id)
{
    size_t i = index_of(ms, id);

    return i < ms->n && ms->list[i].id == id ? &ms->list[i] : nullptr;
}

struct member_label members_label(const struct members *ms, uint64_t id)
{
    const struct member *m = members_find(ms, id);
    struct member_label label;

    if (m != nullptr && m->name[0] != '\0') {
        snprintf(label.text, sizeof(label.text), "%" PRIx64 " (%s)", id,
                 m->name);
    } else {
        snprintf(label.text, sizeof(label.text), "%" PRIx64, id);
    }
    return label;
}

/*
 * Copy a list of URLs, without those that are empty or contain a line feed.
 * state.db separates URLs by line feeds, so such a URL would be loaded as two.
 */
static char **copy_urls(char *const *urls, size_t n, size_t *n_copied)
{
    char **copy = mem_alloc(n, sizeof(copy[0]));

    *n_copied = 0;
    for (size_t i = 0; i < n; i++) {
        if (urls[i][0] != '\0' && strchr(urls[i], '\n') == nullptr) {
            copy[(*n_copied)++] = mem_strdup(urls[i]);
        }
    }
    return copy;
}

static struct member member_copy(const struct member *m)
{
    struct member copy = *m;

    copy.name = mem_strdup(m->name);
    copy.peer_urls = copy_urls(m->peer_urls, m->n_peer_urls, &copy.n_peer_urls);
    copy.client_urls =
        copy_urls(m->client_urls, m->n_client_urls, &copy.n_client_urls);
    return copy;
}

void members_put(struct members *ms, const struct member *m)
{
    /* Copy first, because m may point to the member that is replaced. */
    struct member copy = member_copy(m);
    size_t i = index_of(ms, m->id);

    if (i < ms->n && ms->list[i].id == copy.id) {
        member_release(&ms->list[i]);
        ms->list[i] = copy;
    } else {
        ARRAY_INSERT(ms->list, ms->n, i, copy);
    }
}

static size_t removed_index(const struct members *ms, uint64_t id)
{
    size_t i = 0;

    while (i < ms->n_removed && ms->removed[i] < id) {
        i++;
    }
    return i;
}

bool members_is_removed(const struct members *ms, uint64_t id)
{
    size_t i = removed_index(ms, id);

    return i < ms->n_removed && ms->removed[i] == id;
}

void members_put_removed(struct members *ms, uint64_t id)
{
    size_t i = removed_index(ms, id);

    if (!members_is_removed(ms, id)) {
        ARRAY_INSERT(ms->removed, ms->n_removed, i, id);
    }
}

/* Returns the member of the list that has this id, or NULL. */
static const Pawl__Command__V1__Member *
listed(const Pawl__Command__V1__MemberList *list, uint64_t id)
{
    for (size_t i = 0; list != nullptr && i < list->n_members; i++) {
        if (list->members[i]->id == id) {
            return list->members[i];
        }
    }
    return nullptr;
}

/*
 * Build the member for one server of a configuration. listed_as is its entry in
 * the new member list, and known its entry in the old one. Either may be NULL.
 */
static struct member describe(const struct raft_server *server,
                              const Pawl__Command__V1__Member *listed_as,
                              const struct member *known)
{
    struct member m = {.id = server->id, .name = (char *)""};

    if (known != nullptr) {
        m = *known;
    }
    m.is_learner = server->role == RAFT_LEARNER;
    if (listed_as != nullptr) {
        m.auto_promote = listed_as->auto_promote && m.is_learner;
        m.replaces = m.is_learner ? listed_as->replaces : 0;
        m.peer_urls = listed_as->peer_urls;
        m.n_peer_urls = listed_as->n_peer_urls;
        if (member_key(&m).size == 0) {
            member_set_key(&m, slice_of(listed_as->peer_key));
        }
        if (listed_as->name[0] != '\0') {
            m.name = listed_as->name;
        }
        if (listed_as->n_client_urls > 0) {
            m.client_urls = listed_as->client_urls;
            m.n_client_urls = listed_as->n_client_urls;
        }
    }
    return m;
}

void members_put_all(struct members *ms, Pawl__Command__V1__Member *const *list,
                     size_t n)
{
    for (size_t i = 0; i < n; i++) {
        const struct raft_server server = {
            list[i]->id, list[i]->is_learner ? RAFT_LEARNER : RAFT_VOTER};
        const struct member m = describe(&server, list[i], nullptr);

        members_put(ms, &m);
    }
}

Pawl__Command__V1__MemberList *
members_decode(const struct raft_configuration *c, struct arena *arena)
{
    return pawl__command__v1__member_list__unpack(&arena->allocator,
                                                  c->extra_size, c->extra);
}

struct cluster_identity members_identity(const struct raft_configuration *c)
{
    const Pawl__Command__V1__MemberList *list;
    struct cluster_identity identity = {};
    struct arena arena;

    arena_init(&arena);
    list = members_decode(c, &arena);
    if (list != nullptr) {
        identity = (struct cluster_identity){list->flags_hash, list->token_hash,
                                             list->cookie};
    }
    arena_release(&arena);
    return identity;
}

/*
 * The identity is appended, because protobuf reads two concatenated messages as
 * one message with the fields of both.
 */
void members_add_identity(struct raft_configuration *c,
                          struct cluster_identity identity)
{
    Pawl__Command__V1__MemberList list = PAWL__COMMAND__V1__MEMBER_LIST__INIT;
    size_t size;

    list.flags_hash = identity.flags_hash;
    list.token_hash = identity.token_hash;
    list.cookie = identity.cookie;
    size = pawl__command__v1__member_list__get_packed_size(&list);
    c->extra = mem_realloc(c->extra, c->extra_size + size, 1);
    c->extra_size +=
        pawl__command__v1__member_list__pack(&list, c->extra + c->extra_size);
}

bool members_is_configured(const struct raft_configuration *c, uint64_t id)
{
    for (size_t i = 0; i < c->n_servers; i++) {
        if (c->servers[i].id == id) {
            return true;
        }
    }
    return false;
}

void members_update(struct members *ms, const struct raft_configuration *c,
                    const Pawl__Command__V1__MemberList *list)
{
    struct members now = {};

    for (size_t i = 0; i < c->n_servers; i++) {
        raft_id id = c->servers[i].id;
        struct member m =
            describe(&c->servers[i], listed(list, id), members_find(ms, id));

        members_put(&now, &m);
    }
    now.removed = ms->removed;
    now.n_removed = ms->n_removed;
    ms->removed = nullptr;
    for (size_t i = 0; i < ms->n; i++) {
        if (!members_is_configured(c, ms->list[i].id)) {
            members_put_removed(&now, ms->list[i].id);
        }
    }
    members_release(ms);
    *ms = now;
}

void member_fill(Pawl__Command__V1__Member *to, const struct member *m)
{
    pawl__command__v1__member__init(to);
    to->id = m->id;
    to->name = m->name;
    to->n_peer_urls = m->n_peer_urls;
    to->peer_urls = m->peer_urls;
    to->n_client_urls = m->n_client_urls;
    to->client_urls = m->client_urls;
    to->is_learner = m->is_learner;
    to->auto_promote = m->auto_promote;
    to->replaces = m->replaces;
    to->peer_key = bytes_of(member_key(m));
}

uint8_t *members_encode(const struct member *members, size_t n,
                        const Pawl__Command__V1__MemberChange *change,
                        size_t *size)
{
    Pawl__Command__V1__MemberList list = PAWL__COMMAND__V1__MEMBER_LIST__INIT;
    Pawl__Command__V1__Member *each = mem_alloc(n, sizeof(each[0]));
    uint8_t *bytes;

    list.n_members = n;
    list.members = mem_alloc(n, sizeof(list.members[0]));
    for (size_t i = 0; i < n; i++) {
        member_fill(&each[i], &members[i]);
        list.members[i] = &each[i];
    }
    /* The cast drops const, but packing only reads the change. */
    list.change = (Pawl__Command__V1__MemberChange *)change;
    *size = pawl__command__v1__member_list__get_packed_size(&list);
    bytes = mem_alloc(*size, 1);
    pawl__command__v1__member_list__pack(&list, bytes);
    free(list.members);
    free(each);
    return bytes;
}

struct slice urls_join(char *const *urls, size_t n, struct arena *arena)
{
    size_t size = 0;
    uint8_t *text, *to;

    for (size_t i = 0; i < n; i++) {
        size += strlen(urls[i]) + 1;
    }
    text = to = arena_alloc(arena, size);
    for (size_t i = 0; i < n; i++) {
        size_t length = strlen(urls[i]);

        memcpy(to, urls[i], length);
        to[length] = '\n';
        to += length + 1;
    }
    return (struct slice){text, size > 0 ? size - 1 : 0};
}

char **urls_split(struct slice text, struct arena *arena, size_t *n)
{
    const char *at = arena_printf(arena, "%.*s", (int)text.size,
                                  text.size > 0 ? (const char *)text.data : "");
    char **urls = arena_alloc(arena, (text.size + 1) * sizeof(urls[0]));

    *n = 0;
    while (*at != '\0') {
        size_t length = strcspn(at, "\n");

        if (length > 0) {
            urls[(*n)++] = arena_printf(arena, "%.*s", (int)length, at);
        }
        at += length + (at[length] == '\n');
    }
    return urls;
}
