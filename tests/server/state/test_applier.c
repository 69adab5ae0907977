/*
 * test_applier.c - the same entries give the same state (H1, H3), a rejected
 * command changes nothing (H2), no input crashes the applier (H4), and an
 * expiry counts only in the term that proposed it (I1).
 */
#include <stdlib.h>
#include <string.h>

#include "raft/base.h"
#include "server/state/changeset.h"
#include "tests/server/fixture/state_machine.h"
#include "tests/suite.h"

typedef Pawl__Command__V1__Command command;

static struct state_machine m;

static void setup(void)
{
    state_machine_init(&m, nullptr, nullptr);
}

static void teardown(void)
{
    state_machine_release(&m);
}

/* ---- outcomes ------------------------------------------------------------ */

TEST(outcome_identifies_the_member_and_the_request)
{
    state_machine_put(&m, "a", "1", 0);
    ck_assert_uint_eq(m.out.member, 7);
    ck_assert_uint_eq(m.out.incarnation, 8);
    ck_assert_uint_eq(m.out.request, 9);
    ck_assert_int_eq(m.out.revision, 2);
    ck_assert_ptr_null(m.out.text);
    state_machine_entry(&m, RAFT_ENTRY_NOOP, nullptr, 0);
    ck_assert_uint_eq(m.out.request, 0);
    ck_assert_int_eq(m.out.revision, 2);
    ck_assert_uint_eq(applier_index(m.applier), 2);
}

TEST(reported_changes_belong_to_the_last_entry)
{
    size_t n;

    state_machine_put(&m, "a", "1", 0);
    (void)kv_changes(state_machine_kv(&m), &n);
    ck_assert_uint_eq(n, 1);
    state_machine_grant(&m, 1, 10);
    (void)kv_changes(state_machine_kv(&m), &n);
    ck_assert_uint_eq(n, 0); /* not those of the put again */
}

TEST(put_and_delete_return_their_results)
{
    state_machine_put(&m, "a", "1", 0);
    state_machine_put(&m, "b", "1", 0);
    ck_assert_int_eq(state_machine_delete(&m, "a", "z"), ST_OK);
    ck_assert_int_eq(m.out.delete_range.deleted, 2);
    ck_assert_int_eq(m.out.revision, 4);
    ck_assert_int_eq(state_machine_delete(&m, "a", "z"), ST_OK);
    ck_assert_int_eq(m.out.delete_range.deleted, 0);
    ck_assert_int_eq(m.out.revision, 4);
}

/* ---- leases -------------------------------------------------------------- */

TEST(LEA1_LEA2_valid_grant_returns_id_and_ttl_and_invalid_grant_is_rejected)
{
    ck_assert_int_eq(state_machine_grant(&m, -5, 30), ST_OK);
    ck_assert_int_eq(m.out.lease_grant.id, -5);
    ck_assert_int_eq(m.out.lease_grant.ttl, 30);
    ck_assert_int_eq(m.out.revision, 1); /* REV4 */
    ck_assert_int_eq(state_machine_grant(&m, -5, 30), ST_LEASE_EXIST);
    ck_assert_int_eq(state_machine_grant(&m, 6, LEASE_TTL_MAX_S + 1),
                     ST_LEASE_TTL_TOO_LARGE);
    ck_assert_int_eq(state_machine_grant(&m, 0, 30), ST_LEASE_NOT_FOUND);
}

