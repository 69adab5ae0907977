/*
 * append.h - the only path by which a command gets into the leader's log. Main
 * thread.
 */
#ifndef PAWL_NODE_APPEND_H
#define PAWL_NODE_APPEND_H

#include "server/node/base.h"

/*
 * An entry is longer than its command by at most this size: the wall-clock time
 * and the uptime, which the leader adds.
 */
#define NODE_TIMES_BYTES_MAX 14

struct node_appender *node_appender_new(void);
void node_appender_free(struct node_appender *a);

/*
 * Append the encoded command of a proposal. After any status except ST_OK,
 * nothing was appended:
 *
 * NODE_TRY_LATER        this member does not lead, or transfers its leadership
 * ST_NO_SPACE           see node_rejects_for_space()
 * ST_TOO_MANY_REQUESTS  too many entries are not committed, applied or synced
 * ST_REQUEST_TOO_LARGE  the entry would exceed RAFT_ENTRY_BYTES_MAX
 */
enum status node_append(struct node *n, const uint8_t *command, size_t size);
/*
 * Append a command that the leader itself originates, for which no request
 * waits. Sets by_member and level of cmd. Returns the index, or 0 if nothing
 * was appended.
 */
raft_index node_append_own(struct node *n, Pawl__Command__V1__Command *cmd);
/* Returns true if by_member is set in this encoded command. No client waits for
 * such a command. */
bool node_command_is_by_member(const uint8_t *command, size_t size);

/* Check whether the unapplied or unsynced entries have reached
 * config.unapplied_bytes_max. If so, returns true, and all commands are
 * rejected until the next call. */
bool node_limit_appends(struct node *n);
/*
 * Returns the time for which this member has led, but which no entry of its log
 * records yet. The first call in a term starts the count.
 */
uint64_t node_unrecorded_uptime_ms(struct node *n);
/*
 * Returns the applied uptime plus the time since it last changed, because an
 * idle cluster records none. Each tick must call this, to detect the changes.
 */
int64_t node_estimate_uptime_s(struct node *n);

#endif
