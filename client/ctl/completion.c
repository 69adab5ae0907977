/*
 * completion.c - generates the candidates for shell completion. It also
 * implements the subcommands `completion` and `version`.
 */
#include "client/ctl/completion.h"

#include <ctype.h>
#include <string.h>

#include "client/ctl/base/connect.h"
#include "proto/base/embed.h"
#include "proto/base/text.h"

enum { OFFER_WORDS = 0, OFFER_FILES = 1 };

/* These limits bound how long the user waits after pressing Tab. */
#define REQUEST_TIMEOUT_MS 1000
#define NAMES_PER_REQUEST 500
#define REQUESTS_MAX 20

/* The subcommand and the flag that the complete words of a command line have
 * selected. */
struct line {
    const struct ctl_subcommand *const *subcommands;
    const char *name; /* the subcommand's first word; NULL: not given yet */
    const struct ctl_subcommand *subcommand; /* NULL while it is incomplete */
    const struct ctl_flag *flag;             /* the last flag that was given */
    bool needs_value;   /* that flag's value has not been typed yet */
    size_t n_arguments; /* the complete arguments of the subcommand */
};

static bool names_file(const char *arguments)
{
    return strstr(arguments, "FILE") != nullptr ||
           strstr(arguments, "DIR") != nullptr;
}

/* ---- subcommands --------------------------------------------------------- */

/* Consumes the next word of the subcommand's name. Returns false if no
 * subcommand begins with these words. */
static bool read_subcommand(struct line *l, const char *word)
{
    for (const struct ctl_subcommand *const *v = l->subcommands; *v != nullptr;
         v++) {
        if (l->name == nullptr && strcmp((*v)->name, word) == 0) {
            l->name = word;
            l->subcommand = (*v)->subname == nullptr ? *v : nullptr;
            return true;
        }
        if (l->name != nullptr && strcmp((*v)->name, l->name) == 0 &&
            strcmp((*v)->subname, word) == 0) {
            l->subcommand = *v;
            return true;
        }
    }
    return false;
}

/* A first word that several subcommands share is offered once. Its description
 * lists their second words. */
static void offer_name(FILE *out, const struct line *l,
                       const struct ctl_subcommand *subcommand)
{
    bool is_offered = false;

    for (const struct ctl_subcommand *const *v = l->subcommands; *v != nullptr;
         v++) {
        if (strcmp((*v)->name, subcommand->name) != 0) {
            continue;
        }
        if (is_offered) {
            fprintf(out, ", %s", (*v)->subname);
        } else if (*v == subcommand) {
            fprintf(out, "%s\t%s", subcommand->name,
                    subcommand->subname != nullptr ? subcommand->subname
                                                   : subcommand->summary);
            is_offered = true;
        } else {
            return;
        }
    }
    fprintf(out, "\n");
}

static void offer_subcommands(FILE *out, const struct line *l, const char *word)
{
    for (const struct ctl_subcommand *const *v = l->subcommands; *v != nullptr;
         v++) {
        if (l->name == nullptr && text_begins_with((*v)->name, word)) {
            offer_name(out, l, *v);
        } else if (l->name != nullptr && strcmp((*v)->name, l->name) == 0 &&
                   text_begins_with((*v)->subname, word)) {
            fprintf(out, "%s\t%s\n", (*v)->subname, (*v)->summary);
        }
    }
}

/* ---- flags --------------------------------------------------------------- */

static const struct ctl_flag *flag_at(const struct line *l, size_t i)
{
    return ctl_flag_at(
        l->subcommand != nullptr ? l->subcommand->flags : nullptr, i);
}

/* Looks up a word such as "-w", "--write-out" or "--write-out=json". Returns
 * true if it is a flag that takes a value. */
static bool read_flag(struct line *l, const char *word)
{
    const struct ctl_flag *f;
    size_t size = strcspn(word, "=");

    for (size_t i = 0; (f = flag_at(l, i)) != nullptr; i++) {
        bool is_letter = size == 2 && word[1] == f->letter;
        bool is_name = text_begins_with(word, "--") &&
                       size == 2 + strlen(f->name) &&
                       text_begins_with(word + 2, f->name);

        if (is_letter || is_name) {
            l->flag = f;
            return f->argument != nullptr;
        }
    }
    return false;
}

static void offer_flags(FILE *out, const struct line *l, const char *word)
{
    const struct ctl_flag *f;

    for (size_t i = 0; (f = flag_at(l, i)) != nullptr; i++) {
        if (text_begins_with(f->name, word + strspn(word, "-"))) {
            fprintf(out, "--%s\t%s\n", f->name, f->help);
        }
    }
}

/* Offers the values of a flag. value is a suffix of word. Each candidate
 * repeats the part of word before it. */
