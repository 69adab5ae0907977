/*
 * ctl.h - pawlctl, the command line client.
 *
 *     pawlctl.c     main()
 *     main.c        finds the verb of a command line; help; exit codes
 *     options.c     parses the flags
 *     kv.c txn.c watch.c lease.c lock.c election.c
 *     maintenance.c member.c snapshot.c
 *                   the verbs
 *     auth.c        the verbs for users and roles; passwords
 *     cert.c        the verbs for certificates, which need no server
 *     endpoints.c   requests to all endpoints at the same time
 *     metrics.c     /metrics of a member, for top.c
 *     print.c       output as text or table
 *     json.c        output as JSON
 *     child.c       runs a command while a lock is held
 *     supervisor.c  the process that kills the command when the lock is lost
 *
 * A verb is a row of a table: its name, help, flags and function. Functions
 * that take a struct ctl print their errors to ctl->err. One thread, except
 * where a file says otherwise.
 */
#ifndef PAWL_CTL_H
#define PAWL_CTL_H

#include <stdio.h>
#include <sys/types.h>

#include "client/pawl.h"

/* Exit codes, for scripts. Documented in pawlctl --help. */
enum ctl_exit {
    CTL_OK = 0,
    CTL_FAILED = 1,
    CTL_USAGE = 2,
    CTL_NOT_FOUND = 3,
    CTL_UNAVAILABLE = 5,
    CTL_MAYBE_APPLIED = 6,
    CTL_FENCED = 7,
    CTL_LOST = 8,
    /* EX_TEMPFAIL of sysexits.h: try again later. Few commands use it, so
     * scripts can distinguish it from the exit code of a locked command. */
    CTL_NOT_ACQUIRED = 75,
};

int ctl_exit_of(enum pawl_status status);

enum ctl_format { CTL_SIMPLE, CTL_JSON, CTL_TABLE };

/* The flags of all verbs; ctl_verb.flags lists those of one. */
struct ctl_options {
    /* all verbs */
    const char *endpoints;
    const char *user;     /* NAME or NAME:PASSWORD; NULL: none */
    const char *password; /* NULL: not given */
    uint64_t command_timeout_ms;
    uint64_t dial_timeout_ms;
    const char *cacert, *cert, *key; /* files; NULL: none */
    bool skip_verify, insecure_transport;
    enum ctl_format format;
    bool help;
    /* get, put, del */
    bool prefix, from_key, count_only, keys_only, print_value_only, prev_kv;
    bool ignore_value, ignore_lease, serializable;
    int64_t limit, revision;
    int64_t min_mod_revision, max_mod_revision;
    int64_t min_create_revision, max_create_revision;
    bool stream;
    enum pawl_order order;
    enum pawl_sort_by sort_by;
    int64_t lease;
    /* watch */
    bool no_puts, no_deletes, progress_notify;
    /* guarded writes */
    bool fenced;
    const char *fence_key; /* NULL: not given */
    int64_t fence_token;
    bool has_fence_token;
    /* lock, lease */
    int64_t ttl_s; /* 0: not given */
    int64_t wait_ms;
    bool has_wait;
    bool try_only, quiet;
    const char *owner; /* of lock; NULL: user, host and process id */
    int64_t token;     /* of lock-check; 0: none */
    bool listen;
    int n_command; /* how many of the last arguments came after "--" */
    bool once, keys;
    bool interactive; /* txn */
    /* member */
    const char *peer_urls; /* NULL: not given */
    bool learner, auto_promote;
    bool cluster; /* all members instead of the endpoints */
    /* user */
    bool ask; /* for a password, on the terminal */
    bool no_password, detail;
    const char *new_password; /* NULL: not given */
    /* compaction */
    bool physical;
    /* cert */
    int64_t days;    /* 0: not given */
    const char *out; /* likewise NULL */
};

