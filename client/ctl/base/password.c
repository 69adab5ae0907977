/*
 * password.c - passwords on the command line, on standard input, and on their
 * way to a server.
 */
#include "client/ctl/base/password.h"

#include <stdlib.h>
#include <string.h>
#include <termios.h>
#include <unistd.h>

#include "client/ctl/base/results.h"
#include "proto/base/base.h"
#include "proto/base/url.h"

/* Returns the value of the flag if word, which follows before, has it. */
static char *value_of(const char *flag, const char *before, char *word)
{
    size_t n = strlen(flag);

    if (strncmp(word, flag, n) == 0 && word[n] == '=') {
        return word + n + 1;
    }
    return strcmp(before, flag) == 0 ? word : nullptr;
}

/* Returns the part of word that may be a password, or NULL. */
static char *password_in(const char *before, char *word, bool adds_user)
{
    char *password = value_of("--password", before, word);
    char *user = value_of("--user", before, word);

    if (password == nullptr) {
        password = value_of("--new-user-password", before, word);
    }
    if (password == nullptr && (user != nullptr || adds_user)) {
        password = strchr(word, ':');
        return password != nullptr ? password + 1 : nullptr;
    }
    return password;
}

/* This precedes the parser, because pawlctl forks first if it is pid 1. The
 * words after "--" count too, since they may run pawlctl again. */
char **ctl_hide_passwords(int argc, char **argv)
{
    char **copy = mem_alloc((size_t)argc + 1, sizeof(*copy));
    bool adds_user = false;

    for (int i = 0; i < argc; i++) {
        const char *before = i > 0 ? copy[i - 1] : "";
        char *password = password_in(before, argv[i], adds_user);

        copy[i] = mem_strdup(argv[i]);
        adds_user |= strcmp(before, "user") == 0 && strcmp(copy[i], "add") == 0;
        if (password != nullptr) {
            memset(password, 'x', strlen(password));
        }
    }
    return copy;
}

char *ctl_read_password(struct ctl *ctl, const char *prompt, bool *is_whole)
{
    struct termios before, no_echo;
    bool is_terminal = tcgetattr(STDIN_FILENO, &before) == 0;
    char *line = nullptr;
    size_t capacity = 0, end;
    ssize_t size;

    if (is_terminal) {
        no_echo = before;
        no_echo.c_lflag &= ~(tcflag_t)ECHO;
        fprintf(ctl->err, "%s", prompt);
        fflush(ctl->err);
        /* If this call fails, the input is still read, but with echo. */
        (void)tcsetattr(STDIN_FILENO, TCSAFLUSH, &no_echo);
    }
    size = getline(&line, &capacity, stdin);
    if (is_terminal) {
        (void)tcsetattr(STDIN_FILENO, TCSAFLUSH, &before);
        fputc('\n', ctl->err);
    }
    ctl_keep(ctl, line);
    if (size < 0) {
        return nullptr;
    }
    end = strcspn(line, "\r\n");
    *is_whole = end + strspn(line + end, "\r\n") == (size_t)size;
    line[end] = '\0';
    return strncmp(line, "\xef\xbb\xbf", 3) == 0 ? line + 3 : line;
}

bool ctl_was_given_tls(const struct ctl *ctl)
{
    for (char **given = ctl->given_endpoints; *given != nullptr; given++) {
        if (url_uses_tls(*given)) {
            return true;
        }
    }
    return false;
}

bool ctl_may_send_password(const struct ctl *ctl, const char *url)
{
    const struct ctl_options *o = &ctl->options;
    bool has_tls = url_uses_tls(url);

    if (ctl->password == nullptr || (has_tls && !o->skip_verify)) {
        return true;
    }
    if ((o->cluster || o->trusts_members) &&
        (has_tls || !ctl_was_given_tls(ctl) || o->as_etcdctl)) {
        return true;
    }
    for (char **given = ctl->given_endpoints; *given != nullptr; given++) {
        if (url_uses_tls(*given) == has_tls &&
            strcmp(ctl_without_scheme(*given), ctl_without_scheme(url)) == 0) {
            return true;
        }
    }
    return false;
}
