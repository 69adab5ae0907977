/*
 * modelread.c - reads in the model: what was live at a revision.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "tests/sim/model/internal.h"

const struct model_pair *model_at(const struct model *m, const char *key,
                                  int64_t revision)
{
    for (size_t i = m->n_past; i > 0; i--) {
        const struct model_pair *p = &m->past[i - 1];

        if (p->mod_revision <= revision && strcmp(p->key, key) == 0) {
            return p->deleted ? nullptr : p;
        }
    }
    return nullptr;
}

bool model_is_in(const char *key, const char *from, const char *end)
{
    return end[0] == '\0' ? strcmp(key, from) == 0
                          : strcmp(key, from) >= 0 && strcmp(key, end) < 0;
}

/*
 * Collect the pairs that were live at a revision. Keys are few, so a simple
 * scan is enough.
 */
static void collect(const struct model *m, const char *key, const char *end,
                    int64_t revision, struct model *then)
{
    for (size_t i = 0; i < m->n_past && m->past[i].mod_revision <= revision;
         i++) {
        struct model_pair *p;

        if (!model_is_in(m->past[i].key, key, end)) {
            continue;
        }
        p = model_find(then, m->past[i].key);
        if (p == nullptr) {
            p = model_insert(then, m->past[i].key);
        }
        *p = m->past[i];
    }
}

/* A transaction that has written shows its own changes, but not to a range at
 * the revision before it. */
static bool is_now(const struct model *m, int64_t revision)
{
    return revision > m->revision ||
           (revision == m->revision &&
            (m->n_past == 0 ||
             m->past[m->n_past - 1].mod_revision <= revision));
}

void model_view(const struct model *m, const char *key, const char *end,
                int64_t revision, struct model_view *v)
{
    struct model then = {};
    size_t n = 0, first = 0;

    *v = (struct model_view){};
    if (is_now(m, revision)) {
        while (first < m->n_pairs && strcmp(m->pairs[first].key, key) < 0) {
            first++;
        }
        v->pairs = m->pairs + first;
        while (first + v->n < m->n_pairs &&
               model_is_in(v->pairs[v->n].key, key, end)) {
            v->n++;
        }
        return;
    }
    collect(m, key, end, revision, &then);
    for (size_t i = 0; i < then.n_pairs; i++) {
        if (!then.pairs[i].deleted) {
            then.pairs[n++] = then.pairs[i];
        }
    }
    *v = (struct model_view){then.pairs, n, then.pairs};
}

void model_view_release(struct model_view *v)
{
    free(v->memory);
}

size_t model_range(const struct model *m, const char *prefix, int64_t revision,
                   uint64_t *hash)
{
    char end[MODEL_KEY_SIZE];
    struct model_view v;

    (void)snprintf(end, sizeof end, "%s", prefix);
    end[strlen(end) - 1]++;
    model_view(m, prefix, end, revision, &v);
    *hash = 0;
    for (size_t i = 0; i < v.n; i++) {
        const struct model_pair *p = &v.pairs[i];

        *hash =
            model_mix(*hash, model_text(p->key), p->value, p->create_revision,
                      p->mod_revision, p->version, p->lease);
    }
    model_view_release(&v);
    return v.n;
}

bool model_is_pair(const struct model_pair *p, const Mvccpb__KeyValue *kv)
{
    return kv->key.len == strlen(p->key) &&
           memcmp(kv->key.data, p->key, kv->key.len) == 0 &&
           kv->mod_revision == p->mod_revision &&
           (p->deleted ||
            (model_value(kv->value.data, kv->value.len) == p->value &&
             kv->create_revision == p->create_revision &&
             kv->version == p->version && kv->lease == p->lease));
}

bool model_oldest(const struct model *m, const char *name, int64_t revision,
                  struct model_pair *oldest)
{
    char from[2 * MODEL_KEY_SIZE], to[2 * MODEL_KEY_SIZE];
    struct model_view v;
    bool found;

    (void)snprintf(from, sizeof from, "%s/", name);
    (void)snprintf(to, sizeof to, "%s0", name); /* 0 comes after / */
    model_view(m, from, to, revision, &v);
    found = v.n > 0;
    for (size_t i = 0; i < v.n; i++) {
        if (i == 0 || v.pairs[i].create_revision < oldest->create_revision) {
            *oldest = v.pairs[i];
        }
    }
    model_view_release(&v);
    return found;
}