/* A flag's long names, as in "--prefix". */
enum ctl_flag {
    FLAG_HELP = 256, /* above any character */
    FLAG_ENDPOINTS,
    FLAG_COMMAND_TIMEOUT,
    FLAG_DIAL_TIMEOUT,
    FLAG_CACERT,
    FLAG_CERT,
    FLAG_KEY,
    FLAG_INSECURE_SKIP_TLS_VERIFY,
    FLAG_INSECURE_TRANSPORT,
    FLAG_USER,
    FLAG_PASSWORD,
    FLAG_WRITE_OUT,
    FLAG_PREFIX,
    FLAG_FROM_KEY,
    FLAG_COUNT_ONLY,
    FLAG_KEYS_ONLY,
    FLAG_PRINT_VALUE_ONLY,
    FLAG_PREV_KV,
    FLAG_IGNORE_VALUE,
    FLAG_IGNORE_LEASE,
    FLAG_CONSISTENCY,
    FLAG_LIMIT,
    FLAG_REV,
    FLAG_ORDER,
    FLAG_SORT_BY,
    FLAG_MIN_MOD_REV,
    FLAG_MAX_MOD_REV,
    FLAG_MIN_CREATE_REV,
    FLAG_MAX_CREATE_REV,
    FLAG_STREAM,
    FLAG_NO_PUTS,
    FLAG_NO_DELETES,
    FLAG_PROGRESS_NOTIFY,
    FLAG_LEASE,
    FLAG_FENCED,
    FLAG_FENCE_KEY,
    FLAG_FENCE_TOKEN,
    FLAG_TTL,
    FLAG_TIMEOUT,
    FLAG_TRY,
    FLAG_OWNER,
    FLAG_QUIET,
    FLAG_LISTEN,
    FLAG_ONCE,
    FLAG_KEYS,
    FLAG_INTERACTIVE,
    FLAG_CLUSTER,
    FLAG_PHYSICAL,
    FLAG_PEER_URLS,
    FLAG_LEARNER,
    FLAG_AUTO_PROMOTE,
    FLAG_DAYS,
    FLAG_OUT,
    FLAG_ASK,
    FLAG_NEW_PASSWORD,
    FLAG_NO_PASSWORD,
    FLAG_DETAIL,
};

struct ctl {
    struct ctl_options options;
    char *user, *password; /* from ctl_complete_user(); NULL: none */
    struct pawl *pawl;     /* opened by ctl_open() */
    FILE *out;             /* stdout, or a test's */
    FILE *err;
    bool
        is_txn_line; /* a command in a transaction: it has only its own flags */
};

struct ctl_verb {
    const char *name;    /* "lease" */
    const char *subname; /* "grant", or NULL */
    const char *arguments;
    const char *summary;
    const char *help; /* paragraphs below the usage; may be NULL */
    const int *flags; /* enum ctl_flag, ends with 0 */
    int (*run)(struct ctl *ctl, int n, char **arguments);
};

/* ---- main.c ---------------------------------------------------------- */

/* The verbs, one table for each file; a row without a name ends it. */
extern const struct ctl_verb ctl_kv_verbs[];
extern const struct ctl_verb ctl_lock_verbs[];
extern const struct ctl_verb ctl_election_verbs[];
extern const struct ctl_verb ctl_lease_verbs[];
extern const struct ctl_verb ctl_member_verbs[];
extern const struct ctl_verb ctl_snapshot_verbs[];
extern const struct ctl_verb ctl_watch_verbs[];
extern const struct ctl_verb ctl_maintenance_verbs[];
extern const struct ctl_verb ctl_top_verbs[];
extern const struct ctl_verb ctl_cert_verbs[];
extern const struct ctl_verb ctl_auth_verbs[];

/* Runs a command line; argv ends with NULL. Returns the exit code. */
int ctl_main(struct ctl *ctl, int argc, char **argv);

void ctl_help(FILE *out);
void ctl_verb_help(FILE *out, const struct ctl_verb *verb);
/* The help line of a flag. */
void ctl_flag_help(FILE *out, int flag);
/* The help lines of the flags that all verbs have. */
void ctl_global_help(FILE *out);

/* ---- options.c ------------------------------------------------------- */

void ctl_options_init(struct ctl_options *o);
/* Sets the variables for endpoints and TLS, so that a pawlctl in a command uses
 * the same servers. Call it before a thread is started. */
void ctl_export_options(const struct ctl_options *o);
/* Copies the flags for TLS. */
void ctl_use_tls(const struct ctl_options *o, struct pawl_options *out);
/*
 * Parses the flags before the verb. *rest gets the index of the verb in argv.
 * False: an error was printed.
 */
bool ctl_parse_global(struct ctl *ctl, int argc, char **argv, int *rest);
/*
 * Parses the flags after the verb, up to "--"; argv[0] is the verb's last word.
 * Flags are moved before the arguments; *rest gets the index of the first
 * argument. False: an error was printed.
 */
