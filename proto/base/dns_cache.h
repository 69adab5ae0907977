/*
 * dns_cache.h - the last known addresses of host names, for when DNS fails.
 *
 * A name is "host:port". Its addresses are numeric, in the order of the
 * resolver, separated by spaces: "10.0.0.7:2380 [fd00::7]:2380". Each rpc_loop
 * has one cache (rpc_loop_dns_cache()), which belongs to the loop's thread.
 */
#ifndef PAWL_DNS_CACHE_H
#define PAWL_DNS_CACHE_H

#include <stdint.h>

/*
 * The maximum number of names in the cache. Beyond it, the name set longest ago
 * is dropped.
 */
#define DNS_CACHE_MAX 64

struct dns_cache;

struct dns_cache *dns_cache_new(void); /* never NULL */
void dns_cache_free(struct dns_cache *c);

/*
 * Returns the addresses, valid until the next dns_cache_set(), or NULL if the
 * name has never resolved.
 */
const char *dns_cache_find(const struct dns_cache *c, const char *name);
/* Replaces the addresses of that name. Both strings are copied. */
void dns_cache_set(struct dns_cache *c, const char *name,
                   const char *addresses);
/*
 * Returns a counter that increases whenever an address changes, so the caller
 * knows when to save the cache.
 */
uint64_t dns_cache_version(const struct dns_cache *c);

/*
 * Serialize the cache, with one line for each name: "NAME ADDRESS...\n". The
 * caller frees the text with free().
 */
char *dns_cache_format(const struct dns_cache *c);
/*
 * Adds the names in a string from dns_cache_format(). Malformed lines are
 * skipped.
 */
void dns_cache_parse(struct dns_cache *c, const char *text);

#endif
