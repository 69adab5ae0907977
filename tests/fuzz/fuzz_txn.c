/*
 * fuzz_txn.c - the input of pawlctl txn. It is accepted, or there is a message.
 */
#include <stdlib.h>

#include "client/ctl/subcommands/txn.h"
#include "proto/base/base.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    char *message = nullptr;
    size_t message_size = 0;
    FILE *in = fmemopen((void *)(uintptr_t)data, size, "r");
    FILE *err = open_memstream(&message, &message_size);
    struct ctl ctl = {.out = err, .err = err};
    struct pawl_txn *t = pawl_txn_new();
    bool ok;

    ASSERT(in != nullptr && err != nullptr);
    ok = ctl_read_txn(&ctl, in, t);
    fclose(in);
    fclose(err);
    ASSERT(ok == (message_size == 0));
    free(message);
    pawl_txn_free(t);
    return 0;
}