bool ctl_parse_verb(struct ctl *ctl, const struct ctl_verb *verb, int argc,
                    char **argv, int *rest);
/* The one of n words that is most similar to a mistyped word; NULL: none is. */
const char *ctl_nearest(const char *word, const char *const *words, size_t n);

bool ctl_parse_int(const char *text, int64_t min, int64_t max, int64_t *out);
bool ctl_parse_lease(const char *text, int64_t *out); /* hex */
/* "5s", "100ms", "1m30s", "2h"; a bare number is seconds. */
bool ctl_parse_duration(const char *text, uint64_t *ms);

/* ---- for verbs ----------------------------------------------------------- */

/* Opens ctl->pawl, with --cluster for all members. False: an error was printed;
 * *code gets the exit code. */
bool ctl_open(struct ctl *ctl, int *code);
/* For a handle of the same user; endpoints is borrowed. */
struct pawl_options ctl_pawl_options(const struct ctl *ctl,
                                     const char *endpoints);
/* Hex, as 'member list' prints it. */
bool ctl_parse_member_id(const char *text, uint64_t *id);
/* Prints why the last call failed; returns the exit code. */
int ctl_fail(struct ctl *ctl, enum pawl_status status);
/* Prints an error in the command line, with a hint; returns CTL_USAGE. */
int ctl_usage(struct ctl *ctl, const struct ctl_verb *verb, const char *format,
              ...) __attribute__((format(printf, 3, 4)));
/* For example "lease", "grant"; subname may be NULL. */
const struct ctl_verb *ctl_find_verb(const char *name, const char *subname);

/* ---- kv.c, for txn.c ------------------------------------------------- */

/* From the flags in ctl->options, and arguments. False: an error was printed.
 */
struct pawl_put_options ctl_put_options(const struct ctl_options *o);
bool ctl_get_options(struct ctl *ctl, const struct ctl_verb *v, int n,
                     char **arguments, struct pawl_get_options *out);
bool ctl_delete_options(struct ctl *ctl, const struct ctl_verb *v, int n,
                        char **arguments, struct pawl_delete_options *out);
/* The end of the range, if there is a second argument. False: likewise. */
bool ctl_range_end(struct ctl *ctl, const struct ctl_verb *v, int n,
                   char **arguments, struct pawl_bytes *end);
/* *use gets fence, or NULL for an unguarded write. False: likewise. */
bool ctl_fence_of(struct ctl *ctl, const struct ctl_verb *v,
                  struct pawl_fence *fence, const struct pawl_fence **use);
int ctl_run_txn(struct ctl *ctl, int n, char **arguments); /* txn.c */
/* Adds the three lists in that file to t. False: an error was printed. */
bool ctl_read_txn(struct ctl *ctl, FILE *in, struct pawl_txn *t);

/* ---- auth.c -------------------------------------------------------------- */

/* Splits --user into name and password, and reads the password if it is
 * missing. False: an error was printed. */
bool ctl_complete_user(struct ctl *ctl);

/* ---- print.c --------------------------------------------------------- */

void ctl_print_bytes(FILE *out, struct pawl_bytes b);
/* Printable UTF-8 unchanged; control characters and other bytes as \x1f. */
void ctl_print_escaped(FILE *out, struct pawl_bytes b);
void ctl_duration(char *text, size_t size, uint64_t us); /* "1.293ms" */
void ctl_bytes(char *text, size_t size, int64_t bytes);  /* "25 kB" */
void ctl_print_get(FILE *out, const struct ctl_options *o,
                   const struct pawl_get_result *r);
void ctl_print_put(FILE *out, const struct ctl_options *o,
                   const struct pawl_put_result *r);
void ctl_print_delete(FILE *out, const struct ctl_options *o,
                      const struct pawl_delete_result *r);
void ctl_print_events(FILE *out, const struct ctl_options *o,
                      const struct pawl_watch_result *r);
void ctl_print_txn(FILE *out, const struct ctl_options *o,
                   const struct pawl_txn_result *r);
void ctl_print_grant(FILE *out, const struct ctl_options *o,
                     const struct pawl_lease_result *r);
void ctl_print_renewal(FILE *out, const struct ctl_options *o,
                       const struct pawl_lease_result *r);
