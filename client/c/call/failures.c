/*
 * failures.c - the last failure of each endpoint during one call, for the error
 * message.
 */
#include "client/c/call/retry.h"

#include <stdlib.h>

#include "proto/base/text.h"

/* The error message lists the failures with the highest rank first. */
enum rank { CONNECTION, TIMED_OUT, ANSWER, RANKS };

static enum rank rank_of(const struct failure *f)
{
    if (f->error != ST_OK) {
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
    one->timed_out = o->code == GRPC_DEADLINE_EXCEEDED;
    if (!one->timed_out) { /* a timeout does not hide an earlier error */
        one->error = outcome_error(o);
        free(one->text);
        one->text = mem_strdup(o->text != nullptr && o->text[0] != '\0'
                                   ? o->text
                                   : grpc_code_name((int)o->code));
    }
}

char *failures_text(const struct failures *f, const struct endpoints *e)
{
    struct buffer text = {};

    for (int rank = RANKS - 1; rank >= 0; rank--) {
        for (size_t i = 0; i < f->n; i++) {
            size_t endpoint = (f->last + f->n - i) % f->n; /* latest first */
            const struct failure *one = &f->list[endpoint];

            if ((one->timed_out || one->text != nullptr) &&
                (int)rank_of(one) == rank) {
                text_printf(&text, "%s%s: %s%s%s", text.size > 0 ? "; " : "",
                            e->addresses[endpoint],
                            one->timed_out ? "timed out waiting for a response"
                                           : "",
                            one->timed_out && one->text != nullptr
                                ? ", previous attempt: "
                                : "",
                            one->text != nullptr ? one->text : "");
            }
        }
    }
    buffer_append(&text, "", 1);
    return (char *)text.data;
}

unsigned failures_symptoms(const struct failures *f)
{
    unsigned set = 0;

    for (size_t i = 0; i < f->n; i++) {
        set |= symptoms_of(f->list[i].error, f->list[i].text);
    }
    return set;
}
