/*
 * modelretention.c - retained prefixes in the model: which revisions of which
 * keys can be read after each entry, and which changes a member must store.
 */
#include <string.h>

#include "tests/sim/model/internal.h"

#define KIND(name) PAWL__COMMAND__V1__RETENTION_CHANGE__KIND__##name

const struct model_prefix *model_find_prefix(const struct model_retention *r,
                                             const char *prefix)
{
    for (size_t i = 0; i < r->n_prefixes; i++) {
        if (strcmp(r->prefixes[i].prefix, prefix) == 0) {
            return &r->prefixes[i];
        }
    }
    return nullptr;
}

/* ---- commands ------------------------------------------------------------ */

static enum status add_prefix(struct model_retention *r, const char *prefix)
{
    for (size_t i = 0; i < r->n_prefixes; i++) {
        const char *other = r->prefixes[i].prefix;

        if (model_begins_with(other, prefix) ||
            model_begins_with(prefix, other)) {
            return strcmp(other, prefix) == 0 ? ST_OK : ST_RETENTION_OVERLAP;
        }
    }
    ASSERT(r->n_prefixes < MODEL_PREFIXES_MAX);
    memcpy(r->prefixes[r->n_prefixes].prefix, prefix, MODEL_KEY_SIZE);
    r->prefixes[r->n_prefixes++].compacted = r->compacted;
    return ST_OK;
}

enum status model_change_retention(struct model *m,
                                   const Pawl__Command__V1__RetentionChange *rq)
{
    struct model_retention *r = &m->retention;
    char prefix[MODEL_KEY_SIZE];
    const struct model_prefix *found;
    struct model_prefix *p;

    model_take_text(prefix, rq->prefix);
    if (rq->kind == KIND(SET_LIMIT)) {
        r->limit_bytes = rq->limit_bytes;
        return ST_OK;
    }
    if (rq->kind == KIND(ADD)) {
        return add_prefix(r, prefix);
    }
    found = model_find_prefix(r, prefix);
    if (found == nullptr) {
        return ST_NOT_RETAINED;
    }
    p = &r->prefixes[found - r->prefixes];
    if (rq->kind == KIND(REMOVE)) {
        *p = r->prefixes[--r->n_prefixes];
    } else if (rq->revision > m->revision) {
        return ST_FUTURE_REVISION;
    } else {
        p->compacted = MAX(p->compacted, rq->revision);
    }
    return ST_OK;
}

/* ---- what can be read ---------------------------------------------------- */

const struct model_retention *model_retention_at(const struct model *m,
                                                 raft_index index)
{
    return &m->retentions[m->outcomes[MIN(index, m->index)].retention];
}

static bool contains(const char *prefix, const char *key, const char *end)
{
    char after[MODEL_KEY_SIZE];

    memcpy(after, prefix, sizeof after);
    after[strlen(after) - 1]++;
    return model_begins_with(key, prefix) && strcmp(end, after) <= 0;
}

int64_t model_compacted(const struct model_retention *r, const char *key,
                        const char *end)
{
    for (size_t i = 0; i < r->n_prefixes; i++) {
        if (contains(r->prefixes[i].prefix, key, end)) {
            return MIN(r->prefixes[i].compacted, r->compacted);
        }
    }
    return r->compacted;
}

/* Does a read at this revision show the change m->past[i]? */
static bool is_shown_at(const struct model *m, size_t i, int64_t revision)
{
    const struct model_pair *change = &m->past[i];

    for (i++; !change->deleted && i < m->n_past &&
              m->past[i].mod_revision <= revision;
         i++) {
        if (strcmp(m->past[i].key, change->key) == 0) {
            return false;
        }
    }
    return !change->deleted;
}

size_t model_count_stored(const struct model *m)
{
    size_t n = 0;

    for (size_t i = 0; i < m->n_past; i++) {
        int64_t compacted = model_compacted(&m->retention, m->past[i].key, "");

        n += m->past[i].mod_revision >= compacted ||
             is_shown_at(m, i, compacted);
    }
    return n;
}