void ctl_print_revoke(FILE *out, const struct ctl_options *o, int64_t lease,
                      const struct pawl_header *r);
void ctl_print_lease(FILE *out, const struct ctl_options *o,
                     const struct pawl_lease_info *r);
void ctl_print_leases(FILE *out, const struct ctl_options *o,
                      const struct pawl_lease_list_result *r);
void ctl_print_lock(FILE *out, const struct ctl_options *o,
                    const struct pawl_lock_result *r);
void ctl_print_release(FILE *out, const struct ctl_options *o,
                       const struct pawl_release_result *r);
void ctl_print_check(FILE *out, const struct ctl_options *o,
                     const struct pawl_check_result *r);
void ctl_print_members(FILE *out, const struct ctl_options *o,
                       const struct pawl_member_list_result *r);

/* The response of one endpoint, or the error. */
struct ctl_endpoint_status {
    const char *endpoint;
    const struct pawl_endpoint_status_result *status; /* NULL: error */
    const char *error;
    int code; /* of enum ctl_exit */
};
struct ctl_endpoint_health {
    const char *endpoint;
    const char *error; /* NULL: healthy */
    uint64_t took_us;
    int code;
};
void ctl_print_statuses(FILE *out, const struct ctl_options *o,
                        const struct ctl_endpoint_status *s, size_t n);
void ctl_print_healths(FILE *out, const struct ctl_options *o,
                       const struct ctl_endpoint_health *h, size_t n);

struct ctl_endpoint_hash {
    int64_t revision; /* of the request; 0: the newest */
    const char *endpoint;
    struct pawl_hash_result *hash; /* NULL: error */
    char *error;                   /* from malloc */
    int code;
};
void ctl_print_hashes(FILE *out, const struct ctl_options *o,
                      const struct ctl_endpoint_hash *h, size_t n);
void ctl_print_alarms(FILE *out, const struct ctl_options *o,
                      const struct pawl_alarms_result *r);

#define SHA256_BYTES 32

/* What a backup file holds. */
struct ctl_backup {
    int64_t revision, keys, bytes;
    char hash[2 * SHA256_BYTES + 1]; /* empty: the file has none */
};
void ctl_print_backup(FILE *out, const struct ctl_options *o,
                      const struct ctl_backup *b);

/* ---- endpoints.c ----------------------------------------------------- */

/* Sends requests to the only endpoint of p, and fills item. */
typedef void ctl_ask_function(struct pawl *p, const char *endpoint, void *item);
/* Calls ask for all endpoints of ctl->pawl at the same time, each in a thread.
 * items: an array with one element for each endpoint. */
void ctl_ask_all(const struct ctl *ctl, uint64_t timeout_ms,
                 ctl_ask_function *ask, void *items, size_t item_size);

/* The status of all endpoints of ctl->pawl, requested at the same time; an
 * array of pawl_endpoint_count() elements, for ctl_endpoint_statuses_free(). */
struct ctl_endpoint_status *ctl_endpoint_statuses(const struct ctl *ctl,
                                                  uint64_t timeout_ms);
void ctl_endpoint_statuses_free(struct ctl_endpoint_status *all, size_t n);
struct ctl_endpoint_health *ctl_endpoint_healths(const struct ctl *ctl);
void ctl_endpoint_healths_free(struct ctl_endpoint_health *all, size_t n);
/* After a request that no server could serve: prints which endpoints have no
 * leader, and their errors. Nothing if error, the text of that request, has
 * this information already. */
void ctl_explain_failure(const struct ctl *ctl, const char *error);

/* ---- json.c ---------------------------------------------------------- */

/* The same in the layout of etcdctl -w json: bytes in base64. */
void ctl_json_get(FILE *out, const struct pawl_get_result *r);
void ctl_json_put(FILE *out, const struct pawl_put_result *r);
void ctl_json_delete(FILE *out, const struct pawl_delete_result *r);
void ctl_json_events(FILE *out, const struct pawl_watch_result *r);
void ctl_json_txn(FILE *out, const struct pawl_txn_result *r);
void ctl_json_grant(FILE *out, const struct pawl_lease_result *r);
void ctl_json_renewal(FILE *out, const struct pawl_lease_result *r);
void ctl_json_header(FILE *out, const struct pawl_header *r);
void ctl_json_auth_status(FILE *out, const struct pawl_auth_status_result *r);
/* field: "users" or "roles". */
void ctl_json_names(FILE *out, const struct pawl_names_result *r,
                    const char *field);
