/*
 * print.h - prints a result as text, as a table, as JSON, or as one line per
 * field (-w fields).
 *
 * A result is described once, by a function that passes its fields and its text
 * to ctl_record(). For example:
 *
 *     const struct ctl_field fields[] = {
 *         {"ID", "LEASE", CTL_LEASE(r->lease)},
 *         {"TTL", "TTL", CTL_NUMBER(r->ttl_s)},
 *         {},
 *     };
 *
 *     ctl_record(p, fields, "lease {ID} granted with TTL({TTL}s)\n");
 *
 * JSON has the fields that have a name, in etcdctl's format: one line, bytes in
 * base64. But ids are strings, since jq and JavaScript round numbers of 64
 * bits; they are numbers only under the name etcdctl. The "fields" format has
 * the same fields, with the names that etcdctl uses there. A table has the
 * fields that have a column; the records of a list are its rows. A record
 * without columns is printed as text instead.
 *
 * A protobuf message needs no such list: ctl_message() takes its fields from
 * its descriptor.
 */
#ifndef PAWL_CTL_PRINT_H
#define PAWL_CTL_PRINT_H

#include <locale.h>
#include <stdarg.h>
#include <stdio.h>

#include "client/ctl/base/options.h"

struct ctl_printer {
    FILE *out;
    const struct ctl_options *options;
    enum ctl_format format; /* a result may change CTL_TABLE to CTL_SIMPLE */
    struct libscols_table *table; /* rows that are not printed yet, or NULL */
    locale_t locale_before; /* while there is a table, UTF-8 is used instead */
    bool needs_comma;       /* before the next name or value of JSON */
    bool is_previous;       /* names of fields get the prefix "Prev" */
    bool is_terminal;       /* out is a terminal */
};

/* Describes a result by calling ctl_record(). If the function does not call it
 * for an item of a list, that item is left out. */
typedef void ctl_describe(struct ctl_printer *p, const void *result);

enum ctl_type {
    CTL_TYPE_END, /* ends an array of fields */
    CTL_TYPE_NUMBER,
    CTL_TYPE_UNSIGNED,
    CTL_TYPE_SIZE,     /* "25 kB"; a number in JSON */
    CTL_TYPE_DURATION, /* microseconds, as "1.293ms", also in JSON */
    CTL_TYPE_TIME,     /* seconds since 1970, as a date, also in JSON */
    CTL_TYPE_LEASE,    /* 16 hex digits, none for 0; decimal in JSON */
    CTL_TYPE_MEMBER,   /* a member or cluster id: hex; decimal in JSON */
    CTL_TYPE_BOOL,
    CTL_TYPE_TEXT,
    CTL_TYPE_BYTES,
    CTL_TYPE_FIELDS, /* an object in JSON; their columns are the record's */
    CTL_TYPE_RECORD,
    CTL_TYPE_LIST, /* a list of records */
    CTL_TYPE_TEXTS,
    CTL_TYPE_KEYS, /* struct pawl_bytes; null in JSON if there are none */
};

/* All pointers are borrowed. The macros below set the type and its value. */
struct ctl_field {
    const char *name;   /* NULL: it is only a column */
    const char *column; /* NULL: tables do not have this field */
    enum ctl_type type;
    enum { CTL_UNLESS_EMPTY, CTL_ALWAYS, CTL_NEVER } json;
    bool is_escaped;  /* escaped in text too, not only in tables */
    bool is_verbatim; /* not escaped in tables; only for the last column */
    bool is_value;    /* a key's value; may span lines at a terminal */
    uint64_t number;
    struct pawl_bytes bytes;
    const struct ctl_field *fields;
    const void *items;
    size_t n, item_size;    /* item_size 0: the items are pointers to records */
    ctl_describe *describe; /* describes one item */
    const char *separator;  /* between items, except in JSON; NULL: none */
    const char *suffix;     /* after each item, except in JSON; NULL: none */
};

