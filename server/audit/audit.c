/*
 * audit.c - formats a line for each request; a thread writes them.
 *
 * While one batch of lines is written, the next batch is collected.
 */
#include "server/audit/audit.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "proto/base/array.h"
#include "proto/base/budget.h"
#include "proto/base/fdwrite.h"
#include "proto/base/text.h"
#include "proto/base/timers.h"
#include "server/base/logger.h"
#include "server/base/worker.h"
#include "server/state/access.h"

/*
 * The limit for lines that are queued for writing. Each client gets a share of
 * it, so one client cannot displace the lines of others.
 */
#define WAITING_BYTES_MAX ((size_t)32 << 20)
#define WARNING_INTERVAL_MS 60000
/* The lines of each enum audit_limit may have this many bytes per period. */
#define PERIOD_BYTES_MAX ((size_t)64 << 10)
#define PERIOD_MS 60000

/* The size of a line is limited, because any client can cause one, and the main
 * thread formats it. */
#define STRING_BYTES_MAX 512 /* the limit for a string, before escaping */
#define LIST_BYTES_MAX ((size_t)32 << 10) /* a key list is truncated here */

struct batch {
    struct job job; /* must be first, for casts */
    struct audit *audit;
    struct buffer text;
    uint64_t n_lines;
    uint64_t missing; /* number of lost lines reported in text */
    /* The worker thread must reopen the file, because it was rotated. */
    bool reopen;
    int error, reopen_error; /* values of errno, or 0 */
};

struct line {
    /* The share of audit->waiting that this line is charged to. */
    struct budget *client;
    size_t size;
};

struct audit {
    struct worker *worker;
    char *path;            /* NULL for standard error */
    int fd;                /* only the worker thread uses it */
    struct buffer text;    /* the lines that wait for the next batch */
    struct budget waiting; /* the bytes in text, per client */
    struct line *lines;    /* one element for each line in text */
    size_t n_lines, lines_capacity;
    /*
     * is_writing: the worker thread has a batch. reopen: the next batch must
     * reopen the file.
     */
    bool is_writing, is_stopping, reopen;
    uint64_t missing;  /* lost lines that are not reported yet */
    uint64_t reported; /* number of lost lines reported in text */
    /* clock_ms() when lost lines were last logged as an error; 0: never. */
    uint64_t warned_ms;
    struct event_base *base;
    struct timer period; /* begins with the first limited line */
    size_t period_bytes[AUDIT_N_LIMITS];
    uint64_t suppressed[AUDIT_N_LIMITS]; /* lines left out in this period */
    struct audit_stats stats;
};

/* ---- the thread ---------------------------------------------------------- */

static int open_file(const char *path)
{
    return open(path, O_WRONLY | O_APPEND | O_CREAT | O_CLOEXEC, 0600);
}

/* Writes all lines, or none: after an error, the file is truncated to its old
 * size. Returns errno, or 0. */
static int write_batch(int fd, const struct buffer *text)
{
    struct stat before;
    bool is_file = fstat(fd, &before) == 0 && S_ISREG(before.st_mode);
    int error = fdwrite_all(fd, text->data, text->size);

    if (error != 0 && is_file && ftruncate(fd, before.st_size) != 0) {
        return error; /* the file may end with a partial line */
    }
    return error;
}

static void reopen(struct batch *b)
{
    int fd = open_file(b->audit->path);

    if (fd < 0) {
        b->reopen_error = errno;
        return;
    }
    close(b->audit->fd);
    b->audit->fd = fd;
}

static void run(void *context, const struct job_list *jobs)
{
    struct audit *a = context;
    struct job *j;

    STAILQ_FOREACH(j, jobs, link)
    {
        struct batch *b = (struct batch *)j;

        b->error = write_batch(a->fd, &b->text);
        if (b->reopen) {
            reopen(b);
        }
    }
}

/* ---- batches ------------------------------------------------------------- */

static const char *name_of(const struct audit *a)
{
    return a->path != nullptr ? a->path : "standard error";
}

static void lose(struct audit *a, uint64_t n_lines, const char *why)
{
    uint64_t now_ms = clock_ms();

    a->missing += n_lines;
    a->stats.lost += n_lines;
    if (a->warned_ms == 0 || now_ms - a->warned_ms >= WARNING_INTERVAL_MS) {
        a->warned_ms = now_ms;
        log_line(LOG_ERROR,
                 "cannot write the audit log to %s: %s; %" PRIu64
                 " requests have not been logged since startup",
                 name_of(a), why, a->stats.lost);
    }
}

