/*
 * print.c - prints the fields of a result in each format.
 */
#include "client/ctl/base/print.h"

#include <ctype.h>
#include <inttypes.h>
#include <json-c/json.h>
#include <libsmartcols/libsmartcols.h>
#include <locale.h>
#include <protobuf-c/protobuf-c.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "proto/base/base.h"
#include "proto/base/base64.h"
#include "proto/base/text.h"

#define COLUMNS_MAX 16

FILE *ctl_memstream(char **text, size_t *size)
{
    FILE *f = open_memstream(text, size);

    ASSERT(f != nullptr); /* fails only without memory */
    return f;
}

/* Prints each byte as \xNN. */
static void print_hex(FILE *out, const unsigned char *data, size_t size)
{
    static const char digits[] = "0123456789abcdef";
    char text[1024];

    for (size_t i = 0, n = 0; i < size; i++) {
        text[n++] = '\\';
        text[n++] = 'x';
        text[n++] = digits[data[i] >> 4];
        text[n++] = digits[data[i] & 15];
        if (n == sizeof(text) || i + 1 == size) {
            fwrite(text, 1, n, out);
            n = 0;
        }
    }
}

/* Returns the number of bytes at data that are printable ASCII, other than the
 * quote and the backslash. No output escapes them. */
static size_t plain_size(const char *data, size_t size)
{
    size_t n = 0;

    while (n < size && data[n] >= ' ' && data[n] <= '~' && data[n] != '"' &&
           data[n] != '\\') {
        n++;
    }
    return n;
}

/* Returns the size of the next printable characters; 0 if there is none. */
static size_t run_size(const char *data, size_t size)
{
    size_t n = plain_size(data, size);

    return n > 0 ? n : text_printable_size(data, size);
}

void ctl_print_escaped(FILE *out, struct pawl_bytes b)
{
    const char *data = b.data;

    for (size_t i = 0; i < b.size;) {
        size_t n = run_size(data + i, b.size - i);

        if (n == 0 || (data[i] == '\\' && i + 1 < b.size &&
                       /*
                        * Escape the backslash of a literal \x, which would look
                        * like an escape.
                        */
                       data[i + 1] == 'x')) {
            print_hex(out, (const unsigned char *)data + i, 1);
            i++;
        } else {
            fwrite(data + i, 1, n, out);
            i += n;
        }
    }
}

void ctl_vsay(FILE *out, const char *prefix, const char *format, va_list ap)
{
    char *raw, *text;
    int size = vasprintf(&raw, format, ap);

    ASSERT(size >= 0);
    text = text_escaped(raw);
    fprintf(out, "%s%s\n", prefix, text); /* Print the line in one write. */
    free(text);
    free(raw);
}

void ctl_say(FILE *out, const char *format, ...)
{
    va_list ap;

    va_start(ap, format);
    ctl_vsay(out, "", format, ap);
    va_end(ap);
}

bool ctl_is_text(struct pawl_bytes b)
{
    const char *data = b.data;
    size_t i = 0, n = 1;

    for (; i < b.size && n > 0; i += n) {
        n = data[i] == '\n' || data[i] == '\r' || data[i] == '\t'
                ? 1
                : run_size(data + i, b.size - i);
    }
    return i == b.size;
}

/* "25 kB", "1.2 MB" */
void ctl_bytes(char *text, size_t size, int64_t bytes)
{
    static const char *const units[] = {"B", "kB", "MB", "GB", "TB", "PB"};
    double value = (double)bytes;
    size_t unit = 0;

    while (value >= 1000 && unit + 1 < ARRAY_LENGTH(units)) {
        value /= 1000;
        unit++;
    }
    snprintf(text, size, unit > 0 && value < 10 ? "%.1f %s" : "%.0f %s", value,
             units[unit]);
}

/* ---- values -------------------------------------------------------------- */

static void print_duration(FILE *out, uint64_t us)
{
    if (us < 1000) {
        fprintf(out, "%" PRIu64 "\u00b5s", us);
    } else if (us < 1000000) {
        fprintf(out, "%.3fms", (double)us / 1e3);
    } else {
        fprintf(out, "%.3fs", (double)us / 1e6);
    }
}

