/*
 * embed.c - a user's program of libpawl-raft, in the common subset of C and
 * C++. It uses the core, the encodings and the store. Each run starts a sole
 * voter on the file in its argument, commits one command, and prints how many
 * commands the log has.
 */
#include <stdio.h>
#include <stdlib.h>

#include <raft/raft.h>
#include <raft/store/salvage.h>
#include <raft/store/store.h>

static void require(bool ok, const char *what)
{
    if (!ok) {
        fprintf(stderr, "embed: %s\n", what);
        exit(1);
    }
}

static void bootstrap(struct raft_store *store)
{
    static struct raft_configuration configuration;
    static struct raft_store_content log;
    static struct raft_entry first;
    static struct raft_server self = {1, RAFT_VOTER};
    uint8_t *data;

    configuration.servers = &self;
    configuration.n_servers = 1;
    first.index = first.term = 1;
    first.type = RAFT_ENTRY_CONFIG;
    first.data = data = raft_configuration_encode(&configuration, &first.size);
    raft_store_content_append(&log, &first);
    log.hard_state.term = log.hard_state.commit = 1;
    require(raft_store_fill(store, &log) == RAFT_STORE_OK, "cannot found");
    raft_store_content_release(&log);
    raft_mem_free(data);
}

/* Do all work of the core. Returns the number of committed commands. */
static unsigned work(struct raft *r, struct raft_store *store)
{
    struct raft_ready rd;
    unsigned n = 0;

    while (raft_get_ready(r, &rd)) {
        require(raft_store_write_ready(store, &rd) == RAFT_STORE_OK,
                "cannot write");
        for (size_t i = 0; i < rd.n_committed; i++) {
            n += rd.committed[i].type == RAFT_ENTRY_COMMAND;
        }
        raft_advance(r);
        raft_stable(r, rd.batch);
    }
    return n;
}

int main(int argc, char **argv)
{
    static struct raft_store_options file;
    struct raft_store_content log;
    struct raft_options options;
    struct raft_start start;
    struct raft_message m;
    struct raft_store *store;
    struct raft *r;
    raft_index index;
    char error[256];
    unsigned n;

    require(argc == 2, "usage: embed FILE");
    require(!raft_message_decode(&m, (const uint8_t *)"x", 1), "x is decoded");
    file.path = argv[1];
    file.cluster_id = file.member_id = 1;
    file.create = true;
    require(raft_store_open(&file, &store, error, sizeof(error)) ==
                RAFT_STORE_OK,
            error);
    if (raft_store_is_new(store)) {
        bootstrap(store);
    }
    require(raft_store_load(store, &log) == RAFT_STORE_OK, "cannot load");
    raft_options_defaults(&options);
    options.id = 1;
    start = raft_store_content_start(&log);
    r = raft_new(&options, &start);
    raft_store_content_release(&log);

    n = work(r, store);
    require(raft_propose(r, "x", 1, &index) == RAFT_OK, "cannot propose");
    printf("%u\n", n + work(r, store));
    raft_free(r);
    raft_store_close(store);
    return 0;
}