static void submit(struct audit *a);
static void end_period(struct timer *t);

static void batch_done(struct job *j)
{
    struct batch *b = (struct batch *)j;
    struct audit *a = b->audit;

    a->is_writing = false;
    if (b->error != 0) {
        a->missing += b->missing;
        lose(a, b->n_lines, strerror(b->error));
    } else {
        a->stats.written += b->n_lines;
    }
    if (b->reopen_error != 0) {
        log_line(
            LOG_ERROR,
            "cannot reopen the audit log %s: %s; still writing to the old file",
            name_of(a), strerror(b->reopen_error));
    }
    buffer_release(&b->text);
    free(b);
    if (!a->is_stopping) {
        submit(a);
    }
}

static void submit(struct audit *a)
{
    struct batch *b;

    if (a->is_writing || (a->text.size == 0 && !a->reopen)) {
        return;
    }
    b = mem_alloc(1, sizeof(*b));
    b->job.done = batch_done;
    b->audit = a;
    b->text = a->text;
    b->n_lines = a->n_lines;
    b->missing = a->reported;
    b->reopen = a->reopen && a->path != nullptr;
    for (size_t i = 0; i < a->n_lines; i++) {
        budget_subtract(a->lines[i].client, a->lines[i].size);
    }
    a->text = (struct buffer){};
    a->n_lines = a->reported = 0;
    a->reopen = false;
    a->is_writing = true;
    worker_submit(a->worker, &b->job);
}

struct audit *audit_new(struct event_base *base, const char *path)
{
    bool is_file = strcmp(path, "log") != 0;
    int fd = is_file ? open_file(path) : STDERR_FILENO;
    struct audit *a;
    /* The thread has no stall timer, because no request waits for it. */
    struct worker_config config = {.name = "audit", .run = run};

    if (fd < 0) {
        return nullptr;
    }
    a = mem_alloc(1, sizeof(*a));
    a->path = is_file ? mem_strdup(path) : nullptr;
    a->fd = fd;
    a->waiting.max = WAITING_BYTES_MAX;
    a->base = base;
    a->period.fire = end_period;
    config.context = a;
    a->worker = worker_new(base, &config);
    return a;
}

void audit_set_waiting_max(struct audit *a, size_t bytes)
{
    a->waiting.max = bytes;
}

void audit_reopen(struct audit *a)
{
    a->reopen = true;
    submit(a);
}

void audit_free(struct audit *a)
{
    if (a == nullptr) {
        return;
    }
    a->is_stopping = true;
    /* Submit the last batch even during a write: the worker queues it. */
    a->is_writing = false;
    timer_cancel(&a->period);
    end_period(&a->period);
    worker_free(a->worker);
    if (a->path != nullptr) {
        close(a->fd);
    }
    free(a->lines);
    free(a->path);
    free(a);
}

struct audit_stats audit_stats(const struct audit *a)
{
    return a->stats;
}

/* ---- lines --------------------------------------------------------------- */

/*
 * Appends a JSON string. As in log lines, each byte that is not plain ASCII
 * becomes \xNN. So does a backslash, so that no client can imitate the marker
 * that ends a truncated string.
 */
static void add_string(struct buffer *b, const void *data, size_t size)
{
    static const char hex[] = "0123456789abcdef";
    const uint8_t *bytes = data;

    text_add(b, "\"");
    for (size_t i = 0; i < size && i < STRING_BYTES_MAX; i++) {
        uint8_t c = bytes[i];

        if (c >= 0x20 && c < 0x7f && c != '"' && c != '\\') {
            buffer_append(b, &c, 1);
        } else {
            const char escaped[] = {'\\', '\\', 'x', hex[c >> 4], hex[c & 15]};

            buffer_append(b, escaped, sizeof(escaped));
        }
    }
    if (size > STRING_BYTES_MAX) {
        text_printf(b, "\\\\...(%" PRIu64 " bytes)", size);
    }
    text_add(b, "\"");
}

static void add_text(struct buffer *b, const char *name, const char *text)
{
    text_add(b, name);
    add_string(b, text, strlen(text));
}

/* Begins a line with its time. If the audit log goes to standard error between
 * log lines in JSON, it also gets their fields level, ts and msg. */