/*
 * Stored bytes must not control a terminal. A value that is text keeps its line
 * breaks and tabs, and output to a pipe or a file is exact.
 */
static bool needs_escaping(const struct ctl_printer *p,
                           const struct ctl_field *f)
{
    return p->is_terminal && !(f->is_value && ctl_is_text(f->bytes));
}

static void print_bytes(struct ctl_printer *p, const struct ctl_field *f)
{
    const unsigned char *data = f->bytes.data;

    if (f->type == CTL_TYPE_BYTES && p->format == CTL_SIMPLE &&
        p->options != nullptr && p->options->hex) {
        print_hex(p->out, data, f->bytes.size);
    } else if (needs_escaping(p, f)) {
        ctl_print_escaped(p->out, f->bytes);
    } else if (f->bytes.size > 0) {
        fwrite(data, 1, f->bytes.size, p->out);
    }
}

/* Returns item i of a list as a separate field. */
static struct ctl_field item_of(const struct ctl_field *list, size_t i)
{
    const char *const *texts = list->items;
    const struct pawl_bytes *keys = list->items;
    const char *records = list->items;

    switch (list->type) {
    case CTL_TYPE_TEXTS:
        return (struct ctl_field){nullptr, nullptr, CTL_TEXT(texts[i])};
    case CTL_TYPE_KEYS:
        return (struct ctl_field){nullptr, nullptr, CTL_BYTES(keys[i])};
    default:
        ASSERT(list->type == CTL_TYPE_LIST);
        records = list->item_size > 0 ? records + i * list->item_size
                                      : ((const void *const *)list->items)[i];
        return (struct ctl_field){nullptr, nullptr,
                                  CTL_RECORD(records, list->describe)};
    }
}

const char *ctl_time_text(char text[CTL_TIME_BYTES], int64_t time_s,
                          bool is_local)
{
    struct tm tm = {};
    size_t n;
    long minutes;

    text[0] = '\0';
    if (time_s == 0 || (is_local ? localtime_r : gmtime_r)(&(time_t){time_s},
                                                           &tm) == nullptr) {
        return text;
    }
    n = strftime(text, CTL_TIME_BYTES, "%FT%T", &tm);
    minutes = labs(tm.tm_gmtoff) / 60;
    if (minutes == 0) {
        snprintf(text + n, CTL_TIME_BYTES - n, "Z");
    } else {
        snprintf(text + n, CTL_TIME_BYTES - n, "%c%02ld:%02ld",
                 tm.tm_gmtoff < 0 ? '-' : '+', minutes / 60, minutes % 60);
    }
    return text;
}

static void print_time(FILE *out, int64_t time_s, bool is_local)
{
    char text[CTL_TIME_BYTES];

    fputs(ctl_time_text(text, time_s, is_local), out);
}

void ctl_print_history_start(FILE *out, int64_t revision, int64_t time_s)
{
    fprintf(out, "History is available from revision %" PRId64 "%s", revision,
            time_s != 0 ? ", written at " : "");
    print_time(out, time_s, true);
    fputs(".\n", out);
}

/* Prints a value as text. Records with columns may become rows of p->table
 * instead. */
