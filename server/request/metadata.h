/*
 * metadata.h - the gRPC metadata that any request may have, parsed into one
 * struct. caller_of() parses it once for each call. docs/reference/metadata.md
 * describes it for clients. Main thread.
 */
#ifndef PAWL_REQUEST_METADATA_H
#define PAWL_REQUEST_METADATA_H

#include "server/request/service.h"

/*
 * A has_ flag is true if the request has the metadata or a part of it, even if
 * that is malformed. The error is reported later, by the step that needs the
 * value. The pointers are valid as long as the call.
 */
struct call_metadata {
    bool is_for_other_cluster; /* pawl-cluster-id names another cluster */
    bool requires_leader;      /* hasleader: fail if there is no leader */
    bool has_token, has_fence, has_sequence, has_min_revision;
    /* The metadata "token" or "authorization", without "Bearer ". */
    struct slice token;
    int64_t min_revision; /* pawl-min-revision; negative if malformed */
    /* pawl-fence-key-bin and pawl-fence-token; NULL if absent or malformed. */
    Pawl__Command__V1__Fence *fence;
    /* pawl-session and pawl-sequence, which make a write exactly-once; NULL if
     * absent or malformed. admit.c sets the request_hash. */
    Pawl__Command__V1__Sequence *sequence;
};

/* m must be all zero. */
void metadata_parse(struct call_metadata *m, struct rpc_call *c);
/*
 * Returns the value of pawl-session for a lease that was granted, in the call's
 * arena. It has two hexadecimal numbers with a dot between them: the lease id,
 * and the log index of the grant XOR the cluster id.
 *
 * A recovery rolls the log back, so the new cluster may grant the same lease id
 * at the same index again. But it has a new random cluster id, so a session of
 * the old cluster names an index that does not exist.
 */
char *metadata_session_text(struct rpc_call *c,
                            const struct apply_result *grant);
/* Returns pawl-progress-ms, the interval of a stream's heartbeats; or 0 if it
 * is absent or malformed. */
uint64_t metadata_progress_ms(const struct rpc_call *c);
/* Does the request have "pawl-exact-ttl: true"? */
bool metadata_wants_exact_ttl(const struct rpc_call *c);
/* Does the request have "pawl-single-use: true"? */
bool metadata_is_single_use(const struct rpc_call *c);

#endif
