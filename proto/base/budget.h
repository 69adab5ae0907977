/*
 * budget.h - hierarchical accounting of the memory that a server holds for its
 * clients, and each client's fair share of it.
 *
 *     server --- [user] --- address of a client --- connection
 *
 * Each node of this tree is a struct budget, and is called a level. It is
 * charged for its own memory and that of all levels below it. There is one
 * rule: a client may hold at most as much as remains free for others. So one
 * address gets at most half of the memory, and the next one at most half of the
 * rest. No separate limit is needed for each kind of resource: connections,
 * streams, watches, requests and responses are all memory.
 *
 * The same rule divides the share of an address among its connections, which
 * may belong to many clients behind a proxy. BUDGET_OWN_BYTES are always
 * allowed on each connection: a keepalive, a lock or a small read is served
 * however much other connections hold. If that makes the total exceed the
 * limit, the server closes the largest connections (proto/rpc/admission.c).
 *
 * Some allocations outlive the connection that made them: a write that is in
 * the log when its client disconnects, for example. So a level exists while it
 * is open or is charged for anything, and a client that reconnects finds its
 * level by name.
 *
 * Memory is charged where it is allocated: a buffer (base.h) or an arena
 * (arena.h) that has a level charges each block to it. See also shared.h.
 *
 * The unit need not be bytes: leases are divided by the same rule. Not
 * thread-safe.
 */
#ifndef PAWL_BUDGET_H
#define PAWL_BUDGET_H

#include <stddef.h>

#define BUDGET_OWN_BYTES ((size_t)64 << 10)

struct budget_name;

/*
 * A level comes from budget_open(). It may also be embedded in its owner's
 * struct, zeroed except for parent or max.
 */
struct budget {
    struct budget *parent; /* borrowed; NULL: this is the root */
    size_t used;           /* bytes in use, including the levels below */
    size_t peak; /* the highest value of used; the owner may lower it */
    size_t max;  /* the limit; only the root has one */
    /* The part of used that does not count against BUDGET_OWN_BYTES. */
    size_t overhead;
    /* Private: */
    struct budget_name *parts; /* its child levels that have names */
    /* This level's item in parent->parts; NULL: it has no name. */
    struct budget_name *name;
    bool is_allocated; /* budget_open() has allocated this struct */
    /*
     * Reference count of a level from budget_open(). The level is freed once
     * this is 0 and it is no longer in use.
     */
    size_t n_open;
};

/*
 * Open the level of that name below parent, and create it if needed. name is
 * copied. If name is NULL, the level is always new, and its parent must stay
 * open as long as it does. If parent is NULL, the level is a new root, which
 * has no limit until max is set.
 */
struct budget *budget_open(struct budget *parent, const char *name);
/* Open a client's level. peer is "10.0.0.7:51234"; user may be NULL. */
struct budget *budget_open_client(struct budget *whole, const char *user,
                                  const char *peer);
/*
 * Close the level. b stays valid for each caller that has charged bytes to it,
 * until those bytes are subtracted.
 */
void budget_close(struct budget *b);

/*
 * Add or subtract bytes at this level and all above it. Adding never fails, so
 * ask budget_allows() first. These four functions accept the level NULL, which
 * ignores all charges.
 */
void budget_add(struct budget *b, size_t bytes);
void budget_subtract(struct budget *b, size_t bytes);
/* Change the amount that is charged for an object from *charged to bytes. */
void budget_set_charge(struct budget *b, size_t *charged, size_t bytes);
void budget_transfer(struct budget *from, struct budget *to, size_t bytes);
/* Move the unnamed level b, with all that it holds, below another parent. */
void budget_move(struct budget *b, struct budget *parent);

/* Returns how many more bytes this level may hold. */
size_t budget_available(const struct budget *b);
/*
 * Returns the maximum share: how much this level could hold if no other level
 * held anything.
 */
size_t budget_share_max(const struct budget *b);
/* Returns true if b, the level of a connection, has space for `more` bytes. */
bool budget_allows(const struct budget *b, size_t more);

#endif
