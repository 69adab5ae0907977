/* test_identify.c - when a member with data responds to Peer.Identify. */
#include "server/join/identify.h"

#include "tests/server/fixture/one_node.h"

/* Without a read index, the response might lack a published key. */
TEST(F6_linearizable_request_waits_for_a_read_index)
{
    static const struct options options;
    static struct identify identify = {.options = &options};
    Pawl__Peer__V1__IdentifyRequest rq = PAWL__PEER__V1__IDENTIFY_REQUEST__INIT;
    struct call x;

    /* The peer port replaces the client port. */
    rpc_channel_free(one_node.channel);
    rpc_server_free(one_node.server);
    fake_node_listen(&one_node);
    one_node.channel = fake_node_connect(&one_node);
    identify.node = one_node.node;
    identify.peers =
        peers_new(one_node.loop, &(struct peers_config){.self = 1});
    peers_set_node(identify.peers, one_node.node);
    identify_serve(&identify, one_node.server);
    one_node_receive_heartbeat();
    rq.linearizable = true;
    call_start(&x, "/pawl.peer.v1.Peer/Identify", &rq.base);
    one_node_settle();
    ck_assert(!x.closed);
    one_node_receive_read_index(1);
    ck_assert_int_eq(call_wait(&x), GRPC_OK);
    peers_free(identify.peers);
}

int main(void)
{
    return suite_run(one_node_setup_without_leader, one_node_teardown);
}
