/*
 * test_rebuild.c - files that etcd may write, and pawl itself never would.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/statvfs.h>
#include <sys/wait.h>
#include <unistd.h>

#include "etcd/storage.pb-c.h"
#include "proto/base/array.h"
#include "proto/etcdfile/etcdfile.h"
#include "server/backup/rebuild.h"
#include "server/backup/unpack.h"
#include "server/base/files.h"
#include "server/base/logger.h"
#include "server/statedb/statedb.h"
#include "tests/server/fixture/state_machine.h"
#include "tests/suite.h"

struct pair {
    enum etcdfile_bucket bucket;
    struct buffer key, value;
};

static struct pair *pairs; /* of the file; ascending in each bucket */
static size_t n_pairs;
static char *source, *target;
static struct applier *restored;
static int64_t revision_step; /* --bump-revision */
static int64_t version = 1;   /* of the next put */

/* The disk is nearly full. That is enough for a small file. */
static fsblkcnt_t free_mib = 50;

/* NOLINTNEXTLINE(readability-inconsistent-declaration-parameter-name) */
int statvfs(const char *path, struct statvfs *out)
{
    (void)path;
    *out = (struct statvfs){.f_frsize = 1 << 20, .f_bavail = free_mib};
    return 0;
}

static void setup(void)
{
    source = mem_printf("%s/source", suite_directory());
    target = mem_printf("%s/target", suite_directory());
    restored = applier_new();
}

static void teardown(void)
{
    for (; n_pairs > 0; n_pairs--) {
        buffer_release(&pairs[n_pairs - 1].key);
        buffer_release(&pairs[n_pairs - 1].value);
    }
    applier_free(restored);
    free(source);
    free(target);
}

/* ---- the file ------------------------------------------------------------ */

static struct pair *add(enum etcdfile_bucket bucket, const char *key,
                        const char *value)
{
    struct pair p = {.bucket = bucket};

    buffer_append(&p.key, key, strlen(key));
    buffer_append(&p.value, value, strlen(value));
    ARRAY_APPEND(pairs, n_pairs, p);
    return &pairs[n_pairs - 1];
}

static void pack(struct buffer *to, const ProtobufCMessage *m)
{
    buffer_reserve(to, protobuf_c_message_get_packed_size(m));
    to->size = protobuf_c_message_pack(m, to->data);
}

/* If created is 0, the change is a delete. */
static void add_change(int64_t revision, int64_t sub, const char *key,
                       int64_t created, int64_t lease)
{
    struct pair *p = add(BUCKET_KEY, "", "");
    Mvccpb__KeyValue m = MVCCPB__KEY_VALUE__INIT;

    m.key = (ProtobufCBinaryData){strlen(key), (uint8_t *)key};
    m.create_revision = created;
    m.mod_revision = created != 0 ? revision : 0;
    m.version = created != 0 ? version : 0;
    m.lease = lease;
    etcdfile_put_revision(&p->key, revision, sub, created == 0);
    pack(&p->value, &m.base);
}

/* A negative id stands for an orphaned lease. */
static void add_lease(int64_t id)
{
    struct pair *p = add(BUCKET_LEASE, "", "");
    Etcdfile__Lease m = ETCDFILE__LEASE__INIT;

    m.id = llabs(id);
    m.ttl = 60;
    m.pawl_orphaned = id < 0;
    etcdfile_put_number(&p->key, m.id);
    pack(&p->value, &m.base);
}

static void add_compaction(const char *name, int64_t revision)
{
    etcdfile_put_revision(&add(BUCKET_META, name, "")->value, revision, 0,
                          false);
}

static struct bolt_header write_pairs(const struct bolt_header *header,
                                      struct buffer *out)
{
    struct bolt_writer *w =
        bolt_writer_new(etcdfile_buckets, BUCKET_COUNT, header, out);
    struct bolt_header result;

    for (const struct pair *p = pairs; p < pairs + n_pairs; p++) {
        ck_assert(bolt_put(w, p->bucket,
                           (struct slice){p->key.data, p->key.size},
                           (struct slice){p->value.data, p->value.size}));
    }
    result = bolt_finish(w);
    bolt_writer_free(w);
    return result;
}

/* ---- the restore --------------------------------------------------------- */

static struct rebuilt rebuild(bool keeps_revisions)
{
    const struct options o = {.restore_from = source,
                              .cluster_id = 1,
                              .member_id = 1,
                              .revision_step = revision_step,
                              .keeps_revisions = keeps_revisions};
    struct bolt_header header = write_pairs(nullptr, nullptr);
    struct buffer file = {};

