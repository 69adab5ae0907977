/*
 * failures.c - the last failure of each endpoint during one call, for the error
 * text. Pure.
 */
#include "client/internal.h"

#include <stdlib.h>
#include <string.h>

/* The text begins with the highest rank. */
enum rank { CONNECTION, TIMED_OUT, ANSWER, RANKS };

static bool is_timeout(const struct outcome *o)
{
    return o->code == GRPC_DEADLINE_EXCEEDED;
}

/* The error came from a server, not from our own connection. */
static bool is_answer(const char *text)
{
    return strncmp(text, "etcdserver: ", 12) == 0 ||
           strncmp(text, "pawl: ", 6) == 0;
}

static enum rank rank_of(const struct failure *f)
{
    if (f->text != NULL && is_answer(f->text)) {
        return ANSWER;
    }
    return f->timed_out ? TIMED_OUT : CONNECTION;
}

void failures_init(struct failures *f, size_t n_endpoints)
{
    *f = (struct failures){
        .list = mem_alloc(n_endpoints, sizeof(*f->list)),
        .n = n_endpoints,
    };
}

void failures_release(struct failures *f)
{
    for (size_t i = 0; i < f->n; i++) {
        free(f->list[i].text);
    }
    free(f->list);
}

void failures_add(struct failures *f, size_t endpoint, const struct outcome *o)
{
    struct failure *one = &f->list[endpoint];

    f->last = endpoint;
    one->timed_out = is_timeout(o);
    if (!one->timed_out) { /* else the text of an earlier attempt stays */
        free(one->text);
        one->text = mem_strdup(o->text != NULL && o->text[0] != '\0'
                                   ? o->text
                                   : grpc_code_name((int)o->code));
    }
}

static char *append(char *text, const char *address, const struct failure *f)
{
    char *longer = mem_printf(
        "%s%s%s: %s%s%s", text, text[0] != '\0' ? "; " : "", address,
        f->timed_out ? "no response in time" : "",
        f->timed_out && f->text != NULL ? ", previous attempt: " : "",
        f->text != NULL ? f->text : "");

    free(text);
    return longer;
}

char *failures_text(const struct failures *f, const struct endpoints *e)
{
    char *text = mem_strdup("");

    for (int rank = RANKS - 1; rank >= 0; rank--) {
        for (size_t i = 0; i < f->n; i++) {
            size_t endpoint = (f->last + f->n - i) % f->n; /* latest first */
            const struct failure *one = &f->list[endpoint];

            if ((one->timed_out || one->text != NULL) &&
                (int)rank_of(one) == rank) {
                text = append(text, e->addresses[endpoint], one);
            }
        }
    }
    return text;
}
