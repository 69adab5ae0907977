/*
 * options.c - defines the flags, parses their values, and builds the error
 * messages for invalid ones. getopt_long() splits the command line.
 */
#include "client/ctl/base/options.h"

#include <ctype.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "proto/base/base.h"
#include "proto/base/distance.h"
#include "proto/base/duration.h"
#include "proto/base/longopt.h"
#include "proto/base/text.h"

/* ---- values -------------------------------------------------------------- */

bool ctl_parse_int(const char *text, int64_t min, int64_t max, int64_t *out)
{
    char *end;
    long long value;

    if (!isdigit((unsigned char)text[0]) && text[0] != '-') {
        return false; /* Reject leading blanks, which strtoll() would skip. */
    }
    errno = 0;
    value = strtoll(text, &end, 10);
    if (errno != 0 || *end != '\0' || value < min || value > max) {
        return false;
    }
    *out = value;
    return true;
}

bool ctl_parse_id(const char *text, int64_t *out)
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
    /* An id may become negative here; only its bits matter. */
    *out = (int64_t)value;
    return true;
}

bool ctl_parse_duration(const char *text, uint64_t *ms)
{
    const double max_ms = 10 * 365 * 24 * HOUR_MS;
    double exact;

    if (!duration_parse(text, SECOND_MS, &exact) || exact > max_ms) {
        return false;
    }
    /* Round up, except for a floating-point error. */
    *ms = (uint64_t)(exact + 0.999);
    return true;
}

bool ctl_parse_seconds(const char *text, int64_t *seconds)
{
    uint64_t ms;

    if (!ctl_parse_duration(text, &ms) || ms == 0) {
        return false;
    }
    *seconds = (int64_t)((ms + 999) / 1000);
    return true;
}

/* Returns true if the clocks are changed, and show the time of tm twice or
 * never. */
static bool is_at_clock_change(struct tm tm)
{
    struct tm winter = tm, summer = tm;

    winter.tm_isdst = 0;
    summer.tm_isdst = 1;
    /* mktime() moves a time that does not exist with that tm_isdst. */
    return mktime(&winter) != mktime(&summer) &&
           (winter.tm_isdst > 0) != (summer.tm_isdst > 0);
}

/* Parses a date, which is in local time unless it has a zone. Returns -1 if
 * text is not a date. */
static time_t parse_date(const char *text, struct ctl_history_point *point)
{
    static const char *const formats[] = {"%F %T", "%FT%T", "%F %R", "%FT%R",
                                          "%F"};
    const char *rest = nullptr;
    struct tm tm, normal;
    time_t utc;

    for (size_t i = 0; rest == nullptr && i < ARRAY_LENGTH(formats); i++) {
        tm = (struct tm){.tm_isdst = -1};
        rest = strptime(text, formats[i], &tm);
    }
    normal = tm;
    utc = timegm(&normal);
    /* Reject a day that does not exist, such as February 30. */
    if (rest == nullptr || normal.tm_mon != tm.tm_mon) {
        return -1;
    }
    /* Skip the fraction, because the times of revisions are whole seconds. */
    if (*rest == '.') {
        rest += 1 + strspn(rest + 1, "0123456789");
    }
    if (*rest == '\0') {
        point->is_local = true;
        point->is_ambiguous = is_at_clock_change(tm);
        return mktime(&tm);
    }
    /* In 2026-01-31-14:05, the end is a time of day rather than a zone. */
    if (*rest == '-' && memchr(text, ':', (size_t)(rest - text)) == nullptr) {
        return -1;
    }
    rest = strptime(rest, "%z", &tm);
    return rest != nullptr && *rest == '\0' ? utc - tm.tm_gmtoff : -1;
}

bool ctl_parse_history_point(const char *text, struct ctl_history_point *point)
{
    size_t size = strlen(text);
    struct timespec now;
    uint64_t ago_ms;

    *point = (struct ctl_history_point){};
    if (ctl_parse_int(text, 1, INT64_MAX, &point->revision)) {
        return true;
    }
    if (size > 0 && isalpha((unsigned char)text[size - 1]) &&
        ctl_parse_duration(text, &ago_ms)) {
        clock_gettime(CLOCK_REALTIME, &now);
        point->time_s = now.tv_sec - (int64_t)(ago_ms / 1000);
    } else {
        point->time_s = parse_date(text, point);
    }
    return point->time_s > 0;
}

