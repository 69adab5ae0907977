/*
 * options.c - reads the command line, the environment and the configuration
 * file, and fills in defaults. flags.c has the table of flags.
 */
#include "server/options/options.h"

#include <ctype.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "proto/base/distance.h"
#include "proto/base/text.h"
#include "proto/datadir/restoremark.h"
#include "server/base/files.h"
#include "server/base/version.h"
#include "server/options/configfile.h"
#include "server/options/etcdflags.h"
#include "server/options/flags.h"
#include "server/options/gonumber.h"
#include "server/options/images.h"
#include "server/options/initialcluster.h"
#include "server/options/report.h"
#include "server/options/unknown.h"
#include "server/options/values.h"

static char **field(struct options *o, const struct flag *f)
{
    return (char **)((char *)o + f->offset);
}

/* As in etcd, an empty value means that the flag is not set. */
static void set(struct options *o, const struct flag *f, const char *value)
{
    char **p = field(o, f);

    free(*p);
    *p = *value != '\0' ? mem_strdup(value) : nullptr;
}

/* Handle an etcd flag that has no effect, or is rejected. */
static bool take_etcd_flag(const struct etcd_flag *f, const char *name,
                           const char *value)
{
    bool on;

    if (f->is_switch) {
        if (!gonumber_parse_switch(name, value, &on)) {
            return false;
        }
        value = on ? "true" : "false";
    }
    if (etcd_flag_is_same(f, value)) {
        return true;
    }
    if (text_begins_with(name, "discovery")) {
        value = "..."; /* it may be a token or a password */
    }
    if (f->kind == ETCD_FLAG_REJECTED) {
        return report_bad(name, value, f->instead);
    }
    report_line(LOG_WARN, "--%s '%s' has no effect: %s", name, value,
                f->instead);
    return true;
}

static const char *nearer(const char *name, const char *a, const char *b)
{
    return edit_distance(name, b) < edit_distance(name, a) ? b : a;
}

/* Returns the most similar name among the flags of pawld and etcd. */
static const char *nearest_flag(const char *name)
{
    const char *nearest = flags_at(0)->name;

    for (size_t i = 1; flags_at(i) != nullptr; i++) {
        nearest = nearer(name, nearest, flags_at(i)->name);
    }
    for (size_t i = 0; etcd_flag_name(i) != nullptr; i++) {
        nearest = nearer(name, nearest, etcd_flag_name(i));
    }
    return nearest;
}

static bool report_unknown_flag(const char *name)
{
    const char *nearest = nearest_flag(name);

    if (unknown_is_close(name, nearest)) {
        report_line(LOG_ERROR, "unknown flag --%s; did you mean --%s?", name,
                    nearest);
    } else {
        report_line(LOG_ERROR, "unknown flag --%s; see 'pawld --help'", name);
    }
    return false;
}

/* Returns true if value has a URL such as http://user:password@host. pawld
 * would not use the password, but would log and publish it. */
static bool has_password(const char *value)
{
    for (const char *c = value; (c = strstr(c, "://")) != nullptr; c += 3) {
        const char *at = memchr(c + 3, '@', strcspn(c + 3, "/,"));

        if (at != nullptr &&
            memchr(c + 3, ':', (size_t)(at - c - 3)) != nullptr) {
            return true;
        }
    }
    return false;
}

/* Call this for a variable or a key of the file that has an empty value. */
static void take_empty(struct options *o, const char *name)
{
    o->is_restore |= strcmp(name, "restore-from") == 0;
}

/* Set a flag from any source; the last value counts. */
static bool take(struct options *o, const char *name, const char *value)
{
    const struct flag *f = flags_find(name);
    const struct etcd_flag *other = etcd_flag_find(name);

    if (has_password(value)) {
        return report_bad(name, "...", "a URL must not contain a password");
    }
    if (f != nullptr) {
        set(o, f, value);
        return true;
    }
    return other != nullptr ? take_etcd_flag(other, name, value)
                            : report_unknown_flag(name);
}

