/*
 * fuzz_peer.c - what another member sends: messages
 * of the core, configurations with their members, headers of snapshots. An
 * accepted message must be the same after encoding and decoding. The first byte
 * chooses the kind.
 */
#include <stdlib.h>
#include <string.h>

#include "raft/base.h"
#include "server/snapshot/file.h"
#include "server/state/members.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* A message has only one encoding. */
static void try_message(const uint8_t *data, size_t size)
{
    struct raft_message m;
    uint8_t *again;

    if (!raft_message_decode(&m, data, size)) {
        return;
    }
    ASSERT(raft_message_size(&m) == size);
    again = raft_mem_alloc(size, 1);
    raft_message_encode(&m, again);
    ASSERT(memcmp(again, data, size) == 0);
    raft_mem_free(again);
    raft_message_release(&m);
}

static void try_members(struct arena *a, const struct raft_configuration *c)
{
    struct members ms = {};
    Pawl__Command__V1__MemberList *list = members_decode(c, a);

    if (list != nullptr) {
        members_update(&ms, c, list);
        members_release(&ms);
    }
}

static void try_configuration(struct arena *a, const uint8_t *data, size_t size)
{
    struct raft_configuration c, again;
    uint8_t *encoded;
    size_t n;

    if (!raft_configuration_decode(&c, data, size)) {
        return;
    }
    encoded = raft_configuration_encode(&c, &n);
    ASSERT(raft_configuration_decode(&again, encoded, n));
    ASSERT(again.n_servers == c.n_servers && again.extra_size == c.extra_size);
    try_members(a, &c);
    raft_mem_free(encoded);
    raft_configuration_release(&again);
    raft_configuration_release(&c);
}

static void try_snapshot_header(struct arena *a, const uint8_t *data,
                                size_t size)
{
    Pawl__Peer__V1__SnapshotHeader *m =
        pawl__peer__v1__snapshot_header__unpack(&a->allocator, size, data);
    Pawl__Peer__V1__SnapshotHeader out = PAWL__PEER__V1__SNAPSHOT_HEADER__INIT;
    struct snapshot_header h, again;

    if (m == nullptr || !snapshot_header_decode(m, &h)) {
        return;
    }
    snapshot_header_encode(&h, &out);
    ASSERT(snapshot_header_decode(&out, &again));
    ASSERT(snapshot_header_equal(&h, &again));
    snapshot_header_release(&again);
    snapshot_header_release(&h);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct arena a;

    if (size == 0) {
        return 0;
    }
    arena_init(&a);
    switch (data[0] % 3) {
    case 0:
        try_message(data + 1, size - 1);
        break;
    case 1:
        try_configuration(&a, data + 1, size - 1);
        break;
    default:
        try_snapshot_header(&a, data + 1, size - 1);
        break;
    }
    arena_release(&a);
    return 0;
}