/* The type of a flag's value, which determines the type of its field. */
struct ctl_kind {
    enum {
        SWITCH,
        CHOICE,
        TEXT,
        NUMBER,
        ID,
        MS,
        SECONDS,
        HISTORY_POINT,
        WORD
    } type;
    const char *expected; /* for the error: "'x' is not ..." */
    int64_t min, max;
    struct {
        const char *name;
        int value;
    } words[7]; /* ends with NULL */
};

/* Stores the value of the word in text. The field is an int or an enum. */
static bool parse_word(const struct ctl_kind *k, const char *text, void *field)
{
    for (size_t i = 0; k->words[i].name != nullptr; i++) {
        if (strcasecmp(k->words[i].name, text) == 0) {
            *(int *)field = k->words[i].value;
            return true;
        }
    }
    return false;
}

/* As in Go, a boolean is a word, its first letter, or a digit. */
static bool is_spelling(const char *text, const char *word, char digit)
{
    return strcasecmp(text, word) == 0 ||
           (strlen(text) == 1 &&
            (text[0] == digit || strncasecmp(text, word, 1) == 0));
}

/* Parses text into the field. Returns false if text is invalid. */
static bool parse_value(const struct ctl_kind *k, const char *text, void *field)
{
    switch (k->type) {
    case SWITCH:
        *(bool *)field = is_spelling(text, "true", '1');
        return *(bool *)field || is_spelling(text, "false", '0');
    case CHOICE:
        *(int *)field = is_spelling(text, "true", '1') ? CTL_YES : CTL_NO;
        return *(int *)field == CTL_YES || is_spelling(text, "false", '0');
    case TEXT:
        *(const char **)field = text;
        return true;
    case NUMBER:
        return ctl_parse_int(text, k->min, k->max, field);
    case ID:
        return ctl_parse_id(text, field);
    case MS:
        return ctl_parse_duration(text, field) && *(int64_t *)field >= k->min &&
               *(int64_t *)field <= k->max;
    case SECONDS:
        return ctl_parse_seconds(text, field);
    case HISTORY_POINT:
        return ctl_parse_history_point(text, field);
    case WORD:
        break;
    }
    return parse_word(k, text, field);
}

static const struct ctl_kind a_switch = {SWITCH, .expected = "true or false"};
static const struct ctl_kind a_choice = {CHOICE, .expected = "true or false"};
static const struct ctl_kind a_text = {.type = TEXT};
static const struct ctl_kind a_number = {NUMBER, "a number", .max = INT64_MAX};
static const struct ctl_kind a_revision = {NUMBER, "a revision",
                                           .max = INT64_MAX};
static const struct ctl_kind a_token = {NUMBER, "a fencing token", .min = 1,
                                        .max = INT64_MAX};
static const struct ctl_kind a_count = {NUMBER, "a number from 1 to 1000000",
                                        .min = 1, .max = 1000000};
/* The limit is a century, because some clients cannot read later dates. */
static const struct ctl_kind a_period = {
    NUMBER, "a number of days, up to 36500", .min = 1, .max = 36500};
static const struct ctl_kind a_lease = {ID,
                                        .expected = "a hexadecimal lease ID"};
static const struct ctl_kind a_timeout = {
    MS, "a positive duration, such as 5s or 500ms", .min = 1,
    .max = UINT32_MAX};
static const struct ctl_kind a_wait = {MS, "a duration such as 30s",
                                       .max = INT64_MAX};
static const struct ctl_kind a_ttl = {
    SECONDS, .expected = "a positive duration, such as 10s"};
static const struct ctl_kind a_history_point = {
    HISTORY_POINT, .expected = CTL_HISTORY_POINT_SYNTAX};
static const struct ctl_kind a_format = {
    WORD, "simple, json, table or fields",
    .words = {{"simple", CTL_SIMPLE},
              {"json", CTL_JSON},
              {"table", CTL_TABLE},
              {"fields", CTL_FIELD_LINES}}};
static const struct ctl_kind a_source = {
    WORD, "pawlctl, consul or etcdctl",
    .words = {{"pawlctl", CTL_FROM_PAWLCTL},
              {"consul", CTL_FROM_CONSUL},
              {"etcdctl", CTL_FROM_ETCDCTL}}};
static const struct ctl_kind a_consistency = {
    WORD, "l or s", .words = {{"l", false}, {"s", true}}};
static const struct ctl_kind an_order = {
    WORD, "ascend or descend",
    .words = {{"ascend", PAWL_ORDER_ASCEND}, {"descend", PAWL_ORDER_DESCEND}}};