static int offer_values(FILE *out, const struct ctl_flag *f, const char *word,
                        const char *value)
{
    for (size_t i = 0; ctl_flag_word(f, i) != nullptr; i++) {
        if (text_begins_with(ctl_flag_word(f, i), value)) {
            fprintf(out, "%.*s%s\n", (int)(value - word), word,
                    ctl_flag_word(f, i));
        }
    }
    return names_file(f->argument) ? OFFER_FILES : OFFER_WORDS;
}

/* ---- keys, locks and members --------------------------------------------- */

/* Offers a name, unless it contains control characters. Any client can choose a
 * name, and such characters could break the line-based output or inject
 * terminal escape sequences. */
static void offer_text(FILE *out, struct pawl_bytes name, const char *word)
{
    const char *text = name.data;

    for (size_t i = 0; i < name.size; i++) {
        if (iscntrl((unsigned char)text[i])) {
            return;
        }
    }
    if (name.size > 0 && ctl_is_text(name) && text_begins_with(text, word)) {
        fprintf(out, "%.*s\n", (int)name.size, text);
    }
}

/* Offers keys up to their next slash, as shells do with directories. Each
 * request begins after the last candidate, so it skips the rest of a large
 * directory. Returns false if it has offered only a part of the keys. If the
 * first request fails, it offers nothing and returns true. */
static bool offer_keys(struct ctl *ctl, const char *word)
{
    /* UTF-8 has no byte 0xff, so the range up to this end has all text keys. */
    const struct pawl_get_options o = {
        .end = pawl_text(ctl_keep(ctl, mem_printf("%s\xff", word))),
        .serializable = true,
        .keys_only = true,
        .limit = NAMES_PER_REQUEST};
    const char *from = word[0] != '\0' ? word : " ";
    struct pawl_get_result *r;

    for (int n = 0; n < REQUESTS_MAX; n++) {
        if (pawl_get(ctl->pawl, pawl_text(from), &o, &r) != PAWL_OK) {
            return n == 0;
        }
        ctl_defer(ctl, pawl_free, r);
        for (size_t i = 0; i < r->n_kvs; i++) {
            const char *key = r->kvs[i].key.data;
            const char *slash = strchr(key + strlen(word), '/');
            size_t size = slash != nullptr ? (size_t)(slash + 1 - key)
                                           : r->kvs[i].key.size;

            if (strcmp(key, from) >= 0) {
                offer_text(ctl->out, pawl_bytes_of(key, size), word);
                from =
                    ctl_keep(ctl, mem_printf("%.*s%s", (int)size, key,
                                             slash != nullptr ? "\xff" : "\1"));
            }
        }
        if (!r->more) {
            return true;
        }
    }
    return false;
}

/* Returns false if it has offered only a part of the locks. If the request
 * fails, it offers nothing and returns true. */
static bool offer_locks(struct ctl *ctl, const char *word)
{
    struct pawl_lock_list_result *r;

    if (pawl_lock_list(ctl->pawl, pawl_text(word), NAMES_PER_REQUEST, &r) !=
        PAWL_OK) {
        return true;
    }
    ctl_defer(ctl, pawl_free, r);
    for (size_t i = 0; i < r->n_locks; i++) {
        offer_text(ctl->out, r->locks[i].name, word);
    }
    return !r->more;
}

/* The empty request is a serializable read, so it works without a quorum. */
static bool offer_members(struct ctl *ctl, const char *word)
{
    Etcdserverpb__MemberListResponse *r;

    if (ctl_call(ctl->pawl, "Cluster/MemberList", nullptr, &r) != PAWL_OK) {
        return true;
    }
    ctl_defer(ctl, pawl_free, r);
    for (size_t i = 0; i < r->n_members; i++) {
        offer_text(ctl->out, pawl_text(r->members[i]->name), word);
    }
    return true;
}

/* Connects as the command being completed would, using the flags in argv and
 * the environment. Returns false if that fails, or if it would have to prompt
 * for a password. */
static bool connect_as_command(struct ctl *ctl, int argc, char **argv)
{
    const struct ctl_options *o = &ctl->options;

    ctl->options.command_timeout_ms = REQUEST_TIMEOUT_MS;
    return ctl_parse(ctl, true, argc, argv) == CTL_OK &&
           (o->user == nullptr || o->user[0] == '\0' ||
            o->password != nullptr || strchr(o->user, ':') != nullptr) &&
           ctl_open(ctl) == CTL_OK;
}

/* Offers candidates for argument n. The subcommand's usage string, such as "KEY
 * [END]", determines the kind of argument. argv[argc] is the incomplete
 * word. */
