/*
 * publish.h - proposes this member's name, client URLs and member key, until
 * the replicated list of members has them. Main thread.
 */
#ifndef PAWL_API_PUBLISH_H
#define PAWL_API_PUBLISH_H

#include "server/node/proposal.h"
#include "server/request/service.h"

/* Initially all zero. Only publish.c uses the fields. */
struct publisher {
    struct node_proposal proposal; /* must be first, for casts */
    struct arena arena;
    bool is_proposed; /* the two fields above are in use */
};

void publisher_tick(struct publisher *pub, const struct service *s);
void publisher_stop(struct publisher *pub, const struct service *s);

#endif
