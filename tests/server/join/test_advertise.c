/*
 * test_advertise.c - when a member changes its own peer URL in the member list.
 */
#include "server/join/advertise.h"

#include "server/base/logger.h"
#include "server/node/member.h"
#include "server/state/members.h"
#include "tests/server/fixture/fake_node.h"

#define LISTED "http://10.0.0.1:2380"

static const struct move {
    const char *url;    /* on which the member listens now */
    bool is_advertised; /* it is also in --initial-advertise-peer-urls */
    bool has_moved;
    const char *listed; /* NULL: LISTED */
} moves[] = {
    {LISTED, true, false, nullptr},
    {"http://10.0.0.2:2380", true, true, nullptr},
    {"http://10.0.0.2:2380", false, true, nullptr},
    {"http://0.0.0.0:2381", false, true, nullptr},
    {"http://0.0.0.0:2380", false, false, nullptr},
    {"http://[::]:2380", false, false, nullptr},
    {"https://10.0.0.1:2380", false, false, nullptr},
    {"http://name:2380", false, false, nullptr},
    {"http://name:2380", true, true, nullptr},
    {LISTED, false, false, "http://name:2380"},
    {"http://0.0.0.0:2380,http://0.0.0.0:2381", false, false, nullptr},
};

/* The member is alone, is one of two, or has no member list yet. */
TEST(only_a_sole_member_that_has_moved_updates_its_url,
     .runs = 3 * ARRAY_LENGTH(moves))
{
    const struct move *move = &moves[_i / 3];
    const char *old_url = move->listed != nullptr ? move->listed : LISTED;
    const struct initial_member listed[2] = {{.peer_url = old_url}};
    const size_t n_voters = (size_t)_i % 3;
    char *url = (char *)move->url;
    const struct member self = {.id = 1, .peer_urls = &url, .n_peer_urls = 1};
    const struct options options = {.listen_peer_urls = url,
                                    .initial_advertise_peer_urls = url,
                                    .peer_urls_given = move->is_advertised,
                                    .election_ms = 1000};
    struct advertise advertise = {};
    struct raft_start log;
    struct fake_node f;

    fake_node_init(&f, 1);
    log = fake_node_first_log(&f.arena, listed, MAX(n_voters, 1));
    fake_node_start(&f, n_voters > 0 ? &log : &(struct raft_start){});
    for (; f.now_ms < 5000; f.now_ms += 50) {
        if (!advertise.is_done) {
            advertise_check(&advertise, f.node, &options, &self);
            ck_assert(node_pending_proposals(f.node) == 0 ||
                      (node_leads_and_has_applied(f.node) && move->has_moved));
            /* A member of a larger cluster needs time to catch up. */
            ck_assert(n_voters == 1 || !advertise.is_done || f.now_ms > 1000);
        }
        node_tick(f.node);
        (void)node_iteration(f.node);
        (void)fake_node_sync(&f);
    }
    ck_assert(advertise.is_done == (n_voters > 0));
    ck_assert(n_voters == 0 ||
              member_has_url(applier_member_set(f.applier)->list,
                             n_voters == 1 && move->has_moved ? url : old_url));
    fake_node_release(&f);
}

int main(void)
{
    logger_set_level(LOG_ERROR);
    return suite_run(nullptr, nullptr);
}