static const struct ctl_kind a_sort = {
    WORD, "key, version, create, modify or value",
    .words = {{"key", PAWL_SORT_BY_KEY},
              {"version", PAWL_SORT_BY_VERSION},
              {"create", PAWL_SORT_BY_CREATE},
              {"modify", PAWL_SORT_BY_MOD},
              {"mod", PAWL_SORT_BY_MOD},
              {"value", PAWL_SORT_BY_VALUE}}};

/* ---- the flags ----------------------------------------------------------- */

static const struct ctl_flag global_flags[] = {
    {"endpoints", "LIST", &a_text, CTL_FLAG(endpoints),
     .help = "host:port or unix://path,... (127.0.0.1:2379)"},
    {"discovery-srv", "DOMAIN", &a_text, CTL_FLAG(discovery_srv),
     .help = "discover the endpoints from DNS SRV records", .letter = 'd'},
    {"discovery-srv-name", "NAME", &a_text, CTL_FLAG(discovery_srv_name),
     .help = "service name suffix for --discovery-srv"},
    {"command-timeout", "TIME", &a_timeout, CTL_FLAG(command_timeout_ms),
     .help = "timeout for a request, including retries (5s)"},
    {"dial-timeout", "TIME", &a_timeout, CTL_FLAG(dial_timeout_ms),
     .help = "timeout for a connection attempt (2s)"},
    {"cacert", "FILE", &a_text, CTL_FLAG(cacert),
     .help = "CA bundle to verify the servers (system CAs)"},
    {"cert", "FILE", &a_text, CTL_FLAG(cert),
     .help = "TLS client certificate, for mTLS"},
    {"key", "FILE", &a_text, CTL_FLAG(key), .help = "private key for --cert"},
    {"insecure-skip-tls-verify", nullptr, &a_switch, CTL_FLAG(skip_verify),
     .help = "do not verify server certificates (unsafe)"},
    {"insecure-transport", nullptr, &a_switch, CTL_FLAG(insecure_transport),
     .help = "set to false to use TLS by default (true)"},
    {"user", "NAME[:PASSWORD]", &a_text, CTL_FLAG(user),
     .help = "log in as this user; may prompt for the password"},
    {"password", "PASSWORD", &a_text, CTL_FLAG(password),
     .help = "password for --user"},
    {"write-out", "FORMAT", &a_format, CTL_FLAG(format),
     .help = "output: simple, json, table or fields (simple)", .letter = 'w'},
    {"hex", nullptr, &a_switch, CTL_FLAG(hex),
     .help = "print bytes in hex (IDs with -w json or fields)"},
    {"help", nullptr, &a_switch, CTL_FLAG(help), .help = "print this help",
     .letter = 'h'},
};

/* These global flags exist only for scripts that were written for etcdctl, so
 * the help and the completion leave them out. Most tune its gRPC library. */
static const struct ctl_flag etcdctl_flags[] = {
    {"debug", nullptr, &a_switch, .offset = CTL_FLAG(ignored_switch)},
    {"keepalive-time", "TIME", &a_wait, .offset = CTL_FLAG(ignored_number)},
    {"keepalive-timeout", "TIME", &a_wait, .offset = CTL_FLAG(ignored_number)},
    {"max-request-bytes", "N", &a_number,
     .offset = CTL_FLAG(max_request_bytes)},
    {"max-recv-bytes", "N", &a_number, .offset = CTL_FLAG(max_recv_bytes)},
    {"insecure-discovery", nullptr, &a_switch,
     .offset = CTL_FLAG(insecure_discovery)},
};

