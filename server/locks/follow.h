/*
 * follow.h - the streams of pawl.v1.Lock/Follow. Each reports the grants and
 * ends of the lock entries whose leases are in one block of ids.
 * docs/lock-protocol.md states what a client may rely on. Main thread.
 */
#ifndef PAWL_LOCKS_FOLLOW_H
#define PAWL_LOCKS_FOLLOW_H

#include "server/request/method.h"

/* A lease id, shifted right by this number of bits, is its block. */
#define FOLLOW_BLOCK_SHIFT 24

/* The state of follow_service. */
struct follow_streams;

extern const struct method_table follow_service;

struct follow_streams *follow_streams_new(struct service *s);
void follow_streams_free(struct follow_streams *fs);  /* ends all streams */
bool follow_streams_round(struct follow_streams *fs); /* see api_round() */
void follow_streams_tick(struct follow_streams *fs);
/* Is any stream open? All of them need a current member. */
bool follow_streams_need_current(const struct follow_streams *fs);
void follow_streams_fail_all(struct follow_streams *fs, enum status st);

#endif
