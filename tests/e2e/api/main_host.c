/*
 * main_host.c - an application that shares its process with libpawl, for
 * test_shared_process.sh. Its argument names a scenario, and it prints what it
 * observes. It loads the library with dlopen(), so that it can also unload it.
 */
#include <dlfcn.h>
#include <err.h>
#include <openssl/err.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "client/c/pawl.h"

#define LIBRARY "libpawl.so.1"
#define CALL(function) ((__typeof__(&(function)))find(#function))

static void *library;
static struct pawl_options options = {.user = "app", .password = "app"};
/* The limit of each put; it is short if the put is expected to fail. */
static uint32_t put_timeout_ms = 100000;
static struct pawl *handle, *unconnected;
static struct pawl_hold *hold;

static uintptr_t find(const char *name)
{
    return (uintptr_t)dlsym(library, name);
}

static struct pawl *open_handle(void)
{
    char error[PAWL_ERROR_BYTES];
    struct pawl *p = CALL(pawl_open)(&options, error);

    if (p == NULL) {
        printf("open: %s\n", error);
    }
    return p;
}

static void put(struct pawl *p)
{
    enum pawl_status status;

    CALL(pawl_set_call_timeout)(p, put_timeout_ms);
    status = CALL(pawl_put)(p, pawl_text("/app/k"), pawl_text("v"), NULL, NULL);
    printf("put: %s\n", status == PAWL_OK ? "OK" : CALL(pawl_error)(p));
}

static void finish(void)
{
    put(unconnected);
    CALL(pawl_close)(unconnected);
    CALL(pawl_close)(open_handle());
    if (CALL(pawl_hold_release)(handle, hold) == PAWL_OK) {
        puts("released");
    }
    CALL(pawl_close)(handle);
}

static void exit_with_lock(void)
{
    atexit(finish);
    handle = open_handle();
    unconnected = open_handle();
    if (CALL(pawl_lock_hold)(handle, pawl_text("/app/job"), NULL, &hold) !=
        PAWL_OK) {
        errx(1, "%s", CALL(pawl_error)(handle));
    }
}

/* This is what an exit handler finds, if OpenSSL has one that runs earlier. */
static void exit_after_cleanup(void)
{
    exit_with_lock();
    put_timeout_ms = 3000;
    atexit(OPENSSL_cleanup);
}

static void open_many_handles(void)
{
    int before = BIO_get_new_index();

    for (int i = 0; i < 130; i++) {
        CALL(pawl_close)(open_handle());
    }
    printf("BIO types used: %d\n", BIO_get_new_index() - before - 1);
}

static void look_at_error_queue(void)
{
    struct pawl *p = open_handle();

    printf("error after open: %lu\n", ERR_peek_error());
    put(p);
    printf("error after put: %lu\n", ERR_peek_error());
    CALL(pawl_close)(p);
}

static void unload(void)
{
    CALL(pawl_close)(open_handle());
    dlclose(library);
    puts(dlopen(LIBRARY, RTLD_NOW | RTLD_NOLOAD) != NULL ? "kept" : "unloaded");
}

int main(int argc, char **argv)
{
    library = dlopen(LIBRARY, RTLD_NOW);
    if (library == NULL || argc != 2) {
        errx(2, "usage: host SCENARIO, with " LIBRARY " in the library path");
    }
    options.endpoints = getenv("PAWLCTL_ENDPOINTS");
    options.ca_file = getenv("ETCDCTL_CACERT");
    options.cert_file = getenv("ETCDCTL_CERT");
    options.key_file = getenv("ETCDCTL_KEY");
    options.call_timeout_ms = 100000;
    if (strcmp(argv[1], "exit") == 0) {
        exit_with_lock();
    } else if (strcmp(argv[1], "cleanup") == 0) {
        exit_after_cleanup();
    } else if (strcmp(argv[1], "handles") == 0) {
        open_many_handles();
    } else if (strcmp(argv[1], "errors") == 0) {
        look_at_error_queue();
    } else if (strcmp(argv[1], "rejected") == 0) {
        options.ca_file = NULL;
        put_timeout_ms = 3000;
        look_at_error_queue();
    } else {
        unload();
    }
    return 0;
}
