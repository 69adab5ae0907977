/*
 * options.c - the command line: flags, their values, and what to say when
 * one is wrong. getopt_long() does the splitting.
 */
#include "client/ctl/ctl.h"

#include <ctype.h>
#include <errno.h>
#include <getopt.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "proto/base/base.h"

#include "proto/base/distance.h"

/* ---- the flags ----------------------------------------------------------- */

static const struct flag {
    int flag;
    char letter; /* 0: none */
    const char *name;
    const char *argument; /* NULL: it is true or, with =false, not */
    const char *help;
} flags[] = {
    {FLAG_ENDPOINTS, 0, "endpoints", "LIST",
     "the servers: host:port,... (127.0.0.1:2379)"},
    {FLAG_COMMAND_TIMEOUT, 0, "command-timeout", "TIME",
     "time limit of a request with its retries (5s)"},
    {FLAG_DIAL_TIMEOUT, 0, "dial-timeout", "TIME",
     "time limit of a connection attempt (2s)"},
    {FLAG_CACERT, 0, "cacert", "FILE",
     "CAs of the servers' certificates (the system's)"},
    {FLAG_CERT, 0, "cert", "FILE", "certificate of this client, for TLS"},
    {FLAG_KEY, 0, "key", "FILE", "its private key"},
    {FLAG_INSECURE_SKIP_TLS_VERIFY, 0, "insecure-skip-tls-verify", NULL,
     "accept any certificate of a server: not safe"},
    {FLAG_INSECURE_TRANSPORT, 0, "insecure-transport", NULL,
     "no TLS without https:// or --cacert (true)"},
    {FLAG_USER, 0, "user", "NAME[:PASSWORD]",
     "log in as this user; asks for a missing password"},
    {FLAG_PASSWORD, 0, "password", "PASSWORD", "the password of --user"},
    {FLAG_WRITE_OUT, 'w', "write-out", "FORMAT",
     "simple, json or table (simple)"},
    {FLAG_HELP, 'h', "help", NULL, "this text"},
    {FLAG_PREFIX, 0, "prefix", NULL, "all keys that begin with KEY"},
    {FLAG_FROM_KEY, 0, "from-key", NULL, "KEY and all keys after it"},
    {FLAG_COUNT_ONLY, 0, "count-only", NULL, "print how many keys there are"},
    {FLAG_KEYS_ONLY, 0, "keys-only", NULL, "leave the values out"},
    {FLAG_PRINT_VALUE_ONLY, 0, "print-value-only", NULL,
     "leave the keys out (simple output)"},
    {FLAG_PREV_KV, 0, "prev-kv", NULL, "print the previous keys and values"},
    {FLAG_IGNORE_VALUE, 0, "ignore-value", NULL, "keep the key's value"},
    {FLAG_IGNORE_LEASE, 0, "ignore-lease", NULL, "keep the key's lease"},
    {FLAG_CONSISTENCY, 0, "consistency", "l|s",
     "linearizable, or serializable: may be stale (l)"},
    {FLAG_LIMIT, 0, "limit", "N", "print at most N keys (all)"},
    {FLAG_REV, 0, "rev", "N", "revision to read, or to watch from (latest)"},
    {FLAG_ORDER, 0, "order", "ORDER", "ascend or descend (ascend)"},
    {FLAG_SORT_BY, 0, "sort-by", "WHAT",
     "key, version, create, modify or value (key)"},
    {FLAG_MIN_MOD_REV, 0, "min-mod-rev", "N",
     "only keys last changed at revision N or later"},
    {FLAG_MAX_MOD_REV, 0, "max-mod-rev", "N",
     "only keys last changed at revision N or earlier"},
    {FLAG_MIN_CREATE_REV, 0, "min-create-rev", "N",
     "only keys created at revision N or later"},
    {FLAG_MAX_CREATE_REV, 0, "max-create-rev", "N",
     "only keys created at revision N or earlier"},
    {FLAG_STREAM, 0, "stream", NULL, "read in pieces: for a range of any size"},
    {FLAG_NO_PUTS, 0, "no-puts", NULL, "leave puts out"},
    {FLAG_NO_DELETES, 0, "no-deletes", NULL, "leave deletes out"},
    {FLAG_PROGRESS_NOTIFY, 0, "progress-notify", NULL,
     "also print the revision while nothing changes"},
    {FLAG_LEASE, 0, "lease", "ID", "lease to attach the key to, in hex"},
    {FLAG_FENCE_KEY, 0, "fence-key", "KEY",
     "write only while this lock is held: its key ..."},
    {FLAG_FENCE_TOKEN, 0, "fence-token", "N",
     "... and the fencing token of its holder"},
    {FLAG_FENCED, 0, "fenced", NULL,
     "the same, with key and token from 'pawlctl lock'"},
    {FLAG_TTL, 0, "ttl", "TIME", "how long a dead holder keeps the lock (10s)"},
    {FLAG_TIMEOUT, 0, "timeout", "TIME",
     "how long to wait for the lock (no limit)"},
    {FLAG_TRY, 0, "try", NULL, "fail at once if another holds the lock"},
    {FLAG_OWNER, 0, "owner", "TEXT", "shown as the holder (USER@HOST, pid N)"},
    {FLAG_QUIET, 'q', "quiet", NULL, "do not print who holds the lock"},
    {FLAG_LISTEN, 'l', "listen", NULL, "print each leader, do not campaign"},
    {FLAG_ONCE, 0, "once", NULL, "do it once, then exit"},
    {FLAG_INTERACTIVE, 'i', "interactive", NULL,
     "print which of the three lists is read next"},
    {FLAG_KEYS, 0, "keys", NULL,
     "print the keys that are attached to the lease"},
    {FLAG_CLUSTER, 0, "cluster", NULL,
     "all members of the cluster, not only --endpoints"},
    {FLAG_PHYSICAL, 0, "physical", NULL,
     "wait until the revisions are removed from disk"},
    {FLAG_PEER_URLS, 0, "peer-urls", "URLS",
     "peer URLs of the member: http://host:port,..."},
    {FLAG_LEARNER, 0, "learner", NULL, "add it as a learner: it does not vote"},
    {FLAG_AUTO_PROMOTE, 0, "auto-promote", NULL,
     "with --learner: promote it once it has caught up"},
    {FLAG_DAYS, 0, "days", "N", "how long it is valid (365; a CA 3650)"},
    {FLAG_OUT, 0, "out", "NAME", "create NAME.crt and NAME.key"},
    {FLAG_ASK, 0, "interactive", NULL,
     "read the password twice; =false: once (true)"},
    {FLAG_NEW_PASSWORD, 0, "new-user-password", "PASSWORD",
     "the password of the new user"},
    {FLAG_NO_PASSWORD, 0, "no-password", NULL,
     "the user needs a client certificate instead"},
    {FLAG_DETAIL, 0, "detail", NULL, "print the permissions of the roles"},
};