static void print_value(struct ctl_printer *p, const struct ctl_field *f)
{
    char size[32];

    switch (f->type) {
    case CTL_TYPE_END:
        abort();
    case CTL_TYPE_NUMBER:
        fprintf(p->out, "%" PRId64, (int64_t)f->number);
        break;
    case CTL_TYPE_UNSIGNED:
        fprintf(p->out, "%" PRIu64, f->number);
        break;
    case CTL_TYPE_SIZE:
        ctl_bytes(size, sizeof(size), (int64_t)f->number);
        fputs(size, p->out);
        break;
    case CTL_TYPE_DURATION:
        print_duration(p->out, f->number);
        break;
    case CTL_TYPE_TIME:
        print_time(p->out, (int64_t)f->number, true);
        break;
    case CTL_TYPE_LEASE:
        fprintf(p->out, "%.*" PRIx64, f->number != 0 ? 16 : 0, f->number);
        break;
    case CTL_TYPE_MEMBER:
        fprintf(p->out, "%" PRIx64, f->number);
        break;
    case CTL_TYPE_BOOL:
        fputs(f->number != 0 ? "true" : "false", p->out);
        break;
    case CTL_TYPE_TEXT:
    case CTL_TYPE_BYTES:
        print_bytes(p, f);
        break;
    case CTL_TYPE_FIELDS:
        for (f = f->fields; f->type != CTL_TYPE_END; f++) {
            print_value(p, f);
        }
        break;
    case CTL_TYPE_RECORD:
        if (f->items != nullptr) {
            f->describe(p, f->items);
        }
        break;
    case CTL_TYPE_LIST:
    case CTL_TYPE_TEXTS:
    case CTL_TYPE_KEYS:
        for (size_t i = 0; i < f->n; i++) {
            struct ctl_field item = item_of(f, i);

            fputs(i > 0 && f->separator != nullptr ? f->separator : "", p->out);
            print_value(p, &item);
            fputs(f->suffix != nullptr ? f->suffix : "", p->out);
        }
        break;
    }
}

/* ---- JSON ---------------------------------------------------------------- */

/* Prints a value for the machine-readable formats, "json" and "fields". Sizes
 * are plain numbers, and times are in UTC. Ids are decimal; with --hex they are
 * in hex, as the arguments of pawlctl are. */
static void print_for_programs(struct ctl_printer *p, const struct ctl_field *f)
{
    bool is_id = f->type == CTL_TYPE_LEASE || f->type == CTL_TYPE_MEMBER;

    if (is_id && p->options->hex) {
        fprintf(p->out, "%" PRIx64, f->number);
    } else if (f->type == CTL_TYPE_MEMBER) {
        fprintf(p->out, "%" PRIu64, f->number);
    } else if (is_id || f->type == CTL_TYPE_SIZE) {
        fprintf(p->out, "%" PRId64, (int64_t)f->number);
    } else if (f->type == CTL_TYPE_TIME) {
        print_time(p->out, (int64_t)f->number, false);
    } else {
        print_value(p, f);
    }
}

void ctl_json_text(FILE *out, struct pawl_bytes b)
{
    struct json_object *s = json_object_new_string_len(b.data, (int)b.size);

    ASSERT(s != nullptr); /* fails only without memory */
    fputs(json_object_to_json_string_ext(s, JSON_C_TO_STRING_NOSLASHESCAPE),
          out);
    json_object_put(s);
}

void ctl_json_base64(FILE *out, struct pawl_bytes b)
{
    struct buffer text = {};

    base64_append(&text, (struct slice){b.data, b.size});
    fprintf(out, "\"%.*s\"", (int)text.size, (const char *)text.data);
    buffer_release(&text);
}

static bool is_in_json(const struct ctl_field *f)
{
    bool is_empty = f->number == 0 && f->bytes.size == 0 && f->n == 0 &&
                    f->fields == nullptr;

    return f->name != nullptr && f->json != CTL_NEVER &&
           (f->json == CTL_ALWAYS || !is_empty);
}

static void json_value(struct ctl_printer *p, const struct ctl_field *f)
{
    const char *id_quote =
        p->options->as_etcdctl && !p->options->hex ? "" : "\"";

    if (f->type == CTL_TYPE_RECORD) {
        print_value(p, f); /* ctl_record() calls this function again */
        return;
    }
    fputs(p->needs_comma ? "," : "", p->out);
    p->needs_comma = false;
    switch (f->type) {
    case CTL_TYPE_LEASE:
    case CTL_TYPE_MEMBER:
        fputs(id_quote, p->out);
        print_for_programs(p, f);
        fputs(id_quote, p->out);
        break;
    case CTL_TYPE_DURATION:
    case CTL_TYPE_TIME:
        fputc('"', p->out);
        print_for_programs(p, f);
        fputc('"', p->out);
        break;
    case CTL_TYPE_TEXT:
        ctl_json_text(p->out, f->bytes);
        break;
    case CTL_TYPE_BYTES:
        ctl_json_base64(p->out, f->bytes);
        break;
    case CTL_TYPE_FIELDS:
        fputc('{', p->out);
        for (f = f->fields; f->type != CTL_TYPE_END; f++) {
            if (is_in_json(f)) {
                fprintf(p->out, "%s\"%s\":", p->needs_comma ? "," : "",
                        f->name);
                p->needs_comma = false;
                json_value(p, f);
            }
        }
        fputc('}', p->out);
        break;
    case CTL_TYPE_LIST:
    case CTL_TYPE_TEXTS:
    case CTL_TYPE_KEYS:
        if (f->type == CTL_TYPE_KEYS && f->n == 0) {
            fputs("null", p->out);
            break;
        }
        fputc('[', p->out);
        for (size_t i = 0; i < f->n; i++) {
            struct ctl_field item = item_of(f, i);

            json_value(p, &item);
        }
        fputc(']', p->out);
        break;
    default:
        print_for_programs(p, f);
    }
    p->needs_comma = true;
}

