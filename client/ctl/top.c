/*
 * top.c - an overview of the cluster, updated every second.
 *
 * Each round asks all members at the same time, for their status and the member
 * list by gRPC, and for /metrics by HTTP on the same port. The member list of
 * one round has the addresses for the next.
 */
#include <inttypes.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <termios.h>
#include <time.h>
#include <unistd.h>

#include "client/ctl/ctl.h"

#define PERIOD_MS 1000
/* A member that does not respond delays the others for two of these: its status
 * and its metrics. */
#define ASK_TIMEOUT_MS 450
#define LAGS_MAX 64

/* Values of /metrics; -1: the member did not send it. */
struct figures {
    double requests; /* since its start, without those of monitoring */
    double disk_free_bytes;
    double locks_held, locks_waiting;
    double oldest_wait_s;
    struct {
        uint64_t member;
        double seconds;
    } lags[LAGS_MAX]; /* on the leader */
    size_t n_lags;
};

/* What one endpoint responded. */
struct answer {
    const struct ctl *ctl;
    struct pawl_endpoint_status_result *status; /* NULL: error */
    struct pawl_member_list_result *members;    /* may be NULL */
    char *error;
    struct figures figures;
    uint64_t time_ms; /* when the figures were read */
};

/* The answers of all endpoints of one handle. */
struct round {
    struct answer *answers;
    size_t n;
};

struct top {
    struct ctl *ctl;
    struct pawl_member_list_result *members;
    struct round now, before; /* answers[i] is of members->members[i] */
};

static void *need(void *p)
{
    if (p == NULL) {
        abort(); /* no memory */
    }
    return p;
}

static uint64_t now_ms(void)
{
    struct timespec t;

    clock_gettime(CLOCK_MONOTONIC, &t);
    return (uint64_t)t.tv_sec * 1000 + (uint64_t)t.tv_nsec / 1000000;
}

/* ---- /metrics ------------------------------------------------------------ */

static bool begins_with(const char *text, const char *prefix)
{
    return strncmp(text, prefix, strlen(prefix)) == 0;
}

/* Requests such as those of this program are not counted. */
static bool is_request_count(const char *line)
{
    return begins_with(line, "grpc_server_started_total{") &&
           strstr(line, "\"etcdserverpb.Maintenance\"") == NULL &&
           strstr(line, "\"etcdserverpb.Cluster\"") == NULL;
}

static void read_metric(void *context, const char *line)
{
    struct figures *f = context;
    const struct {
        const char *name;
        double *value;
    } gauges[] = {
        {"pawl_disk_free_bytes ", &f->disk_free_bytes},
        {"pawl_locks_held ", &f->locks_held},
        {"pawl_locks_waiting ", &f->locks_waiting},
        {"pawl_locks_oldest_wait_seconds ", &f->oldest_wait_s},
    };
    const char *value = strrchr(line, ' ');
    uint64_t member;
    double seconds;

    for (size_t i = 0; i < sizeof(gauges) / sizeof(gauges[0]); i++) {
        if (begins_with(line, gauges[i].name)) {
            *gauges[i].value = strtod(value, NULL);
        }
    }
    if (is_request_count(line) && value != NULL) {
        f->requests = (f->requests < 0 ? 0 : f->requests) + strtod(value, NULL);
    }
    if (f->n_lags < LAGS_MAX &&
        sscanf(line, "pawl_member_lag_seconds{member=\"%" SCNx64 "\"} %lf",
               &member, &seconds) == 2) {
        f->lags[f->n_lags].member = member;
        f->lags[f->n_lags++].seconds = seconds;
    }
}

/* ---- a round ------------------------------------------------------------- */

static void ask(struct pawl *p, const char *endpoint, void *item)
{
    struct answer *a = item;

    a->figures = (struct figures){-1, -1, -1, -1, -1, .n_lags = 0};
    if (pawl_endpoint_status(p, 0, &a->status) != PAWL_OK) {
        a->error = need(strdup(pawl_error(p)));
        return;
    }
    (void)pawl_endpoint_members(p, 0, &a->members); /* NULL if it fails */
    ctl_read_metrics(a->ctl, endpoint, ASK_TIMEOUT_MS, read_metric,
                     &a->figures);
    a->time_ms = now_ms();
}

static void round_free(struct round *r)
{
    for (size_t i = 0; i < r->n; i++) {
        pawl_free(r->answers[i].status);
        pawl_free(r->answers[i].members);
        free(r->answers[i].error);
    }
    free(r->answers);
    *r = (struct round){0};
}