TEST(PUT1_unknown_lease_is_reported_before_a_missing_key)
{
    command c = PAWL__COMMAND__V1__COMMAND__INIT;
    Etcdserverpb__PutRequest rq = ETCDSERVERPB__PUT_REQUEST__INIT;

    rq.key = (ProtobufCBinaryData){1, (uint8_t *)(uintptr_t)"a"};
    rq.lease = 5;
    rq.ignore_value = true;
    c.change_case = PAWL__COMMAND__V1__COMMAND__CHANGE_PUT;
    c.put = &rq;
    ck_assert_int_eq(state_machine_command(&m, &c), ST_LEASE_NOT_FOUND);
    state_machine_grant(&m, 5, 10);
    ck_assert_int_eq(state_machine_command(&m, &c), ST_KEY_NOT_FOUND);
    rq.ignore_value = false;
    ck_assert_int_eq(state_machine_command(&m, &c), ST_OK); /* PUT2 */
    rq.key.len = 0;
    rq.lease = 99;
    ck_assert_int_eq(state_machine_command(&m, &c), ST_EMPTY_KEY);
}

static size_t keys_of(int64_t lease)
{
    return lease_key_count(state_machine_leases(&m), lease);
}

TEST(PUT3_DEL3_keys_follow_their_lease)
{
    state_machine_grant(&m, 1, 10);
    state_machine_grant(&m, 2, 10);
    state_machine_put(&m, "a", "", 1);
    state_machine_put(&m, "b", "", 1);
    ck_assert_uint_eq(keys_of(1), 2);
    state_machine_put(&m, "a", "", 2); /* moved */
    ck_assert_uint_eq(keys_of(1), 1);
    ck_assert_uint_eq(keys_of(2), 1);
    state_machine_put(&m, "a", "", 2); /* kept */
    ck_assert_uint_eq(keys_of(2), 1);
    state_machine_put(&m, "a", "", 0); /* detached */
    ck_assert_uint_eq(keys_of(2), 0);
    state_machine_delete(&m, "b", nullptr);
    ck_assert_uint_eq(keys_of(1), 0);
    ck_assert(lease_exists(state_machine_leases(&m), 1));
    state_machine_revoke(&m, 2, 0);
    ck_assert_int_eq(state_machine_get(&m, "a").mod_revision, 6);
}

TEST(REV5_LEA8_a_revoke_deletes_its_keys_in_byte_order_at_one_revision)
{
    const struct kv_change *c;
    size_t n;

    state_machine_grant(&m, 1, 10);
    state_machine_put(&m, "b", "", 1);
    state_machine_put(&m, "c", "", 0);
    state_machine_put(&m, "a\xff", "", 1);
    state_machine_put(&m, "a", "", 1);
    ck_assert_int_eq(state_machine_revoke(&m, 1, 0), ST_OK);
    ck_assert_int_eq(m.out.revision, 6);
    c = kv_changes(state_machine_kv(&m), &n);
    ck_assert_uint_eq(n, 3);
    ck_assert(slice_is(c[0].key, "a"));
    ck_assert(slice_is(c[1].key, "a\xff"));
    ck_assert(slice_is(c[2].key, "b"));
    ck_assert(c[0].deleted && c[0].mod_revision == 6 && c[2].sub == 2);
    ck_assert_uint_eq(kv_count(state_machine_kv(&m)), 1);
    ck_assert_int_eq(state_machine_revoke(&m, 1, 0), ST_LEASE_NOT_FOUND);
    state_machine_grant(&m, 2, 10);
    ck_assert_int_eq(state_machine_revoke(&m, 2, 0), ST_OK);
    ck_assert_int_eq(m.out.revision, 6); /* REV4 */
}

TEST(I1_expiry_is_applied_only_in_the_term_in_which_it_was_detected)
{
    state_machine_grant(&m, 1, 10);
    state_machine_put(&m, "a", "", 1);
    m.term = 4;
    ck_assert_int_eq(state_machine_revoke(&m, 1, 3), ST_COMMAND_NOT_APPLIED);
    ck_assert_ptr_nonnull(strstr(m.out.text, "term 3"));
    ck_assert(lease_exists(state_machine_leases(&m), 1));
    ck_assert_uint_eq(kv_count(state_machine_kv(&m)), 1);
    ck_assert_int_eq(state_machine_revoke(&m, 1, 5), ST_COMMAND_NOT_APPLIED);
    ck_assert_int_eq(state_machine_revoke(&m, 1, 4), ST_OK);
    ck_assert_uint_eq(kv_count(state_machine_kv(&m)), 0);
    ck_assert_int_eq(state_machine_revoke(&m, 1, 4), ST_LEASE_NOT_FOUND);
}