/* ---- a line for each field ----------------------------------------------- */

/* In this format, etcdctl mostly capitalises the name that JSON has. These are
 * the exceptions. */
static const char *const line_names[][2] = {
    {"cluster_id", "ClusterID"},
    {"member_id", "MemberID"},
    {"id", "ID"},
    {"ttl", "TTL"},
    {"granted-ttl", "GrantedTTL"},
    {"keys", "Key"},
    {"peerURLs", "PeerURL"},
    {"clientURLs", "ClientURL"},
    {"dbSize", "DBSize"},
    {"dbSizeInUse", "DBSizeInUse"},
    {"dbSizeQuota", "DBSizeQuota"},
    {"alarm", "AlarmType"},
};

/* "mod_revision" becomes "ModRevision". */
static void print_line_name(struct ctl_printer *p, const char *name)
{
    for (size_t i = 0; i < ARRAY_LENGTH(line_names); i++) {
        name = strcmp(name, line_names[i][0]) == 0 ? line_names[i][1] : name;
    }
    fputs(p->is_previous ? "\"Prev" : "\"", p->out);
    for (const char *c = name; *c != '\0'; c++) {
        if (*c != '_') {
            fputc(c == name || c[-1] == '_' ? toupper(*c) : *c, p->out);
        }
    }
    fputs("\" : ", p->out);
}

void ctl_print_quoted(FILE *out, struct pawl_bytes b)
{
    static const char special[] = "\"\\\a\b\f\n\r\t\v", names[] = "\"\\abfnrtv";
    const char *data = b.data;

    fputc('"', out);
    for (size_t i = 0, n; i != b.size; i += n != 0 ? n : 1) {
        const char *found = memchr(special, data[i], sizeof(special) - 1);

        n = run_size(data + i, b.size - i);
        if (found != nullptr) {
            fprintf(out, "\\%c", names[found - special]);
        } else if (n == 0) {
            print_hex(out, (const unsigned char *)data + i, 1);
        } else {
            fwrite(data + i, 1, n, out);
        }
    }
    fputc('"', out);
}

static void print_line(struct ctl_printer *p, const char *name,
                       const struct ctl_field *f)
{
    print_line_name(p, name);
    if (f->type == CTL_TYPE_TEXT || f->type == CTL_TYPE_BYTES) {
        ctl_print_quoted(p->out, f->bytes);
    } else {
        print_for_programs(p, f);
    }
    fputc('\n', p->out);
}

/* Prints a line for each field. A record or a list has no line itself, only its
 * fields have. */
static void print_lines(struct ctl_printer *p, const struct ctl_field *f)
{
    for (; f->type != CTL_TYPE_END; f++) {
        if (f->name == nullptr || f->json == CTL_NEVER) {
            continue;
        }
        if (f->type == CTL_TYPE_FIELDS) {
            print_lines(p, f->fields);
        } else if (f->type == CTL_TYPE_RECORD || f->type == CTL_TYPE_LIST) {
            p->is_previous = strncmp(f->name, "prev_", 5) == 0;
            print_value(p, f);
            p->is_previous = false;
        } else if (f->type == CTL_TYPE_TEXTS || f->type == CTL_TYPE_KEYS) {
            for (size_t i = 0; i < f->n; i++) {
                struct ctl_field item = item_of(f, i);

                print_line(p, f->name, &item);
            }
        } else {
            print_line(p, f->name, f);
        }
    }
}