    (void)write_pairs(&header, &file);
    ck_assert_int_eq(files_replace(source, (char *)file.data, file.size), 0);
    buffer_release(&file);
    ck_assert_int_eq(files_remove(target), 0);
    return rebuild_state(&o, target);
}

static struct kv *restore(bool keeps_revisions)
{
    uint64_t digest = rebuild(keeps_revisions).digest;
    struct statedb *db;
    char error[512];

    ck_assert_int_eq(
        statedb_open(target, nullptr, 1, 1, &db, error, sizeof(error)),
        STATEDB_OK);
    ck_assert_int_eq(statedb_load(db, restored), STATEDB_OK);
    statedb_close(db);
    ck_assert_uint_eq(applier_digest(restored), digest);
    ck_assert_uint_eq(applier_term(restored), RESTORED_TERM);
    return applier_kv(restored);
}

static const char *expected_error;

static void ignore_line(enum log_level level, const char *text)
{
    (void)level;
    (void)text;
}

static void end_child(const char *text)
{
    fprintf(stderr, "%s\n", text);
    _exit(strstr(text, expected_error) != nullptr ? 42 : 1);
}

static void assert_rejected(const char *error)
{
    static const struct log_sink sink = {ignore_line, end_child};
    pid_t pid = fork();
    int status;

    if (pid == 0) {
        expected_error = error;
        logger_set_sink(&sink);
        (void)rebuild(revision_step == 0);
        _exit(0);
    }
    ck_assert_int_eq(waitpid(pid, &status, 0), pid);
    ck_assert_msg(WIFEXITED(status) && WEXITSTATUS(status) == 42, "%s", error);
}

/* ---- tests --------------------------------------------------------------- */

TEST(key_whose_lease_is_missing_stays)
{
    struct kv_change pair;

    add_change(2, 0, "old", 2, 8);
    add_change(3, 0, "old", 2, 0);
    add_change(4, 0, "orphan", 4, 9);
    ck_assert(kv_get(restore(true), slice_of_text("orphan"), &pair));
    ck_assert_int_eq(pair.lease, 9);
    ck_assert_int_eq(lease_ttl_s(applier_leases(restored), 9), LEASE_TTL_MAX_S);
    ck_assert_uint_eq(leases_count(applier_leases(restored)), 1);
}

/*
 * The compaction has removed the put of a but not its delete, and sub 0 of
 * revision 3.
 */
TEST(unfinished_compaction_sets_the_compacted_revision)
{
    struct kv *kv;

    add_change(3, 1, "b", 3, 0);
    add_change(4, 0, "a", 0, 0);
    add_compaction(ETCDFILE_COMPACTED, 2);
    add_compaction(ETCDFILE_COMPACTING, 6);
    kv = restore(true);
    ck_assert(kv_revision(kv) == 6 && kv_compacted(kv) == 6);
    ck_assert_uint_eq(kv_count(kv), 1);
}

TEST(J7_bumped_revision_is_restored_and_creates_no_key)
{
    struct kv *kv;

    add_change(2, 0, "a", 2, 0);
    etcdfile_put_revision(&add(BUCKET_KEY, "", "")->key, 1000, 0, false);
    kv = restore(true);
    ck_assert(kv_revision(kv) == 1000 && kv_compacted(kv) == 1000);
    ck_assert_uint_eq(kv_count(kv), 1);
}

TEST(J7_bump_raises_the_revision_and_compacts_all_older_ones)
{
    struct kv *kv;

    add_change(2, 0, "a", 2, 0);
    revision_step = 1000;
    kv = restore(false);
    ck_assert(kv_revision(kv) == 1002 && kv_compacted(kv) == 1002);
    revision_step = INT64_MAX / 2;
    assert_rejected("too high for --bump-revision");
}

TEST(J7_number_that_could_overflow_is_rejected, .runs = 2)
{
    version = _i == 0 ? INT64_MAX / 2 : 1;
    add_change(2, 0, "a", 2, 0);
    add_compaction(ETCDFILE_COMPACTED, _i == 1 ? INT64_MAX / 2 : 2);
    assert_rejected(_i == 1 ? "the revision (" : "a key's version (");
}

/* etcd ignores guards and orphans, so they may be outdated. Only etcd writes
 * the key consistent_index. */