/* Leases may have ended since, and the lease time never goes back. */
TEST(I2_checkpoint_records_the_ends_of_leases_that_exist)
{
    struct leases *ls = state_machine_leases(&m);

    state_machine_grant(&m, 1, 10);
    ck_assert_int_eq(state_machine_checkpoint(&m, 5000, 1, 7000), ST_OK);
    ck_assert_uint_eq(lease_checkpointed_expiry(ls, 1), 12000);
    ck_assert_int_eq(state_machine_checkpoint(&m, 4000, 2, 7000), ST_OK);
    ck_assert_uint_eq(leases_time(ls), 5000);
    ck_assert(!lease_exists(ls, 2));
    ck_assert_int_eq(state_machine_checkpoint(&m, 6000, 1, 0), ST_OK);
    ck_assert_uint_eq(lease_checkpointed_expiry(ls, 1), 0);
    ck_assert_int_eq(state_machine_checkpoint(&m, UINT64_MAX, 1, 1),
                     ST_COMMAND_NOT_APPLIED);
    ck_assert_int_eq(state_machine_checkpoint(&m, 6000, 1, UINT64_MAX), ST_OK);
    ck_assert_uint_gt(lease_checkpointed_expiry(ls, 1), 6000);
    ck_assert_uint_le(lease_checkpointed_expiry(ls, 1), INT64_MAX);
    state_machine_revoke(&m, 1, 0);
    state_machine_grant(&m, 1, 10);
    ck_assert_uint_eq(lease_checkpointed_expiry(ls, 1), 0);
}

/* ---- all or nothing ------------------------------------------------------ */

TEST(H2_a_rejected_command_leaves_no_trace)
{
    uint64_t digest;
    size_t bytes;

    state_machine_grant(&m, 1, 10);
    state_machine_acquire(&m, "job", 1, 0, false);
    state_machine_acquire(&m, "job", 1, 0, false); /* marks the entry, once */
    digest = applier_digest(m.applier);
    bytes = applier_changes_bytes(m.applier);
    state_machine_put(&m, "", "x", 0);
    state_machine_put(&m, "a", "x", 99);
    state_machine_delete(&m, "", "z");
    state_machine_delete(&m, "nothing", nullptr);
    state_machine_grant(&m, 1, 10);
    state_machine_revoke(&m, 99, 0);
    state_machine_revoke(&m, 1, 77);
    state_machine_acquire(&m, "", 1, 0, false);
    state_machine_acquire(&m, "job", 1, 0, false); /* held already */
    state_machine_acquire(&m, "job", 2, 10, true);
    state_machine_acquire(&m, "free", 2, LEASE_TTL_MAX_S + 1, false);
    state_machine_release_lock(&m, "job/1", 99, false, true);
    state_machine_release_lock(&m, "job/1", 2, true, true);
    state_machine_publish(&m, 1, "nobody", "http://x");
    m.fence_key = "job/1";
    m.fence_token = 1;
    ck_assert_int_eq(state_machine_put(&m, "a", "x", 0), ST_FENCED);
    ck_assert_int_eq(state_machine_acquire(&m, "new", 3, 10, false), ST_FENCED);
    ck_assert_uint_eq(applier_digest(m.applier), digest);
    ck_assert_uint_eq(applier_changes_bytes(m.applier), bytes);
    ck_assert_int_eq(state_machine_revision(&m), 3);
    ck_assert_uint_eq(leases_count(state_machine_leases(&m)), 1);
    ck_assert_uint_eq(kv_count(state_machine_kv(&m)), 1);
}

