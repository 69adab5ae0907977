/*
 * listener.h - passes the changes of a boolean state to a callback of the
 * application. The listeners of a handle share one thread, so a slow one does
 * not delay renewals. All functions are thread-safe.
 */
#ifndef PAWL_CLIENT_CALL_LISTENER_H
#define PAWL_CLIENT_CALL_LISTENER_H

#include "client/c/call/thread.h"
#include "client/c/pawl.h"

/* A zeroed listener has the state true, and no callback. */
struct listener {
    pawl_listener *function;
    void *context;
    /*
     * The current state, negated so that a zeroed listener has the state true.
     */
    bool is_false;
};

struct listeners *listeners_new(void);
void listeners_free(struct listeners *all);
/*
 * Replaces the callback; NULL: none. Waits until the old callback has returned,
 * unless that callback is the caller. Returns false if the thread cannot be
 * started.
 */
bool listener_attach(struct listeners *all, struct listener *l,
                     pawl_listener *function, void *context);
void listener_set(struct listeners *all, struct listener *l, bool state);
/* Sets the state to false, and reports that even if it was false. */
void listener_fail(struct listeners *all, struct listener *l);

#endif
