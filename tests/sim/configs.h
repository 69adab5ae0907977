/*
 * configs.h - the configurations of the cluster, computed a second time: from
 * the entries in the logs, without the core's own code (raft/config.c).
 *
 * Each configuration entry is recorded once, with the log that it ends. A log's
 * configuration is the newest one that it holds (4.1).
 */
#ifndef TESTS_SIM_CONFIGS_H
#define TESTS_SIM_CONFIGS_H

#include "tests/sim/check/history.h"

#define CONFIG_SERVERS_MAX 32

struct seen_config {
    raft_index index;
    struct history_entry entry;
    unsigned n;
    struct raft_server servers[CONFIG_SERVERS_MAX];
};

struct configs {
    struct seen_config *items; /* by rising index, which may repeat */
    size_t n, capacity;
};

void configs_release(struct configs *c);

/*
 * Record the configuration in e, the entry at h->last. Returns NULL if it may
 * follow the previous configuration of h, and otherwise a message that says why
 * not.
 */
const char *configs_record(struct configs *c, const struct history *h,
                           const struct raft_entry *e);
/*
 * The newest configuration of h up to this index, or NULL. The result is valid
 * until the next configs_record().
 */
const struct seen_config *configs_at(const struct configs *c,
                                     const struct history *h, raft_index upto);
/* Are the servers with these ids (bit n: id n) a majority, of each set of
 * voters if there are two (4.3)? */
bool seen_config_is_quorum(const struct seen_config *c, uint64_t ids);
bool seen_config_is_joint(const struct seen_config *c);
bool seen_config_names(const struct seen_config *c, raft_id id);
bool seen_config_votes(const struct seen_config *c, raft_id id);
/* Are the configurations equal? NULL stands for one without servers. */
bool seen_config_is(const struct seen_config *c,
                    const struct raft_configuration *r);

#endif