/* ---- tables -------------------------------------------------------------- */

struct columns {
    const struct ctl_field *list[COLUMNS_MAX];
    size_t n;
};

static void find_columns(const struct ctl_field *f, struct columns *columns)
{
    for (; f->type != CTL_TYPE_END; f++) {
        if (f->type == CTL_TYPE_FIELDS) {
            find_columns(f->fields, columns);
        } else if (f->column != nullptr) {
            ASSERT(columns->n < COLUMNS_MAX);
            columns->list[columns->n++] = f;
        }
    }
}

static struct libscols_table *table_new(const struct columns *columns)
{
    struct libscols_table *t = scols_new_table();

    ASSERT(t != nullptr);                /* fails only without memory */
    scols_table_enable_noencoding(t, 1); /* cell_text() escapes the text */
    for (size_t i = 0; i < columns->n; i++) {
        const struct ctl_field *f = columns->list[i];
        bool is_amount =
            f->type == CTL_TYPE_NUMBER || f->type == CTL_TYPE_UNSIGNED ||
            f->type == CTL_TYPE_SIZE || f->type == CTL_TYPE_DURATION;

        if (scols_table_new_column(t, f->column, 0,
                                   is_amount ? SCOLS_FL_RIGHT : 0) == nullptr) {
            abort();
        }
    }
    return t;
}

/* Returns the escaped text of a cell, which the caller frees. */
static char *cell_text(const struct ctl_field *f)
{
    char *plain, *escaped;
    size_t n_plain, size;
    struct ctl_printer cell = {.out = ctl_memstream(&plain, &n_plain)};
    FILE *out;

    print_value(&cell, f);
    fclose(cell.out);
    if (f->is_verbatim) {
        return plain;
    }
    out = ctl_memstream(&escaped, &size);
    ctl_print_escaped(out, pawl_bytes_of(plain, n_plain));
    fclose(out);
    free(plain);
    return escaped;
}

/*
 * libsmartcols loops forever on text that the locale cannot decode. So on a
 * system without C.UTF-8, all bytes outside ASCII are escaped. This function
 * takes over text, and the caller frees the result. The locale is that of the
 * table.
 */
static char *fit_to_locale(char *text)
{
    bool is_decodable =
        mbstowcs(nullptr, text, 0) != (size_t)-1 && MB_CUR_MAX > 1;
    char *ascii;
    size_t size;
    FILE *out;

    if (is_decodable) {
        return text;
    }
    out = ctl_memstream(&ascii, &size);
    for (const unsigned char *c = (unsigned char *)text; *c != '\0'; c++) {
        fprintf(out, *c < 0x80 ? "%c" : "\\x%02x", *c);
    }
    fclose(out);
    free(text);
    return ascii;
}

static void add_row(struct ctl_printer *p, const struct columns *columns)
{
    struct libscols_line *row;

    if (p->table == nullptr) {
        /* This changes nothing if the system lacks that locale. */
        p->locale_before =
            uselocale(newlocale(LC_CTYPE_MASK, "C.UTF-8", (locale_t)0));
        p->table = table_new(columns);
    }
    ASSERT(scols_table_get_ncols(p->table) == columns->n);
    row = scols_table_new_line(p->table, nullptr);
    for (size_t i = 0; i < columns->n; i++) {
        char *text = fit_to_locale(cell_text(columns->list[i]));

        if (scols_line_refer_data(row, i, text) != 0) {
            abort();
        }
    }
}

/* Returns the text of a cell. Row 0 is the heading. */
static const char *cell_at(struct libscols_table *t, size_t row, size_t column)
{
    return scols_cell_get_data(
        row == 0
            ? scols_column_get_header(scols_table_get_column(t, column))
            : scols_line_get_cell(scols_table_get_line(t, row - 1), column));
}

static void print_border(FILE *out, const int *widths, size_t n)
{
    for (size_t i = 0; i < n; i++) {
        fputc('+', out);
        for (int j = 0; j < widths[i] + 2; j++) {
            fputc('-', out);
        }
    }
    fputs("+\n", out);
}

