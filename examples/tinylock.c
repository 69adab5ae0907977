/*
 * tinylock.c - a lock with fencing tokens, replicated by three processes.
 * libpawl-raft has Raft and its log in SQLite; this file has the rest.
 * docs/internals/tinylock.md walks through it.
 *
 *     cc tinylock.c $(pkg-config --cflags --libs pawl-raft libevent_core)
 *     ./a.out 1 DIRECTORY 10.0.0.1:7000 10.0.0.2:7000 10.0.0.3:7000
 *
 * A client connects, sends one line, and gets one line:
 *
 *     acquire TTL_MS       ok TOKEN
 *     write TOKEN VALUE    ok
 *     release TOKEN        ok
 *     read                 ok TOKEN VALUE    (the token of a free lock is 0)
 *
 * After "refused", "error" or "retry" the request has no effect. After
 * "unknown", or without a reply, it may have taken effect, or may do so later.
 */
#define _DEFAULT_SOURCE /* POSIX and err.h, also with -std=c11 */
#include <err.h>
#include <fcntl.h>
#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include <event2/event.h>
#include <event2/listener.h>
#include <raft/raft.h>
#include <raft/store/store.h>

enum {
    N_MEMBERS = 3,
    TICK_MS = 50,           /* an election starts after 10 to 20 ticks */
    REQUEST_TICKS = 60,     /* every client gets a reply within this time */
    SNAPSHOT_ENTRIES = 100, /* a snapshot is saved after this many entries */
    TTL_MS_MAX = 3600 * 1000,
    CLIENTS_MAX = 256,
    DATAGRAM_SIZE = 65000,
    LINE_SIZE = 200, /* bytes of a request, a reply or a snapshot */
};

/* ---- 1. The state machine ------------------------------------------------ */

struct lock {
    uint64_t token;  /* the holder's fencing token; 0: the lock is free */
    uint64_t ttl_ms; /* the holder keeps the lock for at least this time */
    char value[64];  /* the data that the lock protects: one word */
};

struct command {
    enum { INVALID, ACQUIRE, WRITE, RELEASE, READ } type;
    uint64_t number; /* the TTL of an acquire, or else a token */
    char value[64];
};

/* Parse a client's request. A log entry has the same text. */
static struct command parse(const char *line)
{
    struct command c = {.type = INVALID};
    char verb[16] = "", digits[21] = "", more;
    int words = sscanf(line, "%15s %20s %63s %c", verb, digits, c.value, &more);

    if (digits[strspn(digits, "0123456789")] != '\0' || strlen(digits) > 19) {
        return c;
    }
    c.number = strtoull(digits, NULL, 10);
    if (strcmp(verb, "acquire") == 0 && words == 2 && c.number <= TTL_MS_MAX) {
        c.type = ACQUIRE;
    } else if (strcmp(verb, "write") == 0 && words == 3) {
        c.type = WRITE;
    } else if (strcmp(verb, "release") == 0 && words == 2) {
        c.type = RELEASE;
    } else if (strcmp(verb, "read") == 0 && words == 1) {
        c.type = READ;
    }
    return c;
}

/*
 * Apply the command of the entry at index, and write the reply to result.
 * Every member must get the same result, so this function reads no clock.
 * The token is the index of the entry: each token is higher than all before it.
 */
static void lock_apply(struct lock *lock, struct command c, raft_index index,
                       char result[LINE_SIZE])
{
    if (c.type == ACQUIRE && lock->token != 0) {
        snprintf(result, LINE_SIZE, "refused: the lock is held");
    } else if (c.type == ACQUIRE) {
        lock->token = index;
        lock->ttl_ms = c.number;
        snprintf(result, LINE_SIZE, "ok %" PRIu64, lock->token);
    } else if (c.number == 0 || c.number != lock->token) {
        snprintf(result, LINE_SIZE, "refused: the token is stale");
    } else if (c.type == WRITE) {
        memcpy(lock->value, c.value, sizeof lock->value);
        snprintf(result, LINE_SIZE, "ok");
    } else if (c.type == RELEASE) {
        lock->token = 0;
        snprintf(result, LINE_SIZE, "ok");
    }
}

/* ---- 2. A member and its clients ----------------------------------------- */

