/*
 * addresses.h - DATA-DIR/addresses: the addresses to which the members' host
 * names last resolved (proto/base/dns_cache.h), so that a member can start
 * while DNS is down.
 *
 * A text file with one line per name: "n2.example:2380 10.0.0.2:2380". A wrong
 * address does no harm: each connection begins with a Hello that names the
 * member. Main thread.
 */
#ifndef PAWL_ADDRESSFILE_H
#define PAWL_ADDRESSFILE_H

#include "proto/base/dns_cache.h"
#include "server/statedb/thread.h"

struct addressfile;

/* Read the file, if it exists, into names, which is borrowed. member_dir is
 * copied. */
struct addressfile *addressfile_new(const char *member_dir,
                                    struct dns_cache *names);
/* Call this after the state thread has ended. NULL is fine. */
void addressfile_free(struct addressfile *f);

/* Call this on each tick. If names has changed, the state thread writes the
 * file. */
void addressfile_update(struct addressfile *f, struct statethread *t);

#endif
