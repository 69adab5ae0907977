/*
 * wire.h - converts Raft messages to and from protobuf (peer.proto). It has no
 * state and does no I/O.
 */
#ifndef PAWL_WIRE_H
#define PAWL_WIRE_H

#include "peer.pb-c.h"
#include "proto/base/arena.h"
#include "raft/raft.h"

/* Encode m. The result is from the arena, except for the data of the entries,
 * which is borrowed from m. */
Pawl__Peer__V1__Message *wire_encode(const struct raft_message *m,
                                     struct arena *arena);
/* Decode p. The result is from the arena, except for the data of the entries,
 * which is borrowed from p. Returns false if a type is unknown. The core checks
 * all other fields. */
bool wire_decode(const Pawl__Peer__V1__Message *p, struct arena *arena,
                 struct raft_message *m);
/* The result borrows its data from e, and has no checksum. */
struct raft_entry wire_decode_entry(const Pawl__Peer__V1__Entry *e);

#endif