static bool is_misspelled_protection(const char *name)
{
    const char *nearest = nearest_flag(name);

    return unknown_is_close(name, nearest) &&
           unknown_is_about_security(nearest);
}

/*
 * Report an unknown setting. Its value is not printed, since it may be a
 * password. Returns false if stops is true, which makes the setting an error.
 * Only an error ends with advice.
 */
static bool report_unknown(const char *setting, const char *nearest,
                           const char *advice, bool stops)
{
    report_line(stops ? LOG_ERROR : LOG_WARN,
                "%s is unknown%s; the closest match is %s%s", setting,
                stops
                    ? " and looks like a security setting: correct or remove it"
                    : " and has no effect",
                nearest, stops ? advice : "");
    return !stops;
}

/*
 * The flag of a variable: "ETCD_DATA_DIR=x" with the prefix "ETCD_" gives
 * "data-dir", for the caller to free. Returns NULL for another prefix.
 */
static char *flag_of_variable(const char *variable, const char *prefix)
{
    size_t skip = strlen(prefix);
    char *name;

    if (strncmp(variable, prefix, skip) != 0) {
        return nullptr;
    }
    name =
        mem_printf("%.*s", (int)strcspn(variable + skip, "="), variable + skip);
    for (char *c = name; *c != '\0'; c++) {
        *c = *c == '_' ? '-' : (char)tolower((unsigned char)*c);
    }
    return name;
}

/*
 * variable has the form NAME=VALUE. etcd's images and installers have invented
 * many variables, so an ETCD_ variable is an error if it contains any
 * security-related word. A PAWL_ variable is an error only if it is a
 * misspelled security flag, because the variable may be meant for a client.
 */
static bool report_variable(const char *variable, const char *prefix,
                            const char *name)
{
    char *setting = mem_printf("%.*s", (int)strcspn(variable, "="), variable);
    char *nearest = mem_printf("%s%s", prefix, nearest_flag(name));
    bool asks_for_protection = strcmp(prefix, "ETCD_") == 0 &&
                               unknown_is_about_security(name) &&
                               !images_is_off(strchr(variable, '=') + 1);
    bool ok;

    for (char *c = nearest; *c != '\0'; c++) {
        *c = *c == '-' ? '_' : (char)toupper((unsigned char)*c);
    }
    ok = report_unknown(setting, nearest, "",
                        asks_for_protection || is_misspelled_protection(name));
    free(setting);
    free(nearest);
    return ok;
}

/*
 * As in etcd, an empty variable is ignored. An unknown variable may be meant
 * for another program, so it is an error only if it looks like a security
 * setting.
 */
static bool read_environment(struct options *o, const char *prefix)
{
    bool ok = true;

    for (char **v = environ; *v != nullptr; v++) {
        const char *value = strchr(*v, '=');
        char *name = flag_of_variable(*v, prefix);

        if (name != nullptr && value != nullptr && value[1] != '\0') {
            if (flags_is_known(name)) {
                ok = take(o, name, value + 1) && ok;
            } else if (!unknown_is_kubernetes_variable(name, value + 1)) {
                ok = report_variable(*v, prefix, name) && ok;
            }
        } else if (name != nullptr) {
            take_empty(o, name);
        }
        free(name);
    }
    return ok;
}

static bool is_switch(const char *name)
{
    const struct flag *f = flags_find(name);
    const struct etcd_flag *other = etcd_flag_find(name);

    return f != nullptr ? f->value == nullptr
                        : other != nullptr && other->is_switch;
}

/*
 * etcd's container image has no entry point, so a command that was written for
 * it begins with the name of the program. pawl's image has pawld as its entry
 * point, and gets that name as its first argument.
 */
static bool is_program_name(const char *word)
{
    const char *name = text_file_name(word);

    return word[0] != '-' &&
           (strcmp(name, "etcd") == 0 || strcmp(name, "pawld") == 0);
}