/* Prints a table with the borders of etcdctl 3.4, at which scripts split the
 * rows. */
static void print_with_borders(FILE *out, struct libscols_table *t)
{
    size_t n = scols_table_get_ncols(t), last = scols_table_get_nlines(t);
    int widths[COLUMNS_MAX] = {};

    for (size_t row = 0; row <= last; row++) {
        for (size_t i = 0; i < n; i++) {
            widths[i] = MAX(widths[i], (int)strlen(cell_at(t, row, i)));
        }
    }
    print_border(out, widths, n);
    for (size_t row = 0; row <= last; row++) {
        for (size_t i = 0; i < n; i++) {
            fprintf(out, "| %*s ", widths[i], cell_at(t, row, i));
        }
        fputs("|\n", out);
        if (row == 0 || row == last) {
            print_border(out, widths, n);
        }
    }
}

static void flush_table(struct ctl_printer *p)
{
    locale_t utf8;

    if (p->table == nullptr) {
        return;
    }
    scols_table_set_stream(p->table, p->out);
    if (p->options->as_etcdctl) {
        print_with_borders(p->out, p->table);
    } else {
        scols_print_table(p->table);
    }
    utf8 = uselocale(p->locale_before);
    if (utf8 != p->locale_before) {
        freelocale(utf8);
    }
    scols_unref_table(p->table);
    p->table = nullptr;
}

/* ---- text ---------------------------------------------------------------- */

static bool is_word(const char *name, const char *word, size_t size)
{
    return name != nullptr && strncmp(name, word, size) == 0 &&
           name[size] == '\0';
}

static void print_text(struct ctl_printer *p, const struct ctl_field *fields,
                       const char *text)
{
    for (; *text != '\0'; text++) {
        const struct ctl_field *f = fields;
        size_t size;

        if (*text != '{') {
            fputc(*text, p->out);
            continue;
        }
        size = strcspn(++text, "}");
        while (!is_word(f->name, text, size) &&
               !is_word(f->column, text, size)) {
            ASSERT(f->type != CTL_TYPE_END);
            f++;
        }
        if (f->is_escaped) {
            ctl_print_escaped(p->out, f->bytes);
        } else {
            print_value(p, f);
        }
        flush_table(p);
        text += size;
    }
}

/* ---- results ------------------------------------------------------------- */

void ctl_record(struct ctl_printer *p, const struct ctl_field *fields,
                const char *text)
{
    struct columns columns = {.n = 0};

    find_columns(fields, &columns);
    if (p->format == CTL_JSON) {
        json_value(p,
                   &(struct ctl_field){nullptr, nullptr, CTL_FIELDS(fields)});
    } else if (p->format == CTL_FIELD_LINES) {
        print_lines(p, fields);
    } else if (p->format == CTL_TABLE && columns.n > 0) {
        add_row(p, &columns);
    } else if (text != nullptr) {
        print_text(p, fields, text);
    } else {
        for (size_t i = 0; i < columns.n; i++) {
            print_value(p, columns.list[i]);
            fputs(i + 1 < columns.n ? ", " : "\n", p->out);
        }
    }
}

void ctl_list(struct ctl_printer *p, const void *list)
{
    (p->format == CTL_JSON ? json_value : print_value)(p, list);
}

void ctl_print(FILE *out, const struct ctl_options *options,
               ctl_describe *describe, const void *result)
{
    struct ctl_printer p = {.out = out,
                            .options = options,
                            .format = options->format,
                            .is_terminal = isatty(fileno(out)) == 1};

    describe(&p, result);
    flush_table(&p);
    fputs(p.format == CTL_JSON ? "\n" : "", out);
}

/* ---- protobuf messages --------------------------------------------------- */

/* Returns true if the field with this name holds a member or cluster id. */
static bool is_id(const char *name)
{
    return strcmp(name, "ID") == 0 || strcmp(name, "cluster_id") == 0 ||
           strcmp(name, "leader") == 0 || strcmp(name, "member") == 0 ||
           strcmp(name, "memberID") == 0 || strcmp(name, "member_id") == 0;
}

#define AT(type, offset)                                                       \
    (*(type const *)(const void *)((const char *)message + (offset)))

