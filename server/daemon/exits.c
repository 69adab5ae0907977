/*
 * exits.c - tells the operator why a member stops or does not start, and
 * chooses the exit status.
 */
#include "server/daemon/pawld.h"

#include <inttypes.h>
#include <stdlib.h>
#include <unistd.h>

#include "server/base/logger.h"
#include "server/base/version.h"
#include "server/node/level.h"

void exit_removed(void)
{
    log_line(LOG_ERROR,
             "this member was removed from its cluster; to rejoin, add a new "
             "member with 'pawlctl member add' and start it with a new "
             "--data-dir and --initial-cluster-state existing. If the cluster "
             "is lost, restore this member's state.db with --restore-from "
             "into a new --data-dir");
    exit(EXIT_REMOVED);
}

static void log_split_brain(const char *member_dir)
{
    log_line(
        LOG_ERROR,
        "this member has stopped to prevent a split brain: its data conflicts "
        "with that of other members. Keep %s, which may contain the only copy "
        "of some writes. To join the others, start with a new --data-dir, "
        "--initial-cluster-state existing, and those members and the local "
        "member in --initial-cluster. To continue with this data instead, stop "
        "the other members, run 'rm %s/rejected', and start once with "
        "--force-new-cluster if that leaves no quorum or a disk was rolled "
        "back. See docs/recover/split-brain.md",
        member_dir, member_dir);
}

void exit_unstarted(struct pawld *p, enum start_status status)
{
    /*
     * First stop the thread that serves clients during startup
     * (startupserver.h), because exit() frees data that this thread uses.
     */
    startup_server_free(p->startup_server);
    if (status == START_REMOVED) {
        exit_removed();
    }
    if (status == START_REJECTED) {
        log_split_brain(p->options.member_dir);
        exit(EXIT_OTHER_DATA);
    }
    if (status == START_NOT_FORCED) {
        /* A service manager must not retry until that server is unreachable. */
        log_line(LOG_ERROR, "%s", start_error(p->start));
        exit(EXIT_OTHER_DATA);
    }
    if (status == START_FAILED) {
        log_die("%s", start_error(p->start));
    }
    ASSERT(status == START_BINARY_TOO_OLD || status == START_BEYOND_REPAIR);
    log_line(LOG_ERROR, "%s", start_error(p->start));
    exit(status == START_BINARY_TOO_OLD ? EXIT_TOO_OLD : EXIT_BEYOND_REPAIR);
}

void exit_on_diverged(void *context, raft_index index)
{
    (void)context;
    log_line(
        LOG_ERROR,
        "this member's state has diverged from the majority at entry %" PRIu64
        "; exiting; state.db will be quarantined and rebuilt at the next start",
        index);
    logger_flush();
    _exit(EXIT_DIVERGED);
}

void exit_on_state_corrupt(void *context, const char *why)
{
    (void)context;
    log_die("state.db is corrupt: %s; exiting. On restart, pawld will repair "
            "the file or log recovery instructions",
            why);
}

int exit_report_rejection(const struct pawld *p, enum peers_rejection why)
{
    switch (why) {
    case PEERS_REMOVED:
        return EXIT_REMOVED; /* main() logs the removal, as the last line. */
    case PEERS_TOO_SMALL:
        return EXIT_TOO_SMALL; /* capacity.c has logged the reason */
    case PEERS_TOO_OLD:
        log_line(LOG_ERROR,
                 "the cluster uses feature level %u, but pawld %s supports "
                 "only level %u; exiting. The data is intact; restart this "
                 "member with the same version as the other members",
                 node_levels(p->daemon->node).cluster, PAWL_VERSION,
                 node_levels(p->daemon->node).supported);
        return EXIT_TOO_OLD;
    case PEERS_LOST_DATA:
        log_line(LOG_ERROR,
                 "this member previously used a different data directory: its "
                 "votes and acknowledged entries are missing from %s. Put the "
                 "previous directory back. Alternatively, if the other members "
                 "have a quorum, keep this directory and start with a new "
                 "--data-dir, --initial-cluster-state existing, and all "
                 "members in --initial-cluster; the member then rejoins as a "
                 "learner with a new ID",
                 p->options.data_dir);
        break;
    case PEERS_SPLIT_BRAIN:
        log_split_brain(p->options.member_dir);
        break;
    case PEERS_DUPLICATE_MEMBER:
        log_line(LOG_ERROR,
                 "another process is running with the same member ID (%" PRIx64
                 "), so one of the two data directories is a copy; exiting. If "
                 "%s is the copy, never use it again; otherwise, stop the "
                 "other process before restarting this member",
                 p->options.member_id, p->options.data_dir);
        break;
    }
    return EXIT_OTHER_DATA;
}
