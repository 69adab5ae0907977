/*
 * config.c - configuration that is the same on all machines and changes while
 * the program runs: every key below app/ is a setting. The program prints all
 * settings, and then each change; a deleted setting has an empty value. A
 * program that stores the settings clears them first if r->current_keys is set.
 *
 *     cc config.c $(pkg-config --cflags --libs pawl) -o config
 *     ./config 10.0.0.1:2379,10.0.0.2:2379 &
 *     pawlctl put app/workers 8
 */
#include <err.h>
#include <pawl.h>
#include <stdio.h>

int main(int argc, char **argv)
{
    struct pawl_options o = {.endpoints = argv[1]};
    struct pawl *p = argc == 2 ? pawl_open(&o, NULL) : NULL;
    struct pawl_watch_options all = {.prefix = true, .current_keys = true};
    struct pawl_watch *w;
    struct pawl_watch_result *r;

    if (p == NULL || pawl_watch_start(p, pawl_text("app/"), &all, &w)) {
        errx(1, "usage: config SERVERS");
    }
    while (pawl_watch_next(w, -1, &r) == PAWL_OK) {
        for (size_t i = 0; i < r->n_events; i++) {
            const struct pawl_kv *kv = &r->events[i].kv;

            printf("%s = %s\n", (char *)kv->key.data, (char *)kv->value.data);
        }
        pawl_free(r);
    }
    errx(1, "cannot read app/ at %s", argv[1]);
}