/* Each subcommand accepts only the flags of this table that its row lists. */
static const struct ctl_flag subcommand_flags[] = {
    {"prefix", nullptr, &a_switch, CTL_FLAG(prefix),
     .help = "select all keys that begin with KEY"},
    {"from-key", nullptr, &a_switch, CTL_FLAG(from_key),
     .help = "select KEY and all keys after it"},
    {"range", nullptr, &a_switch, CTL_FLAG(range),
     .help = "delete all keys from KEY up to END"},
    {"all-keys", nullptr, &a_switch, CTL_FLAG(all_keys),
     .help = "allow an empty prefix, which selects all keys"},
    {"count-only", nullptr, &a_switch, CTL_FLAG(count_only),
     .help = "print only the number of keys"},
    {"keys-only", nullptr, &a_switch, CTL_FLAG(keys_only),
     .help = "print only the keys"},
    {"print-value-only", nullptr, &a_switch, CTL_FLAG(print_value_only),
     .help = "print only the values (simple format)"},
    {"prev-kv", nullptr, &a_switch, CTL_FLAG(prev_kv),
     .help = "print the previous keys and values"},
    {"ignore-value", nullptr, &a_switch, CTL_FLAG(ignore_value),
     .help = "keep the key's current value"},
    {"ignore-lease", nullptr, &a_switch, CTL_FLAG(ignore_lease),
     .help = "keep the key's current lease"},
    {"consistency", "l|s", &a_consistency, CTL_FLAG(serializable),
     .help = "linearizable (l, the default) or serializable (s)"},
    {"min-revision", "N", &a_revision, CTL_FLAG(min_revision),
     .help = "read locally, at revision N or later"},
    {"limit", "N", &a_number, CTL_FLAG(limit),
     .help = "print at most N results (all)"},
    {"rev", "N", &a_revision, CTL_FLAG(revision),
     .help = "revision to read, or to watch from (latest)"},
    {"at", "WHEN", &a_history_point, CTL_FLAG(at),
     .help = "revision, age (10m, 3d) or '2026-01-31 14:05'"},
    {"to", "WHEN", &a_history_point, CTL_FLAG(to),
     .help = "revision, age (10m, 3d) or '2026-01-31 14:05'"},
    {"delete", nullptr, &a_switch, CTL_FLAG(delete_others),
     .help = "delete all other keys that begin with PREFIX"},
    {"format", "NAME", &a_source, CTL_FLAG(source),
     .help = "format of FILE: pawlctl, consul or etcdctl"},
    {"allow-empty", nullptr, &a_switch, CTL_FLAG(allow_empty),
     .help = "allow a source without keys, or without values"},
    {"dry-run", nullptr, &a_switch, CTL_FLAG(dry_run),
     .help = "print the differences without applying them"},
    {"exit-code", nullptr, &a_switch, CTL_FLAG(exit_code),
     .help = "exit with 4 if there are differences"},
    {"strip-newline", nullptr, &a_switch, CTL_FLAG(strip_newline),
     .help = "remove one final newline from each file in DIR"},
    {"order", "ORDER", &an_order, CTL_FLAG(order),
     .help = "sort order: ascend or descend (ascend)"},
    {"sort-by", "WHAT", &a_sort, CTL_FLAG(sort_by),
     .help = "key, version, create, modify or value (key)"},
    {"min-mod-rev", "N", &a_revision, CTL_FLAG(min_mod_revision),
     .help = "only keys last modified at revision N or later"},
    {"max-mod-rev", "N", &a_revision, CTL_FLAG(max_mod_revision),
     .help = "only keys last modified at revision N or earlier"},
    {"min-create-rev", "N", &a_revision, CTL_FLAG(min_create_revision),
     .help = "only keys created at revision N or later"},
    {"max-create-rev", "N", &a_revision, CTL_FLAG(max_create_revision),
     .help = "only keys created at revision N or earlier"},
    {"stream", nullptr, &a_switch, CTL_FLAG(stream),
     .help = "stream the result in chunks, with no size limit"},
    {"no-puts", nullptr, &a_switch, CTL_FLAG(no_puts),
     .help = "filter out put events"},
    {"no-deletes", nullptr, &a_switch, CTL_FLAG(no_deletes),
     .help = "filter out delete events"},
    {"progress-notify", nullptr, &a_switch, CTL_FLAG(progress_notify),
     .help = "also print periodic progress notifications"},
    {"lease", "ID", &a_lease, CTL_FLAG(lease),
     .help = "ID of the lease to attach the key to, in hex"},
    {"ttl", "TIME", &a_ttl, CTL_FLAG(key_ttl_s),
     .help = "delete the key after this time (never)"},
    {"fence-key", "KEY", &a_text, CTL_FLAG(fence_key),
     .help = "write only while the lock with this key is held"},
    {"fence-token", "N", &a_token, CTL_FLAG(fence_token),
     .help = "fencing token for --fence-key"},
    {"fenced", nullptr, &a_choice, CTL_FLAG(fenced),
     .help = "require the lock's token; false: write without it"},
    {"ttl", "TIME", &a_ttl, CTL_FLAG(ttl_s),
     .help = "TTL of the lease for the lock or key (10s)"},
    {"timeout", "TIME", &a_wait, CTL_FLAG(wait_ms),
     .help = "how long to wait for the lock (no limit)"},
    {"try", nullptr, &a_switch, CTL_FLAG(try_only),
     .help = "fail immediately if another client holds the lock"},
    {"owner", "TEXT", &a_text, CTL_FLAG(owner),
     .help = "description of the holder (USER@HOST, pid N)"},
    {"shared", nullptr, &a_switch, CTL_FLAG(shared),
     .help = "acquire a shared (read) lock"},
    {"permits", "N", &a_count, CTL_FLAG(permits),
     .help = "acquire a semaphore with N permits (1)"},
    {"delay", "TIME", &a_ttl, CTL_FLAG(delay_s),
     .help = "how long an expired lock stays unavailable (none)"},
    {"once-per", "TIME", &a_ttl, CTL_FLAG(period_s),
     .help = "skip COMMAND if it has succeeded in this period"},
    {"leave-daemons", nullptr, &a_switch, CTL_FLAG(leave_daemons),
     .help = "release the lock as soon as COMMAND itself exits"},
    {"reason", "TEXT", &a_text, CTL_FLAG(reason),
     .help = "reason for breaking the lock, shown to the holder"},
    {"quiet", nullptr, &a_switch, CTL_FLAG(quiet),
     .help = "do not print messages while waiting", .letter = 'q'},
    {"listen", nullptr, &a_switch, CTL_FLAG(listen),
     .help = "observe the election instead of campaigning", .letter = 'l'},
    {"once", nullptr, &a_switch, CTL_FLAG(once), .help = "run once, then exit"},
    {"interactive", nullptr, &a_switch, CTL_FLAG(interactive),
     .help = "prompt for the comparisons and requests", .letter = 'i'},
    {"keys", nullptr, &a_switch, CTL_FLAG(keys),
     .help = "print the keys that are attached to the lease"},
    {"cluster", nullptr, &a_switch, CTL_FLAG(cluster),
     .help = "use all cluster members, not only --endpoints"},
    {"cluster", nullptr, &a_switch, CTL_FLAG(trusts_members),
     .help = "send the password to unverified members too"},
    {"stale", nullptr, &a_switch, CTL_FLAG(stale),
     .help = "save without a quorum; may miss recent writes"},
    {"keep", "N", &a_count, CTL_FLAG(keep),
     .help = "save into DIR, and keep the newest N backups"},
    {"data-dir", "DIR", &a_text, CTL_FLAG(data_dir),
     .help = "the new data directory (NAME.pawl)"},
    {"name", "NAME", &a_text, CTL_FLAG(name),
     .help = "name of this member (default)"},
    {"initial-cluster", "LIST", &a_text, CTL_FLAG(initial_cluster),
     .help = "all members: NAME=URL,... (only this one)"},
    {"initial-cluster-token", "ID", &a_text, CTL_FLAG(cluster_token),
     .help = "token of the new cluster"},
    {"initial-advertise-peer-urls", "URLS", &a_text, CTL_FLAG(advertise_urls),
     .help = "peer URLs of this member"},
    {"bump-revision", "N", &a_number, CTL_FLAG(bump),
     .help = "raise the revision by at least N"},
    {"mark-compacted", nullptr, &a_switch, CTL_FLAG(mark_compacted),
     .help = "ignored; older revisions are always compacted"},
    {"skip-hash-check", nullptr, &a_switch, CTL_FLAG(skip_hash_check),
     .help = "ignored; a checksum is verified if there is one"},
    {"wal-dir", "DIR", &a_text, CTL_FLAG(wal_dir),
     .help = "ignored; the log is in the data directory"},
    {"initial-memory-map-size", "N", &a_number, CTL_FLAG(map_bytes),
     .help = "ignored; for compatibility with etcdutl"},
    {"timeout", "TIME", &a_wait, CTL_FLAG(file_lock_ms),
     .help = "ignored; for compatibility with etcdutl"},
    {"physical", nullptr, &a_switch, CTL_FLAG(physical),
     .help = "wait until the revisions are removed from disk"},
    {"peer-urls", "URLS", &a_text, CTL_FLAG(peer_urls),
     .help = "peer URLs of the member: http://host:port,..."},
    {"learner", nullptr, &a_switch, CTL_FLAG(learner),
     .help = "add the member as a non-voting learner"},
    {"auto-promote", nullptr, &a_switch, CTL_FLAG(auto_promote),
     .help = "with --learner: promote it once it has caught up"},
    {"days", "N", &a_period, CTL_FLAG(days),
     .help = "validity in days (365; 3650 for a CA)"},
    {"out", "NAME", &a_text, CTL_FLAG(out),
     .help = "create NAME.crt and NAME.key"},
    {"interactive", nullptr, &a_switch, CTL_FLAG(ask),
     .help = "ask for the password twice, to confirm it (true)"},
    {"new-user-password", "PASSWORD", &a_text, CTL_FLAG(new_password),
     .help = "password for the new user"},
    {"no-password", nullptr, &a_switch, CTL_FLAG(no_password),
     .help = "create a user for certificate authentication only"},
    {"if-not-exists", nullptr, &a_switch, CTL_FLAG(if_not_exists),
     .help = "do nothing if the name already exists"},
    {"deployed", "FILE", &a_text, CTL_FLAG(deployed),
     .help = "need no quorum if FILE is missing or contains N"},
    {"detail", nullptr, &a_switch, CTL_FLAG(detail),
     .help = "also print each role's permissions"},
};

