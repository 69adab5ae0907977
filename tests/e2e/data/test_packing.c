/*
 * test_packing.c - two applications write in turn, and the keys of one are
 * deleted. A real member packs state.db if it needs the space, or is asked to.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "tests/e2e/lib/cluster.h"
#include "tests/e2e/lib/disk.h"
#include "tests/e2e/lib/program.h"
#include "tests/e2e/lib/steps.h"
#include "tests/requests.h"

#define KEYS 3000

static struct cluster *cluster;
static struct client *client;
static unsigned n_keys;

static void start(const char *const *flags)
{
    cluster_start_with(cluster, 0, flags);
    cluster_settle(cluster);
    client = step_connect(cluster, 0);
}

static void stop(void)
{
    client_free(client);
    cluster_free(cluster);
}

/* Returns false if space runs out before n keys were written in total. */
static bool put_up_to(unsigned n)
{
    static char value[2001];
    enum grpc_code code = GRPC_OK;

    memset(value, 'v', sizeof(value) - 1);
    while (n_keys < n && code == GRPC_OK) {
        char key[32];
        struct answer a;

        snprintf(key, sizeof(key), "%u/%u", n_keys % 2, n_keys);
        a = client_put(client, key, value, 0, nullptr);
        code = a.code;
        ck_assert_msg(code == GRPC_OK || code == GRPC_RESOURCE_EXHAUSTED, "%s",
                      a.text);
        n_keys += code == GRPC_OK;
        answer_release(&a);
    }
    return code == GRPC_OK;
}

static void delete_half_and_compact(void)
{
    step_succeeds(client_call(
        client, "/etcdserverpb.KV/DeleteRange",
        &DELETE_REQUEST(.key = text_bytes("0"), .range_end = text_bytes("1"))
             .base,
        &etcdserverpb__delete_range_response__descriptor));
    step_succeeds(
        client_call(client, "/etcdserverpb.KV/Compact",
                    &ETCD_MESSAGE(CompactionRequest, compaction_request,
                                  .revision = n_keys + 2, .physical = true)
                         .base,
                    &etcdserverpb__compaction_response__descriptor));
}

static void assert_two_thirds_fit_again(void)
{
    unsigned wanted;

    ck_assert(!put_up_to(100 * KEYS));
    wanted = n_keys + n_keys / 3;
    delete_half_and_compact();
    wait_until(put_up_to(wanted), short_sleep());
}

TEST(F7_deleted_keys_free_space_at_the_quota)
{
    cluster = cluster_new(&(struct cluster_config){.n = 1});
    start((const char *[]){"--quota-backend-bytes", "6000000", nullptr});
    assert_two_thirds_fit_again();
    stop();
}

TEST(F7_deleted_keys_free_space_on_a_full_disk)
{
    char *volume = mem_printf("%s/volume", suite_directory());

    disk_enter_namespace();
    disk_mount(volume, "32m");
    cluster =
        cluster_new(&(struct cluster_config){.n = 1, .data_parent = volume});
    /* The log is short, so that state.db alone can free space. */
    start((const char *[]){"--snapshot-catchup-entries", "10", nullptr});
    assert_two_thirds_fit_again();
    stop();
    disk_unmount(volume);
    free(volume);
}

static int64_t file_bytes(void)
{
    struct answer a = client_status(client);
    int64_t bytes;

    ck_assert_msg(a.code == GRPC_OK, "%s", a.text);
    bytes = a.status->dbsize;
    answer_release(&a);
    return bytes;
}

TEST(defragment_responds_when_the_file_is_small)
{
    cluster = cluster_new(&(struct cluster_config){.n = 1});
    start((const char *[]){nullptr});
    ck_assert(put_up_to(KEYS));
    delete_half_and_compact();
    ck_assert_int_gt(file_bytes(), KEYS * 2000);
    step_succeeds(
        client_call(client, "/etcdserverpb.Maintenance/Defragment",
                    &ETCD_MESSAGE(DefragmentRequest, defragment_request, ).base,
                    &etcdserverpb__defragment_response__descriptor));
    ck_assert_int_lt(file_bytes(), KEYS / 2 * 2400);
    stop();
}

int main(void)
{
    return program_run(nullptr, nullptr);
}