#define N_FLAGS (sizeof(flags) / sizeof(flags[0]))

static const int global_flags[] = {FLAG_ENDPOINTS,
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
                                   FLAG_HELP,
                                   0};

static const struct flag *flag_find(int flag)
{
    for (size_t i = 0; i < N_FLAGS; i++) {
        if (flags[i].flag == flag) {
            return &flags[i];
        }
    }
    abort(); /* a verb's table has an unknown flag */
}

void ctl_flag_help(FILE *out, int flag)
{
    const struct flag *f = flag_find(flag);
    char left[64];
    char letter[8] = "    ";

    if (f->letter != 0) {
        snprintf(letter, sizeof(letter), "-%c, ", f->letter);
    }
    snprintf(left, sizeof(left), "%s--%s%s%s", letter, f->name,
             f->argument != NULL ? "=" : "",
             f->argument != NULL ? f->argument : "");
    fprintf(out, "  %-28s %s\n", left, f->help);
}

void ctl_global_help(FILE *out)
{
    for (size_t i = 0; global_flags[i] != 0; i++) {
        ctl_flag_help(out, global_flags[i]);
    }
}

/* PAWLCTL_name, or else ETCDCTL_name; NULL: neither is set. */
static const char *variable(const char *name)
{
    char full[64];
    const char *value;

    snprintf(full, sizeof(full), "PAWLCTL_%s", name);
    value = getenv(full);
    if (value == NULL) {
        snprintf(full, sizeof(full), "ETCDCTL_%s", name);
        value = getenv(full);
    }
    return value;
}

/* For the variables that turn a protection off: any other text keeps it on. */
static bool variable_is_true(const char *name, bool if_unset)
{
    const char *text = variable(name);

    if (text == NULL || text[0] == '\0') {
        return if_unset;
    }
    return strcasecmp(text, "true") == 0 || strcmp(text, "1") == 0;
}