#define N_FLAGS                                                                \
    (ARRAY_LENGTH(global_flags) + ARRAY_LENGTH(etcdctl_flags) +                \
     ARRAY_LENGTH(subcommand_flags))

/* Fills flags, which has space for N_FLAGS, with the flags that a command
 * accepts. Returns their number. */
static size_t select_flags(const size_t *list, bool is_global,
                           const struct ctl_flag **flags)
{
    size_t n = 0;

    for (; is_global && n < ARRAY_LENGTH(global_flags); n++) {
        flags[n] = &global_flags[n];
    }
    for (; list != nullptr && *list != 0; list++) {
        size_t i = 0;

        while (subcommand_flags[i].offset != *list) {
            i++;
            ASSERT(i < ARRAY_LENGTH(subcommand_flags));
        }
        flags[n++] = &subcommand_flags[i];
    }
    return n;
}

/* Finds a flag in any table by its name or its letter, or returns NULL. */
static const struct ctl_flag *find_flag(const char *name)
{
    static const struct {
        const struct ctl_flag *flags;
        size_t n;
    } tables[] = {
        {global_flags, ARRAY_LENGTH(global_flags)},
        {etcdctl_flags, ARRAY_LENGTH(etcdctl_flags)},
        {subcommand_flags, ARRAY_LENGTH(subcommand_flags)},
    };

    for (size_t t = 0; t < ARRAY_LENGTH(tables); t++) {
        for (size_t i = 0; i < tables[t].n; i++) {
            const struct ctl_flag *f = &tables[t].flags[i];

            if (strlen(name) == 1 ? f->letter == name[0]
                                  : strcmp(f->name, name) == 0) {
                return f;
            }
        }
    }
    return nullptr;
}