/* Converts a protobuf field. Only the types that occur in the printed messages
 * are supported. */
static struct ctl_field field_of(const void *message,
                                 const ProtobufCFieldDescriptor *d)
{
    struct ctl_field f = {.name = d->name};

    if (d->label == PROTOBUF_C_LABEL_REPEATED) {
        f.items = AT(void *, d->offset);
        f.n = AT(size_t, d->quantifier_offset);
    }
    switch (d->type) {
    case PROTOBUF_C_TYPE_MESSAGE:
        f.type = CTL_TYPE_LIST;
        f.describe = ctl_plain_message;
        if (d->label != PROTOBUF_C_LABEL_REPEATED) {
            f.type = CTL_TYPE_RECORD;
            f.items = AT(void *, d->offset);
            f.n = f.items != nullptr;
        }
        return f;
    case PROTOBUF_C_TYPE_STRING:
        return d->label == PROTOBUF_C_LABEL_REPEATED
                   ? (struct ctl_field){d->name, nullptr,
                                        CTL_TEXTS(f.items, f.n, nullptr),
                                        .suffix = "\n"}
                   : (struct ctl_field){d->name, nullptr,
                                        CTL_TEXT(AT(char *, d->offset))};
    case PROTOBUF_C_TYPE_BYTES:
        f.type = CTL_TYPE_BYTES;
        f.bytes = pawl_bytes_of(AT(ProtobufCBinaryData, d->offset).data,
                                AT(ProtobufCBinaryData, d->offset).len);
        return f;
    case PROTOBUF_C_TYPE_BOOL:
        return (struct ctl_field){
            d->name, nullptr, CTL_BOOL(AT(protobuf_c_boolean, d->offset) != 0)};
    case PROTOBUF_C_TYPE_ENUM:
    case PROTOBUF_C_TYPE_UINT32:
        return (struct ctl_field){d->name, nullptr,
                                  CTL_UNSIGNED(AT(uint32_t, d->offset))};
    default:
        ASSERT(d->type == PROTOBUF_C_TYPE_INT64 ||
               d->type == PROTOBUF_C_TYPE_UINT64);
        f.type = d->type == PROTOBUF_C_TYPE_INT64 ? CTL_TYPE_NUMBER
                 : is_id(d->name)                 ? CTL_TYPE_MEMBER
                                                  : CTL_TYPE_UNSIGNED;
        f.number = AT(uint64_t, d->offset);
        return f;
    }
}

struct ctl_field ctl_field_of(const void *message, const char *name)
{
    const ProtobufCFieldDescriptor *d =
        protobuf_c_message_descriptor_get_field_by_name(
            ((const ProtobufCMessage *)message)->descriptor, name);

    return d != nullptr ? field_of(message, d) : (struct ctl_field){};
}

void ctl_message_fields(struct ctl_field fields[CTL_FIELDS_MAX + 1],
                        const void *message, const struct ctl_field *more)
{
    const ProtobufCMessageDescriptor *d =
        ((const ProtobufCMessage *)message)->descriptor;
    size_t n = d->n_fields;

    ASSERT(n <= CTL_FIELDS_MAX);
    for (size_t i = 0; i < n; i++) {
        fields[i] = field_of(message, &d->fields[i]);
    }
    for (; more != nullptr && more->type != CTL_TYPE_END; more++) {
        const ProtobufCFieldDescriptor *same =
            more->name == nullptr
                ? nullptr
                : protobuf_c_message_descriptor_get_field_by_name(d,
                                                                  more->name);

        ASSERT(n < CTL_FIELDS_MAX);
        fields[same != nullptr ? (size_t)(same - d->fields) : n++] = *more;
    }
    fields[n] = (struct ctl_field){};
}

void ctl_message(struct ctl_printer *p, const void *message,
                 const struct ctl_field *more, const char *text)
{
    struct ctl_field fields[CTL_FIELDS_MAX + 1];

    ctl_message_fields(fields, message, more);
    ctl_record(p, fields, text);
}

void ctl_plain_message(struct ctl_printer *p, const void *result)
{
    ctl_message(p, result, nullptr, "");
}
