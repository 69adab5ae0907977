/*
 * network.h - a network with partitions: each member in its own network
 * namespace, all of them and the test on one bridge.
 *
 *     test  10.77.0.254 --- bridge --+-- 10.77.0.1   member 0
 *                                    +-- 10.77.0.2   member 1 ...
 *
 * A partition drops packets silently, as a switch would: no side gets an error,
 * and connections stay open. The namespaces are anonymous, and disappear when
 * their processes exit. Needs root, and `ip` from iproute2.
 */
#ifndef E2E_NETWORK_H
#define E2E_NETWORK_H

#include <stddef.h>

struct network;

/*
 * Create the network. The calling process enters it permanently, so each test
 * creates its own.
 */
struct network *network_new(size_t n);
void network_free(struct network *net);

const char *network_host(const struct network *net, size_t i);
/*
 * Enter the namespace of member i. Call it in the child that becomes this
 * member.
 */
void network_enter(const struct network *net, size_t i);

/* Drop the packets from one member to another, or deliver them again. */
void network_cut(struct network *net, size_t from, size_t to, bool cut);
void network_cut_both(struct network *net, size_t a, size_t b, bool cut);
/*
 * Cut or restore all links of member i, in both directions. The test still
 * reaches it.
 */
void network_cut_from_all(struct network *net, size_t i, bool cut);
void network_heal(struct network *net);
/* Limit the total rate at which each member sends. */
void network_limit(struct network *net, unsigned mbit);
bool network_is_cut(const struct network *net, size_t from, size_t to);

#endif