bool ctl_set_flag(struct ctl_options *o, const char *name, const char *value)
{
    const struct ctl_flag *f = find_flag(name);

    ASSERT(f != nullptr);
    return parse_value(f->kind, value, (char *)o + f->offset);
}

bool ctl_flag_needs_value(const char *word)
{
    const struct ctl_flag *f = find_flag(word + strspn(word, "-"));

    return f != nullptr && f->argument != nullptr;
}

void ctl_flags_help(FILE *out, const size_t *list)
{
    const struct ctl_flag *flags[N_FLAGS];
    size_t n = select_flags(list, list == nullptr, flags);

    for (size_t i = 0; i < n; i++) {
        const struct ctl_flag *f = flags[i];
        const char letter[] = {'-', f->letter, ',', '\0'};
        char left[64];

        snprintf(left, sizeof(left), "%3s --%s%s%s",
                 f->letter != 0 ? letter : "", f->name,
                 f->argument != nullptr ? "=" : "",
                 f->argument != nullptr ? f->argument : "");
        fprintf(out, "  %-28s %s\n", left, f->help);
    }
}

const struct ctl_flag *ctl_flag_at(const size_t *list, size_t i)
{
    const struct ctl_flag *flags[N_FLAGS];

    return i < select_flags(list, true, flags) ? flags[i] : nullptr;
}

const char *ctl_flag_word(const struct ctl_flag *f, size_t i)
{
    return f->kind->words[i].name;
}

/* ---- the environment ----------------------------------------------------- */

#define VARIABLE_NAME_BYTES 64

/* Like getenv(), but an empty variable counts as unset. */
static const char *look_up(const char *name)
{
    const char *value = getenv(name);

    return value != nullptr && value[0] != '\0' ? value : nullptr;
}

/* Returns the value of PAWLCTL_name, or else of ETCDCTL_name, or NULL. */
static const char *variable(const char *name)
{
    char full[VARIABLE_NAME_BYTES];

    snprintf(full, sizeof(full), "PAWLCTL_%s", name);
    if (look_up(full) == nullptr) {
        snprintf(full, sizeof(full), "ETCDCTL_%s", name);
    }
    return look_up(full);
}

/* Reads a variable that disables a security check. Any text except "true" and
 * "1" keeps the check enabled. */