/* A client and its request are one object, so no request outlives a client. */
struct client {
    struct member *member;
    struct event *connection; /* NULL: this slot is free */
    char line[LINE_SIZE];     /* the request, as far as it has arrived */
    size_t line_size;
    unsigned age_ticks;
    raft_index index; /* the entry that was proposed for it; 0: none */
    raft_term term;
    uint64_t read_context; /* the read that was requested for it; 0: none */
    raft_index read_index; /* the read waits for this entry; 0: not known yet */
};

struct member {
    raft_id id;                                  /* from 1 to N_MEMBERS */
    struct sockaddr_in addresses[N_MEMBERS + 1]; /* by id */
    struct raft_configuration configuration;     /* it never changes */
    struct raft *raft;
    struct raft_store *store;
    struct event_base *base;
    int udp;
    uint64_t last_read_context;
    struct lock lock;
    uint64_t timed_token, held_ms; /* how long this member has seen the token */
    struct client clients[CLIENTS_MAX];
};

/* Iterate over all client slots, with c pointing to each. */
#define FOR_EACH_CLIENT(m)                                                     \
    for (struct client *c = (m)->clients; c < (m)->clients + CLIENTS_MAX; c++)

/* Call f whenever fd has input. */
static struct event *watch(struct member *m, int fd, event_callback_fn f,
                           void *arg)
{
    struct event *e = event_new(m->base, fd, EV_READ | EV_PERSIST, f, arg);

    if (e == NULL || event_add(e, NULL)) {
        errx(1, "cannot wait for a socket");
    }
    return e;
}

/* Reply, and free the slot. One line always fits into the socket's buffer. */
static void reply(struct client *c, const char *text)
{
    int fd = event_get_fd(c->connection);

    dprintf(fd, "%s\n", text);
    event_free(c->connection);
    close(fd);
    *c = (struct client){0};
}

/* Pass a request to Raft. The reply follows when Raft has a result. */
static void start_request(struct member *m, struct client *c)
{
    struct command command = parse(c->line);

    if (command.type == INVALID) {
        reply(c, "error: the request is not valid");
    } else if (command.type == READ) {
        c->read_context = ++m->last_read_context;
        if (raft_read(m->raft, c->read_context) != RAFT_OK) {
            reply(c, "retry: there is no leader");
        }
    } else {
        c->term = raft_current_term(m->raft);
        if (raft_propose(m->raft, c->line, strlen(c->line), &c->index)) {
            reply(c, "retry: this member does not lead");
        }
    }
}

/* Read the request line. If the buffer is full, read() returns 0, as at EOF. */
static void on_client_data(int fd, short what, void *arg)
{
    struct client *c = arg;
    ssize_t n = read(fd, c->line + c->line_size, LINE_SIZE - 1 - c->line_size);

    (void)what;
    if (n <= 0) {
        reply(c, "error: the line is too long, or has no end");
        return;
    }
    c->line_size += (size_t)n;
    if (memchr(c->line, '\n', c->line_size) != NULL) {
        c->line[strcspn(c->line, "\n")] = '\0';
        event_del(c->connection);
        start_request(c->member, c);
    }
}

static void on_accept(struct evconnlistener *listener, int fd,
                      struct sockaddr *address, int address_size, void *arg)
{
    struct member *m = arg;

    (void)listener, (void)address, (void)address_size;
    FOR_EACH_CLIENT (m) {
        if (c->connection == NULL) {
            c->member = m;
            c->connection = watch(m, fd, on_client_data, c);
            return;
        }
    }
    dprintf(fd, "retry: there are too many clients\n");
    close(fd);
}

/* ---- 3. Snapshots -------------------------------------------------------- */

/* A snapshot is a line of text: the last applied entry, and the lock. */
static void snapshot_format(const struct member *m, char text[LINE_SIZE])
{
    raft_index index = raft_last_applied(m->raft);

    snprintf(text, LINE_SIZE,
             "%" PRIu64 " %" PRIu64 " %" PRIx64 " %" PRIu64 " %" PRIu64 " %s\n",
             index, raft_term_at(m->raft, index),
             raft_checksum_at(m->raft, index), m->lock.token, m->lock.ttl_ms,
             m->lock.value);
}

static bool snapshot_parse(const char *text, struct raft_snapshot *s,
                           struct lock *lock)
{
    return sscanf(text,
                  "%19" SCNu64 " %19" SCNu64 " %16" SCNx64 " %19" SCNu64
                  " %19" SCNu64 " %63s",
                  &s->index, &s->term, &s->checksum, &lock->token,
                  &lock->ttl_ms, lock->value) == 6;
}

