/*
 * choose.h - random requests, most of them valid, on few keys and leases.
 */
#ifndef E2E_CHOOSE_H
#define E2E_CHOOSE_H

#include "proto/base/arena.h"
#include "tests/e2e/clients/client.h"
#include "tests/e2e/lib/program.h"

struct choice {
    struct random random;
    struct arena arena; /* of the chosen requests */
    int64_t first,
        now; /* revisions: of the start of the sequence; the newest */
    int64_t compacted;
    bool has_large_values;
    int etcd_version;    /* as in pair.h */
    bool deletes_to_end; /* this request can: see KNOWN_PUT_AFTER_DELETE */
    /* Bit r % 64: revision r may have such a delete. No compaction is there. */
    uint64_t endless_deletes;
};

size_t choose_below(struct choice *c, size_t n);
bool choose_one_in(struct choice *c, size_t n);

/* A call with a random request. */
struct chosen {
    const char *path;
    const ProtobufCMessage *request;
    const ProtobufCMessageDescriptor *response;
};
struct chosen choose_call(struct choice *c);

Etcdserverpb__WatchCreateRequest *choose_watch(struct choice *c);

#endif