void ctl_options_init(struct ctl_options *o)
{
    *o = (struct ctl_options){
        .command_timeout_ms = 5000,
        .dial_timeout_ms = 2000,
        .ask = true,
    };
    o->endpoints = variable("ENDPOINTS");
    o->user = variable("USER");
    o->password = variable("PASSWORD");
    o->cacert = variable("CACERT");
    o->cert = variable("CERT");
    o->key = variable("KEY");
    o->skip_verify = variable_is_true("INSECURE_SKIP_TLS_VERIFY", false);
    o->insecure_transport = variable_is_true("INSECURE_TRANSPORT", true);
}

/* The command may change its directory. */
static void export_file(const char *name, const char *path)
{
    char *directory;
    char *absolute;

    if (path == NULL) {
        return;
    }
    directory = path[0] != '/' && path[0] != '\0' ? getcwd(NULL, 0) : NULL;
    absolute = directory != NULL ? mem_printf("%s/%s", directory, path)
                                 : mem_strdup(path);
    setenv(name, absolute, 1);
    free(absolute);
    free(directory);
}

void ctl_export_options(const struct ctl_options *o)
{
    if (o->endpoints != NULL) {
        setenv("PAWLCTL_ENDPOINTS", o->endpoints, 1);
    }
    export_file("PAWLCTL_CACERT", o->cacert);
    export_file("PAWLCTL_CERT", o->cert);
    export_file("PAWLCTL_KEY", o->key);
    setenv("PAWLCTL_INSECURE_SKIP_TLS_VERIFY",
           o->skip_verify ? "true" : "false", 1);
    setenv("PAWLCTL_INSECURE_TRANSPORT",
           o->insecure_transport ? "true" : "false", 1);
}

void ctl_use_tls(const struct ctl_options *o, struct pawl_options *out)
{
    out->ca_file = o->cacert;
    out->cert_file = o->cert;
    out->key_file = o->key;
    out->tls = !o->insecure_transport;
    out->tls_skip_verify = o->skip_verify;
}

/* ---- values -------------------------------------------------------------- */

bool ctl_parse_int(const char *text, int64_t min, int64_t max, int64_t *out)
{
    char *end;
    long long value;

    if (!isdigit((unsigned char)text[0]) && text[0] != '-') {
        return false; /* strtoll() would skip blanks */
    }
    errno = 0;
    value = strtoll(text, &end, 10);
    if (errno != 0 || *end != '\0' || value < min || value > max) {
        return false;
    }
    *out = value;
    return true;
}

bool ctl_parse_lease(const char *text, int64_t *out)
{
    char *end;
    unsigned long long value;

    if (!isxdigit((unsigned char)text[0])) {
        return false;
    }
    errno = 0;
    value = strtoull(text, &end, 16);
    if (errno != 0 || *end != '\0' || value == 0) {
        return false;
    }
    *out = (int64_t)value; /* ids may be negative: they are just bits */
    return true;
}

static bool unit_ms(const char *unit, size_t size, uint64_t *ms)
{
    static const struct {
        const char *name;
        uint64_t ms;
    } units[] = {{"ms", 1}, {"s", 1000}, {"m", 60000}, {"h", 3600000}};

    for (size_t i = 0; i < sizeof(units) / sizeof(units[0]); i++) {
        if (strlen(units[i].name) == size &&
            strncmp(unit, units[i].name, size) == 0) {
            *ms = units[i].ms;
            return true;
        }
    }
    return false;
}

bool ctl_parse_duration(const char *text, uint64_t *ms)
{
    const uint64_t max = UINT64_C(10) * 365 * 24 * 3600000;
    int64_t seconds;
    uint64_t sum = 0;

    if (ctl_parse_int(text, 0, (int64_t)(max / 1000), &seconds)) {
        *ms = (uint64_t)seconds * 1000;
        return true;
    }
    do {
        size_t digits = strspn(text, "0123456789");
        size_t letters = strspn(text + digits, "mshMSH");
        uint64_t unit;

        if (digits == 0 || digits > 12 ||
            !unit_ms(text + digits, letters, &unit)) {
            return false;
        }
        sum += strtoull(text, NULL, 10) * unit;
        if (sum > max) {
            return false;
        }
        text += digits + letters;
    } while (*text != '\0');
    *ms = sum;
    return true;
}