TEST(guards_and_orphans_are_restored_unless_etcd_has_used_the_file, .runs = 2)
{
    add_lease(-1);
    add_lease(-2);
    add_change(2, 0, _i == 0 ? "job/1" : "a", 2, 1);
    add_change(2, 1, "job/2", 2, 2); /* Orphans may have the same token. */
    (void)add(BUCKET_PAWL, ETCDFILE_GUARD "prefix", "job");
    if (_i == 1) {
        (void)add(BUCKET_META, "consistent_index", "");
    }
    (void)restore(true);
    ck_assert(lease_is_orphaned(applier_leases(restored), 1) == (_i == 0));
    ck_assert_uint_eq(applier_guards(restored)->n, _i == 0);
}

TEST(I9_two_lock_keys_with_one_token_are_rejected_unless_they_are_orphaned)
{
    struct state_machine m;

    add_lease(1);
    add_lease(2);
    add_change(2, 0, "job/1", 2, 1);
    add_change(2, 1, "job/2", 2, 2);
    assert_rejected("same create revision");
    ck_assert_uint_eq(kv_count(restore(false)), 2);
    state_machine_init(&m, nullptr, nullptr);
    applier_swap(m.applier, restored);
    for (int64_t lease = 1; lease <= 2; lease++) {
        ck_assert_uint_eq(locks_held(applier_locks(m.applier)), 1);
        ck_assert_int_eq(state_machine_revoke(&m, lease, 0), ST_OK);
        ck_assert_uint_eq(locks_waiting(applier_locks(m.applier)), 0);
    }
    state_machine_release(&m);
}

/* job/2 joined the queue after its creation. etcd's clients compare the same.
 */
TEST(oldest_key_holds_the_lock_regardless_of_its_history)
{
    add_lease(1);
    add_lease(2);
    add_change(2, 0, "job/2", 2, 0);
    add_change(3, 0, "job/1", 3, 1);
    add_change(4, 0, "job/2", 2, 2);
    (void)restore(true);
    ck_assert(
        lock_is_holder(applier_locks(restored), slice_of_text("job/2"), 2));
}

/*
 * Otherwise the leader would never let the lease expire, or an old session
 * would match it.
 */
TEST(J1_lease_counts_as_granted_by_the_first_entry)
{
    add_lease(1);
    (void)restore(true);
    ck_assert_uint_eq(lease_granted_index(applier_leases(restored), 1),
                      applier_index(restored));
}

TEST(J7_restores_with_different_results_have_different_digests)
{
    struct pair *p;
    uint64_t kept;

    add_change(2, 0, "a", 2, 0);
    add_compaction(ETCDFILE_COMPACTED, 2);
    kept = rebuild(true).digest;
    ck_assert_uint_eq(rebuild(true).digest, kept);
    ck_assert_uint_ne(rebuild(false).digest, kept);
    add_lease(1);
    ck_assert_uint_ne(rebuild(true).digest, kept);
    kept = rebuild(true).digest;
    p = add(BUCKET_PAWL, ETCDFILE_REVMETA, "");
    etcdfile_put_number(&p->key, 2);
    etcdfile_put_number(&p->value, 100);
    etcdfile_put_number(&p->value, 10);
    ck_assert_uint_ne(rebuild(true).digest, kept);
}

TEST(file_without_a_hash_that_lacks_a_revision_is_rejected)
{
    add_change(2, 0, "a", 2, 0);
    add_change(4, 0, "b", 4, 0);
    assert_rejected("revision 3 is missing");
}

TEST(delete_of_a_key_that_never_existed_is_rejected)
{
    add_change(2, 0, "a", 0, 0);
    assert_rejected("cannot load the data");
}

/* The key is valid until the next call. */
static const char *long_key(size_t size, const char *end)
{
    static char key[KV_KEY_BYTES_MAX + 10];

    memset(key, 'k', size);
    snprintf(key + size, sizeof(key) - size, "%s", end);
    return key;
}

TEST(file_of_a_few_megabytes_is_restored_on_a_nearly_full_disk)
{
    for (int64_t revision = 2; revision < 400; revision++) {
        add_change(revision, 0, long_key(KV_KEY_BYTES_MAX, ""), revision, 0);
    }
    ck_assert_int_eq(kv_revision(restore(true)), 399);
}

