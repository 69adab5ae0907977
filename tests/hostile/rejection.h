/*
 * rejection.h - the oracle "a rejected request has no effect", for every method
 * that a member serves.
 */
#ifndef TESTS_HOSTILE_REJECTION_H
#define TESTS_HOSTILE_REJECTION_H

#include "tests/hostile/flood.h"
#include "tests/hostile/member.h"

/* All pointers are borrowed. */
struct rejection_run {
    /* The only member; no other client sends requests to it. */
    struct pawld *member;
    const struct rpc_method *const *methods;
    size_t n_methods;
    const struct shape *shape; /* of its store */
    const char *user, *token;  /* NULL: authentication is off */
    uint64_t seed;
    /* Run the flood, close its connections, and wait until the member is idle.
     */
    void (*send)(const struct flood *f);
    void (*end_alarms)(void); /* clears alarms raised by requests */
    /* Report the failure together with the last flood. It does not return. */
    void (*fail)(const char *format, ...);
};

/* Returns how many rejections were checked. It also fails if it finds no
 * rejection for a method. */
size_t rejections_check(const struct rejection_run *run);

#endif