/* Installers look for etcd's line, and some of them only in the first line. */
static void print_version(const char *program)
{
    if (strcmp(text_file_name(program), "etcd") == 0) {
        printf("etcd Version: %s\npawld %s\n", ETCD_VERSION, PAWL_VERSION);
    } else {
        printf("pawld %s\netcd Version: %s\n", PAWL_VERSION, ETCD_VERSION);
    }
}

/* Returns the name in -NAME, --NAME or --NAME=VALUE, for the caller to free, or
 * NULL for another word. */
static char *name_in(const char *word)
{
    size_t dashes = strspn(word, "-");

    return dashes == 0 || dashes > 2 || word[dashes] == '\0'
               ? nullptr
               : mem_printf("%.*s", (int)strcspn(word + dashes, "="),
                            word + dashes);
}

static bool is_flag(const char *word)
{
    char *name = name_in(word);
    bool is_one = name != nullptr && flags_is_known(name);

    free(name);
    return is_one;
}

/*
 * Read argv as Go's flag package does: -name or --name, with the value after
 * '=' or in the next argument. A switch takes a value only after '='. Unlike in
 * Go, the next argument is not a value if it is a flag, which happens if a
 * script's variable is unset.
 */
static enum options_result read_flags(struct options *o, int argc, char **argv)
{
    enum options_result result = OPTIONS_RUN;
    int first = argc > 1 && is_program_name(argv[1]) ? 2 : 1;

    for (int i = first; i < argc; i++) {
        const char *text = argv[i];
        const char *equals = strchr(text, '=');
        const char *value = equals != nullptr ? equals + 1 : nullptr;
        char *name;
        bool ok;

        if (strcmp(text, "--") == 0 && i == argc - 1) {
            break;
        }
        name = name_in(text);
        if (name == nullptr) {
            report_line(LOG_ERROR,
                        "unexpected argument '%s'; flags begin with -- (see "
                        "'pawld --help')",
                        text);
            result = OPTIONS_BAD;
            continue;
        }
        if (strcmp(name, "help") == 0 || strcmp(name, "h") == 0) {
            free(name);
            flags_print_help();
            return OPTIONS_DONE;
        }
        if (strcmp(name, "version") == 0) {
            free(name);
            print_version(argv[first - 1]);
            return OPTIONS_DONE;
        }
        if (value == nullptr && is_switch(name)) {
            value = "true";
        } else if (value == nullptr && i + 1 < argc && !is_flag(argv[i + 1])) {
            value = argv[++i];
        }
        /* Without its file, a restore would become the start of a member. */
        if (strcmp(name, "restore-from") == 0) {
            o->is_restore = true;
            value = value != nullptr && value[0] != '\0' ? value : nullptr;
        }
        if (!flags_is_known(name)) {
            ok = report_unknown_flag(name);
        } else if (value == nullptr) {
            ok = report_bad(name, "", "requires a value");
        } else {
            ok = take(o, name, value);
        }
        free(name);
        result = ok ? result : OPTIONS_BAD;
    }
    return result;
}

static void set_default(char **p, char *value)
{
    if (*p == nullptr) {
        *p = value;
    } else {
        free(value);
    }
}

static void fill_defaults(struct options *o)
{
    o->cluster_given = o->initial_cluster != nullptr;
    o->peer_urls_given = o->initial_advertise_peer_urls != nullptr;
    for (size_t i = 0; flags_at(i) != nullptr; i++) {
        const struct flag *f = flags_at(i);

        if (f->default_value != nullptr && *field(o, f) == nullptr) {
            *field(o, f) = mem_strdup(f->default_value);
        }
    }
    set_default(&o->data_dir, images_own_volume() != nullptr
                                  ? mem_strdup(images_own_volume())
                                  : mem_printf("%s.pawl", o->name));
    o->member_dir = options_member_dir(o->data_dir);
    set_default(&o->advertise_client_urls, mem_strdup(o->listen_client_urls));
    set_default(&o->initial_advertise_peer_urls,
                mem_strdup(o->listen_peer_urls));
}