TEST(large_file_is_restored_only_if_it_does_not_fill_the_disk)
{
    char *error;

    for (int64_t revision = 2; revision < 520; revision++) {
        add_change(revision, 0, long_key(KV_KEY_BYTES_MAX, ""), revision, 0);
    }
    assert_rejected("nearly full after copying 0 MiB");
    error = unpack_to(source, target);
    ck_assert(error != nullptr && strstr(error, "nearly full") != nullptr);
    ck_assert(!files_exist(target));
    free(error);
    free_mib = 500;
    ck_assert_pstr_eq(unpack_to(source, target), nullptr);
    (void)restore(true);
    ck_assert_int_eq(kv_revision(applier_kv(restored)), 519);
}

/* The copy cannot be created, or cannot be written. */
TEST(small_source_is_unpacked_unless_its_copy_fails, .runs = 2)
{
    char *error;

    ck_assert_int_eq(files_replace(source, "SQLite", 6), 0);
    ck_assert(!unpack_is_needed(source)); /* A copy would lose its WAL. */
    ck_assert_int_eq(symlink(_i == 0 ? "." : "/dev/full", target), 0);
    error = unpack_to(source, target);
    ck_assert(error != nullptr && strstr(error, "cannot write") != nullptr);
    ck_assert_pstr_eq(unpack_to(source, target), nullptr);
    free(error);
}

TEST(key_above_the_limit_is_rejected_also_if_it_was_deleted)
{
    add_change(2, 0, long_key(KV_KEY_BYTES_MAX, ""), 2, 0);
    ck_assert_uint_eq(kv_count(restore(false)), 1);
    add_change(3, 0, long_key(KV_KEY_BYTES_MAX, "k"), 3, 0);
    add_change(4, 0, long_key(KV_KEY_BYTES_MAX, "k"), 0, 0);
    assert_rejected("the limit is 32768 bytes");
}

TEST(lock_with_a_name_above_the_limit_is_rejected)
{
    add_lease(1);
    add_change(2, 0, long_key(LOCK_NAME_BYTES_MAX, "/1"), 2, 1);
    ck_assert_uint_eq(kv_count(restore(false)), 1);
    add_change(3, 0, long_key(LOCK_NAME_BYTES_MAX, "k/1"), 3, 1);
    assert_rejected("the limit is 4096 bytes");
}

/* etcd adds a range again if another one with the same key comes first. */
TEST(permission_that_a_role_has_twice_is_revoked_at_once)
{
    Authpb__Permission p = AUTHPB__PERMISSION__INIT, *list[] = {&p, &p};
    Etcdfile__Role role = ETCDFILE__ROLE__INIT;
    Etcdserverpb__AuthRoleRevokePermissionRequest rq =
        ETCDSERVERPB__AUTH_ROLE_REVOKE_PERMISSION_REQUEST__INIT;
    Pawl__Command__V1__AuthChange c = PAWL__COMMAND__V1__AUTH_CHANGE__INIT;
    struct auth_record *records;
    struct arena arena;
    struct auth *auth;
    size_t n;

    role.name = rq.role = (char *)"app";
    p.key = rq.key = (ProtobufCBinaryData){1, (uint8_t *)"k"};
    role.permissions = list;
    role.n_permissions = ARRAY_LENGTH(list);
    pack(&add(BUCKET_ROLES, "app", "")->value, &role.base);
    (void)restore(true);
    auth = (struct auth *)applier_auth(restored);
    c.change_case =
        PAWL__COMMAND__V1__AUTH_CHANGE__CHANGE_ROLE_REVOKE_PERMISSION;
    c.role_revoke_permission = &rq;
    arena_init(&arena);
    ck_assert_int_eq(
        auth_apply(auth, (struct auth_subject){}, &c, &arena, &records, &n),
        ST_OK);
    arena_release(&arena);
    ck_assert_uint_eq(auth_find_role(auth, "app")->n_permissions, 0);
}

TEST(user_of_an_old_etcd_needs_no_options_and_gets_the_auth_revision, .runs = 2)
{
    etcdfile_put_number(&add(BUCKET_AUTH, ETCDFILE_AUTH_REVISION, "")->value,
                        _i == 0 ? 5 : 0);
    (void)add(BUCKET_USERS, "anna", "\n\4anna");
    (void)restore(true);
    ck_assert_ptr_nonnull(auth_find_user(applier_auth(restored), "anna"));
    ck_assert_uint_eq(
        auth_find_user(applier_auth(restored), "anna")->valid_from,
        _i == 0 ? 5 : 1);
}

