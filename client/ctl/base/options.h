/*
 * options.h - pawlctl's flags, and the parsers for flag and argument values.
 * Nothing here prints an error.
 */
#ifndef PAWL_CTL_OPTIONS_H
#define PAWL_CTL_OPTIONS_H

#include <stdio.h>

#include "client/c/pawl.h"

#define CTL_COMMAND_TIMEOUT_MS 5000 /* the default of --command-timeout */
#define CTL_DIAL_TIMEOUT_MS 2000    /* the default of --dial-timeout */

enum ctl_format { CTL_SIMPLE, CTL_JSON, CTL_TABLE, CTL_FIELD_LINES };

/* The value of a switch whose default depends on the circumstances. */
enum ctl_choice { CTL_NOT_GIVEN, CTL_YES, CTL_NO };

/* The input format of an import, named after the program that writes it. */
enum ctl_source {
    CTL_FROM_UNKNOWN,
    CTL_FROM_PAWLCTL,
    CTL_FROM_CONSUL,
    CTL_FROM_ETCDCTL
};

/* A point in the history, given by one of the two fields. Both are 0 if no
 * point was given. */
struct ctl_history_point {
    int64_t revision;
    int64_t time_s;    /* seconds since 1970 */
    bool is_local;     /* time_s depends on the local time zone */
    bool is_ambiguous; /* that local time occurs twice, or never */
};

/* The values of all flags. Strings are borrowed from argv or the
 * environment. */
struct ctl_options {
    /* all subcommands */
    const char *endpoints;
    char *joined_endpoints; /* as etcdctl: all --endpoints; ctl_main() frees */
    const char *discovery_srv, *discovery_srv_name; /* NULL: not given */
    const char *user;     /* NAME or NAME:PASSWORD; NULL: none */
    const char *password; /* NULL: not given */
    uint64_t command_timeout_ms;
    uint64_t dial_timeout_ms;
    const char *cacert, *cert, *key; /* files; NULL: none */
    bool skip_verify, insecure_transport, insecure_discovery;
    enum ctl_format format;
    bool hex;
    bool help;
    bool as_etcdctl; /* the program was invoked as etcdctl or etcdutl */
    bool as_etcdutl;
    bool ignored_switch; /* for etcdctl's flags that have no effect */
    int64_t ignored_number;
    int64_t max_request_bytes, max_recv_bytes; /* only cause a warning */
    /* get, put, del */
    bool prefix, from_key, count_only, keys_only, print_value_only, prev_kv;
    bool ignore_value, ignore_lease, range;
    bool all_keys;    /* also for import, revert and role grant-permission */
    int serializable; /* true or false */
    int64_t limit, revision, min_revision;
    int64_t min_mod_revision, max_mod_revision;
    int64_t min_create_revision, max_create_revision;
    struct ctl_history_point at, to; /* also FROM and TO of diff */
    bool stream;
    enum pawl_order order;
    enum pawl_sort_by sort_by;
    int64_t lease;
    /* import */
    bool delete_others, dry_run, strip_newline;
    bool exit_code;   /* also for diff */
    bool allow_empty; /* also for revert */
    enum ctl_source source;
    /* watch */
    bool no_puts, no_deletes, progress_notify;
    /* fenced writes */
    enum ctl_choice fenced;
    const char *fence_key; /* NULL: not given */
    int64_t fence_token;   /* 0: not given */
    /* lock, lease */
    int64_t ttl_s;     /* 0: not given */
    int64_t key_ttl_s; /* of put; 0: the key does not expire */
    int64_t wait_ms;   /* -1: not given */
    bool try_only, quiet;
    const char *owner; /* for lock; NULL: user, host and process id */
    int64_t token;     /* for lock-check; 0: none */
    bool shared;
    int64_t permits, delay_s; /* 0: not given */
    int64_t period_s;         /* --once-per; 0: not given */
    bool leave_daemons;
    const char *reason; /* for lock-break; NULL: not given */
    bool listen;
    bool once, keys;
    bool interactive; /* txn */
    /* member */
    const char *peer_urls; /* NULL: not given */
    bool learner, auto_promote;
    const char *deployed;
    bool cluster;        /* all members instead of the endpoints */
    bool trusts_members; /* the --cluster of top, which needs no quorum */
    /* user */
    bool ask; /* prompt for a password on the terminal */
    bool no_password, if_not_exists, detail;
    const char *new_password; /* NULL: not given */
    /* snapshot save */
    bool stale;
    int64_t keep; /* 0: not given */
    /* snapshot restore; NULL: not given */
    const char *name, *data_dir, *wal_dir;
    const char *initial_cluster, *cluster_token, *advertise_urls;
    int64_t bump;
    /* etcdutl's flags that have no effect */
    bool mark_compacted, skip_hash_check;
    int64_t map_bytes, file_lock_ms;
    /* compaction */
    bool physical;
    /* cert */
    int64_t days;    /* 0: not given */
    const char *out; /* NULL: not given */
    /* For an operation of txn: the list of permitted flags. Otherwise NULL. */
    const size_t *txn_flags;
};

