/*
 * top.c - an overview of the cluster, updated every second.
 *
 * Each polling round queries all members in parallel for their status, the
 * member list and their stats. The member list from one round provides the
 * addresses for the next.
 */
#include <inttypes.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <termios.h>
#include <unistd.h>

#include "client/ctl/base/child.h"
#include "client/ctl/base/connect.h"
#include "client/ctl/subcommands/subcommands.h"
#include "proto/base/base.h"

#define PERIOD_MS 1000
/* A member that does not respond delays each round by this timeout only once,
 * because it gets no further request after its status has failed. */
#define QUERY_TIMEOUT_MS 450

struct top {
    struct ctl *ctl;
    int columns; /* the width of the output */
    Etcdserverpb__MemberListResponse *members;
    /*
     * The answers of this round and of the previous one, from the members that
     * have an address.
     */
    struct ctl_answers now, before;
};

static enum pawl_status query(const struct ctl *ctl, struct pawl *p,
                              struct ctl_answer *a)
{
    enum pawl_status st = ctl_query_stats(ctl, p, a);

    if (st == PAWL_OK) { /* a->members stays NULL if this request fails */
        (void)ctl_call_endpoint(p, 0, "Cluster/MemberList", nullptr,
                                &a->members);
    }
    return st;
}

/* ---- the members --------------------------------------------------------- */

static bool leads(const struct ctl_answer *a)
{
    return a->status != nullptr && a->status->leader != 0 &&
           a->status->leader == a->status->header->member_id;
}

/* Returns the answer of the leader, or NULL. After an election two members may
 * claim to lead; the member with the higher term is right. */
static const struct ctl_answer *find_leader(const struct ctl_answers *r)
{
    const struct ctl_answer *leader = nullptr;

    for (size_t i = 0; i < r->n; i++) {
        const struct ctl_answer *a = &r->list[i];

        if (leads(a) && (leader == nullptr ||
                         a->status->raftterm > leader->status->raftterm)) {
            leader = a;
        }
    }
    return leader;
}

/* Takes the member list of the leader, or else of any member. Returns false if
 * no member has sent a list. */
static bool take_members(struct top *t, const struct ctl_answers *r)
{
    const struct ctl_answer *leader = find_leader(r);
    struct ctl_answer *from = nullptr;

    for (size_t i = 0; i < r->n; i++) {
        struct ctl_answer *a = &r->list[i];

        if (a->members != nullptr && (from == nullptr || a == leader)) {
            from = a;
        }
    }
    if (from == nullptr) {
        return false;
    }
    pawl_free(t->members);
    t->members = from->members;
    from->members = nullptr;
    return true;
}

/* ---- the screen ---------------------------------------------------------- */

#define CELL_BYTES 32
#define COLUMNS 80 /* the width, unless a terminal is wider */
#define NAME_COLUMNS_MAX 16
#define ROW "%-*.*s  %-11s %7s %7s %7s %6s  %-7s "

/* Returns the requests per second since the last round, or -1 if that is
 * unknown. */
static double request_rate(const struct ctl_answers *before,
                           const struct ctl_answer *a)
{
    for (size_t i = 0; i < before->n; i++) {
        const struct ctl_answer *b = &before->list[i];

        if (a->stats != nullptr && b->stats != nullptr &&
            b->status->header->member_id == a->status->header->member_id &&
            a->stats->requests >= b->stats->requests && a->end_ms > b->end_ms) {
            return (double)(a->stats->requests - b->stats->requests) * 1000 /
                   (double)(a->end_ms - b->end_ms);
        }
    }
    return -1;
}

static const char *role(const struct ctl_answer *a)
{
    return a == nullptr             ? "not started"
           : a->status == nullptr   ? "down"
           : leads(a)               ? "leader"
           : a->status->leader == 0 ? "no leader"
           : a->status->islearner   ? "learner"
                                    : "follower";
}

static void print_lag(char *text, const struct ctl_answer *leader,
                      uint64_t member)
{
    for (size_t i = 0; leader != nullptr && leader->stats != nullptr &&
                       i < leader->stats->n_lags;
         i++) {
        if (leader->stats->lags[i]->member == member) {
            snprintf(text, CELL_BYTES, "%" PRIu64 "ms",
                     leader->stats->lags[i]->ms);
        }
    }
}

/* Prints the address of a member without its scheme. An address that is longer
 * than width is truncated, and ends with "~". */