/* ---- the same on all ----------------------------------------------------- */

static void random_command(struct state_machine *machine, struct rng *g)
{
    int64_t lease = (int64_t)rng_below(g, 6) - 2;
    char *key = mem_printf("k%llu", (unsigned long long)rng_below(g, 9));

    machine->fence_key = rng_below(g, 5) == 0 ? "lock/1" : nullptr;
    machine->fence_token = (int64_t)rng_below(g, 30);
    machine->term += rng_below(g, 50) == 0;
    switch (rng_below(g, 9)) {
    case 0:
        state_machine_grant(machine, lease, 5);
        break;
    case 1:
        state_machine_revoke(machine, lease, rng_below(g, 2) * machine->term);
        break;
    case 2:
        state_machine_delete(machine, key, rng_below(g, 2) ? "k5" : nullptr);
        break;
    case 3:
        state_machine_acquire(machine, "lock", lease, (int64_t)rng_below(g, 3),
                              rng_below(g, 2));
        break;
    case 4:
        state_machine_release_lock(machine, "lock/1", (int64_t)rng_below(g, 30),
                                   rng_below(g, 2), rng_below(g, 2));
        break;
    case 5:
        state_machine_publish(machine, 1 + rng_below(g, 4), key, "http://x");
        break;
    default:
        state_machine_put(machine, key, key, lease);
        break;
    }
    free(key);
}

TEST(H1_H3_the_same_entries_give_the_same_digest)
{
    struct state_machine other;
    struct rng g;

    rng_init(&g, 8);
    state_machine_init(&other, nullptr, nullptr);
    state_machine_configure(&m, 3);
    state_machine_configure(&other, 3);
    for (int i = 0; i < 5000; i++) {
        struct rng fork = g;

        random_command(&m, &g);
        random_command(&other, &fork);
        ck_assert_uint_eq(applier_digest(m.applier),
                          applier_digest(other.applier));
        ck_assert_int_eq(m.out.status, other.out.status);
        ck_assert_int_eq(m.out.revision, other.out.revision);
        if (i % 7 == 0) { /* when changes are taken makes no difference */
            changeset_free(applier_take_changes(m.applier));
        }
        if (i % 11 == 0) { /* nor does the leader's clock */
            leases_start_clock(state_machine_leases(&m), (uint64_t)i * 1000, 0,
                               0);
        }
    }
    ck_assert_int_gt(state_machine_revision(&m), 500);
    state_machine_release(&other);
}

TEST(another_order_gives_another_digest)
{
    struct state_machine other;

    state_machine_init(&other, nullptr, nullptr);
    state_machine_put(&m, "a", "1", 0);
    state_machine_put(&m, "b", "1", 0);
    state_machine_put(&other, "b", "1", 0);
    state_machine_put(&other, "a", "1", 0);
    ck_assert_uint_ne(applier_digest(m.applier), applier_digest(other.applier));
    state_machine_release(&other);
}

/* ---- invalid commands ---------------------------------------------------- */

/*
 * Both state machines must reject the bytes in the same way, and stay
 * unchanged.
 */
static void rejected(struct state_machine *other, const void *data, size_t size)
{
    uint64_t digest = applier_digest(m.applier);
    uint64_t index = applier_index(m.applier);

    ck_assert_int_eq(state_machine_entry(&m, RAFT_ENTRY_COMMAND, data, size),
                     ST_COMMAND_NOT_APPLIED);
    state_machine_entry(other, RAFT_ENTRY_COMMAND, data, size);
    ck_assert_int_eq(other->out.status, ST_COMMAND_NOT_APPLIED);
    ck_assert_str_eq(m.out.text, other->out.text);
    ck_assert_uint_eq(applier_digest(m.applier), digest);
    ck_assert_uint_eq(applier_index(m.applier), index + 1);
}

