/*
 * changeset.c - encodes rows in pages. A row is its kind, followed by one
 * number for each field. For a string, that number is its size, and its bytes
 * follow. They are padded to a multiple of eight, so that the digest reads
 * whole words.
 */
#include "server/state/changeset.h"

#include <endian.h>
#include <stdlib.h>
#include <string.h>

#include "server/kv/cache.h"

/* The usual size of a page of rows. The first page is smaller. */
#define PAGE_BYTES ((size_t)64 << 10)

#define FIELD(type, member)                                                    \
    {type, offsetof(struct changeset_row, member),                             \
     sizeof(((struct changeset_row *)nullptr)->member)}
#define NUMBER(member) FIELD(FIELD_NUMBER, member)
#define ID(member) FIELD(FIELD_ID, member)
#define TEXT(member) FIELD(FIELD_TEXT, member)
#define BYTES(member) FIELD(FIELD_BYTES, member)

/* The fields of each kind of row, in the order of the columns in
 * statedb/rows.c. */
static const struct changeset_field fields[][CHANGESET_FIELDS_MAX + 1] = {
    [CHANGESET_KV] = {NUMBER(kv.mod_revision), NUMBER(kv.sub),
                      NUMBER(kv.deleted), NUMBER(kv.create_revision),
                      NUMBER(kv.version), NUMBER(kv.lease), BYTES(kv.key),
                      BYTES(kv.value)},
    [CHANGESET_LEASE_GRANTED] = {NUMBER(lease.id), NUMBER(lease.ttl_s),
                                 NUMBER(lease.granted_index),
                                 NUMBER(lease.owner.user),
                                 NUMBER(lease.owner.wanted_session)},
    [CHANGESET_LEASE_REVOKED] = {NUMBER(lease.id)},
    [CHANGESET_MEMBERS_CLEARED] = {},
    [CHANGESET_MEMBER] = {ID(member.id), NUMBER(member.is_learner),
                          NUMBER(member.auto_promote), ID(member.replaces),
                          TEXT(member.name), TEXT(member.peer_urls),
                          TEXT(member.client_urls), BYTES(member.peer_key)},
    [CHANGESET_CONFIGURATION] = {BYTES(configuration)},
    [CHANGESET_MEMBER_REMOVED] = {ID(member.id)},
    [CHANGESET_KV_REMOVED] = {NUMBER(removed.mod_revision),
                              NUMBER(removed.sub)},
    [CHANGESET_LEASE_TIME] = {NUMBER(lease_time.id), NUMBER(lease_time.ms)},
    [CHANGESET_AUTH] = {NUMBER(auth.kind), TEXT(auth.name), BYTES(auth.data),
                        NUMBER(auth.is_deleted)},
    [CHANGESET_ALARM] = {ID(alarm.member), NUMBER(alarm.type),
                         NUMBER(alarm.is_active)},
    [CHANGESET_GUARD] = {BYTES(guard.prefix), BYTES(guard.lock)},
    [CHANGESET_REVMETA] = {NUMBER(revmeta.revision), NUMBER(revmeta.time_s),
                           NUMBER(revmeta.uptime_s), TEXT(revmeta.user)},
    [CHANGESET_REVMETA_REMOVED] = {NUMBER(revmeta.revision)},
    [CHANGESET_SLOT] = {NUMBER(slot.lease), NUMBER(slot.slot),
                        NUMBER(slot.sequence), NUMBER(slot.request_hash),
                        NUMBER(slot.status), NUMBER(slot.revision),
                        BYTES(slot.outcome)},
    [CHANGESET_SLOT_REMOVED] = {NUMBER(slot.lease), NUMBER(slot.slot)},
    [CHANGESET_LEVEL] = {NUMBER(level)},
    [CHANGESET_RETENTION] = {NUMBER(retention.low), BYTES(retention.prefix),
                             NUMBER(retention.high),
                             NUMBER(retention.is_removed)},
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

    if (c == nullptr) {
        return;
    }
    while ((page = STAILQ_FIRST(&c->pages)) != nullptr) {
        STAILQ_REMOVE_HEAD(&c->pages, link);
        free(page);
    }
    free(c);
}

raft_index changeset_index(const struct changeset *c)
{
    return c->index;
}

const struct changeset_field *changeset_fields(enum changeset_kind kind)
{
    ASSERT(kind >= CHANGESET_KV && kind < ARRAY_LENGTH(fields));
    return fields[kind];
}

static bool is_string(const struct changeset_field *f)
{
    return f->type == FIELD_TEXT || f->type == FIELD_BYTES;
}

/* A numeric field is a bool, an enum, or a 64-bit integer. */
size_t changeset_get_values(const struct changeset_row *row,
                            struct changeset_value *values)
{
    struct changeset_value *v = values;

    for (const struct changeset_field *f = changeset_fields(row->kind);
         f->size > 0; f++, v++) {
        const void *from = (const char *)row + f->offset;

        *v = (struct changeset_value){};
        if (is_string(f)) {
            v->string = *(const struct slice *)from;
            v->number = (int64_t)v->string.size;
        } else if (f->size == sizeof(bool)) {
            v->number = *(const bool *)from;
        } else if (f->size == sizeof(unsigned)) {
            v->number = *(const unsigned *)from;
        } else {
            v->number = *(const int64_t *)from;
        }
    }
    return (size_t)(v - values);
}