static void print_address(FILE *out, const Etcdserverpb__Member *m, int width)
{
    const char *address =
        m->n_clienturls > 0 ? ctl_without_scheme(m->clienturls[0]) : "-";

    if ((int)strlen(address) <= width) {
        fprintf(out, "%s\n", address);
    } else {
        fprintf(out, "%.*s~\n", width > 1 ? width - 1 : 0, address);
    }
}

/* Prints the row of a member. a is NULL if the member has no address yet. */
static void print_member(FILE *out, const struct top *t, int name_width,
                         const Etcdserverpb__Member *m,
                         const struct ctl_answer *a)
{
    char lag[CELL_BYTES] = "-", size[CELL_BYTES] = "-", space[CELL_BYTES] = "-";
    char rate[CELL_BYTES] = "-";
    /*
     * Check who has responded, because several members may advertise the same
     * Unix socket or address.
     */
    bool is_own = a != nullptr && a->status != nullptr &&
                  a->status->header->member_id == m->id;
    bool is_other = a != nullptr && a->status != nullptr && !is_own;
    int used;

    print_lag(lag, find_leader(&t->now), m->id);
    if (is_own) {
        double per_second = request_rate(&t->before, a);

        ctl_bytes(size, sizeof(size), a->status->dbsize);
        if (a->stats != nullptr) {
            ctl_bytes(space, sizeof(space), (int64_t)a->stats->disk_free_bytes);
        }
        if (per_second >= 0) {
            snprintf(rate, sizeof(rate), "%.0f", per_second);
        }
    }
    used = fprintf(out, ROW, name_width, name_width, m->name,
                   is_other ? "unknown" : role(a), lag, size, space, rate,
                   is_own ? ctl_version_of(a) : "-");
    print_address(out, m, t->columns - used);
}

static void print_locks(FILE *out, const struct ctl_answers *r)
{
    const struct ctl_answer *leader = find_leader(r);
    uint64_t oldest_ms = 0;

    if (leader == nullptr || leader->stats == nullptr) {
        fputs("locks: unknown\n", out);
        return;
    }
    ASSERT(r->list != nullptr);
    /* Each member reports its own waiters. */
    for (size_t i = 0; i < r->n; i++) {
        const Pawl__V1__StatsResponse *stats = r->list[i].stats;

        if (stats != nullptr && stats->oldest_wait_ms > oldest_ms) {
            oldest_ms = stats->oldest_wait_ms;
        }
    }
    fprintf(out, "locks: %" PRIu64 " held, %" PRIu64 " waiting",
            leader->stats->locks_held, leader->stats->locks_waiting);
    if (oldest_ms > 0) {
        fprintf(out, ", longest wait %.0f s", (double)oldest_ms / 1000);
    }
    fputc('\n', out);
}

/* Each member lists the alarms of all members, so only its own are printed. The
 * column ROLE already shows that a member has no leader. */
static void print_errors(FILE *out, const Etcdserverpb__Member *m,
                         const struct ctl_answer *a)
{
    if (a->status == nullptr) {
        fprintf(out, "%s: %s\n", m->name, a->error);
        return;
    }
    for (size_t i = 0; i < a->status->n_errors; i++) {
        struct ctl_status_error e =
            ctl_parse_status_error(a->status->errors[i]);

        if (e.kind == CTL_OTHER_ERROR) {
            fprintf(out, "%s: %s\n", m->name, a->status->errors[i]);
        } else if (e.kind == CTL_NO_SPACE && e.member == m->id) {
            fprintf(out,
                    "%s: out of space, so puts may be rejected. Delete "
                    "keys, or free disk space.\n",
                    m->name);
        } else if (e.kind == CTL_OTHER_ALARM && e.member == m->id) {
            fprintf(out, "%s: alarm %s\n", m->name, e.alarm);
        }
    }
}

/* Returns the answer of member i, or NULL if the member has no address yet and
 * so was not queried. *next is the index of the next answer. */
static const struct ctl_answer *next_answer(const struct top *t, size_t i,
                                            size_t *next)
{
    return t->members->members[i]->n_clienturls > 0 ? &t->now.list[(*next)++]
                                                    : nullptr;
}