TEST(H4_malformed_command_changes_nothing)
{
    static const uint8_t unknown[] = {0xc2, 0x3e, 0x00}; /* field 1000 */
    static const uint8_t broken[] = {0x42, 0x7f, 0x01};  /* put, cut off */
    static const uint8_t varint[] = {0xff, 0xff, 0xff, 0xff, 0xff, 0xff,
                                     0xff, 0xff, 0xff, 0xff, 0xff};
    struct state_machine other;

    state_machine_init(&other, nullptr, nullptr);
    rejected(&other, nullptr, 0);
    rejected(&other, unknown, sizeof(unknown));
    rejected(&other, broken, sizeof(broken));
    rejected(&other, varint, sizeof(varint));
    state_machine_release(&other);
}

static size_t pack_put(uint8_t *to)
{
    command c = PAWL__COMMAND__V1__COMMAND__INIT;
    Etcdserverpb__PutRequest rq = ETCDSERVERPB__PUT_REQUEST__INIT;

    rq.key = (ProtobufCBinaryData){5, (uint8_t *)(uintptr_t)"a key"};
    rq.value = (ProtobufCBinaryData){7, (uint8_t *)(uintptr_t)"a value"};
    rq.prev_kv = true;
    c.member = c.request = 1;
    c.change_case = PAWL__COMMAND__V1__COMMAND__CHANGE_PUT;
    c.put = &rq;
    return pawl__command__v1__command__pack(&c, to);
}

TEST(H4_corrupted_commands_have_the_same_result_on_all_members)
{
    uint8_t good[64], bad[64];
    size_t size = pack_put(good);
    struct state_machine other;
    struct rng g;

    ck_assert_uint_le(size, sizeof(good));
    rng_init(&g, 9);
    state_machine_init(&other, nullptr, nullptr);
    for (int i = 0; i < 20000; i++) {
        size_t cut = rng_below(&g, size + 1);

        memcpy(bad, good, size);
        bad[rng_below(&g, size)] ^= (uint8_t)(1u << rng_below(&g, 8));
        bad[rng_below(&g, size)] = (uint8_t)rng_below(&g, 256);
        state_machine_entry(&m, RAFT_ENTRY_COMMAND, bad, cut);
        state_machine_entry(&other, RAFT_ENTRY_COMMAND, bad, cut);
        ck_assert_int_eq(m.out.status, other.out.status);
        ck_assert_uint_eq(applier_digest(m.applier),
                          applier_digest(other.applier));
        arena_reset(&m.arena);
        arena_reset(&other.arena);
    }
    state_machine_release(&other);
}

TEST(H4_a_malformed_configuration_changes_nothing)
{
    state_machine_configure(&m, 3);
    state_machine_entry(&m, RAFT_ENTRY_CONFIG, "nonsense", 8);
    state_machine_entry(&m, RAFT_ENTRY_CONFIG, nullptr, 0);
    ck_assert_int_eq(state_machine_revision(&m), 1);
    {
        size_t n;

        (void)applier_members(m.applier, &n);
        ck_assert_uint_eq(n, 3);
    }
}

/* ---- members ------------------------------------------------------------- */

TEST(members_come_from_the_configuration_and_publish_themselves)
{
    const struct member *list;
    size_t n;

    state_machine_configure(&m, 3);
    list = applier_members(m.applier, &n);
    ck_assert_uint_eq(n, 3);
    ck_assert_uint_eq(list[2].id, 3);
    ck_assert_str_eq(list[2].name, "");
    ck_assert_str_eq(list[2].peer_urls[0], "http://10.0.0.3:2380");
    ck_assert_uint_eq(list[2].n_client_urls, 0);
    ck_assert_int_eq(state_machine_publish(&m, 3, "three", "http://c"), ST_OK);
    ck_assert_int_eq(state_machine_publish(&m, 9, "nine", "http://c"),
                     ST_COMMAND_NOT_APPLIED);
    list = applier_members(m.applier, &n);
    ck_assert_str_eq(list[2].name, "three");
    ck_assert_str_eq(list[2].client_urls[0], "http://c");
    ck_assert_str_eq(list[2].peer_urls[0], "http://10.0.0.3:2380");
    /* A change of the configuration keeps what was published. */
    state_machine_configure(&m, 4);
    list = applier_members(m.applier, &n);
    ck_assert_uint_eq(n, 4);
    ck_assert_str_eq(list[2].name, "three");
    ck_assert_str_eq(list[2].client_urls[0], "http://c");
    ck_assert_str_eq(list[3].name, "");
    state_machine_configure(&m, 2);
    (void)applier_members(m.applier, &n);
    ck_assert_uint_eq(n, 2);
}