/* Asks all endpoints of ctl->pawl. */
static struct round round_run(const struct ctl *ctl, uint64_t timeout_ms)
{
    struct round r = {.n = pawl_endpoint_count(ctl->pawl)};

    r.answers = need(calloc(r.n, sizeof(*r.answers)));
    for (size_t i = 0; i < r.n; i++) {
        r.answers[i].ctl = ctl;
    }
    ctl_ask_all(ctl, timeout_ms, ask, r.answers, sizeof(*r.answers));
    return r;
}

/* ---- the members --------------------------------------------------------- */

static bool leads(const struct answer *a)
{
    return a->status != NULL && a->status->leader != 0 &&
           a->status->leader == a->status->header.member_id;
}

/* NULL: none. After an election two may claim it: the later term is right. */
static const struct answer *find_leader(const struct round *r)
{
    const struct answer *leader = NULL;

    for (size_t i = 0; i < r->n; i++) {
        const struct answer *a = &r->answers[i];

        if (leads(a) && (leader == NULL ||
                         a->status->raft_term > leader->status->raft_term)) {
            leader = a;
        }
    }
    return leader;
}

/* Takes the member list of the leader, or else of any member. False: none has
 * responded. */
static bool take_members(struct top *t, const struct round *r)
{
    const struct answer *leader = find_leader(r);
    struct answer *from = NULL;

    for (size_t i = 0; i < r->n; i++) {
        struct answer *a = &r->answers[i];

        if (a->members != NULL && (from == NULL || a == leader)) {
            from = a;
        }
    }
    if (from == NULL) {
        return false;
    }
    pawl_free(t->members);
    t->members = from->members;
    from->members = NULL;
    return true;
}

/* Opens ctl->pawl with the first client URL of each member that has one. */
static bool open_members(struct top *t, int *code)
{
    char *list = NULL;
    size_t size;
    FILE *f = need(open_memstream(&list, &size));
    bool ok;

    for (size_t i = 0; i < t->members->n_members; i++) {
        const struct pawl_member *m = &t->members->members[i];

        if (m->n_client_urls > 0) {
            fprintf(f, "%s%s", ftell(f) > 0 ? "," : "", m->client_urls[0]);
        }
    }
    fclose(f);
    pawl_close(t->ctl->pawl);
    t->ctl->options.endpoints = need(list);
    ok = ctl_open(t->ctl, code);
    t->ctl->options.endpoints = NULL;
    free(list);
    return ok;
}

/* ---- the screen ---------------------------------------------------------- */

#define CELL_BYTES 32

/* Requests per second since the last round; -1: unknown. */
static double request_rate(const struct round *before, const struct answer *a)
{
    for (size_t i = 0; i < before->n; i++) {
        const struct answer *b = &before->answers[i];

        if (b->status != NULL && b->figures.requests >= 0 &&
            b->status->header.member_id == a->status->header.member_id &&
            a->figures.requests >= b->figures.requests &&
            a->time_ms > b->time_ms) {
            return (a->figures.requests - b->figures.requests) * 1000 /
                   (double)(a->time_ms - b->time_ms);
        }
    }
    return -1;
}

static const char *role(const struct answer *a)
{
    return a == NULL                ? "not started"
           : a->status == NULL      ? "down"
           : leads(a)               ? "leader"
           : a->status->leader == 0 ? "no leader"
           : a->status->is_learner  ? "learner"
                                    : "follower";
}

static void print_lag(char *text, const struct answer *leader, uint64_t member)
{
    for (size_t i = 0; leader != NULL && i < leader->figures.n_lags; i++) {
        if (leader->figures.lags[i].member == member) {
            snprintf(text, CELL_BYTES, "%.0fms",
                     leader->figures.lags[i].seconds * 1000);
        }
    }
}

/* a: NULL if the member has no address yet. */
static void print_member(FILE *out, const struct top *t, int name_width,
                         const struct pawl_member *m, const struct answer *a)
{
    char lag[CELL_BYTES] = "-", size[CELL_BYTES] = "-", space[CELL_BYTES] = "-";
    char rate[CELL_BYTES] = "-";

    print_lag(lag, find_leader(&t->now), m->id);
    if (a != NULL && a->status != NULL) {
        double per_second = request_rate(&t->before, a);

        ctl_bytes(size, sizeof(size), a->status->db_bytes);
        if (a->figures.disk_free_bytes >= 0) {
            ctl_bytes(space, sizeof(space),
                      (int64_t)a->figures.disk_free_bytes);
        }
        if (per_second >= 0) {
            snprintf(rate, sizeof(rate), "%.0f", per_second);
        }
    }
    fprintf(out, "%-*s  %-11s %7s %7s %7s %7s  %-7s  %s\n", name_width, m->name,
            role(a), lag, size, space, rate,
            a != NULL && a->status != NULL ? a->status->version : "-",
            m->n_client_urls > 0 ? m->client_urls[0] : "-");
}