void changeset_set_values(struct changeset_row *row, enum changeset_kind kind,
                          const struct changeset_value *values)
{
    const struct changeset_value *v = values;

    *row = (struct changeset_row){.kind = kind};
    for (const struct changeset_field *f = changeset_fields(kind); f->size > 0;
         f++, v++) {
        void *to = (char *)row + f->offset;

        if (is_string(f)) {
            *(struct slice *)to = v->string;
        } else if (f->size == sizeof(bool)) {
            *(bool *)to = v->number != 0;
        } else if (f->size == sizeof(unsigned)) {
            *(unsigned *)to = (unsigned)v->number;
        } else {
            *(int64_t *)to = v->number;
        }
    }
}

/*
 * Mix one word into the hash of a row, with a multiplier from splitmix64. The
 * hash only has to detect accidents, not attacks, and must not cost more than
 * copying the row. Members compare the results, so it must never change.
 */
static uint64_t mix_word(uint64_t digest, uint64_t word)
{
    digest = (digest ^ word) * UINT64_C(0xbf58476d1ce4e5b9);
    return digest ^ digest >> 29;
}

uint64_t changeset_digest(const uint64_t *numbers, size_t n, raft_index entry)
{
    uint64_t digest = entry;

    for (size_t i = 0; i < n; i++) {
        digest = mix_word(digest, numbers[i]);
    }
    return digest;
}

/* Hashes the data into the digest, 8 bytes at a time. */
static uint64_t mix(uint64_t digest, const uint8_t *data, size_t size)
{
    ASSERT(size % 8 == 0);
    for (size_t i = 0; i < size; i += 8) {
        uint64_t word;

        memcpy(&word, data + i, 8);
        digest = mix_word(digest, le64toh(word));
    }
    return digest;
}

/* Rounds size up to a multiple of 8. */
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
    if (s.size > 0) {
        memset(at + padded(s.size) - 8, 0, 8); /* zero the padding */
        memcpy(at, s.data, s.size);
    }
    return at + padded(s.size);
}

/* Returns space for a row, in the last page or in a new one. */
static uint8_t *allocate_row(struct changeset *c, size_t size)
{
    struct changeset_page *page = c->last;
    size_t first = c->bytes == 0 ? PAGE_BYTES / 64 : PAGE_BYTES;

    if (page == nullptr || page->capacity - page->size < size) {
        size_t capacity = size > first ? size : first;

        page =
            mem_realloc(nullptr, 1, sizeof(*page) + capacity); /* not zeroed */
        page->size = 0;
        page->capacity = capacity;
        STAILQ_INSERT_TAIL(&c->pages, page, link);
        c->last = page;
    }
    page->size += size;
    c->bytes += size;
    return page->data + page->size - size;
}

/* The maximum space that a revision of a key uses in state.db. A large value is
 * not in its row. */
static size_t disk_bytes(const struct kv_change *c)
{
    return c->value.size <= KV_SMALL_BYTES_MAX
               ? kv_row_bytes(c->key.size + c->value.size)
               : kv_row_bytes(c->key.size) + c->value.size;
}

uint64_t changeset_append(struct changeset *c, const struct changeset_row *row,
                          raft_index entry)
{
    struct changeset_value values[CHANGESET_FIELDS_MAX];
    size_t n = changeset_get_values(row, values), size = 8 * (1 + n);
    uint8_t *start, *at;

    for (size_t i = 0; i < n; i++) {
        size += padded(values[i].string.size);
    }
    if (row->kind == CHANGESET_KV) {
        size_t on_disk = disk_bytes(&row->kv);

        c->extra_disk_bytes += on_disk > size ? on_disk - size : 0;
    }
    start = allocate_row(c, size);
    at = write_number(start, row->kind);
    for (size_t i = 0; i < n; i++) {
        at = write_number(at, values[i].number);
        at = write_string(at, values[i].string);
    }
    ASSERT(at == start + size);
    return mix(entry, start, size);
}

static int64_t read_number(struct changeset_iterator *p)
{
    uint64_t word;

    ASSERT(p->page->size - p->at >= sizeof(word));
    memcpy(&word, p->page->data + p->at, sizeof(word));
    p->at += sizeof(word);
    return (int64_t)le64toh(word);
}

bool changeset_next(const struct changeset *c, struct changeset_iterator *at,
                    struct changeset_row *row)
{
    struct changeset_value values[CHANGESET_FIELDS_MAX] = {}, *v = values;
    enum changeset_kind kind;

    if (at->page == nullptr || at->at == at->page->size) {
        const struct changeset_page *next = at->page == nullptr
                                                ? STAILQ_FIRST(&c->pages)
                                                : STAILQ_NEXT(at->page, link);

        if (next == nullptr) {
            return false;
        }
        *at = (struct changeset_iterator){next, 0};
    }
    kind = (enum changeset_kind)read_number(at);
    for (const struct changeset_field *f = changeset_fields(kind); f->size > 0;
         f++, v++) {
        v->number = read_number(at);
        if (is_string(f)) {
            v->string =
                (struct slice){at->page->data + at->at, (size_t)v->number};
            at->at += padded(v->string.size);
            ASSERT(at->at <= at->page->size);
        }
    }
    changeset_set_values(row, kind, values);
    return true;
}