/* Replace the file. After a power failure it has the old or the new text. */
static void snapshot_save(const char *text)
{
    int file = open("snapshot.new", O_WRONLY | O_CREAT | O_TRUNC, 0600);
    int directory = open(".", O_RDONLY);

    if (file < 0 || directory < 0 || dprintf(file, "%s", text) < 0 ||
        fsync(file) || rename("snapshot.new", "snapshot") || fsync(directory)) {
        err(1, "cannot save the snapshot");
    }
    close(file);
    close(directory);
}

/* After a failed write the disk's state is unknown, so the member exits. */
static void check_store(const struct member *m, enum raft_store_status st)
{
    if (st != RAFT_STORE_OK) {
        errx(1, "%s", raft_store_error(m->store));
    }
}

/* Replace a long log with a snapshot, which must be synced first. */
static void compact_log(struct member *m)
{
    raft_index index = raft_last_applied(m->raft);
    char text[LINE_SIZE];
    size_t left; /* the next compaction deletes these entries */

    if (index < raft_first_index(m->raft) + SNAPSHOT_ENTRIES) {
        return;
    }
    snapshot_format(m, text);
    snapshot_save(text);
    check_store(m, raft_store_compact(m->store, index, &m->configuration,
                                      SIZE_MAX, &left));
    raft_compact(m->raft, index);
}

/* Replace the lock with the leader's snapshot, unless Raft rejects it. */
static void snapshot_install(struct member *m, const char *text)
{
    struct raft_snapshot s = {.configuration = m->configuration};
    struct lock lock;

    if (snapshot_parse(text, &s, &lock) &&
        raft_restore_begin(m->raft, &s) == RAFT_OK) {
        snapshot_save(text);
        m->lock = lock;
        raft_restore_end(m->raft, true);
        warnx("installed a snapshot of entry %" PRIu64, s.index);
    }
}

/* ---- 4. The network between members -------------------------------------- */

/* Raft tolerates lost, duplicated and reordered messages, so UDP is enough. */
enum { MESSAGE = 'M', SNAPSHOT = 'S' }; /* the first byte of a datagram */

/* Errors are ignored: they mean the same as a lost datagram. */
static void send_to(struct member *m, raft_id to, const void *data, size_t size)
{
    if (to <= N_MEMBERS) {
        sendto(m->udp, data, size, 0, (struct sockaddr *)&m->addresses[to],
               sizeof m->addresses[to]);
    }
}

static void send_message(struct member *m, const struct raft_message *message)
{
    uint8_t datagram[DATAGRAM_SIZE];
    size_t size = 1 + raft_message_size(message);

    if (size <= sizeof datagram) {
        datagram[0] = MESSAGE;
        raft_message_encode(message, datagram + 1);
        send_to(m, message->to, datagram, size);
    }
}

/* If the snapshot is lost, the next append fails, and Raft asks for another. */
static void send_snapshot(struct member *m, raft_id to)
{
    char datagram[1 + LINE_SIZE] = {SNAPSHOT};

    snapshot_format(m, datagram + 1);
    send_to(m, to, datagram, strlen(datagram));
    raft_snapshot_sent(m->raft, to, raft_last_applied(m->raft), true);
}

/* Datagrams that do not come from a member's address are ignored. */
static void on_datagram(int fd, short what, void *arg)
{
    struct member *m = arg;
    uint8_t datagram[DATAGRAM_SIZE + 1];
    struct sockaddr_in from = {0};
    ssize_t size = recvfrom(fd, datagram, DATAGRAM_SIZE, 0, (void *)&from,
                            &(socklen_t){sizeof from});
    struct raft_message message;
    bool is_member = false;

    (void)what;
    for (raft_id id = 1; id <= N_MEMBERS; id++) {
        is_member |= memcmp(&from, &m->addresses[id], sizeof from) == 0;
    }
    if (size < 1 || !is_member) {
        return;
    }
    if (datagram[0] == SNAPSHOT) {
        datagram[size] = '\0';
        snapshot_install(m, (char *)datagram + 1);
    } else if (datagram[0] == MESSAGE &&
               raft_message_decode(&message, datagram + 1, (size_t)size - 1)) {
        enum raft_status st = raft_step(m->raft, &message);

        if (st != RAFT_OK) {
            warnx("dropped a message: %s", raft_status_text(st));
        }
        raft_message_release(&message);
    }
}