/*
 * A flag is identified by the offset of its field. A list of flags is
 * terminated by 0. That is the offset of --endpoints, which is a global flag
 * and therefore never appears in a list.
 */
#define CTL_FLAG(field) offsetof(struct ctl_options, field)

/* The flags of a fenced write. */
#define CTL_FENCE_FLAGS                                                        \
    CTL_FLAG(fence_key), CTL_FLAG(fence_token), CTL_FLAG(fenced)

/* Sets the defaults, and the values from the environment. */
void ctl_options_init(struct ctl_options *o);
/* Checks the flags after all are parsed. Returns NULL, or the reason why they
 * cannot be used together. */
const char *ctl_options_conflict(const struct ctl_options *o);
/* Returns the name of an ETCDCTL_ variable that may select another cluster than
 * PAWLCTL_ENDPOINTS, or NULL if there is none or the command line decides. */
const char *ctl_conflicting_variable(const struct ctl_options *o);
/* Returns true if the output format is meant for humans, in which case a
 * subcommand may print additional lines. */
bool ctl_is_human_readable(const struct ctl_options *o);
/* Prepares the environment for the user's command; see ENVIRONMENT in
 * pawlctl(1). Call it after ctl_open(), which may discover the endpoints, and
 * before a thread is started. */
void ctl_export_options(const struct ctl_options *o);

/*
 * Parses the flags that list names, and with is_global also the global flags,
 * up to "--". argv[0] is skipped. Flags are moved before the arguments, and
 * *rest gets the index of the first argument. If the list is NULL, the first
 * argument is the subcommand, and ends the flags. Returns NULL, or an error
 * message that the caller frees.
 */
char *ctl_parse_flags(struct ctl_options *o, const size_t *list, bool is_global,
                      int argc, char **argv, int *rest);
/* Sets the global flag with this name, which must exist. Returns false if the
 * value is invalid. */
bool ctl_set_flag(struct ctl_options *o, const char *name, const char *value);
/* Returns true if word, such as "--user" or "-w", is a flag of any subcommand
 * that takes the next word as its value. */
bool ctl_flag_needs_value(const char *word);
/* Prints a line of help for each flag in list, or for each global flag if list
 * is NULL. */
void ctl_flags_help(FILE *out, const size_t *list);

/* A row of the tables of flags. */
struct ctl_flag {
    const char *name;
    const char *argument; /* "FILE"; NULL for a switch */
    const struct ctl_kind *kind;
    size_t offset; /* in struct ctl_options */
    const char *help;
    char letter; /* 0: none */
};

/* Returns flag i, counting the global flags and then the flags in list, which
 * may be NULL. Returns NULL after the last flag. */
const struct ctl_flag *ctl_flag_at(const size_t *list, size_t i);
/* If the value of f is one of a few words, returns word i; NULL after the last
 * word. */
const char *ctl_flag_word(const struct ctl_flag *f, size_t i);

/* Returns the one of n words that is most similar to a mistyped word, or NULL
 * if no word is similar. */
const char *ctl_nearest(const char *word, const char *const *words, size_t n);

bool ctl_parse_int(const char *text, int64_t min, int64_t max, int64_t *out);
/* Parses the id of a lease or a member, which is in hex and is not 0. */
bool ctl_parse_id(const char *text, int64_t *out);
/* Parses a duration such as "5s", "1.5s", "100ms", "1m30s", "2h"; a bare number
 * is seconds. */
bool ctl_parse_duration(const char *text, uint64_t *ms);
/* Parses a point in the history: a revision; a relative time with a unit, such
 * as "10m" (ago); or a date with an optional time of day and time zone:
 * "2026-01-31", "2026-01-31 14:05", "2026-01-31T14:05:09Z". */
bool ctl_parse_history_point(const char *text, struct ctl_history_point *point);
#define CTL_HISTORY_POINT_SYNTAX                                               \
    "a revision, an age such as 10m or 3d, or a time such as '2026-01-31 "     \
    "14:05'"
/* Parses a duration above 0, and rounds it up to whole seconds. */
bool ctl_parse_seconds(const char *text, int64_t *seconds);

#endif
