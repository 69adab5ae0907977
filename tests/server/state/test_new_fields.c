/*
 * test_new_fields.c - a command with a field that the last release does not
 * know needs a feature level that the release does not support. Otherwise its
 * members would ignore the field, and diverge (J9).
 */
#include <fnmatch.h>
#include <stdio.h>
#include <stdlib.h>

#include "proto/base/base.h"
#include "server/state/level.h"
#include "tests/suite.h"

#define DEPTH_MAX 6 /* transactions may be nested without end */

static char *surface_path;
static Pawl__Command__V1__Command command = PAWL__COMMAND__V1__COMMAND__INIT;

/* Whether a line of released-surface.txt matches. It frees the pattern. */
static bool release_has(char *pattern)
{
    FILE *file = fopen(surface_path, "r");
    char line[1024];
    bool found = false;

    ck_assert_msg(file != nullptr,
                  "run from the top of the tree, or set PAWL_TOP");
    while (!found && fgets(line, sizeof line, file) != nullptr) {
        found = fnmatch(pattern, line, 0) == 0;
    }
    fclose(file);
    free(pattern);
    return found;
}

union value {
    uint64_t number;
    ProtobufCBinaryData bytes;
    void *pointer;
};

/* Gives the field a value other than its default. A message field gets child,
 * and a repeated field is stored in element. */
static void set_field(ProtobufCMessage *m, const ProtobufCFieldDescriptor *f,
                      ProtobufCMessage *child, union value *element)
{
    static uint8_t bytes[] = {1};
    void *value = (char *)m + f->offset;
    void *quantifier = (char *)m + f->quantifier_offset;

    if (f->label == PROTOBUF_C_LABEL_REPEATED) {
        *(size_t *)quantifier = 1;
        *(void **)value = element;
        value = element;
    } else if (f->flags & PROTOBUF_C_FIELD_FLAG_ONEOF) {
        *(uint32_t *)quantifier = f->id;
    }
    if (f->type == PROTOBUF_C_TYPE_MESSAGE) {
        *(ProtobufCMessage **)value = child;
    } else if (f->type == PROTOBUF_C_TYPE_STRING) {
        *(const char **)value = "x";
    } else if (f->type == PROTOBUF_C_TYPE_BYTES) {
        *(ProtobufCBinaryData *)value = (ProtobufCBinaryData){1, bytes};
    } else {
        *(uint8_t *)value = 1;
    }
}

/* Sets one field of m at a time. m is the command, or a part of it. */
static void check_fields(ProtobufCMessage *m, int depth)
{
    const ProtobufCMessageDescriptor *d = m->descriptor;

    for (unsigned i = 0; i < d->n_fields; i++) {
        const ProtobufCFieldDescriptor *f = &d->fields[i];
        ProtobufCMessage *child = nullptr;
        union value element = {};

        if (f->type == PROTOBUF_C_TYPE_MESSAGE) {
            const ProtobufCMessageDescriptor *type = f->descriptor;

            child = malloc(type->sizeof_message);
            ck_assert_ptr_nonnull(child);
            protobuf_c_message_init(type, child);
        }
        set_field(m, f, child, &element);
        if (!release_has(mem_printf("log: %s[. ]* %s = %u[ \n]*", d->short_name,
                                    f->name, f->id))) {
            unsigned level = this_release.level_of(&command);

            ck_assert_msg(
                !release_has(mem_printf("feature level: %u\n", level)),
                "%s.%s is not in %s, but its command has level %u",
                d->short_name, f->name, surface_path, level);
        } else if (child != nullptr && depth < DEPTH_MAX) {
            check_fields(child, depth + 1);
        }
        protobuf_c_message_init(d, m);
        free(child);
    }
}

TEST(J9_command_with_a_new_field_has_a_new_level)
{
    const char *top = getenv("PAWL_TOP");

    surface_path = mem_printf("%s/tests/releases/released-surface.txt",
                              top != nullptr ? top : ".");
    ck_assert(release_has(mem_printf("feature level: %d\n", LEVEL_FIRST)));
    check_fields(&command.base, 0);
    free(surface_path);
}

int main(void)
{
    return suite_run(nullptr, nullptr);
}
