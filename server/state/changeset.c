/*
 * changeset.c - rows in pages: the kind, the numbers, the byte strings, each
 * row padded to eight bytes so that the digest reads whole words.
 */
#include "server/state/changeset.h"

#include <endian.h>
#include <stdlib.h>
#include <string.h>

#define PAGE_BYTES ((size_t)64 << 10)
#define NUMBERS_MAX 6
#define STRINGS_MAX 4

/* What every row is made of. */
struct parts {
    int64_t number[NUMBERS_MAX];
    struct slice string[STRINGS_MAX];
};

static const struct {
    unsigned numbers, strings;
} shape[] = {
    [CHANGESET_KV] = {6, 2},
    [CHANGESET_LEASE_GRANTED] = {3, 0},
    [CHANGESET_LEASE_ENDING] = {3, 0},
    [CHANGESET_LEASE_REVOKED] = {1, 0},
    [CHANGESET_MEMBERS_CLEARED] = {0, 0},
    [CHANGESET_MEMBER] = {5, 3},
    [CHANGESET_CONFIGURATION] = {0, 1},
    [CHANGESET_MEMBER_REMOVED] = {1, 0},
    [CHANGESET_KV_REMOVED] = {2, 0},
    [CHANGESET_LEASE_TIME] = {2, 0},
    [CHANGESET_AUTH] = {2, 2},
    [CHANGESET_MEMBER_WITH_KEY] = {5, 4},
    [CHANGESET_ALARM] = {3, 0},
};

struct changeset *changeset_new(void)
{
    struct changeset *c = mem_alloc(1, sizeof(*c));

    STAILQ_INIT(&c->pages);
    return c;
}

void changeset_free(struct changeset *c)
{
    struct changeset_page *page;

    if (c == NULL) {
        return;
    }
    while ((page = STAILQ_FIRST(&c->pages)) != NULL) {
        STAILQ_REMOVE_HEAD(&c->pages, link);
        free(page);
    }
    free(c);
}

raft_index changeset_index(const struct changeset *c)
{
    return c->index;
}

static void take_apart(const struct changeset_row *row, struct parts *p)
{
    switch (row->kind) {
    case CHANGESET_KV:
        p->number[0] = row->kv.mod_revision;
        p->number[1] = row->kv.sub;
        p->number[2] = row->kv.deleted;
        p->number[3] = row->kv.create_revision;
        p->number[4] = row->kv.version;
        p->number[5] = row->kv.lease;
        p->string[0] = row->kv.key;
        p->string[1] = row->kv.value;
        break;
    case CHANGESET_LEASE_GRANTED:
    case CHANGESET_LEASE_ENDING:
    case CHANGESET_LEASE_REVOKED:
        p->number[0] = row->lease.id;
        p->number[1] = row->lease.ttl_s;
        p->number[2] = (int64_t)row->lease.granted_index;
        break;
    case CHANGESET_MEMBERS_CLEARED:
        break;
    case CHANGESET_MEMBER_WITH_KEY:
        p->string[3] = row->member.peer_key;
        /* fall through */
    case CHANGESET_MEMBER:
        p->number[0] = (int64_t)row->member.id;
        p->number[1] = row->member.is_learner;
        p->number[2] = row->member.auto_promote;
        p->number[3] = (int64_t)row->member.replaces;
        p->number[4] = (int64_t)row->member.store_id;
        p->string[0] = row->member.name;
        p->string[1] = row->member.peer_urls;
        p->string[2] = row->member.client_urls;
        break;
    case CHANGESET_CONFIGURATION:
        p->string[0] = row->configuration;
        break;
    case CHANGESET_MEMBER_REMOVED:
        p->number[0] = (int64_t)row->member.id;
        break;
    case CHANGESET_KV_REMOVED:
        p->number[0] = row->removed.mod_revision;
        p->number[1] = row->removed.sub;
        break;
    case CHANGESET_LEASE_TIME:
        p->number[0] = row->lease_time.id;
        p->number[1] = row->lease_time.ms;
        break;
    case CHANGESET_AUTH:
        p->number[0] = row->auth.kind;
        p->number[1] = row->auth.is_deleted;
        p->string[0] = row->auth.name;
        p->string[1] = row->auth.data;
        break;
    case CHANGESET_ALARM:
        p->number[0] = (int64_t)row->alarm.member;
        p->number[1] = row->alarm.type;
        p->number[2] = row->alarm.is_active;
        break;
    }
}