static void begin_line(struct audit *a)
{
    char time[LOGGER_TIME_BYTES];

    logger_format_time(time);
    text_printf(&a->text, "{\"time\":\"%s\"", time);
    if (a->path == nullptr && logger_is_json()) {
        text_printf(&a->text,
                    ",\"level\":\"info\",\"ts\":\"%s\",\"msg\":\"audit\"",
                    time);
    }
}

/* The keys of one request. Reads and writes have separate limits, so that many
 * reads cannot hide a write. */
struct list {
    struct buffer *text;
    /* The bytes in text for read keys, and for written keys. */
    size_t read_bytes, write_bytes;
    size_t write_bytes_max;
    /*
     * How many keys were listed, and how many were left out because of a limit.
     */
    size_t n, n_omitted;
};

static enum status add_access(void *context, const struct access *a)
{
    struct list *list = context;
    struct buffer *b = list->text;
    bool is_read = a->kind == AUTH_READ;
    size_t *bytes = is_read ? &list->read_bytes : &list->write_bytes;
    size_t start = b->size;

    if (a->kind == 0) {
        return ST_OK; /* this access does not involve keys */
    }
    if (*bytes >= (is_read ? LIST_BYTES_MAX : list->write_bytes_max)) {
        list->n_omitted++;
        return ST_OK;
    }
    text_add(b, list->n++ == 0 ? ",\"keys\":[" : ",");
    text_add(b, is_read ? "{\"access\":\"read\"" : "{\"access\":\"write\"");
    if (a->lease != 0) {
        text_printf(b, ",\"lease\":\"%" PRIx64 "\"", (uint64_t)a->lease);
    } else {
        text_add(b, ",\"key\":");
        add_string(b, a->key.data, a->key.size);
    }
    if (a->range_end.size > 0) {
        text_add(b, ",\"range_end\":");
        add_string(b, a->range_end.data, a->range_end.size);
    }
    text_add(b, "}");
    *bytes += b->size - start;
    return ST_OK;
}

/* Appends the keys of the request. Returns false if it has no keys. */
static bool add_keys(struct buffer *b, const struct audit_entry *e)
{
    struct list keys = {
        .text = b,
        .write_bytes_max = e->is_rejected ? LIST_BYTES_MAX : SIZE_MAX,
    };

    (void)access_each(e->request, add_access, &keys); /* never fails */
    text_add(b, keys.n > 0 ? "]" : "");
    if (keys.n_omitted > 0) {
        text_printf(b, ",\"keys_omitted\":%" PRIu64, keys.n_omitted);
    }
    return keys.n > 0;
}

/* A request without keys is described by its fields. Only the fields with these
 * names are written, so a new field cannot leak a secret. */
static bool is_shown(const char *field)
{
    static const char *const shown[] = {
        "name",      "user",      "role",  "perm",      "permType",
        "key",       "range_end", "ID",    "id",        "peerURLs",
        "peer_urls", "action",    "alarm", "isLearner", "is_learner",
        "targetID",  "revision",  "time",  "prefix",    "lock",
    };

    for (size_t i = 0; i < ARRAY_LENGTH(shown); i++) {
        if (strcmp(field, shown[i]) == 0) {
            return true;
        }
    }
    return false;
}

static void add_fields(struct buffer *b, const char *begin,
                       const ProtobufCMessage *m);

static void add_value(struct buffer *b, const ProtobufCFieldDescriptor *f,
                      const void *at)
{
    const ProtobufCBinaryData *bytes = at;

    switch (f->type) {
    case PROTOBUF_C_TYPE_STRING:
        add_text(b, "", *(char *const *)at);
        break;
    case PROTOBUF_C_TYPE_BYTES:
        add_string(b, bytes->data, bytes->len);
        break;
    case PROTOBUF_C_TYPE_MESSAGE:
        add_fields(b, "", *(ProtobufCMessage *const *)at);
        break;
    case PROTOBUF_C_TYPE_INT64:
    case PROTOBUF_C_TYPE_UINT64:
        if (strcmp(f->name, "revision") == 0) {
            text_printf(b, "%" PRIu64, *(const uint64_t *)at);
            break;
        } /* other numbers are ids, which are shown in hex */
        text_printf(b, "\"%" PRIx64 "\"", *(const uint64_t *)at);
        break;
    case PROTOBUF_C_TYPE_BOOL:
        text_add(b, *(const protobuf_c_boolean *)at ? "true" : "false");
        break;
    default: /* an enum */
        text_printf(b, "%" PRIu32, *(const uint32_t *)at);
        break;
    }
}