/* ---- 5. Time ------------------------------------------------------------- */

/*
 * A lock expires through a log entry, so all members agree on which writes
 * came too late. Each member counts from when it has seen the token. So a
 * restart or a pause can make the lock last longer, but never shorter.
 */
static void expire_lock(struct member *m)
{
    char line[LINE_SIZE];
    raft_index index;

    m->held_ms = m->timed_token == m->lock.token ? m->held_ms + TICK_MS : 0;
    m->timed_token = m->lock.token;
    if (m->lock.token != 0 && m->held_ms > m->lock.ttl_ms + TICK_MS) {
        /* Only the leader succeeds. A duplicate release has a stale token. */
        snprintf(line, sizeof line, "release %" PRIu64, m->lock.token);
        (void)raft_propose(m->raft, line, strlen(line), &index);
    }
}

static void on_tick(int fd, short what, void *arg)
{
    struct member *m = arg;

    (void)fd, (void)what;
    raft_tick(m->raft);
    expire_lock(m);
    FOR_EACH_CLIENT (m) {
        if (c->connection != NULL && ++c->age_ticks > REQUEST_TICKS) {
            /* An entry that was proposed may still be committed. */
            reply(c, c->index != 0 ? "unknown: timed out" : "retry: timed out");
        }
    }
}

/* ---- 6. The work that Raft returns --------------------------------------- */

/*
 * Apply a committed entry, and reply to the client that waits for its index.
 * If the term differs, another leader has replaced that client's entry.
 */
static void apply(struct member *m, const struct raft_entry *e)
{
    char line[LINE_SIZE], result[LINE_SIZE] = "ok";

    if (e->type == RAFT_ENTRY_COMMAND) {
        snprintf(line, sizeof line, "%.*s", (int)e->size, e->data);
        lock_apply(&m->lock, parse(line), e->index, result);
    }
    FOR_EACH_CLIENT (m) {
        if (c->index == e->index) {
            reply(c, c->term == e->term ? result : "retry: the leader changed");
        }
    }
}

/* The leader has confirmed its commit index with a quorum, or has failed to. */
static void confirm_read(struct member *m, struct raft_read_result result)
{
    FOR_EACH_CLIENT (m) {
        if (c->read_context == result.context && result.ok) {
            c->read_index = result.index;
        } else if (c->read_context == result.context) {
            reply(c, "retry: no leader has confirmed the read");
        }
    }
}

/* A read waits until its read index is applied, so it sees earlier writes. */
static void serve_reads(struct member *m)
{
    char text[LINE_SIZE];

    FOR_EACH_CLIENT (m) {
        if (c->read_index != 0 && c->read_index <= raft_last_applied(m->raft)) {
            snprintf(text, sizeof text, "ok %" PRIu64 " %s", m->lock.token,
                     m->lock.value);
            reply(c, text);
        }
    }
}

/*
 * Write and sync entries, term and vote; send; apply. Raft holds back each vote
 * and acknowledgement until raft_stable() reports the sync of its batch.
 */
static void run_raft(struct member *m)
{
    struct raft_ready rd;

    while (raft_get_ready(m->raft, &rd)) {
        raft_id behind[N_MEMBERS]; /* the members that need a snapshot */

        check_store(m, raft_store_write_ready(m->store, &rd));
        for (size_t i = 0; i < rd.n_messages; i++) {
            send_message(m, &rd.messages[i]);
        }
        for (size_t i = 0; i < rd.n_committed; i++) {
            apply(m, &rd.committed[i]);
        }
        for (size_t i = 0; i < rd.n_reads; i++) {
            confirm_read(m, rd.reads[i]);
        }
        for (size_t i = 0; i < rd.n_snapshots && i < N_MEMBERS; i++) {
            behind[i] = rd.snapshots[i];
        }
        raft_advance(m->raft); /* the arrays of rd are not valid any more */
        raft_stable(m->raft, rd.batch);
        for (size_t i = 0; i < rd.n_snapshots && i < N_MEMBERS; i++) {
            send_snapshot(m, behind[i]);
        }
    }
}

/* ---- 7. The start -------------------------------------------------------- */

