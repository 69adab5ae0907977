/*
 * test_arena.c - memory for one request.
 */
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

#include "etcd/rpc.pb-c.h"
#include "proto/base/arena.h"
#include "proto/base/base.h"
#include "proto/base/sanitizer.h"
#include "tests/suite.h"

static struct arena a;

static void setup(void)
{
    arena_init(&a);
}

static void teardown(void)
{
    arena_release(&a);
}

TEST(memory_is_zeroed_aligned_and_disjoint)
{
    unsigned char *last = nullptr;

    for (size_t size = 0; size < 300; size++) {
        unsigned char *p = arena_alloc(&a, size);

        ck_assert_uint_eq((uintptr_t)p % alignof(max_align_t), 0);
        for (size_t i = 0; i < size; i++) {
            ck_assert_uint_eq(p[i], 0);
        }
        memset(p, 0xee, size);
        if (last != nullptr && size > 1) {
            ck_assert_uint_eq(last[size - 2], 0xee);
        }
        last = p;
    }
}

TEST(spare_block_is_reused_once_and_is_bounded)
{
    const size_t mib = 1 << 20;
    unsigned char *first;

    a.keeps_spare = true;
    memset(arena_alloc(&a, mib / 2), 0xee, mib / 2);
    memset(arena_alloc(&a, mib), 0xee, mib);
    (void)arena_alloc(&a, 3 * mib);
    arena_reset(&a);
    ck_assert_uint_eq(a.bytes / (mib / 2), 2);
    first = arena_alloc(&a, mib);
    ck_assert_uint_eq(first[mib - 1], 0);
    ck_assert_uint_eq(a.bytes / mib, 1);
    ck_assert_ptr_ne(arena_alloc(&a, mib), first);
    arena_reset(&a);
    (void)arena_alloc(&a, mib + 100); /* too large for the spare block */
    ck_assert_uint_eq(a.bytes / mib, 2);
}

TEST(memory_after_reset_is_zeroed_again)
{
    for (int i = 0; i < 3; i++) {
        unsigned char *p = arena_alloc(&a, 1000);

        for (size_t j = 0; j < 1000; j++) {
            ck_assert_uint_eq(p[j], 0);
        }
        memset(p, 0xee, 1000);
        arena_reset(&a);
    }
}

TEST(large_blocks_are_freed_at_reset)
{
    unsigned char *p = arena_alloc(&a, 10 << 20);

    memset(p, 1, 10 << 20);
    arena_reset(&a);
    ck_assert_uint_lt((size_t)(a.end - a.next), 1 << 20);
    p = arena_alloc(&a, 100);
    memset(p, 1, 100);
}

TEST(small_blocks_continue_after_a_large_one)
{
    unsigned char *first = arena_alloc(&a, 16), *large, *next;

    large = arena_alloc(&a, 1 << 20);
    memset(large, 1, 1 << 20);
    next = arena_alloc(&a, 16);
    ck_assert_ptr_ne(first, next);
    ck_assert_uint_eq(next[0], 0);
}

TEST(strings_are_copied_and_formatted_into_the_arena)
{
    char *s;

    ck_assert(memcmp(arena_copy(&a, "abc", 4), "abc", 4) == 0);
    ck_assert_ptr_nonnull(arena_copy(&a, nullptr, 0));
    s = arena_printf(&a, "%s-%d", "x", 42);
    ck_assert_str_eq(s, "x-42");
    s = arena_printf(&a, "%05000d", 7);
    ck_assert_uint_eq(strlen(s), 5000);
}

TEST(messages_are_unpacked_into_the_arena)
{
    Etcdserverpb__PutRequest put = ETCDSERVERPB__PUT_REQUEST__INIT, *got;
    uint8_t packed[64];
    size_t size;

    put.key.data = (uint8_t *)(uintptr_t)"key";
    put.key.len = 3;
    put.lease = -1;
    size = protobuf_c_message_pack(&put.base, packed);
    for (int i = 0; i < 1000; i++) {
        got = (void *)protobuf_c_message_unpack(
            &etcdserverpb__put_request__descriptor, &a.allocator, size, packed);
        ck_assert_ptr_nonnull(got);
        ck_assert_uint_eq(got->key.len, 3);
        ck_assert_int_eq(got->lease, -1);
        if (i % 7 == 0) {
            arena_reset(&a);
        }
    }
}

TEST(allocator_stops_at_its_limit)
{
    Etcdserverpb__TxnRequest *txn;
    uint8_t *packed = malloc(200000);

    for (size_t i = 0; i < 200000; i += 2) {
        packed[i] = 0x12;  /* success: a RequestOp */
        packed[i + 1] = 0; /* of no bytes */
    }
    txn = (void *)protobuf_c_message_unpack(
        &etcdserverpb__txn_request__descriptor, &a.allocator, 200000, packed);
    ck_assert_ptr_nonnull(txn);
    ck_assert_uint_eq(txn->n_success, 100000);
    arena_reset(&a);
    arena_limit_allocator(&a, 1 << 20);
    ck_assert_ptr_null(protobuf_c_message_unpack(
        &etcdserverpb__txn_request__descriptor, &a.allocator, 200000, packed));
    ck_assert_ptr_nonnull(arena_alloc(&a, 2 << 20));
    arena_reset(&a);
    ck_assert_ptr_nonnull(protobuf_c_message_unpack(
        &etcdserverpb__txn_request__descriptor, &a.allocator, 200000, packed));
    free(packed);
}

#if HAS_ADDRESS_SANITIZER
TEST(sanitizer_detects_an_overflow_and_a_use_after_reset)
{
    for (size_t size = 1; size < 5000; size++) {
        unsigned char *p = arena_alloc(&a, size);
        void *block;
        size_t block_size;

        (void)__asan_locate_address(p, nullptr, 0, &block, &block_size);
        ck_assert_ptr_eq(p + size, (unsigned char *)block + block_size);
        arena_reset(&a);
        ck_assert(__asan_address_is_poisoned(p));
    }
}

TEST(sanitizer_detects_the_same_errors_in_the_spare_block)
{
    unsigned char *p;

    a.keeps_spare = true;
    p = arena_alloc(&a, 9000);
    arena_reset(&a);
    ck_assert(__asan_address_is_poisoned(p));
    ck_assert_ptr_ne(arena_alloc(&a, 10), p); /* as without the sanitizer */
    ck_assert_ptr_eq(arena_alloc(&a, 5001), p);
    ck_assert(!__asan_address_is_poisoned(p + 5000));
    ck_assert(__asan_address_is_poisoned(p + 5001));
}
#endif

int main(void)
{
    return suite_run(setup, teardown);
}