static void add_field(struct buffer *b, const ProtobufCMessage *m,
                      const ProtobufCFieldDescriptor *f)
{
    const uint8_t *at = (const uint8_t *)m + f->offset;
    size_t start = b->size, n;

    if (f->label != PROTOBUF_C_LABEL_REPEATED) {
        add_value(b, f, at);
        return;
    }
    memcpy(&n, (const uint8_t *)m + f->quantifier_offset, sizeof(n));
    text_add(b, "[");
    for (size_t i = 0; i < n; i++) { /* only lists of URLs are shown */
        text_add(b, i > 0 ? "," : "");
        if (b->size - start >= LIST_BYTES_MAX) {
            text_printf(b, "\"\\\\...(%" PRIu64 " items)\"", n);
            break;
        }
        add_text(b, "", (*(char **const *)at)[i]);
    }
    text_add(b, "]");
}

static void add_fields(struct buffer *b, const char *begin,
                       const ProtobufCMessage *m)
{
    size_t n = 0;

    for (unsigned i = 0; m != nullptr && i < m->descriptor->n_fields; i++) {
        const ProtobufCFieldDescriptor *f = &m->descriptor->fields[i];

        if (is_shown(f->name)) {
            text_add(b, n++ == 0 ? begin : ",");
            text_add(b, n == 1 ? "{" : "");
            add_text(b, "", f->name);
            text_add(b, ":");
            add_field(b, m, f);
        }
    }
    text_add(b, n > 0 ? "}" : *begin == '\0' ? "null" : "");
}

static void add_line(struct buffer *b, const struct audit_entry *e)
{
    if (e->user != nullptr) {
        add_text(b, ",\"user\":", e->user);
    }
    add_text(b, ",\"client\":", e->client);
    add_text(b, ",\"method\":", e->method);
    if (e->request != nullptr && !add_keys(b, e)) {
        add_fields(b, ",\"request\":", e->request);
    }
    if (e->session != 0) {
        text_printf(b, ",\"session\":\"%" PRIx64 "\",\"sequence\":%" PRId64,
                    (uint64_t)e->session, e->sequence);
    }
    add_text(b, ",\"result\":", grpc_code_name((int)e->code));
    if (e->code != GRPC_OK) {
        add_text(b, ",\"error\":", e->text);
    }
    text_add(b, "}\n");
}

/* Records how many lines were left out, and submits all waiting lines. */
static void end_period(struct timer *t)
{
    static const char *const kinds[AUDIT_N_LIMITS] = {
        [AUDIT_FAILED_LOGINS] = "failed_login",
        [AUDIT_REJECTED] = "rejected",
        [AUDIT_PUBLIC] = "public",
    };
    struct audit *a = CONTAINER_OF(t, struct audit, period);

    for (size_t i = 0; i < AUDIT_N_LIMITS; i++) {
        if (a->suppressed[i] > 0) {
            begin_line(a);
            text_printf(&a->text,
                        ",\"suppressed\":%" PRIu64 ",\"kind\":\"%s\"}\n",
                        a->suppressed[i], kinds[i]);
        }
        a->suppressed[i] = a->period_bytes[i] = 0;
    }
    submit(a);
}

void audit_record(struct audit *a, const struct audit_entry *e)
{
    struct line line = {};
    size_t start = a->text.size;

    if (e->limit != AUDIT_UNLIMITED && !a->period.is_set) {
        timer_set(a->base, &a->period, clock_ms() + PERIOD_MS);
    }
    if (e->limit != AUDIT_UNLIMITED &&
        a->period_bytes[e->limit] >= PERIOD_BYTES_MAX) {
        a->suppressed[e->limit]++;
        return;
    }
    line.client = budget_open_client(&a->waiting, e->user, e->client);
    if (budget_available(line.client) == 0) {
        budget_close(line.client);
        lose(a, 1, "the disk is too slow");
        return;
    }
    if (a->missing > 0) {
        begin_line(a);
        text_printf(&a->text, ",\"missing\":%" PRIu64 "}\n", a->missing);
        a->reported += a->missing;
        a->missing = 0;
    }
    begin_line(a);
    add_line(&a->text, e);
    budget_set_charge(line.client, &line.size, a->text.size - start);
    budget_close(line.client);
    a->period_bytes[e->limit] += line.size;
    ARRAY_PUSH(a->lines, a->n_lines, a->lines_capacity, line);
    submit(a);
}
