/*
 * completion.c - the candidates for a word of a command line, and the verb that
 * prints the scripts for shells.
 */
#include "client/ctl/completion.h"

#include <string.h>

#include "proto/base/embed.h"

enum { OFFER_WORDS = 0, OFFER_FILES = 1 };

/* The verb and the flag that the complete words of a command line have
 * selected. */
struct line {
    const struct ctl_verb *const *verbs;
    const char *name; /* the verb's first word; NULL: not given yet */
    const struct ctl_verb *verb; /* NULL until all its words are given */
    const struct ctl_flag *flag; /* the last flag that was given */
    bool needs_value;            /* that flag still lacks its value */
};

static bool begins_with(const char *text, const char *prefix)
{
    return strncmp(text, prefix, strlen(prefix)) == 0;
}

static bool names_file(const char *arguments)
{
    return strstr(arguments, "FILE") != NULL ||
           strstr(arguments, "DIR") != NULL;
}

/* ---- verbs --------------------------------------------------------------- */

/* Takes the next word of the verb. Returns false if no verb begins with these
 * words. */
static bool read_verb(struct line *l, const char *word)
{
    for (const struct ctl_verb *const *v = l->verbs; *v != NULL; v++) {
        if (l->name == NULL && strcmp((*v)->name, word) == 0) {
            l->name = word;
            l->verb = (*v)->subname == NULL ? *v : NULL;
            return true;
        }
        if (l->name != NULL && strcmp((*v)->name, l->name) == 0 &&
            strcmp((*v)->subname, word) == 0) {
            l->verb = *v;
            return true;
        }
    }
    return false;
}

/* A first word that several verbs share is offered once. Its description lists
 * their second words. */
static void offer_name(FILE *out, const struct line *l,
                       const struct ctl_verb *verb)
{
    bool is_offered = false;

    for (const struct ctl_verb *const *v = l->verbs; *v != NULL; v++) {
        if (strcmp((*v)->name, verb->name) != 0) {
            continue;
        }
        if (is_offered) {
            fprintf(out, ", %s", (*v)->subname);
        } else if (*v == verb) {
            fprintf(out, "%s\t%s", verb->name,
                    verb->subname != NULL ? verb->subname : verb->summary);
            is_offered = true;
        } else {
            return;
        }
    }
    fprintf(out, "\n");
}

static void offer_verbs(FILE *out, const struct line *l, const char *word)
{
    for (const struct ctl_verb *const *v = l->verbs; *v != NULL; v++) {
        if (l->name == NULL && begins_with((*v)->name, word)) {
            offer_name(out, l, *v);
        } else if (l->name != NULL && strcmp((*v)->name, l->name) == 0 &&
                   begins_with((*v)->subname, word)) {
            fprintf(out, "%s\t%s\n", (*v)->subname, (*v)->summary);
        }
    }
}

/* ---- flags --------------------------------------------------------------- */

static const struct ctl_flag *flag_at(const struct line *l, size_t i)
{
    return ctl_flag_at(l->verb != NULL ? l->verb->flags : NULL, i);
}

/* Looks up a word such as "-w", "--write-out" or "--write-out=json". Returns
 * true if it is a flag that takes a value. */
static bool read_flag(struct line *l, const char *word)
{
    const struct ctl_flag *f;
    size_t size = strcspn(word, "=");

    for (size_t i = 0; (f = flag_at(l, i)) != NULL; i++) {
        bool is_letter = size == 2 && word[1] == f->letter;
        bool is_name = begins_with(word, "--") && size == 2 + strlen(f->name) &&
                       begins_with(word + 2, f->name);

        if (is_letter || is_name) {
            l->flag = f;
            return f->argument != NULL;
        }
    }
    return false;
}

static void offer_flags(FILE *out, const struct line *l, const char *word)
{
    const struct ctl_flag *f;

    for (size_t i = 0; (f = flag_at(l, i)) != NULL; i++) {
        if (begins_with(f->name, word + strspn(word, "-"))) {
            fprintf(out, "--%s\t%s\n", f->name, f->help);
        }
    }
}

/* value points to the end of word. Each candidate repeats the part of word
 * before it. */
static int offer_values(FILE *out, const struct ctl_flag *f, const char *word,
                        const char *value)
{
    for (size_t i = 0; ctl_flag_word(f, i) != NULL; i++) {
        if (begins_with(ctl_flag_word(f, i), value)) {
            fprintf(out, "%.*s%s\n", (int)(value - word), word,
                    ctl_flag_word(f, i));
        }
    }
    return names_file(f->argument) ? OFFER_FILES : OFFER_WORDS;
}

/* ---- a command line ------------------------------------------------------ */

static int offer(FILE *out, struct line *l, const char *word)
{
    const char *equals = strchr(word, '=');

    if (l->needs_value) {
        return offer_values(out, l->flag, word, word);
    }
    if (word[0] == '-' && equals != NULL && read_flag(l, word)) {
        return offer_values(out, l->flag, word, equals + 1);
    }
    if (word[0] == '-') {
        offer_flags(out, l, word);
    } else if (l->verb == NULL) {
        offer_verbs(out, l, word);
    } else if (names_file(l->verb->arguments)) {
        return OFFER_FILES;
    }
    return OFFER_WORDS;
}

int ctl_complete(FILE *out, const struct ctl_verb *const *verbs, char **words)
{
    struct line l = {.verbs = verbs};

    for (; words[0] != NULL && words[1] != NULL; words++) {
        const char *word = words[0];

        if (l.needs_value) {
            l.needs_value = false;
        } else if (strcmp(word, "--") == 0) {
            return OFFER_FILES; /* a command follows */
        } else if (word[0] == '-') {
            l.needs_value = read_flag(&l, word) && strchr(word, '=') == NULL;
        } else if (l.verb == NULL && strcmp(word, "help") != 0 &&
                   !read_verb(&l, word)) {
            return OFFER_WORDS;
        }
    }
    return offer(out, &l, words[0] != NULL ? words[0] : "");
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

const struct ctl_verb ctl_completion_verbs[] = {
    {"completion", "bash", "", "print the completion script for bash",
     "Add to ~/.bashrc: source <(pawlctl completion bash)\n", .is_local = true,
     .run = run_bash},
    {"completion", "zsh", "", "print the completion script for zsh",
     "Add to ~/.zshrc, after compinit: source <(pawlctl completion zsh)\n",
     .is_local = true, .run = run_zsh},
    {"completion", "fish", "", "print the completion script for fish",
     "Add to config.fish: pawlctl completion fish | source\n", .is_local = true,
     .run = run_fish},
    {0},
};