struct word {
    const char *name;
    int value;
};

static bool parse_word(const char *text, const struct word *words, int *out)
{
    for (; words->name != NULL; words++) {
        if (strcasecmp(words->name, text) == 0) {
            *out = words->value;
            return true;
        }
    }
    return false;
}

static const struct word formats[] = {{"simple", CTL_SIMPLE},
                                      {"json", CTL_JSON},
                                      {"table", CTL_TABLE},
                                      {NULL, 0}};
static const struct word orders[] = {
    {"ascend", PAWL_ORDER_ASCEND}, {"descend", PAWL_ORDER_DESCEND}, {NULL, 0}};
static const struct word sorts[] = {{"key", PAWL_SORT_BY_KEY},
                                    {"version", PAWL_SORT_BY_VERSION},
                                    {"create", PAWL_SORT_BY_CREATE},
                                    {"modify", PAWL_SORT_BY_MOD},
                                    {"mod", PAWL_SORT_BY_MOD},
                                    {"value", PAWL_SORT_BY_VALUE},
                                    {NULL, 0}};
static const struct word consistencies[] = {
    {"l", false}, {"s", true}, {NULL, 0}};

/* A duration that is rounded to whole seconds. */
static bool parse_seconds(const char *text, int64_t *seconds)
{
    uint64_t ms;

    if (!ctl_parse_duration(text, &ms) || ms == 0) {
        return false;
    }
    *seconds = (int64_t)((ms + 999) / 1000);
    return true;
}

static bool parse_timeout(const char *text, uint64_t *ms)
{
    return ctl_parse_duration(text, ms) && *ms > 0 && *ms <= UINT32_MAX;
}

/* ---- one flag ------------------------------------------------------------ */

#define DAYS_MAX 36500 /* a century: some clients cannot read later dates */

static const char *set_revision(int64_t *revision, const char *text)
{
    return ctl_parse_int(text, 0, INT64_MAX, revision) ? NULL : "a revision";
}

/* NULL or what was expected. */
static const char *set_value(struct ctl_options *o, int flag, const char *text)
{
    int word = 0;
    uint64_t ms;

    switch (flag) {
    case FLAG_ENDPOINTS:
        o->endpoints = text;
        return NULL;
    case FLAG_OWNER:
        o->owner = text;
        return NULL;
    case FLAG_CACERT:
        o->cacert = text;
        return NULL;
    case FLAG_CERT:
        o->cert = text;
        return NULL;
    case FLAG_KEY:
        o->key = text;
        return NULL;
    case FLAG_COMMAND_TIMEOUT:
        return parse_timeout(text, &o->command_timeout_ms)
                   ? NULL
                   : "a duration above 0, such as 5s or 500ms";
    case FLAG_DIAL_TIMEOUT:
        return parse_timeout(text, &o->dial_timeout_ms)
                   ? NULL
                   : "a duration above 0, such as 5s or 500ms";
    case FLAG_WRITE_OUT:
        if (!parse_word(text, formats, &word)) {
            return "simple, json or table";
        }
        o->format = (enum ctl_format)word;
        return NULL;
    case FLAG_CONSISTENCY:
        if (!parse_word(text, consistencies, &word)) {
            return "l or s";
        }
        o->serializable = word;
        return NULL;
    case FLAG_LIMIT:
        return ctl_parse_int(text, 0, INT64_MAX, &o->limit) ? NULL : "a number";
    case FLAG_REV:
        return set_revision(&o->revision, text);
    case FLAG_MIN_MOD_REV:
        return set_revision(&o->min_mod_revision, text);
    case FLAG_MAX_MOD_REV:
        return set_revision(&o->max_mod_revision, text);
    case FLAG_MIN_CREATE_REV:
        return set_revision(&o->min_create_revision, text);
    case FLAG_MAX_CREATE_REV:
        return set_revision(&o->max_create_revision, text);
    case FLAG_ORDER:
        if (!parse_word(text, orders, &word)) {
            return "ascend or descend";
        }
        o->order = (enum pawl_order)word;
        return NULL;
    case FLAG_SORT_BY:
        if (!parse_word(text, sorts, &word)) {
            return "key, version, create, modify or value";
        }
        o->sort_by = (enum pawl_sort_by)word;
        return NULL;
    case FLAG_LEASE:
        return ctl_parse_lease(text, &o->lease) ? NULL : "a lease id in hex";
    case FLAG_FENCE_KEY:
        o->fence_key = text;
        return NULL;
    case FLAG_PEER_URLS:
        o->peer_urls = text;
        return NULL;
    case FLAG_OUT:
        o->out = text;
        return NULL;
    case FLAG_USER:
        o->user = text;
        return NULL;
    case FLAG_PASSWORD:
        o->password = text;
        return NULL;
    case FLAG_NEW_PASSWORD:
        o->new_password = text;
        return NULL;
    case FLAG_DAYS:
        return ctl_parse_int(text, 1, DAYS_MAX, &o->days)
                   ? NULL
                   : "a number of days, up to 36500";
    case FLAG_FENCE_TOKEN:
        o->has_fence_token = true;
        return ctl_parse_int(text, 1, INT64_MAX, &o->fence_token)
                   ? NULL
                   : "a fencing token";
    case FLAG_TTL:
        return parse_seconds(text, &o->ttl_s)
                   ? NULL
                   : "a duration above 0, such as 10s";
    case FLAG_TIMEOUT:
        if (!ctl_parse_duration(text, &ms)) {
            return "a duration such as 30s";
        }
        o->wait_ms = (int64_t)ms;
        o->has_wait = true;
        return NULL;
    default:
        abort(); /* the table and this switch disagree */
    }
}