static void put_together(const struct parts *p, struct changeset_row *row)
{
    switch (row->kind) {
    case CHANGESET_KV:
        row->kv = (struct kv_change){
            .mod_revision = p->number[0],
            .sub = p->number[1],
            .deleted = p->number[2] != 0,
            .create_revision = p->number[3],
            .version = p->number[4],
            .lease = p->number[5],
            .key = p->string[0],
            .value = p->string[1],
        };
        break;
    case CHANGESET_LEASE_GRANTED:
    case CHANGESET_LEASE_ENDING:
    case CHANGESET_LEASE_REVOKED:
        row->lease.id = p->number[0];
        row->lease.ttl_s = p->number[1];
        row->lease.granted_index = (raft_index)p->number[2];
        break;
    case CHANGESET_MEMBERS_CLEARED:
        break;
    case CHANGESET_MEMBER:
    case CHANGESET_MEMBER_WITH_KEY:
        row->member.peer_key = row->kind == CHANGESET_MEMBER_WITH_KEY
                                   ? p->string[3]
                                   : (struct slice){0};
        row->member.id = (uint64_t)p->number[0];
        row->member.is_learner = p->number[1] != 0;
        row->member.auto_promote = p->number[2] != 0;
        row->member.replaces = (uint64_t)p->number[3];
        row->member.store_id = (uint64_t)p->number[4];
        row->member.name = p->string[0];
        row->member.peer_urls = p->string[1];
        row->member.client_urls = p->string[2];
        break;
    case CHANGESET_CONFIGURATION:
        row->configuration = p->string[0];
        break;
    case CHANGESET_MEMBER_REMOVED:
        row->member.id = (uint64_t)p->number[0];
        break;
    case CHANGESET_KV_REMOVED:
        row->removed = (struct kv_place){p->number[0], p->number[1]};
        break;
    case CHANGESET_LEASE_TIME:
        row->lease_time.id = p->number[0];
        row->lease_time.ms = p->number[1];
        break;
    case CHANGESET_AUTH:
        row->auth.kind = (enum auth_record_kind)p->number[0];
        row->auth.is_deleted = p->number[1] != 0;
        row->auth.name = p->string[0];
        row->auth.data = p->string[1];
        break;
    case CHANGESET_ALARM:
        row->alarm.member = (uint64_t)p->number[0];
        row->alarm.type = p->number[1];
        row->alarm.is_active = p->number[2] != 0;
        break;
    }
}

/*
 * Two members that applied the same entries have the same sum of these. It
 * detects accidents, not attackers, and must not cost more than the copy: a
 * word at a time, spread by splitmix64's finaliser.
 */
static uint64_t mix(uint64_t digest, const uint8_t *data, size_t size)
{
    ASSERT(size % 8 == 0);
    for (size_t i = 0; i < size; i += 8) {
        uint64_t word;

        memcpy(&word, data + i, 8);
        digest = (digest ^ le64toh(word)) * UINT64_C(0xbf58476d1ce4e5b9);
        digest ^= digest >> 29;
    }
    return digest;
}

static size_t padded(size_t size)
{
    return (size + 7) / 8 * 8;
}

static uint8_t *write_number(uint8_t *at, int64_t number)
{
    uint64_t word = htole64((uint64_t)number);

    memcpy(at, &word, sizeof(word));
    return at + sizeof(word);
}

static uint8_t *write_string(uint8_t *at, struct slice s)
{
    at = write_number(at, (int64_t)s.size);
    if (s.size > 0) {
        memset(at + padded(s.size) - 8, 0, 8); /* what pads it */
        memcpy(at, s.data, s.size);
    }
    return at + padded(s.size);
}

/* The kind, numbers and strings of a row, in bytes. */
static size_t row_size(enum changeset_kind kind, const struct parts *p)
{
    size_t size = 8 * (1 + (size_t)shape[kind].numbers);

    for (unsigned i = 0; i < shape[kind].strings; i++) {
        size += 8 + padded(p->string[i].size);
    }
    return size;
}

/* Room for a row, in the last page or in a new one. */
static uint8_t *take_room(struct changeset *c, size_t size)
{
    struct changeset_page *page = c->last;
    size_t first = c->bytes == 0 ? PAGE_BYTES / 64 : PAGE_BYTES;

    if (page == NULL || page->capacity - page->size < size) {
        size_t capacity = size > first ? size : first;

        page = mem_realloc(NULL, 1, sizeof(*page) + capacity); /* not zeroed */
        page->size = 0;
        page->capacity = capacity;
        STAILQ_INSERT_TAIL(&c->pages, page, link);
        c->last = page;
    }
    page->size += size;
    c->bytes += size;
    return page->data + page->size - size;
}

uint64_t changeset_append(struct changeset *c, const struct changeset_row *row,
                          raft_index entry)
{
    struct parts p = {0};
    size_t size;
    uint8_t *start, *at;

    take_apart(row, &p);
    size = row_size(row->kind, &p);
    start = take_room(c, size);
    at = write_number(start, row->kind);
    for (unsigned i = 0; i < shape[row->kind].numbers; i++) {
        at = write_number(at, p.number[i]);
    }
    for (unsigned i = 0; i < shape[row->kind].strings; i++) {
        at = write_string(at, p.string[i]);
    }
    ASSERT(at == start + size);
    return mix(entry, start, size);
}

static int64_t read_number(struct changeset_place *p)
{
    uint64_t word;

    ASSERT(p->page->size - p->at >= sizeof(word));
    memcpy(&word, p->page->data + p->at, sizeof(word));
    p->at += sizeof(word);
    return (int64_t)le64toh(word);
}

bool changeset_next(const struct changeset *c, struct changeset_place *at,
                    struct changeset_row *row)
{
    struct parts p = {0};

    if (at->page == NULL || at->at == at->page->size) {
        const struct changeset_page *next = at->page == NULL
                                                ? STAILQ_FIRST(&c->pages)
                                                : STAILQ_NEXT(at->page, link);

        if (next == NULL) {
            return false;
        }
        *at = (struct changeset_place){next, 0};
    }
    row->kind = (enum changeset_kind)read_number(at);
    ASSERT(row->kind >= CHANGESET_KV && row->kind < ARRAY_LENGTH(shape));
    for (unsigned i = 0; i < shape[row->kind].numbers; i++) {
        p.number[i] = read_number(at);
    }
    for (unsigned i = 0; i < shape[row->kind].strings; i++) {
        size_t size = (size_t)read_number(at);

        ASSERT(padded(size) <= at->page->size - at->at);
        p.string[i] = (struct slice){at->page->data + at->at, size};
        at->at += padded(size);
    }
    put_together(&p, row);
    return true;
}