/* Open the log. A new log gets the same first entry on all members. */
static void open_log(struct member *m)
{
    struct raft_store_options options = {
        .path = "raft.db", .cluster_id = 1, .member_id = m->id, .create = true};
    char error[512];

    if (raft_store_open(&options, &m->store, error, sizeof error)) {
        errx(1, "%s", error);
    }
    if (raft_store_is_new(m->store)) {
        struct raft_entry e = {
            .index = 1, .term = 1, .type = RAFT_ENTRY_CONFIG};
        uint8_t *data = raft_configuration_encode(&m->configuration, &e.size);
        struct raft_store_content log = {.hard_state = {.term = 1, .commit = 1},
                                         .entries = &e,
                                         .n_entries = 1};

        e.data = data;
        check_store(m, raft_store_fill(m->store, &log));
        raft_mem_free(data);
    }
}

/* Load the snapshot. Raft then returns the committed entries after it again. */
static void start_raft(struct member *m)
{
    struct raft_snapshot snapshot = {.configuration = m->configuration};
    struct raft_store_content log;
    struct raft_options options;
    char text[LINE_SIZE];
    FILE *file = fopen("snapshot", "r");

    if (file != NULL) {
        if (!fgets(text, sizeof text, file) ||
            !snapshot_parse(text, &snapshot, &m->lock)) {
            errx(1, "the snapshot is corrupt");
        }
        fclose(file);
        snapshot_save(text); /* a crash may have prevented its last sync */
    }
    check_store(m, raft_store_load(m->store, &log));
    if (snapshot.index < log.first_prev_index) {
        errx(1, "the log is compacted, but its snapshot is missing");
    }
    raft_options_defaults(&options);
    options.id = m->id;
    options.append_bytes_max = 512; /* a message must fit into a datagram */
    /* The seed and the read contexts must differ after each restart. */
    evutil_secure_rng_get_bytes(&options.seed, sizeof options.seed);
    m->last_read_context = options.seed / 2;

    struct raft_start start = raft_store_content_start(&log);

    start.last_applied = snapshot.index;
    start.snapshot = snapshot.index != 0 ? &snapshot : NULL;
    m->raft = raft_new(&options, &start);
    raft_store_content_release(&log);
}

/* One port number serves clients (TCP) and members (UDP). */
static void start_events(struct member *m)
{
    struct sockaddr *address = (struct sockaddr *)&m->addresses[m->id];
    struct timeval tick = {.tv_usec = TICK_MS * 1000};

    signal(SIGPIPE, SIG_IGN); /* a client may close before its reply */
    m->base = event_base_new();
    m->udp = socket(AF_INET, SOCK_DGRAM | SOCK_NONBLOCK, 0);
    if (m->base == NULL || bind(m->udp, address, sizeof m->addresses[0]) ||
        !evconnlistener_new_bind(m->base, on_accept, m, LEV_OPT_REUSEABLE, -1,
                                 address, sizeof m->addresses[0]) ||
        event_add(event_new(m->base, -1, EV_PERSIST, on_tick, m), &tick)) {
        err(1, "cannot listen");
    }
    watch(m, m->udp, on_datagram, m);
}

int main(int argc, char **argv)
{
    struct raft_server voters[N_MEMBERS] = {
        {1, RAFT_VOTER}, {2, RAFT_VOTER}, {3, RAFT_VOTER}};
    struct member m = {
        .lock.value = "-",
        .configuration = {.servers = voters, .n_servers = N_MEMBERS}};

    m.id = argc == 3 + N_MEMBERS ? strtoull(argv[1], NULL, 10) : 0;
    if (m.id < 1 || m.id > N_MEMBERS) {
        errx(2, "usage: tinylock 1|2|3 DIRECTORY IP:PORT IP:PORT IP:PORT");
    }
    for (raft_id id = 1; id <= N_MEMBERS; id++) {
        int size = sizeof m.addresses[id];

        if (evutil_parse_sockaddr_port(argv[2 + id], (void *)&m.addresses[id],
                                       &size)) {
            errx(2, "%s is not an IPv4 address with a port", argv[2 + id]);
        }
    }
    if (chdir(argv[2])) {
        err(1, "%s", argv[2]);
    }
    open_log(&m);
    start_raft(&m);
    start_events(&m);

    /* The member runs until it is killed. It has nothing to save on exit. */
    do {
        run_raft(&m);
        serve_reads(&m);
        compact_log(&m);
    } while (event_base_loop(m.base, EVLOOP_ONCE) == 0);
    errx(1, "the event loop has failed");
}
