/*
 * test_messages.c - the initialisers of the messages that protobuf-c generates.
 */
#include <string.h>

#include "etcd/rpc.pb-c.h"
#include "tests/suite.h"

/*
 * Unpacking frees the data of Compare.value unless that is null. It lies
 * behind the union's first member, which is all that a zero would initialise.
 */
TEST(init_clears_the_largest_member_of_a_oneof)
{
    Etcdserverpb__Compare compare;

    memset(&compare, 0x55, sizeof(compare));
    etcdserverpb__compare__init(&compare);
    ck_assert_uint_eq(compare.value.len, 0);
    ck_assert_ptr_null(compare.value.data);
}

int main(void)
{
    return suite_run(nullptr, nullptr);
}