static void print_locks(FILE *out, const struct round *r)
{
    const struct answer *leader = find_leader(r);
    double oldest_s = 0;

    if (leader == NULL || leader->figures.locks_held < 0) {
        fputs("locks: unknown\n", out);
        return;
    }
    for (size_t i = 0; i < r->n; i++) { /* each knows its own clients */
        /* NOLINTNEXTLINE(clang-analyzer-core.NullDereference): n > 0 */
        if (r->answers[i].figures.oldest_wait_s > oldest_s) {
            oldest_s = r->answers[i].figures.oldest_wait_s;
        }
    }
    fprintf(out, "locks: %.0f held, %.0f waiting", leader->figures.locks_held,
            leader->figures.locks_waiting);
    if (oldest_s > 0) {
        fprintf(out, ", the oldest for %.0f s", oldest_s);
    }
    fputc('\n', out);
}

/* Each member lists the alarms of all: another member's are left out. */
static void print_error(FILE *out, const char *name, uint64_t member,
                        const char *error)
{
    uint64_t id;
    char alarm[16];

    if (sscanf(error, "memberID:%" SCNu64 " alarm:%15s", &id, alarm) != 2) {
        fprintf(out, "%s: %s\n", name, error);
    } else if (id == member && strcmp(alarm, "NOSPACE") == 0) {
        fprintf(out,
                "%s: out of space, so the cluster refuses puts. Delete keys, "
                "or free disk space.\n",
                name);
    } else if (id == member) {
        fprintf(out, "%s: alarm %s\n", name, alarm);
    }
}

static void print_errors(FILE *out, const struct pawl_member *m,
                         const struct answer *a)
{
    if (a->status == NULL) {
        fprintf(out, "%s: %s\n", m->name, a->error);
        return;
    }
    for (size_t i = 0; i < a->status->n_errors; i++) {
        if (strcmp(a->status->errors[i], "etcdserver: no leader") == 0) {
            continue; /* its role shows that */
        }
        print_error(out, m->name, m->id, a->status->errors[i]);
    }
}

/* The answer of member i, or NULL: it has no address yet. *next counts. */
static const struct answer *next_answer(const struct top *t, size_t i,
                                        size_t *next)
{
    return t->members->members[i].n_client_urls > 0 ? &t->now.answers[(*next)++]
                                                    : NULL;
}

static void print_text(FILE *out, const struct top *t)
{
    const struct pawl_member_list_result *list = t->members;
    const struct answer *leader = find_leader(&t->now);
    int width = (int)strlen("MEMBER");

    for (size_t i = 0; i < list->n_members; i++) {
        int size = (int)strlen(list->members[i].name);

        width = size > width ? size : width;
    }
    fprintf(out, "%-*s  %-11s %7s %7s %7s %7s  %-7s  %s\n", width, "MEMBER",
            "ROLE", "LAG", "DB", "FREE", "REQ/S", "VERSION", "ADDRESS");
    for (size_t i = 0, next = 0; i < list->n_members; i++) {
        print_member(out, t, width, &list->members[i],
                     next_answer(t, i, &next));
    }
    fputc('\n', out);
    if (leader != NULL) {
        fprintf(out, "revision %" PRId64 ", term %" PRIu64 "\n",
                leader->status->header.revision, leader->status->raft_term);
    }
    print_locks(out, &t->now);
    for (size_t i = 0, next = 0; i < list->n_members; i++) {
        const struct answer *a = next_answer(t, i, &next);

        if (a != NULL) {
            print_errors(out, &list->members[i], a);
        }
    }
}

/* ---- the terminal -------------------------------------------------------- */

/* Other screen, no cursor, long lines are truncated; and back. */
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

    ctl_child_block();
    t->signals = ctl_child_ends();
    t->has_keys = tcgetattr(STDIN_FILENO, &t->before) == 0;
    if (t->has_keys) {
        keys = t->before;
        /* Ctrl-C is a key, and Ctrl-Z does not leave the terminal like this. */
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
    ctl_child_unblock(); /* a signal ends pawlctl here */
}

