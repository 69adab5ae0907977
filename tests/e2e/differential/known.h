/*
 * known.h - are two responses equal? The table in known.c lists where pawl
 * differs from etcd, or one etcd from another, and why.
 */
#ifndef E2E_KNOWN_H
#define E2E_KNOWN_H

#include "tests/e2e/differential/pair.h"

/* Differences that are not seen in a pair of responses: such requests are not
 * sent, or their effect is not compared. */
enum known {
    KNOWN_RESPONSE, /* all others */
    KNOWN_LIMIT,    /* never reached by the random requests */
    KNOWN_PUT_AFTER_DELETE,
    KNOWN_SORT_OPTION,
    KNOWN_NEGATIVE_START,
    KNOWN_COMPACTED_DELETE,
    KNOWN_PROGRESS,
};
bool is_known(enum known id, int etcd_version);

/*
 * Compare both responses. Ids, times and the order of unordered lists do not
 * count, and are removed from the responses.
 */
bool exchange_is_same(struct exchange *x, int etcd_version);

bool messages_are_equal(const ProtobufCMessage *a, const ProtobufCMessage *b);

#endif