/*
 * etcd's default directory is NAME.etcd, and `etcdutl snapshot restore` creates
 * it. A start without --data-dir uses that directory if it has pawl's data, and
 * never creates an empty store next to it.
 */
static bool choose_default_data_dir(struct options *o)
{
    char *of_etcd = mem_printf("%s.etcd", o->name);
    char *state = mem_printf("%s/member/state.db", of_etcd);
    char *mark = mem_printf("%s/" RESTORE_MARK, of_etcd);
    bool has_own = files_exist(o->data_dir), ok = true;

    if (files_exist(state) && has_own) {
        report_line(LOG_ERROR,
                    "both %s and %s exist; choose one with --data-dir, or move "
                    "one away",
                    o->data_dir, of_etcd);
        ok = false;
    } else if (!has_own && (files_exist(state) || files_exist(mark))) {
        free(o->data_dir);
        free(o->member_dir);
        o->data_dir = mem_strdup(of_etcd);
        o->member_dir = options_member_dir(of_etcd);
    } else if (files_exist(of_etcd) && !has_own) {
        report_line(
            LOG_ERROR,
            "%s contains etcd data. The data is unchanged: if pawld was "
            "installed over etcd, it is safe to put etcd back. To migrate a "
            "cluster, follow docs/deploy/migrating.md. To start without the "
            "data, set --data-dir %s",
            of_etcd, o->data_dir);
        ok = false;
    }
    free(mark);
    free(state);
    free(of_etcd);
    return ok;
}

/*
 * Convert a value of the configuration file to the form of a flag. The caller
 * frees it.
 */
static char *as_flag_value(const char *name, const char *value)
{
    static const char *const words[][2] = {{"y", "true"},   {"yes", "true"},
                                           {"on", "true"},  {"n", "false"},
                                           {"no", "false"}, {"off", "false"}};
    bool is_number = value[strspn(value, "0123456789")] == '\0';

    for (size_t i = 0; is_switch(name) && i < ARRAY_LENGTH(words); i++) {
        if (strcasecmp(value, words[i][0]) == 0) {
            return mem_strdup(words[i][1]);
        }
    }
    if (is_number &&
        flags_find(name) == flags_find("watch-progress-notify-interval")) {
        return mem_printf("%sns", value);
    }
    if (strcmp(name, "self-signed-cert-validity") == 0 &&
        strcmp(value, "0") == 0) {
        return mem_strdup(""); /* 0 means the default */
    }
    return mem_strdup(value);
}

/*
 * An unknown key is only a warning, unless it is about security: etcd ignores
 * unknown keys, and programs that write the file rely on that.
 */
static bool take_key(void *context, const char *section, const char *name,
                     const char *value)
{
    char *text;
    bool ok;

    if (value != nullptr && value[0] == '\0') {
        take_empty(context, name);
        return true;
    }
    if (!flags_is_known(name)) {
        text = mem_printf("the key %s in --config-file", name);
        ok = report_unknown(
            text, nearest_flag(name), CONFIGFILE_ANCHOR_ADVICE,
            unknown_is_about_security(name) || is_misspelled_protection(name) ||
                (section != nullptr && unknown_is_about_security(section)));
    } else if (value == nullptr) {
        return report_bad(name, "...",
                          "expected a string, a number or a list of them");
    } else {
        text = as_flag_value(name, value);
        ok = take(context, name, text);
    }
    free(text);
    return ok;
}

/*
 * Report a flag or variable that --config-file overrides. Returns false if
 * ignoring it would be unsafe.
 */
static bool ignore_flag(const struct flag *f, const char *value)
{
    static const char why[] = "flags are ignored when --config-file is set";
    bool creates_cluster = f == flags_find("restore-from") ||
                           f == flags_find("force-new-cluster") ||
                           f == flags_find("init");

    if (unknown_is_about_security(f->name) || creates_cluster) {
        return report_bad(f->name, value, why);
    }
    report_line(LOG_WARN, "--%s '%s' has no effect: %s", f->name, value, why);
    return true;
}

