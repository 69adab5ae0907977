/*
 * lookup.c - runs the system's resolver in a thread.
 *
 * The thread stores its result in struct lookup and signals the eventfd. Thread
 * and loop both hold a reference; the last one to release it frees the struct.
 */
#include "proto/base/lookup.h"

#include <pthread.h>
#include <stdatomic.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include "proto/base/base.h"
#include "proto/base/net.h"

struct lookup {
    /*
     * Reference count: one for the event loop, and one for the resolving
     * thread.
     */
    atomic_int references;
    int event_fd; /* an eventfd */
    char *address;
    atomic_bool ready; /* the loop may read error and result */
    int error;
    struct addrinfo *result;
    /* The remaining fields are used only by the loop. */
    struct event *event;
    lookup_done *done;
    void *context;
};

static void release_reference(struct lookup *l)
{
    if (atomic_fetch_sub(&l->references, 1) > 1) {
        return;
    }
    net_free(l->result);
    close(l->event_fd);
    free(l->address);
    free(l);
}

static void *run(void *context)
{
    struct lookup *l = context;

    l->error = net_resolve(l->address, NET_CONNECT, &l->result);
    atomic_store(&l->ready, true);
    if (eventfd_write(l->event_fd, 1) != 0) {
        abort(); /* adding 1 to an eventfd cannot fail */
    }
    release_reference(l);
    return nullptr;
}

static void on_eventfd(evutil_socket_t fd, short what, void *context)
{
    struct lookup *l = context;
    lookup_done *done = l->done;
    void *its_context = l->context;
    struct addrinfo *result;
    int error;

    (void)fd;
    (void)what;
    ASSERT(atomic_load(&l->ready));
    error = l->error;
    result = l->result;
    l->result = nullptr;
    lookup_cancel(l);
    done(its_context, error, result);
}

/* Returns false if the system cannot create another thread. */
static bool start_thread(struct lookup *l)
{
    pthread_t thread;

    atomic_store(&l->references, 2);
    if (pthread_create(&thread, nullptr, run, l) != 0) {
        atomic_store(&l->references, 1);
        return false;
    }
    (void)pthread_detach(thread);
    return true;
}

struct lookup *lookup_start(struct event_base *base, const char *address,
                            lookup_done *done, void *context)
{
    struct lookup *l;
    int event_fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);

    if (event_fd < 0) {
        return nullptr;
    }
    l = mem_alloc(1, sizeof(*l));
    l->event_fd = event_fd;
    l->address = mem_strdup(address);
    l->done = done;
    l->context = context;
    l->event = event_new(base, event_fd, EV_READ, on_eventfd, l);
    if (l->event == nullptr) {
        abort();
    }
    event_add(l->event, nullptr);
    if (!start_thread(l)) {
        lookup_cancel(l);
        return nullptr;
    }
    return l;
}

void lookup_cancel(struct lookup *l)
{
    event_free(l->event);
    l->event = nullptr;
    release_reference(l);
}