static void print_text(FILE *out, const struct top *t)
{
    const Etcdserverpb__MemberListResponse *list = t->members;
    const struct ctl_answer *leader = find_leader(&t->now);
    int width = (int)strlen("MEMBER");

    for (size_t i = 0; i < list->n_members; i++) {
        int size = (int)strlen(list->members[i]->name);

        width = size > width ? size : width;
    }
    width = width < NAME_COLUMNS_MAX ? width : NAME_COLUMNS_MAX;
    fprintf(out, ROW "ADDRESS\n", width, width, "MEMBER", "ROLE", "LAG", "DB",
            "FREE", "REQ/S", "VERSION");
    for (size_t i = 0, next = 0; i < list->n_members; i++) {
        print_member(out, t, width, list->members[i], next_answer(t, i, &next));
    }
    fputc('\n', out);
    if (leader != nullptr) {
        fprintf(out, "revision %" PRId64 ", term %" PRIu64 "\n",
                leader->status->header->revision, leader->status->raftterm);
    }
    print_locks(out, &t->now);
    for (size_t i = 0, next = 0; i < list->n_members; i++) {
        const struct ctl_answer *a = next_answer(t, i, &next);

        if (a != nullptr) {
            print_errors(out, list->members[i], a);
        }
    }
}

/* ---- the terminal -------------------------------------------------------- */

/* SCREEN_BEGIN switches to the alternate screen, hides the cursor and turns
 * line wrapping off. SCREEN_END undoes that. */
#define SCREEN_BEGIN "\033[?1049h\033[?25l\033[?7l"
#define SCREEN_END "\033[?7h\033[?25h\033[?1049l"
#define HOME "\033[H"
#define CLEAR_LINE "\033[K"
#define CLEAR_BELOW "\033[J"

struct terminal {
    struct termios before;
    bool has_keys; /* standard input is a terminal */
    int signals;
};

static void terminal_begin(struct terminal *t, FILE *out)
{
    struct termios keys;

    t->signals = ctl_child_block();
    t->has_keys = tcgetattr(STDIN_FILENO, &t->before) == 0;
    if (t->has_keys) {
        keys = t->before;
        /* Without ISIG, Ctrl-C is read as a key, and Ctrl-Z cannot stop pawlctl
         * while the terminal is in this mode. */
        keys.c_lflag &= ~(tcflag_t)(ICANON | ECHO | ISIG);
        tcsetattr(STDIN_FILENO, TCSANOW, &keys);
    }
    fputs(SCREEN_BEGIN, out);
}

static void terminal_end(struct terminal *t, FILE *out)
{
    fputs(SCREEN_END, out);
    fflush(out);
    if (t->has_keys) {
        tcsetattr(STDIN_FILENO, TCSANOW, &t->before);
    }
    close(t->signals);
    ctl_child_unblock(); /* a pending signal terminates pawlctl here */
}

/* Waits for the next round. Returns false if a key press or a signal tells the
 * program to quit. */
static bool terminal_wait(const struct terminal *t)
{
    uint64_t end = clock_ms() + PERIOD_MS, now;
    struct pollfd fds[] = {
        {.fd = t->signals, .events = POLLIN},
        {.fd = t->has_keys ? STDIN_FILENO : -1, .events = POLLIN}};

    while ((now = clock_ms()) < end) {
        char key;

        if (poll(fds, 2, (int)(end - now)) > 0 &&
            (fds[0].revents != 0 || read(STDIN_FILENO, &key, 1) != 1 ||
             key == 'q' || key == '\003')) {
            return false;
        }
    }
    return true;
}

/* Breaks long lines: at a space if there is one. */
static void print_wrapped(FILE *out, const char *text, size_t columns)
{
    while (*text != '\0') {
        size_t size = strcspn(text, "\n");

        if (size > columns) {
            const char *space = memrchr(text + 1, ' ', columns);

            size = space != nullptr ? (size_t)(space - text) : columns;
        }
        fprintf(out, "%.*s\n", (int)size, text);
        text += size + (text[size] == ' ' || text[size] == '\n');
    }
}

/* Control characters in names and errors are escaped. The last lines are left
 * out if the terminal is too small. */
