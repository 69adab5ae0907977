/*
 * lookup.h - resolves a host name without blocking the event loop.
 *
 * Each lookup has a thread that calls the system's resolver, so nsswitch.conf,
 * hosts and resolv.conf apply. After lookup_cancel() the thread ends
 * automatically. These functions belong to the thread of the event base.
 */
#ifndef PAWL_LOOKUP_H
#define PAWL_LOOKUP_H

#include <event2/event.h>
#include <netdb.h>

struct lookup;

/*
 * The callback at the end of a lookup. error is 0 or an errno. The callee frees
 * result with net_free(). The lookup is freed before done is called.
 */
typedef void lookup_done(void *context, int error, struct addrinfo *result);

/*
 * Start to resolve address, "host:port", which is copied. done is called after
 * this function has returned. Returns NULL if no thread could be created.
 */
struct lookup *lookup_start(struct event_base *base, const char *address,
                            lookup_done *done, void *context);
/* Free l; its done callback will not be called. */
void lookup_cancel(struct lookup *l);

#endif
