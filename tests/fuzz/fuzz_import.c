/*
 * fuzz_import.c - the input of pawlctl import, with each value of --format. It
 * is rejected with a message, or its keys survive an export and another import.
 */
/* NOLINTNEXTLINE(bugprone-suspicious-include) */
#include "client/ctl/subcommands/export.c"
/* NOLINTNEXTLINE(bugprone-suspicious-include) */
#include "client/ctl/subcommands/import.c"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* Adds the keys of the input to im. Returns false if it is rejected. */
static bool import(struct ctl_import *im, enum ctl_source source,
                   const void *data, size_t size)
{
    char message[512] = "";
    struct ctl ctl = {.err = fmemopen(message, sizeof(message), "w"),
                      .options.source = source,
                      .input = memcpy(mem_alloc(MAX(size, 1), 1), data, size),
                      .input_size = size,
                      .import = im};
    bool ok = read_export(&ctl) == CTL_OK;

    fclose(ctl.err);
    free(ctl.input);
    ASSERT(ok == (strstr(message, "nothing was changed") == nullptr));
    ASSERT(!ok || memchr(data, 0, size) == nullptr); /* JSON has no zero byte */
    return ok;
}

static bool is_same(struct pawl_bytes a, struct pawl_bytes b)
{
    return a.size == b.size && (a.size == 0 || !memcmp(a.data, b.data, a.size));
}

static void export_and_import(struct ctl_import *im)
{
    char *text;
    size_t size, n = im->n;
    struct exporter e = {.out = open_memstream(&text, &size)};

    ASSERT(
        write_piece(&e, &(struct pawl_get_result){.kvs = im->kvs, .n_kvs = n}));
    fputs(e.n_written > 0 ? "]" : "[]", e.out);
    fclose(e.out);
    ASSERT(import(im, CTL_FROM_PAWLCTL, text, size));
    ASSERT(im->n == n + e.n_written);
    for (size_t i = 0, copy = n; i < n; i++) {
        if (im->kvs[i].lease == 0) {
            ASSERT(is_same(im->kvs[i].key, im->kvs[copy].key));
            ASSERT(is_same(im->kvs[i].value, im->kvs[copy].value));
            copy++;
        }
    }
    free(text);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    for (enum ctl_source s = CTL_FROM_UNKNOWN; s <= CTL_FROM_ETCDCTL; s++) {
        struct ctl_import *im = mem_alloc(1, sizeof(*im));

        arena_init(&im->arena);
        if (import(im, s, data, size)) {
            export_and_import(im);
        }
        import_free(im);
    }
    return 0;
}
