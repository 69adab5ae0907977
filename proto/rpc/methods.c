/*
 * methods.c - the methods of a server, by their paths.
 */
#include <stdlib.h>
#include <string.h>

#include "proto/rpc/server.h"

struct method_entry *server_find_method(const struct rpc_server *s,
                                        struct slice path)
{
    struct method_entry *e;

    HASH_FIND(hh, s->methods, path.data, (unsigned)path.size, e);
    return e;
}

bool server_knows_service(const struct rpc_server *s, struct slice prefix)
{
    for (const struct method_entry *e = s->methods; e != nullptr;
         e = e->hh.next) {
        const char *path = e->method->path;

        if (strlen(path) > prefix.size &&
            memcmp(path, prefix.data, prefix.size) == 0) {
            return true;
        }
    }
    return false;
}

void rpc_server_add(struct rpc_server *s, const struct rpc_method *methods,
                    size_t n, void *service)
{
    for (size_t i = 0; i < n; i++) {
        struct slice path = slice_of_text(methods[i].path);
        struct method_entry *e = mem_alloc(1, sizeof(*e));

        ASSERT(server_find_method(s, path) == nullptr);
        e->method = &methods[i];
        e->service = service;
        HASH_ADD_KEYPTR(hh, s->methods, path.data, (unsigned)path.size, e);
    }
}

void rpc_server_each_method(const struct rpc_server *s,
                            void (*each)(void *context,
                                         const struct rpc_method *m,
                                         const struct rpc_method_stats *stats),
                            void *context)
{
    for (const struct method_entry *e = s->methods; e != nullptr;
         e = e->hh.next) {
        each(context, e->method, &e->stats);
    }
}

void server_free_methods(struct rpc_server *s)
{
    struct method_entry *e = s->methods, *next;

    HASH_CLEAR(hh, s->methods);
    for (; e != nullptr; e = next) {
        next = e->hh.next;
        free(e);
    }
}