TEST(C7_raft_configuration_decides_which_members_vote)
{
    struct raft_server servers[] = {{1, RAFT_VOTER}, {2, RAFT_LEARNER}};
    struct raft_configuration c = {.servers = servers, .n_servers = 2};
    struct member said = {.id = 2, .name = (char *)(uintptr_t)"two"};
    const struct member *list;
    uint8_t *data;
    size_t size, n;

    c.extra = members_encode(&said, 1, nullptr,
                             &c.extra_size); /* not 1, and a voter */
    data = raft_configuration_encode(&c, &size);
    state_machine_entry(&m, RAFT_ENTRY_CONFIG, data, size);
    list = applier_members(m.applier, &n);
    ck_assert_uint_eq(n, 2);
    ck_assert(!list[0].is_learner);
    ck_assert(list[1].is_learner);
    ck_assert_str_eq(list[0].name, "");
    ck_assert_str_eq(list[1].name, "two");
    free(data);

    servers[1].role = RAFT_VOTER; /* promoted, which the list need not show */
    data = raft_configuration_encode(&c, &size);
    state_machine_entry(&m, RAFT_ENTRY_CONFIG, data, size);
    list = applier_members(m.applier, &n);
    ck_assert_uint_eq(n, 2);
    ck_assert(!list[1].is_learner);
    free(data);
    free(c.extra);
}

/* ---- changesets ---------------------------------------------------------- */

TEST(changes_are_taken_once_and_in_order)
{
    struct changeset *c;
    struct changeset_row row;
    struct changeset_iterator at = {};

    ck_assert_ptr_null(applier_take_changes(m.applier));
    state_machine_grant(&m, 1, 10);
    state_machine_put(&m, "a", "1", 1);
    state_machine_revoke(&m, 1, 0);
    ck_assert_uint_gt(applier_changes_bytes(m.applier), 0);
    c = applier_take_changes(m.applier);
    ck_assert_uint_eq(changeset_index(c), 3);
    ck_assert_int_eq(c->revision, 3);
    ck_assert(changeset_next(c, &at, &row));
    ck_assert_int_eq(row.kind, CHANGESET_LEASE_GRANTED);
    ck_assert(changeset_next(c, &at, &row));
    ck_assert_int_eq(row.kind, CHANGESET_KV);
    ck_assert(slice_is(row.kv.key, "a") && slice_is(row.kv.value, "1"));
    ck_assert_int_eq(row.kv.lease, 1);
    ck_assert(changeset_next(c, &at, &row));
    ck_assert(row.kind == CHANGESET_KV && row.kv.deleted);
    ck_assert(changeset_next(c, &at, &row));
    ck_assert_int_eq(row.kind, CHANGESET_LEASE_REVOKED);
    ck_assert(!changeset_next(c, &at, &row));
    ck_assert_uint_eq(applier_changes_bytes(m.applier), 0);
    ck_assert_ptr_null(applier_take_changes(m.applier));
    changeset_free(c);
}