void ctl_json_role(FILE *out, const struct pawl_role_result *r);
void ctl_json_lease(FILE *out, const struct pawl_lease_info *r);
void ctl_json_leases(FILE *out, const struct pawl_lease_list_result *r);
void ctl_json_lock(FILE *out, const struct pawl_lock_result *r);
void ctl_json_release(FILE *out, const struct pawl_release_result *r);
/* asked: the request had a token, so r->held is printed. */
void ctl_json_check(FILE *out, const struct pawl_check_result *r, bool asked);
void ctl_json_members(FILE *out, const struct pawl_member_list_result *r);
void ctl_json_statuses(FILE *out, const struct ctl_endpoint_status *s,
                       size_t n);
void ctl_json_healths(FILE *out, const struct ctl_endpoint_health *h, size_t n);
void ctl_json_hashes(FILE *out, const struct ctl_endpoint_hash *h, size_t n);
void ctl_json_alarms(FILE *out, const struct pawl_alarms_result *r);

/* ---- lock.c ---------------------------------------------------------- */

/*
 * Acquires the lock; runs the command, or holds the lock until a signal
 * arrives; releases it. value: NULL, or that of a campaign. Returns the exit
 * code.
 */
int ctl_hold_lock(struct ctl *ctl, const char *name, const char *value,
                  int n_command, char **command);

/* ---- metrics.c ------------------------------------------------------- */

/*
 * Calls each() for each line of /metrics that the endpoint sends within the
 * time limit; for none if it cannot be reached. endpoint: as pawl_endpoint()
 * returns it. Any thread.
 */
void ctl_read_metrics(const struct ctl *ctl, const char *endpoint,
                      uint64_t timeout_ms,
                      void (*each)(void *context, const char *line),
                      void *context);

/* ---- supervisor.c ---------------------------------------------------- */

struct ctl_supervisor {
    pid_t pid;
    pid_t command; /* and its process group */
    int socket;    /* wait statuses of the command; ends with the supervisor */
    bool
        foreground; /* the command's group is the terminal's foreground group */
};

/*
 * Starts a command in a process group of its own, in the foreground if pawlctl
 * is. The command and all its descendants are killed when pawlctl ends without
 * ctl_supervisor_release(), or when the descriptor lease_end becomes readable.
 * False: errno has the reason.
 */
bool ctl_supervisor_start(struct ctl_supervisor *s, char **command,
                          int lease_end);
/* Waits for the next number on the socket. False: the socket was closed. */
bool ctl_supervisor_read(int socket, int *value);
/* The command has ended: its remaining descendants are not killed. */
void ctl_supervisor_release(const struct ctl_supervisor *s);
/* Ends the supervisor and waits for it. Without ctl_supervisor_release() it
 * first kills the command and its descendants. */
void ctl_supervisor_stop(struct ctl_supervisor *s);

/* ---- child.c --------------------------------------------------------- */

/*
 * Blocks SIGINT, SIGTERM and SIGHUP, so that the functions below receive them.
 * Signals that are ignored, as SIGHUP under nohup, stay ignored.
 */
void ctl_child_block(void);
/* A descriptor that becomes readable when such a signal arrives. The caller
 * closes it. */
int ctl_child_ends(void);
/* Undoes ctl_child_block(). If a signal is pending, it ends pawlctl here. */
void ctl_child_unblock(void);

/*
 * Runs a command in a process group of its own, with PAWL_LOCK_KEY and
 * PAWL_FENCING_TOKEN in its environment. SIGINT, SIGTERM and SIGHUP are passed
 * on to the group. If the lease is not renewed, the group gets SIGTERM shortly
 * before the lease expires, and all remaining descendants get SIGKILL when it
 * does. They also get SIGKILL if pawlctl is killed.
 *
 * Returns the command's exit code, 128 + n if signal n ended it, 126 or 127 if
 * it could not be run. *lost: the command was ended because of the lease.
 */
int ctl_child_run(struct ctl *ctl, struct pawl_keepalive *keepalive,
                  const struct pawl_lock_result *lock, char **command,
                  bool *lost);

/* Waits for such a signal, or until the lease is lost. Returns the signal; 0:
 * the lease is lost. */
int ctl_child_hold(struct pawl_keepalive *keepalive);

#endif