static bool variable_is_true(const char *name, bool if_unset)
{
    const char *text = variable(name);

    if (text == nullptr) {
        return if_unset;
    }
    return strcasecmp(text, "true") == 0 || strcmp(text, "1") == 0;
}

void ctl_options_init(struct ctl_options *o)
{
    *o = (struct ctl_options){
        .command_timeout_ms = CTL_COMMAND_TIMEOUT_MS,
        .dial_timeout_ms = CTL_DIAL_TIMEOUT_MS,
        .insecure_discovery = true,
        .wait_ms = -1,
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

/* --discovery-srv conflicts only with the flag --endpoints. Like any flag, it
 * overrides the environment. */
const char *ctl_options_conflict(const struct ctl_options *o)
{
    bool has_endpoints_flag = o->endpoints != variable("ENDPOINTS");

    if (o->discovery_srv != nullptr && has_endpoints_flag) {
        return "--discovery-srv cannot be used with --endpoints";
    }
    if (o->discovery_srv == nullptr && o->discovery_srv_name != nullptr) {
        return "--discovery-srv-name requires --discovery-srv";
    }
    return nullptr;
}

const char *ctl_conflicting_variable(const struct ctl_options *o)
{
    const char *own = look_up("PAWLCTL_ENDPOINTS");
    const char *etcd = look_up("ETCDCTL_ENDPOINTS");
    const char *domain = look_up("ETCDCTL_DISCOVERY_SRV");
    /* A value from the command line does not point into the environment. */
    bool has_srv_flag =
        o->discovery_srv != nullptr && o->discovery_srv != domain;

    if (own == nullptr || o->endpoints != own || has_srv_flag) {
        return nullptr;
    }
    if (etcd != nullptr && strcmp(own, etcd) != 0) {
        return "ETCDCTL_ENDPOINTS";
    }
    return domain != nullptr ? "ETCDCTL_DISCOVERY_SRV" : nullptr;
}

bool ctl_is_human_readable(const struct ctl_options *o)
{
    return o->format == CTL_SIMPLE || o->format == CTL_TABLE;
}

/* Exports a setting unless it is the very string that the environment gave. */
static void export_flag(const char *name, const char *value, const char *preset)
{
    if (value != preset) {
        setenv(name, value, 1);
    }
}

static void export_switch(const char *name, bool value, bool preset)
{
    if (value != preset) {
        setenv(name, value ? "true" : "false", 1);
    }
}

/* Paths must be absolute, because the command may change its directory. */
static void make_paths_absolute(void)
{
    static const char *const names[] = {"PAWLCTL_CACERT", "ETCDCTL_CACERT",
                                        "PAWLCTL_CERT",   "ETCDCTL_CERT",
                                        "PAWLCTL_KEY",    "ETCDCTL_KEY"};
    char *directory = getcwd(nullptr, 0);

    for (size_t i = 0; directory != nullptr && i < ARRAY_LENGTH(names); i++) {
        const char *path = look_up(names[i]);

        if (path != nullptr && path[0] != '/') {
            char *absolute = mem_printf("%s/%s", directory, path);

            setenv(names[i], absolute, 1);
            free(absolute);
        }
    }
    free(directory);
}

/* Only flags are exported: a copy of ETCDCTL_X in PAWLCTL_X would hide the
 * command's own ETCDCTL_X. Exporting the ETCDCTL_ names instead would redirect
 * a real etcdctl in the command. */
void ctl_export_options(const struct ctl_options *o)
{
    if (!o->as_etcdctl) {
        struct ctl_options preset;

        ctl_options_init(&preset);
        export_flag("PAWLCTL_ENDPOINTS", o->endpoints, preset.endpoints);
        export_flag("PAWLCTL_CACERT", o->cacert, preset.cacert);
        export_flag("PAWLCTL_CERT", o->cert, preset.cert);
        export_flag("PAWLCTL_KEY", o->key, preset.key);
        export_switch("PAWLCTL_INSECURE_SKIP_TLS_VERIFY", o->skip_verify,
                      preset.skip_verify);
        export_switch("PAWLCTL_INSECURE_TRANSPORT", o->insecure_transport,
                      preset.insecure_transport);
    }
    make_paths_absolute();
}

/* ---- the command line ---------------------------------------------------- */

#define WORD_MAX 32
#define FIRST_LONG_FLAG 256 /* for getopt_long(): above any letter */

const char *ctl_nearest(const char *word, const char *const *words, size_t n)
{
    const char *nearest = nullptr;
    /* A similar word must have a smaller edit distance than this. */
    size_t best = strlen(word) > 3 ? 3 : strlen(word);

    for (size_t i = 0; i < n; i++) {
        size_t d = edit_distance(word, words[i]);

        if (d < best) {
            best = d;
            nearest = words[i];
        }
    }
    return nearest;
}

/* The message leaves out a value, which may be a password. */
static char *unknown_flag(const char *word, const struct option *options,
                          bool is_before_subcommand)
{
    size_t size = strcspn(word + 2, "="), n = 0;
    const char *names[N_FLAGS], *nearest = nullptr;
    char name[WORD_MAX + 1];

    for (; options[n].name != nullptr; n++) {
        names[n] = options[n].name;
    }
    if (strncmp(word, "--", 2) == 0 && size <= WORD_MAX) {
        snprintf(name, sizeof(name), "%.*s", (int)size, word + 2);
        nearest = ctl_nearest(name, names, n);
    }
    if (nearest != nullptr) {
        return mem_printf("unknown flag --%s; did you mean --%s?", name,
                          nearest);
    }
    return mem_printf("unknown flag %.*s%s", (int)size + 2, word,
                      is_before_subcommand
                          ? " (command-specific flags must follow the command)"
                          : "");
}

/* etcdctl combines its --endpoints flags. pawlctl does not, because a script
 * that overrides an earlier flag would then write to the wrong cluster. */
static void add_endpoints(struct ctl_options *o, const char *list)
{
    char *earlier = o->joined_endpoints;

    o->joined_endpoints =
        text_is_set(earlier)
            ? mem_printf("%s%s%s", earlier, list[0] != '\0' ? "," : "", list)
            : mem_strdup(list);
    o->endpoints = o->joined_endpoints;
    free(earlier);
}

static bool is_listed(const size_t *list, const struct ctl_flag *f)
{
    while (*list != 0 && *list != f->offset) {
        list++;
    }
    return *list != 0;
}

char *ctl_parse_flags(struct ctl_options *o, const size_t *list, bool is_global,
                      int argc, char **argv, int *rest)
{
    const struct ctl_flag *flags[N_FLAGS];
    size_t n = select_flags(list, is_global, flags);
    struct option options[N_FLAGS + 1] = {};
    char letters[2 * N_FLAGS + 3];
    /* '+' stops at the first argument; ':' distinguishes a missing value from
     * an unknown flag. */
    char *end = stpcpy(letters, list == nullptr ? "+:" : ":");
    int got;

    for (size_t i = 0; is_global && i < ARRAY_LENGTH(etcdctl_flags); i++) {
        flags[n++] = &etcdctl_flags[i];
    }
    for (size_t i = 0; i < n; i++) {
        const struct ctl_flag *f = flags[i];

        options[i] = (struct option){
            .name = f->name,
            .has_arg =
                f->argument != nullptr ? required_argument : optional_argument,
            .val = f->letter != 0 ? f->letter : FIRST_LONG_FLAG + (int)i,
        };
        if (f->letter != 0) {
            *end++ = f->letter;
            end = stpcpy(end, f->argument != nullptr ? ":" : "");
        }
    }
    optind = 0; /* 0 makes glibc restart its parser */
    while ((got = longopt_next(argc, argv, letters, options)) != -1) {
        const char letter[] = {'-', (char)optopt, '\0'};
        /* Only a switch can be given without a value. */
        const char *value = optarg != nullptr ? optarg : "true";
        const struct ctl_flag *f;
        size_t i = 0;

        /*
         * An unknown letter is taken from optopt, because optind may be at its
         * word or after it.
         */
        if (got == '?') {
            return unknown_flag(optopt != 0 ? letter : argv[optind - 1],
                                options, list == nullptr);
        }
        if (got == ':') {
            return mem_printf("%s requires a value", argv[optind - 1]);
        }
        while (i < n && options[i].val != got) {
            i++;
        }
        ASSERT(i < n);
        f = flags[i];
        if (o->txn_flags != nullptr && !is_listed(o->txn_flags, f)) {
            return mem_printf("--%s cannot be used in a transaction", f->name);
        }
        if (f->letter != 0 && value[0] == '=') {
            value++; /* -w=json */
        }
        if (o->as_etcdctl && f->kind == &a_lease && strcmp(value, "0") == 0) {
            o->lease = 0;
        } else if (o->as_etcdctl && f->offset == CTL_FLAG(endpoints)) {
            add_endpoints(o, value);
        } else if (!parse_value(f->kind, value, (char *)o + f->offset)) {
            return mem_printf("--%s: '%s' is not %s", f->name, value,
                              f->kind->expected);
        }
    }
    *rest = optind;
    return nullptr;
}