TEST(newer_or_invalid_file_is_rejected)
{
    static const struct {
        enum etcdfile_bucket bucket;
        const char *key, *value, *error;
    } rows[] = {
        {BUCKET_META, "storageVersion", "3.8.0", "etcd 3.8.0"},
        {BUCKET_META, "storageVersion", "3.10.0", "etcd 3.10.0"},
        {BUCKET_CLUSTER, "clusterVersion", "4.0.0", "etcd 4.0.0"},
        {BUCKET_PAWL, ETCDFILE_FORMAT, "2", "newer version of pawl"},
        {BUCKET_AUTH, "authEnablet", "\1", "bucket auth"},
        {BUCKET_USERS, "root", "\n\4anna", "bucket authUsers"},
        {BUCKET_KEY, "short", "x", "bucket key"},
    };

    for (size_t i = 0; i < ARRAY_LENGTH(rows); i++) {
        (void)add(rows[i].bucket, rows[i].key, rows[i].value);
        assert_rejected(rows[i].error);
        teardown();
        suite_cleanup();
        setup();
    }
}

#define BYTES(text) {(const uint8_t *)(text), sizeof(text) - 1}
#define NUMBER(last_byte) "\0\0\0\0\0\0\0" last_byte
#define NEGATIVE "\377\0\0\0\0\0\0\0"

static const struct invalid_pair {
    enum etcdfile_bucket bucket;
    struct slice key, value;
} invalid_pairs[] = {
    {BUCKET_LEASE, BYTES(NUMBER("\1")), BYTES("\377")},
    {BUCKET_LEASE, BYTES(NUMBER("\1")), BYTES("\10\2\20\1")}, /* lease 2 */
    {BUCKET_LEASE, BYTES(NUMBER("\1x")), BYTES("\10\1\20\1")},
    {BUCKET_LEASE, BYTES(NUMBER("\0")), BYTES("\20\1")},
    {BUCKET_AUTH, BYTES(ETCDFILE_AUTH_ENABLED), BYTES("\1")}, /* no root */
    {BUCKET_AUTH, BYTES(ETCDFILE_AUTH_ENABLED), BYTES("\2")},
    {BUCKET_AUTH, BYTES(ETCDFILE_AUTH_ENABLED), BYTES("\0\0")},
    {BUCKET_AUTH, BYTES(ETCDFILE_AUTH_REVISION), BYTES("\1")},
    {BUCKET_AUTH, BYTES(ETCDFILE_AUTH_REVISION), BYTES(NEGATIVE)},
    {BUCKET_AUTH, BYTES(ETCDFILE_AUTH_REVISION), BYTES("\177\0\0\0\0\0\0\0")},
    {BUCKET_AUTH, BYTES("authEnablet"), BYTES(NUMBER("\1"))},
    {BUCKET_ROLES, BYTES("app"), BYTES("\377")},
    {BUCKET_ROLES, BYTES("app"), BYTES("\n\4root")},
    {BUCKET_USERS, BYTES("anna"), BYTES("\377")},
    {BUCKET_PAWL, BYTES(ETCDFILE_GUARD "prefix"), BYTES("")},
    {BUCKET_PAWL, BYTES(ETCDFILE_LEVEL NUMBER("\177")), BYTES("")},
    {BUCKET_PAWL, BYTES(ETCDFILE_LEVEL NUMBER("\1x")), BYTES("")},
    {BUCKET_PAWL, BYTES(ETCDFILE_LEVEL NEGATIVE), BYTES("")},
    {BUCKET_PAWL, BYTES(ETCDFILE_LEVEL "\0\0\0\1\0\0\0\1"), BYTES("")},
    {BUCKET_PAWL, BYTES(ETCDFILE_REVMETA NUMBER("\1")), BYTES(NUMBER("\1"))},
    {BUCKET_PAWL, BYTES(ETCDFILE_REVMETA), BYTES(NUMBER("\1") NUMBER("\1"))},
    {BUCKET_PAWL, BYTES(ETCDFILE_REVMETA NUMBER("\1x")),
     BYTES(NUMBER("\1") NUMBER("\1"))},
};

TEST(file_with_an_invalid_pair_is_rejected, .runs = ARRAY_LENGTH(invalid_pairs))
{
    const struct invalid_pair *row = &invalid_pairs[_i];
    struct pair *p = add(row->bucket, "", "");

    buffer_append(&p->key, row->key.data, row->key.size);
    buffer_append(&p->value, row->value.data, row->value.size);
    assert_rejected("restore: ");
}

int main(void)
{
    return suite_run(setup, teardown);
}