/* Waits for the next round. False: the user or a signal ends the program. */
static bool terminal_wait(const struct terminal *t)
{
    uint64_t end = now_ms() + PERIOD_MS, now;
    struct pollfd fds[] = {
        {.fd = t->signals, .events = POLLIN},
        {.fd = t->has_keys ? STDIN_FILENO : -1, .events = POLLIN}};

    while ((now = now_ms()) < end) {
        char key;

        if (poll(fds, 2, (int)(end - now)) > 0 &&
            (fds[0].revents != 0 || read(STDIN_FILENO, &key, 1) != 1 ||
             key == 'q' || key == '\003')) {
            return false;
        }
    }
    return true;
}

/* Control characters in names and errors are escaped. The last lines are left
 * out if the terminal is too small. */
static void draw(const struct top *t, bool in_place)
{
    FILE *out = t->ctl->out;
    struct winsize window = {0};
    char *text = NULL, *rest, *line;
    size_t size;
    FILE *f = need(open_memstream(&text, &size));

    print_text(f, t);
    fclose(f);
    rest = need(text);
    if (in_place) {
        (void)ioctl(fileno(out), TIOCGWINSZ, &window); /* 0: unknown */
        fputs(HOME, out);
    }
    for (size_t row = 1; (line = strsep(&rest, "\n")) != NULL && rest != NULL &&
                         (window.ws_row == 0 || row < window.ws_row);
         row++) {
        ctl_print_escaped(out, pawl_text(line));
        fputs(in_place ? CLEAR_LINE "\n" : "\n", out);
    }
    fputs(in_place ? CLEAR_BELOW : "", out);
    fflush(out);
    free(text);
}

/* ---- the command --------------------------------------------------------- */

/* Asks --endpoints for the members; again with the full timeout if none
 * responds. */
static int find_members(struct top *t)
{
    struct round r = round_run(t->ctl, ASK_TIMEOUT_MS);
    int code = CTL_OK;

    if (!take_members(t, &r)) {
        round_free(&r);
        r = round_run(t->ctl, t->ctl->options.command_timeout_ms);
    }
    if (t->members == NULL && !take_members(t, &r)) {
        code = CTL_UNAVAILABLE;
        for (size_t i = 0; i < r.n; i++) {
            fprintf(t->ctl->err, "Error: %s\n",
                    r.answers[i].error != NULL ? r.answers[i].error
                                               : "no member list");
        }
    }
    round_free(&r);
    return code;
}

static bool next_round(struct top *t, int *code)
{
    if (!open_members(t, code)) {
        return false;
    }
    round_free(&t->before);
    t->before = t->now;
    t->now = round_run(t->ctl, ASK_TIMEOUT_MS);
    return true;
}

/* The rates need two rounds. */
static int print_once(struct top *t)
{
    int code;

    if (next_round(t, &code)) {
        poll(NULL, 0, PERIOD_MS);
        if (next_round(t, &code)) {
            draw(t, false);
        }
    }
    return code;
}

static int print_until_ended(struct top *t)
{
    struct terminal terminal;
    int code;

    terminal_begin(&terminal, t->ctl->out);
    while (next_round(t, &code)) {
        draw(t, true);
        if (!terminal_wait(&terminal)) {
            break;
        }
        (void)take_members(t, &t->now); /* or keep the old list */
    }
    terminal_end(&terminal, t->ctl->out);
    return code;
}

static int run_top(struct ctl *ctl, int n, char **arguments)
{
    struct top t = {.ctl = ctl};
    int code;

    (void)arguments;
    if (n != 0) {
        return ctl_usage(ctl, ctl_find_verb("top", NULL),
                         "expected no argument");
    }
    if (!ctl_open(ctl, &code)) {
        return code;
    }
    code = find_members(&t);
    if (code == CTL_OK) {
        code = ctl->options.once || !isatty(fileno(ctl->out))
                   ? print_once(&t)
                   : print_until_ended(&t);
    }
    round_free(&t.before);
    round_free(&t.now);
    pawl_free(t.members);
    return code;
}

static const int top_flags[] = {FLAG_ONCE, 0};

const struct ctl_verb ctl_top_verbs[] = {
    {"top", NULL, "", "show the cluster, updated every second",
     "Asks one of --endpoints for the members, and then all members at their\n"
     "client URLs. LAG: for how long a member has lacked entries. DB: the\n"
     "size of its database. FREE: space on its disk. REQ/S: requests of "
     "clients.\n\n"
     "q or Ctrl-C ends it. With --once, or if the output is not a terminal,\n"
     "it measures for a second, prints one overview, and exits.\n",
     top_flags, run_top},
    {0},
};