static int offer_argument(struct ctl *ctl, size_t n, int argc, char **argv)
{
    const char *name = ctl->subcommand->name, *word = argv[argc];
    size_t n_kinds;
    char **kinds = ctl_split(ctl, ctl->subcommand->arguments, " []", &n_kinds);
    const char *kind = n < n_kinds ? kinds[n] : "";
    bool (*offer_names)(struct ctl *, const char *) = nullptr;

    if (names_file(kind) ||
        strcmp(ctl->subcommand->arguments, "FILE...") == 0) {
        return OFFER_FILES;
    }
    if (strcmp(kind, "LOCK") == 0 ||
        (n == 0 &&
         (text_begins_with(name, "lock") || strcmp(name, "elect") == 0))) {
        offer_names = offer_locks;
    } else if (strcmp(kind, "KEY") == 0 || strcmp(kind, "PREFIX") == 0) {
        offer_names = offer_keys;
    } else if (strcmp(kind, "MEMBER") == 0) {
        offer_names = offer_members;
    }
    /* If the list is incomplete, the word itself is added to it. Otherwise the
     * shell would extend the word to the common prefix of the listed names,
     * which the unlisted ones may not share. */
    if (offer_names != nullptr && connect_as_command(ctl, argc, argv) &&
        !offer_names(ctl, word)) {
        offer_text(ctl->out, pawl_text(word), word);
    }
    return OFFER_WORDS;
}

/* ---- a command line ------------------------------------------------------ */

static int offer(struct ctl *ctl, struct line *l, int argc, char **argv)
{
    const char *word = argv[argc] != nullptr ? argv[argc] : "";
    const char *equals = strchr(word, '=');

    if (l->needs_value) {
        return offer_values(ctl->out, l->flag, word, word);
    }
    if (word[0] == '-' && equals != nullptr && read_flag(l, word)) {
        return offer_values(ctl->out, l->flag, word, equals + 1);
    }
    ctl->subcommand = l->subcommand;
    if (word[0] == '-') {
        offer_flags(ctl->out, l, word);
    } else if (l->subcommand == nullptr) {
        offer_subcommands(ctl->out, l, word);
    } else {
        return offer_argument(ctl, l->n_arguments, argc, argv);
    }
    return OFFER_WORDS;
}

int ctl_complete(struct ctl *ctl,
                 const struct ctl_subcommand *const *subcommands, char **argv)
{
    struct line l = {.subcommands = subcommands};
    int i = 1, result;

    for (; argv[i] != nullptr && argv[i + 1] != nullptr; i++) {
        const char *word = argv[i];

        if (l.needs_value) {
            l.needs_value = false;
        } else if (strcmp(word, "--") == 0) {
            return OFFER_FILES; /* a command follows */
        } else if (word[0] == '-') {
            l.needs_value = read_flag(&l, word) && strchr(word, '=') == nullptr;
        } else if (l.subcommand != nullptr) {
            l.n_arguments++;
        } else if (strcmp(word, "help") != 0 && !read_subcommand(&l, word)) {
            return OFFER_WORDS;
        }
    }
    result = offer(ctl, &l, i, argv);
    pawl_close(ctl->pawl);
    ctl_release(ctl);
    return result;
}

/* ---- the scripts --------------------------------------------------------- */

EMBED_FILE(ctl_bash, "client/ctl/shells/pawlctl.bash");
EMBED_FILE(ctl_zsh, "client/ctl/shells/pawlctl.zsh");
EMBED_FILE(ctl_fish, "client/ctl/shells/pawlctl.fish");

static int print_script(struct ctl *ctl, const char *begin, const char *end)
{
    fprintf(ctl->out, "%.*s", (int)(end - begin), begin);
    return CTL_OK;
}

static int run_bash(struct ctl *ctl)
{
    return print_script(ctl, ctl_bash_begin, ctl_bash_end);
}

static int run_zsh(struct ctl *ctl)
{
    return print_script(ctl, ctl_zsh_begin, ctl_zsh_end);
}

static int run_fish(struct ctl *ctl)
{
    return print_script(ctl, ctl_fish_begin, ctl_fish_end);
}

static int run_version(struct ctl *ctl)
{
    if (ctl->options.as_etcdctl) { /* scripts choose their flags by version */
        fprintf(ctl->out, "%s version: 3.7.0\nAPI version: 3.7\n",
                ctl->options.as_etcdutl ? "etcdutl" : "etcdctl");
        return CTL_OK;
    }
    fprintf(ctl->out, "pawlctl version: %s\nAPI version: 3\n", pawl_version());
    return CTL_OK;
}

const struct ctl_subcommand ctl_program_subcommands[] = {
    {"version", nullptr, "", "print the version of pawlctl", .is_local = true,
     .run = run_version},
    {"completion", "bash", "", "print the completion script for bash",
     "Add to ~/.bashrc: source <(pawlctl completion bash)\n", .is_local = true,
     .run = run_bash},
    {"completion", "zsh", "", "print the completion script for zsh",
     "Add to ~/.zshrc, after compinit: source <(pawlctl completion zsh)\n",
     .is_local = true, .run = run_zsh},
    {"completion", "fish", "", "print the completion script for fish",
     "Add to config.fish: pawlctl completion fish | source\n", .is_local = true,
     .run = run_fish},
    {},
};
