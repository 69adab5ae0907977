/*
 * population.h - the data of a store other than its keys and leases, which a
 * shape describes (request.h). The commands are proposed directly, which saves
 * a password hash for each login and each writer.
 */
#ifndef TESTS_HOSTILE_POPULATION_H
#define TESTS_HOSTILE_POPULATION_H

#include "server/node/node.h"

/*
 * The first users and roles are named "0" and "1", like the strings of random
 * requests; the others have long names. User 0 has all roles, and all users
 * have role 1.
 */
struct population {
    const char *name;
    size_t n_users, n_roles;
    size_t n_permissions; /* of role 0 */
    size_t n_logins, n_guards;
    size_t n_revisions; /* each has another writer than the one before it */
};

/* Add the data. Authentication must still be disabled. step() must run one
 * iteration of each member. */
void population_add(const struct population *p, struct node *node,
                    bool (*step)(void));

#endif
