/*
 * ctl.h - the definition of a subcommand, and the state of one invocation.
 * Functions that take a struct ctl print their errors to ctl->err. If they
 * return an int, it is an exit code. Only the main thread uses them, except
 * where a file says otherwise.
 */
#ifndef PAWL_CTL_CTL_H
#define PAWL_CTL_CTL_H

#include <limits.h>
#include <stdio.h>

#include "client/ctl/base/print.h"

/* Exit codes, for scripts. Documented in pawlctl --help. */
enum ctl_exit {
    CTL_OK = 0,
    CTL_FAILED = 1,
    CTL_USAGE = 2,
    CTL_NOT_FOUND = 3,
    CTL_DIFFERENT = 4,      /* from compare, revert and --exit-code */
    CTL_WARNINGS_FOUND = 4, /* from the subcommand doctor */
    CTL_UNAVAILABLE = 5,
    CTL_MAYBE_APPLIED = 6,
    CTL_FENCED = 7,
    CTL_LOST = 8,
    CTL_ERRORS_FOUND = 9,
    /* EX_TEMPFAIL of sysexits.h: try again later. Few commands use it, so
     * scripts can distinguish it from the exit code of a locked command. */
    CTL_NOT_ACQUIRED = 75,
};

int ctl_exit_of(enum pawl_status status);

struct ctl {
    FILE *out, *err; /* stdout and stderr, or a test's */
    char **argv;     /* the command line as ps shows it; ends with NULL */
    struct ctl_options options;
    const struct ctl_subcommand *subcommand;
    char **arguments;
    int n;                /* the number of positional arguments */
    char **command;       /* the words after the arguments; ends with NULL */
    bool has_run_command; /* the exit code comes from that command */
    /* pawlctl has stopped that command because its lock was lost, or was about
     * to be. The exit code cannot tell: a command may itself exit with 8. */
    bool has_reported_loss;
    bool has_printed_difference; /* for --exit-code */
    /* The subcommand's prepare() sets these for its run(). */
    int64_t number; /* an argument: an id, a TTL, a revision or a token */
    char *input;    /* a value or a password */
    size_t input_size;
    struct pawl_txn *txn;
    struct ctl_import *import;  /* the keys that `pawlctl import` has read */
    struct pawl_fence fence;    /* its token is 0 for an unfenced write */
    bool needs_enclosing_locks; /* see fence.h */
    /* ctl_open() sets these fields. */
    char *user, *password; /* NULL: none */
    struct pawl *pawl;
    char **given_endpoints; /* the user's, not advertised; ends with NULL */
    char **typed_endpoints; /* see ctl_endpoint_name(); may be NULL */
    struct ctl_deferred *deferred; /* see ctl_defer() */
};

/* Calls release(object) when the subcommand finishes, and returns object.
 * Objects are released in reverse order. Only the main thread may use this. */
void *ctl_defer(struct ctl *ctl, void (*release)(void *), void *object);
/* Frees memory, which is from malloc or NULL, when the subcommand finishes.
 * Returns memory. */
void *ctl_keep(struct ctl *ctl, void *memory);
/* Releases everything that was passed to ctl_defer() or ctl_keep(). ctl_main()
 * calls it. */
void ctl_release(struct ctl *ctl);
/* Splits a copy of text at any of the separators, and leaves out empty words.
 * The list is freed when the subcommand finishes. */
char **ctl_split(struct ctl *ctl, const char *text, const char *separators,
                 size_t *n);

#define CTL_FLAGS_MAX 20
#define CTL_ANY INT_MAX

/*
 * A subcommand is a row of a table, which is also the source of its help and of
 * its usage errors. ctl_main() parses its flags, counts its arguments, calls
 * prepare(), opens ctl->pawl, finds the member, and calls run(). It stops at
 * the first step that fails. An invalid command line is therefore rejected
 * before pawlctl prompts for a password or contacts a server.
 */
struct ctl_subcommand {
    const char *name;      /* "lease"; NULL ends the table */
    const char *subname;   /* "grant", or NULL */
    const char *arguments; /* for the usage: "KEY [END]" */
    const char *summary;
    const char *help; /* paragraphs below the usage; may be NULL */
    int min, max;     /* the number of arguments; max may be CTL_ANY */
    /*
     * The text for the error "expected ..."; NULL: the field arguments is used.
     */
    const char *expected;
    bool takes_command; /* the words after "--" are not arguments */
    /* As etcdctl, "--" may be omitted: the command follows max arguments. */
    bool has_optional_dashes;
    bool is_local;    /* needs no connection */
    bool writes_keys; /* it is fenced: see fence.h; it needs CTL_FENCE_FLAGS */
    /* run() itself checks that the endpoints belong to one cluster, after it
     * has printed their status. Other subcommands do not run if the endpoints
     * belong to different clusters. */
    bool checks_cluster_ids_itself;
    bool names_member; /* the first argument is a member: ctl->number */
    size_t flags[CTL_FLAGS_MAX + 1]; /* its own flags: CTL_FLAG() */
    int (*prepare)(struct ctl *ctl); /* checks, reads input; may be NULL */
    int (*run)(struct ctl *ctl);     /* NULL: ctl_run_method() */
    const char *method, *text;       /* for ctl_run_method() and ctl_send() */
    ctl_describe
        *describe; /* prints the response in place of text; may be NULL */
};

/* Writes the words of a subcommand, such as "lease grant", to name, and returns
 * name. */
#define CTL_NAME_BYTES 32
const char *ctl_subcommand_name(const struct ctl_subcommand *sub,
                                char name[CTL_NAME_BYTES]);
void ctl_print_usage(FILE *out, const struct ctl_subcommand *sub);
/* Prints "Error: " and the formatted message. Returns CTL_FAILED. */
int ctl_error(const struct ctl *ctl, const char *format, ...)
    __attribute__((format(printf, 2, 3)));
/* Prints an error in the command line, with the usage of sub unless that is
 * NULL. Returns CTL_USAGE. */
int ctl_usage(struct ctl *ctl, const struct ctl_subcommand *sub,
              const char *format, ...) __attribute__((format(printf, 3, 4)));
/* Prints a usage error that names the arguments which ctl->subcommand
 * expects. */
int ctl_wrong_arguments(struct ctl *ctl);

/* Parses the flags of ctl->subcommand, as ctl_parse_flags() does, and sets
 * ctl->arguments. While ctl->subcommand is NULL, parsing stops at the first
 * argument, which is the name of the subcommand. */
int ctl_parse(struct ctl *ctl, bool is_global, int argc, char **argv);
/* Checks the number of arguments. */
int ctl_count_arguments(struct ctl *ctl);

#endif