#define CTL_NUMBER(x) CTL_TYPE_NUMBER, .number = (uint64_t)(x)
#define CTL_UNSIGNED(x) CTL_TYPE_UNSIGNED, .number = (x)
#define CTL_SIZE(x) CTL_TYPE_SIZE, .number = (uint64_t)(x)
#define CTL_DURATION(x) CTL_TYPE_DURATION, .number = (x)
#define CTL_TIME(x) CTL_TYPE_TIME, .number = (uint64_t)(x)
#define CTL_LEASE(x) CTL_TYPE_LEASE, .number = (uint64_t)(x)
#define CTL_MEMBER(x) CTL_TYPE_MEMBER, .number = (x)
#define CTL_BOOL(x) CTL_TYPE_BOOL, .number = (x)
#define CTL_TEXT(x) CTL_TYPE_TEXT, .bytes = pawl_text(x)
#define CTL_BYTES(x) CTL_TYPE_BYTES, .bytes = (x)
#define CTL_FIELDS(x) CTL_TYPE_FIELDS, .fields = (x)
/* x may be NULL. */
#define CTL_RECORD(x, function)                                                \
    CTL_TYPE_RECORD, .items = (x), .n = (x) != nullptr, .describe = (function)
#define CTL_LIST(x, count, function)                                           \
    CTL_TYPE_LIST, .items = (x), .n = (count), .item_size = sizeof(*(x)),      \
        .describe = (function)
#define CTL_MESSAGES(x, count, function)                                       \
    CTL_TYPE_LIST, .items = (x), .n = (count), .describe = (function)
#define CTL_TEXTS(x, count, between)                                           \
    CTL_TYPE_TEXTS, .items = (x), .n = (count), .separator = (between)
#define CTL_KEYS(x, count, between)                                            \
    CTL_TYPE_KEYS, .items = (x), .n = (count), .separator = (between)

/* Prints a result in the format of the options. */
void ctl_print(FILE *out, const struct ctl_options *options,
               ctl_describe *describe, const void *result);

/* Prints one record. text is a template, in which {X} stands for the field with
 * the name or the column X. If text is NULL, the record is a line of all
 * columns with commas between them. */
void ctl_record(struct ctl_printer *p, const struct ctl_field *fields,
                const char *text);

#define CTL_FIELDS_MAX 32

/*
 * Lists the fields of a protobuf message, followed by the fields in more, which
 * may be NULL. A field in more replaces the message's field of the same name.
 * In text, a repeated string has a line for each item.
 */
void ctl_message_fields(struct ctl_field fields[CTL_FIELDS_MAX + 1],
                        const void *message, const struct ctl_field *more);
/* Calls ctl_record() with the fields that ctl_message_fields() lists. */
void ctl_message(struct ctl_printer *p, const void *message,
                 const struct ctl_field *more, const char *text);
/* ctl_message() without more fields, and without text. */
ctl_describe ctl_plain_message;
/* Returns the field of a message that has this name, or all zeros if there is
 * no such field. */
struct ctl_field ctl_field_of(const void *message, const char *name);
/* Describes a result that is a list: a struct ctl_field made by CTL_LIST(). */
ctl_describe ctl_list;

/* Prints printable UTF-8 unchanged, and control characters and other bytes as
 * \x1f. */
void ctl_print_escaped(FILE *out, struct pawl_bytes b);
/* These two print a message as one line, with escapes for control characters,
 * because it may quote arguments or stored bytes. */
void ctl_say(FILE *out, const char *format, ...)
    __attribute__((format(printf, 2, 3)));
void ctl_vsay(FILE *out, const char *prefix, const char *format, va_list ap)
    __attribute__((format(printf, 3, 0)));
/* Prints b in double quotes, with the escapes of Go's %q, as etcdctl does. */
void ctl_print_quoted(FILE *out, struct pawl_bytes b);
/* Writes a time as in RFC 3339 to text, and returns text: in UTC, or in local
 * time with its offset. The text is empty if time_s is 0. */
#define CTL_TIME_BYTES 64
const char *ctl_time_text(char text[CTL_TIME_BYTES], int64_t time_s,
                          bool is_local);
/* Prints a line that says how far back the history goes. time_s may be 0. */
void ctl_print_history_start(FILE *out, int64_t revision, int64_t time_s);
/* Returns true if b has only printable UTF-8, newlines and tabs. */
bool ctl_is_text(struct pawl_bytes b);
/* These two print b as a JSON string. */
void ctl_json_text(FILE *out, struct pawl_bytes b);
void ctl_json_base64(FILE *out, struct pawl_bytes b);
void ctl_bytes(char *text, size_t size, int64_t bytes); /* "25 kB" */
/* open_memstream() that does not fail. */
FILE *ctl_memstream(char **text, size_t *size);

#endif