/* As in etcd, the file replaces all flags and variables. */
static bool read_config_file(struct options *o)
{
    struct options given = *o;
    bool ok;

    *o = (struct options){.is_restore = given.is_restore};
    ok = configfile_read(given.config_file, take_key, o);
    for (size_t i = 0; ok && flags_at(i) != nullptr; i++) {
        const struct flag *f = flags_at(i);
        const char *value = *field(&given, f);
        const char *used =
            *field(o, f) != nullptr ? *field(o, f) : f->default_value;

        if (value != nullptr && value != given.config_file &&
            (used == nullptr || strcmp(value, used) != 0)) {
            ok = ignore_flag(f, value);
        }
    }
    /* Keep --log-format for the error message. */
    if (!ok && given.log_format != nullptr) {
        set_default(&o->log_format, mem_strdup(given.log_format));
    }
    options_release(&given);
    return ok;
}

/* Reading continues after an error, because its message needs --log-format. */
static enum options_result read_all(struct options *o, int argc, char **argv)
{
    bool ok = images_check_variables();
    enum options_result result;

    ok = read_environment(o, "ETCD_") && ok;
    ok = read_environment(o, "PAWL_") && ok;
    result = read_flags(o, argc, argv);
    if (result != OPTIONS_DONE) {
        ok = (o->config_file != nullptr ? read_config_file(o)
                                        : images_check_no_config_file()) &&
             ok;
    }
    return ok ? result : OPTIONS_BAD;
}

static bool choose_log_format(const struct options *o)
{
    const char *logger = o->logger != nullptr ? o->logger : "capnslog";
    bool is_zap = strcmp(logger, "zap") == 0;
    const char *format = o->log_format != nullptr ? o->log_format
                         : is_zap                 ? "json"
                                                  : "text";

    logger_set_json(strcmp(format, "json") == 0);
    if (!is_zap && strcmp(logger, "capnslog") != 0) {
        return report_bad("logger", logger, "expected zap or capnslog");
    }
    return logger_is_json() || strcmp(format, "text") == 0 ||
           strcmp(format, "console") == 0 ||
           report_bad("log-format", format, "expected text or json");
}

/* An empty variable or key for --restore-from may be a script's mistake, or a
 * blank in a template. Only a member with data is safe in both cases. */
static bool check_empty_restore(struct options *o)
{
    char *state = mem_printf("%s/state.db", o->member_dir);

    o->is_restore &= o->restore_from != nullptr || !files_exist(state);
    free(state);
    return !o->is_restore || o->restore_from != nullptr ||
           report_bad("restore-from", "",
                      "requires a value; to start without a backup, remove the "
                      "variable or the key");
}

enum options_result options_parse(struct options *o, int argc, char **argv)
{
    enum options_result result;
    bool has_data_dir;

    *o = (struct options){};
    report_hold();
    result = read_all(o, argc, argv);
    result = choose_log_format(o) ? result : OPTIONS_BAD;
    report_release();
    o->is_restore |= o->restore_from != nullptr;
    has_data_dir = o->data_dir != nullptr;
    fill_defaults(o);
    if (result != OPTIONS_RUN) {
        return result;
    }
    if (!has_data_dir && o->restore_from == nullptr &&
        !choose_default_data_dir(o)) {
        return OPTIONS_BAD;
    }
    return check_empty_restore(o) && values_parse(o) &&
                   images_check_volumes(o, !has_data_dir)
               ? OPTIONS_RUN
               : OPTIONS_BAD;
}

void options_release(struct options *o)
{
    for (size_t i = 0; flags_at(i) != nullptr; i++) {
        free(*field(o, flags_at(i)));
    }
    free(o->member_dir);
    initialcluster_release(o);
    *o = (struct options){};
}

char *options_member_dir(const char *data_dir)
{
    return mem_printf("%s/member", data_dir);
}
