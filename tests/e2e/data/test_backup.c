/*
 * test_backup.c - backups at any member while clients write: the restored
 * cluster has all writes acknowledged before the backup began.
 */
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "tests/e2e/lib/cluster.h"
#include "tests/e2e/lib/membership.h"
#include "tests/e2e/lib/program.h"

#define MEMBERS 3
#define WRITERS 4
/*
 * After this number of writes, state.db has been written several times, and
 * lags again.
 */
#define WRITES_BEFORE 300

/* Puts "wI/00000001", "wI/00000002" ... at member I. */
struct writer {
    pthread_t thread;
    struct cluster *cluster;
    size_t number;
    atomic_uint acknowledged;
    atomic_bool stop;
};

static void key_of(char *key, size_t size, size_t writer, unsigned n)
{
    (void)snprintf(key, size, "w%zu/%08u", writer, n);
}

static void *write_keys(void *arg)
{
    struct writer *w = arg;
    struct client *client =
        client_new(cluster_address(w->cluster, w->number % MEMBERS));
    char key[32];

    while (!atomic_load(&w->stop)) {
        struct answer a;

        key_of(key, sizeof(key), w->number, atomic_load(&w->acknowledged) + 1);
        a = client_put(client, key, "x", 0, nullptr);
        if (a.code == GRPC_OK) {
            atomic_fetch_add(&w->acknowledged, 1);
        }
        answer_release(&a);
    }
    client_free(client);
    return nullptr;
}

static void start_writers(struct cluster *c, struct writer *writers)
{
    for (size_t i = 0; i < WRITERS; i++) {
        writers[i] = (struct writer){.cluster = c, .number = i};
        ck_assert_int_eq(pthread_create(&writers[i].thread, nullptr, write_keys,
                                        &writers[i]),
                         0);
    }
    for (size_t i = 0; i < WRITERS; i++) {
        while (atomic_load(&writers[i].acknowledged) < WRITES_BEFORE) {
            short_sleep();
        }
    }
}

static void stop_writers(struct writer *writers)
{
    for (size_t i = 0; i < WRITERS; i++) {
        atomic_store(&writers[i].stop, true);
        ck_assert_int_eq(pthread_join(writers[i].thread, nullptr), 0);
    }
}

/* Run pawlctl snapshot save at member i. Returns its exit status. */
static int save(struct cluster *c, size_t i, const char *file, char *output,
                size_t size)
{
    char *program = mem_printf("%.*spawlctl", (int)(strlen(pawld_path()) - 5),
                               pawld_path());
    const char *argv[] = {program,    "--endpoints", cluster_address(c, i),
                          "snapshot", "save",        file,
                          nullptr};
    int status = run_program(argv, WAIT_TIMEOUT_MS, output, size);

    free(program);
    return status;
}

static void assert_has_keys(struct client *client, size_t writer, unsigned n)
{
    char first[32], end[32];
    struct answer a;

    key_of(first, sizeof(first), writer, 1);
    key_of(end, sizeof(end), writer, n + 1);
    a = client_range(client, first, end, 0, 0, false);
    ck_assert_msg(a.code == GRPC_OK, "%s", a.text);
    ck_assert_int_eq(a.range->count, n);
    answer_release(&a);
}

TEST(backup_has_all_writes_acknowledged_before_it_began, .runs = MEMBERS)
{
    struct cluster *c = members_up(MEMBERS + 1, MEMBERS);
    char *file = mem_printf("%s/backup", cluster_dir(c));
    struct writer writers[WRITERS];
    unsigned acknowledged[WRITERS];
    char output[4096];
    struct client *client;
    int status;

    start_writers(c, writers);
    for (size_t i = 0; i < WRITERS; i++) {
        acknowledged[i] = atomic_load(&writers[i].acknowledged);
    }
    status = save(c, (size_t)_i, file, output, sizeof(output));
    stop_writers(writers);
    ck_assert_msg(status == 0, "%s", output);
    ck_assert_ptr_nonnull(strstr(output, " keys, "));
    member_restore(c, MEMBERS, file, nullptr);
    member_join(c, MEMBERS, 0);
    members_wait(c, MEMBERS, 1);
    client = client_new(cluster_address(c, MEMBERS));
    for (size_t i = 0; i < WRITERS; i++) {
        assert_has_keys(client, i, acknowledged[i]);
    }
    client_free(client);
    free(file);
    cluster_free(c);
}

static void flip_a_byte(const char *file)
{
    FILE *f = fopen(file, "r+b");
    int c;

    ck_assert_ptr_nonnull(f);
    ck_assert_int_eq(fseek(f, 5000, SEEK_SET), 0);
    c = fgetc(f);
    ck_assert_int_eq(fseek(f, 5000, SEEK_SET), 0);
    ck_assert_int_eq(fputc(c ^ 1, f), c ^ 1);
    ck_assert_int_eq(fclose(f), 0);
}

/* A tool may remove the hash from a backup. */
TEST(corrupt_backup_is_rejected_and_one_without_its_hash_is_accepted)
{
    struct cluster *c = members_up(MEMBERS + 1, MEMBERS);
    char *file = mem_printf("%s/backup", cluster_dir(c));
    char output[4096];
    struct stat st;

    ck_assert_msg(save(c, 0, file, output, sizeof(output)) == 0, "%s", output);
    flip_a_byte(file);
    member_restore_fails(c, MEMBERS, file, "restore: ");
    flip_a_byte(file);
    ck_assert_int_eq(stat(file, &st), 0);
    ck_assert_int_eq(st.st_size % 512, 32);
    ck_assert_int_eq(truncate(file, st.st_size - 32), 0);
    member_restore(c, MEMBERS, file, nullptr);
    free(file);
    cluster_free(c);
}

TEST(backup_on_standard_output_can_be_restored)
{
    struct cluster *c = members_up(MEMBERS + 1, MEMBERS);
    char *file = mem_printf("%s/backup", cluster_dir(c));
    char *line = mem_printf(
        "%.*spawlctl --endpoints %s snapshot save - | cat >\"$0\"",
        (int)(strlen(pawld_path()) - 5), pawld_path(), cluster_address(c, 0));
    const char *argv[] = {"/bin/bash", "-o", "pipefail", "-c",
                          line,        file, nullptr};
    struct stat st;

    ck_assert_int_eq(run_program(argv, WAIT_TIMEOUT_MS, nullptr, 0), 0);
    ck_assert_int_eq(stat(file, &st), 0);
    ck_assert_int_eq(st.st_size % 512, 32); /* pages and the hash, no text */
    member_restore(c, MEMBERS, file, nullptr);
    free(line);
    free(file);
    cluster_free(c);
}

int main(void)
{
    return program_run(nullptr, nullptr);
}