TEST(an_entry_without_changes_still_moves_the_applied_index)
{
    struct changeset *c;

    state_machine_entry(&m, RAFT_ENTRY_NOOP, nullptr, 0);
    c = applier_take_changes(m.applier);
    ck_assert_ptr_nonnull(c);
    ck_assert_uint_eq(changeset_index(c), 1);
    ck_assert_ptr_null(applier_take_changes(m.applier));
    changeset_free(c);
}

TEST(old_values_stay_in_memory_until_earlier_changes_are_persisted)
{
    Etcdserverpb__RangeRequest rq = ETCDSERVERPB__RANGE_REQUEST__INIT;
    Etcdserverpb__RangeResponse rs = ETCDSERVERPB__RANGE_RESPONSE__INIT;

    rq.key = (ProtobufCBinaryData){1, (uint8_t *)(uintptr_t)"a"};
    rq.revision = 2;
    state_machine_put(&m, "a", "1", 0);
    changeset_free(applier_take_changes(m.applier));
    state_machine_put(&m, "a", "2", 0);
    changeset_free(applier_take_changes(m.applier));
    state_machine_put(&m, "a", "3", 0);
    applier_persisted(m.applier, 0);
    ck_assert_int_eq(state_machine_range(&m, &rq, &rs), ST_OK);
    applier_persisted(m.applier, 1);
    ck_assert_int_eq(state_machine_range(&m, &rq, &rs), ST_OK);
    ck_assert_uint_eq(rs.n_kvs, 1);
    applier_persisted(m.applier, 2); /* gone, and there is no fetch here */
    ck_assert(!applier_work(m.applier, SIZE_MAX));
    ck_assert_int_eq(state_machine_range(&m, &rq, &rs), ST_COMPACTED);
    rq.revision = 3;
    ck_assert_int_eq(state_machine_range(&m, &rq, &rs), ST_OK);
    changeset_free(applier_take_changes(m.applier));
    state_machine_put(&m, "a", "4", 0);
    changeset_free(applier_take_changes(m.applier));
    rq.revision = 4;
    applier_persisted(m.applier, 4); /* two changesets at once */
    ck_assert(!applier_work(m.applier, SIZE_MAX));
    ck_assert_int_eq(state_machine_range(&m, &rq, &rs), ST_COMPACTED);
}

TEST(lookahead_stops_before_a_command_that_orphans_the_leases)
{
    uint8_t data[100];
    struct state_machine own;
    struct raft_entry e = {.type = RAFT_ENTRY_COMMAND, .data = data};

    state_machine_init(&own, nullptr, nullptr);
    state_machine_grant(&own, 7, 60);
    e.index = applier_index(own.applier) + 1;
    e.size = pawl__command__v1__command__pack(SKIP_COMMAND(), data);
    applier_look_ahead(own.applier, &e);
    ck_assert(!applier_keeps_lease(own.applier, 7, e.index));
    state_machine_release(&own);
}

TEST(I3_lookahead_finds_the_revoke_of_a_lease_that_was_not_granted_yet)
{
    uint8_t data[100];
    struct raft_entry grant = {.index = applier_index(m.applier) + 1};
    struct raft_entry revoke = {
        .index = grant.index + 1, .type = RAFT_ENTRY_COMMAND, .data = data};

    grant.type = RAFT_ENTRY_NOOP; /* a grant revokes nothing either */
    revoke.size =
        pawl__command__v1__command__pack(REVOKE_COMMAND(.id = 7), data);
    applier_look_ahead(m.applier, &grant);
    applier_look_ahead(m.applier, &revoke);
    state_machine_grant(&m, 7, 60);
    ck_assert(!applier_keeps_lease(m.applier, 7, revoke.index));
}

TEST(checkpoint_with_a_missing_remaining_time_is_rejected)
{
    state_machine_grant(&m, 7, 60);
    ck_assert_int_ne(
        state_machine_command(
            &m, CHECKPOINT_COMMAND(.n_ids = 1, .ids = &(int64_t){7})),
        ST_OK);
}

int main(void)
{
    return suite_run(setup, teardown);
}
