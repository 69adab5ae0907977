/*
 * state_machine.h - a state machine for tests: an applier that gets commands as
 * log entries.
 *
 */
#ifndef PAWL_TESTS_SERVER_STATE_MACHINE_H
#define PAWL_TESTS_SERVER_STATE_MACHINE_H

#include "server/kv/cache.h"
#include "server/state/applier.h"

/* Reads old values; false: not found. */
typedef bool state_machine_fetch(void *context, int64_t mod_revision,
                                 int64_t sub, struct arena *arena,
                                 Mvccpb__KeyValue *kv);

struct state_machine {
    struct applier *applier;
    state_machine_fetch *fetch; /* NULL: there are no old values */
    void *fetch_context;
    struct arena arena; /* lives as long as the machine */
    raft_term term;
    struct applied out; /* result of the last entry */
    size_t work_max;    /* of a step; SIZE_MAX unless the test lowers it */
    void (*between_steps)(void); /* of one entry; or NULL */
    /* The fencing token of all further commands. */
    const char *fence_key; /* NULL: none */
    int64_t fence_token;
};

void state_machine_init(struct state_machine *m, state_machine_fetch *fetch,
                        void *context);
void state_machine_release(struct state_machine *m);
struct kv *state_machine_kv(struct state_machine *m);
struct leases *state_machine_leases(struct state_machine *m);

/* One fetch of the cold values that the next entry waits for. */
void state_machine_supply(struct state_machine *m);
/* Apply one entry of any type. */
enum status state_machine_entry(struct state_machine *m,
                                enum raft_entry_type type, const void *data,
                                size_t size);
enum status state_machine_command(struct state_machine *m,
                                  Pawl__Command__V1__Command *c);

/* Commands. Keys and values are strings here; NULL is empty. */
enum status state_machine_put(struct state_machine *m, const char *key,
                              const char *value, int64_t lease);
enum status state_machine_delete(struct state_machine *m, const char *key,
                                 const char *range_end);
enum status state_machine_grant(struct state_machine *m, int64_t id,
                                int64_t ttl);
enum status state_machine_revoke(struct state_machine *m, int64_t id,
                                 uint64_t expiry_term);
/* A lease checkpoint of one lease; id 0: of the lease time alone. */
enum status state_machine_checkpoint(struct state_machine *m, uint64_t time_ms,
                                     int64_t id, uint64_t remaining_ms);
enum status state_machine_acquire(struct state_machine *m, const char *name,
                                  int64_t lease, int64_t ttl, bool try);
enum status state_machine_release_lock(struct state_machine *m, const char *key,
                                       int64_t token, bool only_if_waiting,
                                       bool revoke_lease);
/* lock NULL: remove the guard. */
enum status state_machine_guard(struct state_machine *m, const char *prefix,
                                const char *lock);
enum status state_machine_compact(struct state_machine *m, int64_t revision);
enum status state_machine_publish(struct state_machine *m, uint64_t id,
                                  const char *name, const char *url);
/* A change of users and roles, as the user root if authentication is on. */
enum status state_machine_auth(struct state_machine *m,
                               Pawl__Command__V1__AuthChange *change);
/* A user with a role of the same name, which may read and write one key.
 * AUTH_ROOT: with the role root. */
void state_machine_add_user(struct state_machine *m, const char *name,
                            const char *key);
void state_machine_delete_user(struct state_machine *m, const char *name);
void state_machine_enable_auth(struct state_machine *m); /* after the root */
/* A configuration entry with voters 1 .. n and their addresses. */
void state_machine_configure(struct state_machine *m, size_t n);

/* All steps of a read at once; *rs is in the arena. ST_COMPACTED: an old value
 * was not found. */
enum status scan_all(const struct kv *kv, const Etcdserverpb__RangeRequest *rq,
                     state_machine_fetch *fetch, void *context,
                     struct arena *arena, Etcdserverpb__RangeResponse *rs);
/* The same for what an operation of a transaction reads. */
enum status scan_within(const struct kv *kv, const struct kv_read *read,
                        state_machine_fetch *fetch, void *context,
                        struct arena *arena, Etcdserverpb__RangeResponse *rs);
/* A state_machine_fetch of a struct statedb. */
bool state_machine_fetch_statedb(void *statedb, int64_t mod_revision,
                                 int64_t sub, struct arena *arena,
                                 Mvccpb__KeyValue *kv);

/* Reading the state. */
/* A read at any revision. ST_COMPACTED: an old value was not found. */
enum status state_machine_range(struct state_machine *m,
                                const Etcdserverpb__RangeRequest *rq,
                                Etcdserverpb__RangeResponse *rs);
int64_t state_machine_revision(struct state_machine *m);
/* The pair's create_revision, mod_revision, …; all 0 if there is none. */
struct kv_change state_machine_get(struct state_machine *m, const char *key);
struct slice text_slice(const char *text);
bool slice_is(struct slice s, const char *text);

#endif
