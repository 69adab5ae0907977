/*
 * parts.h - the parts of this member that only monitoring and maintenance use.
 * Other requests do not depend on them. Main thread.
 */
#ifndef PAWL_MONITOR_PARTS_H
#define PAWL_MONITOR_PARTS_H

/*
 * How the ports are protected. StatsResponse in pawl.proto explains the flags.
 */
struct service_ports {
    struct tls *client_tls; /* borrowed; NULL without TLS */
    bool admits_any_client, has_clear_text, admits_any_peer;
};

/* All pointers are borrowed. */
struct member_parts {
    struct statethread *statethread;
    const struct logthread *logthread; /* NULL only in tests */
    const struct space *space;         /* the free bytes on disk */
    struct quorum *quorum;             /* if NULL, errors have no details */
    struct peers *peers;               /* NULL only in tests */
    struct snapshots *snapshots;       /* if NULL, backups are rejected */
    struct service_ports ports;
    /*
     * These strings are described in StatsResponse. They change in place, and
     * may be NULL.
     */
    const char *foreign_server, *foreign_peer;
    bool bootstraps_alone; /* as in StatsResponse */
};

#endif