static void draw(struct top *t, bool in_place)
{
    FILE *out = t->ctl->out;
    struct winsize window = {};
    char *long_lines = nullptr, *text = nullptr, *rest, *line;
    size_t size;
    FILE *f = ctl_memstream(&long_lines, &size);

    /* On failure the size stays 0, which means unknown. */
    (void)ioctl(fileno(out), TIOCGWINSZ, &window);
    t->columns = window.ws_col > COLUMNS ? window.ws_col : COLUMNS;
    print_text(f, t);
    fclose(f);
    f = ctl_memstream(&text, &size);
    print_wrapped(f, long_lines, (size_t)t->columns);
    fclose(f);
    free(long_lines);
    rest = text;
    fputs(in_place ? HOME : "", out);
    for (size_t row = 1;
         (line = strsep(&rest, "\n")) != nullptr && rest != nullptr &&
         (!in_place || window.ws_row == 0 || row < window.ws_row);
         row++) {
        ctl_print_escaped(out, pawl_text(line));
        fputs(in_place ? CLEAR_LINE "\n" : "\n", out);
    }
    fputs(in_place ? CLEAR_BELOW : "", out);
    fflush(out);
    free(text);
}

/* ---- the command --------------------------------------------------------- */

/* Requests the member list from --endpoints. If no endpoint responds quickly,
 * it retries with the full timeout. */
static int find_members(struct top *t)
{
    struct ctl_answers r =
        ctl_query_all(t->ctl, ctl_scaled_ms(t->ctl, QUERY_TIMEOUT_MS), query);
    int code = CTL_OK;

    if (!take_members(t, &r)) {
        ctl_answers_release(&r);
        r = ctl_query_all(t->ctl, t->ctl->options.command_timeout_ms, query);
    }
    if (t->members == nullptr && !take_members(t, &r)) {
        code = CTL_UNAVAILABLE;
        for (size_t i = 0; i < r.n; i++) {
            ctl_error(t->ctl, "%s",
                      r.list[i].error != nullptr
                          ? r.list[i].error
                          : "cannot get the member list");
        }
    }
    ctl_answers_release(&r);
    return code;
}

static int next_round(struct top *t)
{
    int code = ctl_open_members(t->ctl, t->members, true);

    if (code == CTL_OK) {
        ctl_answers_release(&t->before);
        t->before = t->now;
        t->now = ctl_query_all(t->ctl, ctl_scaled_ms(t->ctl, QUERY_TIMEOUT_MS),
                               query);
    }
    return code;
}

/* A member may still report a leader that has lost its quorum, so only a
 * linearizable read shows that the cluster works. */
static int check_quorum(struct top *t)
{
    for (size_t i = 0; i < t->now.n; i++) {
        const struct ctl_answer *a = &t->now.list[i];

        if (a->status != nullptr && a->status->leader != 0) {
            return ctl_finish(t->ctl, ctl_list_members(t->ctl->pawl, nullptr));
        }
    }
    ctl_error(t->ctl, "no member has a leader");
    return CTL_UNAVAILABLE;
}

/*
 * Prints the overview once. That takes two rounds, because the rates are
 * differences.
 */
static int print_once(struct top *t)
{
    int code = next_round(t);

    if (code == CTL_OK) {
        poll(nullptr, 0, PERIOD_MS);
        code = next_round(t);
    }
    if (code == CTL_OK) {
        draw(t, false);
        code = check_quorum(t);
    }
    return code;
}

static int print_until_ended(struct top *t)
{
    struct terminal terminal;
    int code;

    terminal_begin(&terminal, t->ctl->out);
    while ((code = next_round(t)) == CTL_OK) {
        draw(t, true);
        if (!terminal_wait(&terminal)) {
            break;
        }
        (void)take_members(t, &t->now); /* on failure the old list is kept */
    }
    terminal_end(&terminal, t->ctl->out);
    return code;
}

static int run_top(struct ctl *ctl)
{
    struct top t = {.ctl = ctl};
    int code = find_members(&t);

    if (code == CTL_OK) {
        code = ctl->options.once || !isatty(fileno(ctl->out))
                   ? print_once(&t)
                   : print_until_ended(&t);
    }
    ctl_answers_release(&t.before);
    ctl_answers_release(&t.now);
    pawl_free(t.members);
    return code;
}

const struct ctl_subcommand ctl_top_subcommands[] = {
    {"top", nullptr, "", "show a live overview of the cluster",
     "Gets the member list from one of --endpoints, and then queries all\n"
     "members at their client URLs every second. LAG is how long a member\n"
     "has been missing log entries, DB is its database size, FREE is its\n"
     "free disk space, and REQ/S is its client request rate.\n\n"
     "Press q or Ctrl-C to quit. With --once, or if the output is not a\n"
     "terminal, it measures for a second, prints one overview, and exits.\n"
     "The exit code is then 5 if the cluster has no quorum.\n",
     .flags = {CTL_FLAG(once), CTL_FLAG(trusts_members)}, .run = run_top},
    {},
};
