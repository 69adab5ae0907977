/*
 * leader.c - only one instance of this program works at a time. An instance
 * exits when it has lost the leadership, and should then be started again. The
 * server rejects its fenced write once another instance leads.
 *
 *     cc leader.c $(pkg-config --cflags --libs pawl) -o leader
 *     ./leader 10.0.0.1:2379 "$HOSTNAME"
 */
#include <err.h>
#include <pawl.h>
#include <poll.h>

int main(int argc, char **argv)
{
    struct pawl_options o = {.endpoints = argv[1]};
    struct pawl *p = argc == 3 ? pawl_open(&o, NULL) : NULL;
    struct pawl_lock_options wait = {.ttl_s = 5};
    struct pawl_hold *me;

    if (p == NULL || pawl_election_hold(p, pawl_text("service"),
                                        pawl_text(argv[2]), &wait, &me)) {
        errx(1, "%s", p ? pawl_error(p) : "usage: leader SERVERS NAME");
    }
    struct pawl_put_options fenced = {.fence = &me->fence};
    struct pollfd lost = {pawl_keepalive_fd(me->keepalive), POLLIN, 0};

    do { /* the work, once a second */
        pawl_put(p, pawl_text("worker"), pawl_text(argv[2]), &fenced, NULL);
    } while (poll(&lost, 1, 1000) == 0);
    pawl_hold_release(p, me);
    errx(1, "the leadership is lost");
}