static bool *switch_of(struct ctl_options *o, int flag)
{
    switch (flag) {
    case FLAG_HELP:
        return &o->help;
    case FLAG_INSECURE_SKIP_TLS_VERIFY:
        return &o->skip_verify;
    case FLAG_INSECURE_TRANSPORT:
        return &o->insecure_transport;
    case FLAG_PREFIX:
        return &o->prefix;
    case FLAG_FROM_KEY:
        return &o->from_key;
    case FLAG_COUNT_ONLY:
        return &o->count_only;
    case FLAG_KEYS_ONLY:
        return &o->keys_only;
    case FLAG_PRINT_VALUE_ONLY:
        return &o->print_value_only;
    case FLAG_PREV_KV:
        return &o->prev_kv;
    case FLAG_IGNORE_VALUE:
        return &o->ignore_value;
    case FLAG_IGNORE_LEASE:
        return &o->ignore_lease;
    case FLAG_STREAM:
        return &o->stream;
    case FLAG_NO_PUTS:
        return &o->no_puts;
    case FLAG_NO_DELETES:
        return &o->no_deletes;
    case FLAG_PROGRESS_NOTIFY:
        return &o->progress_notify;
    case FLAG_FENCED:
        return &o->fenced;
    case FLAG_TRY:
        return &o->try_only;
    case FLAG_QUIET:
        return &o->quiet;
    case FLAG_LISTEN:
        return &o->listen;
    case FLAG_ONCE:
        return &o->once;
    case FLAG_KEYS:
        return &o->keys;
    case FLAG_INTERACTIVE:
        return &o->interactive;
    case FLAG_CLUSTER:
        return &o->cluster;
    case FLAG_PHYSICAL:
        return &o->physical;
    case FLAG_ASK:
        return &o->ask;
    case FLAG_NO_PASSWORD:
        return &o->no_password;
    case FLAG_DETAIL:
        return &o->detail;
    case FLAG_LEARNER:
        return &o->learner;
    case FLAG_AUTO_PROMOTE:
        return &o->auto_promote;
    default:
        return NULL;
    }
}

static const char *set_flag(struct ctl_options *o, int flag, const char *text)
{
    static const struct word booleans[] = {
        {"true", true}, {"false", false}, {NULL, 0}};
    bool *on = switch_of(o, flag);
    int word = true;

    if (on == NULL) {
        return set_value(o, flag, text);
    }
    if (text != NULL && !parse_word(text, booleans, &word)) {
        return "true or false";
    }
    *on = word;
    return NULL;
}

/* ---- nearest word -------------------------------------------------------- */

#define WORD_MAX 32

const char *ctl_nearest(const char *word, const char *const *words, size_t n)
{
    const char *nearest = NULL;
    size_t best =
        strlen(word) > 3 ? 3 : strlen(word); /* the largest distance */

    for (size_t i = 0; i < n; i++) {
        size_t d = distance_between(word, words[i]);

        if (d < best) {
            best = d;
            nearest = words[i];
        }
    }
    return nearest;
}

/* ---- the line ------------------------------------------------------------ */

struct parser {
    struct ctl *ctl;
    const struct ctl_verb *verb; /* NULL: before it */
    struct option options[N_FLAGS + 1];
    const char *names[N_FLAGS]; /* of the flags in options */
    size_t n;
    char letters[2 * N_FLAGS + 4];
};

static void add_flags(struct parser *p, const int *list)
{
    for (size_t i = 0; list != NULL && list[i] != 0; i++) {
        const struct flag *f = flag_find(list[i]);
        size_t end = strlen(p->letters);

        p->options[p->n] = (struct option){
            .name = f->name,
            .has_arg =
                f->argument != NULL ? required_argument : optional_argument,
            .val = f->flag,
        };
        p->names[p->n++] = f->name;
        if (f->letter != 0) {
            p->letters[end++] = f->letter;
            p->letters[end++] = f->argument != NULL ? ':' : '\0';
            p->letters[end] = '\0';
        }
    }
}

static void parser_init(struct parser *p, struct ctl *ctl,
                        const struct ctl_verb *verb)
{
    *p = (struct parser){.ctl = ctl, .verb = verb};
    /* '+': stop at the first word; ':': tell missing values apart */
    snprintf(p->letters, sizeof(p->letters), "%s", verb == NULL ? "+:" : ":");
    add_flags(p, ctl->is_txn_line ? NULL : global_flags);
    add_flags(p, verb != NULL ? verb->flags : NULL);
}

static bool unknown_flag(struct parser *p, const char *word)
{
    size_t size = strcspn(word + 2, "=");
    char name[WORD_MAX + 1];
    const char *nearest = NULL;
    bool is_long = strncmp(word, "--", 2) == 0;

    if (is_long && size <= WORD_MAX) {
        snprintf(name, sizeof(name), "%.*s", (int)size, word + 2);
        nearest = ctl_nearest(name, p->names, p->n);
    }
    if (nearest != NULL) {
        ctl_usage(p->ctl, p->verb, "unknown flag %s; did you mean --%s?", word,
                  nearest);
    } else if (p->verb == NULL) {
        ctl_usage(p->ctl, NULL,
                  "unknown flag %s (a command's own flags come after it)",
                  word);
    } else {
        ctl_usage(p->ctl, p->verb, "unknown flag %s", word);
    }
    return false;
}

static const struct flag *flag_of_letter(int letter)
{
    for (size_t i = 0; i < N_FLAGS; i++) {
        if (flags[i].letter == letter) {
            return &flags[i];
        }
    }
    return flag_find(letter); /* a long one: its own number */
}

static bool take_flag(struct parser *p, int got, char **argv)
{
    const char letter[] = {'-', (char)optopt, '\0'};
    const struct flag *f;
    const char *expected;

    if (got == '?') { /* optind may be at the word of a letter, or after it */
        return unknown_flag(p, optopt != 0 ? letter : argv[optind - 1]);
    }
    if (got == ':') {
        ctl_usage(p->ctl, p->verb, "%s needs a value", argv[optind - 1]);
        return false;
    }
    f = flag_of_letter(got);
    expected = set_flag(&p->ctl->options, f->flag, optarg);
    if (expected != NULL) {
        ctl_usage(p->ctl, p->verb, "--%s: '%s' is not %s", f->name, optarg,
                  expected);
        return false;
    }
    return true;
}

static bool parse(struct parser *p, int argc, char **argv, int *rest)
{
    int got;

    optind = 0; /* glibc: start afresh */
    opterr = 0; /* the messages are ours */
    while ((got = getopt_long(argc, argv, p->letters, p->options, NULL)) !=
           -1) {
        if (!take_flag(p, got, argv)) {
            return false;
        }
    }
    *rest = optind;
    return true;
}

bool ctl_parse_global(struct ctl *ctl, int argc, char **argv, int *rest)
{
    struct parser p;

    parser_init(&p, ctl, NULL);
    return parse(&p, argc, argv, rest);
}

bool ctl_parse_verb(struct ctl *ctl, const struct ctl_verb *verb, int argc,
                    char **argv, int *rest)
{
    struct parser p;

    parser_init(&p, ctl, verb);
    return parse(&p, argc, argv, rest);
}
