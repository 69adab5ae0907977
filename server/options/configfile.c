/*
 * configfile.c - reads the document that libyaml has parsed.
 *
 */
#include "server/options/configfile.h"

#include <ctype.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <yaml.h>

#include "proto/base/base.h"
#include "proto/base/distance.h"
#include "proto/base/text.h"
#include "server/options/flags.h"
#include "server/options/report.h"
#include "server/options/unknown.h"

/* Sections, and the prefix of the flags in them. */
static const char *const sections[][2] = {
    {"client-transport-security", ""},
    {"peer-transport-security", "peer-"},
    {"discovery-config", "discovery-"},
    {"socket-options", "socket-"},
};

struct reader {
    const char *path;
    yaml_document_t document;
    configfile_set set;
    void *context;
    bool *is_used;    /* for each node: it is a flag's value or a section */
    bool has_content; /* an earlier document was not empty */
};

static bool bad(const struct reader *r, const yaml_node_t *node,
                const char *what)
{
    report_line(LOG_ERROR, "--config-file '%s': line %zu: %s", r->path,
                node->start_mark.line + 1, what);
    return false;
}

static const char *text_of(const yaml_node_t *node)
{
    return (const char *)node->data.scalar.value;
}

/*
 * The strings of a list, joined by commas, for the caller to free. Returns NULL
 * if the list has other elements.
 */
static char *join(struct reader *r, const yaml_node_t *list)
{
    char *all = mem_strdup("");

    for (const yaml_node_item_t *item = list->data.sequence.items.start;
         item < list->data.sequence.items.top; item++) {
        yaml_node_t *node = yaml_document_get_node(&r->document, *item);
        char *longer;

        if (node->type != YAML_SCALAR_NODE) {
            free(all);
            return nullptr;
        }
        longer =
            mem_printf("%s%s%s", all, all[0] != '\0' ? "," : "", text_of(node));
        free(all);
        all = longer;
    }
    return all;
}

/*
 * The value of a scalar, for the caller to free. Without quotes, null means no
 * value, and a number such as 8.589934592e+09, which Helm writes, is expanded.
 */
static char *value_of(const yaml_node_t *scalar)
{
    const char *text = text_of(scalar);
    char *end;
    double number = strtod(text, &end);

    if (scalar->data.scalar.style != YAML_PLAIN_SCALAR_STYLE) {
        return mem_strdup(text);
    }
    if (strcasecmp(text, "null") == 0 || strcmp(text, "~") == 0) {
        return mem_strdup("");
    }
    return *end == '\0' && strcasestr(text, "e+") != nullptr
               ? mem_printf("%.17g", number)
               : mem_strdup(text);
}

/* The flag for a key, for the caller to free. As in etcd, case is ignored. */
static char *name_of(const char *prefix, const char *key)
{
    /* allowed-cn below peer-transport-security is --peer-cert-allowed-cn. */
    bool allowed = strncasecmp(key, "allowed-", 8) == 0;
    bool of_client =
        prefix[0] == '\0' && (allowed || strcasecmp(key, "crl-file") == 0);
    /* etcd 3.3's sample has peer-client-cert-auth in the peer section. */
    bool has_prefix = text_begins_with(key, prefix);
    char *name = mem_printf("%s%s%s",
                            of_client    ? "client-"
                            : has_prefix ? ""
                                         : prefix,
                            allowed ? "cert-" : "", key);

    for (char *c = name; *c != '\0'; c++) {
        *c = (char)tolower((unsigned char)*c);
    }
    return name;
}

static const char *prefix_of(const char *key)
{
    for (size_t i = 0; i < ARRAY_LENGTH(sections); i++) {
        if (strcasecmp(sections[i][0], key) == 0) {
            return sections[i][1];
        }
    }
    return nullptr;
}

static bool is_section(const char *parent, const char *key,
                       const yaml_node_t *node)
{
    return parent == nullptr && prefix_of(key) != nullptr &&
           node->type == YAML_MAPPING_NODE;
}

static bool *is_used(const struct reader *r, const yaml_node_t *node)
{
    return &r->is_used[node - r->document.nodes.start];
}

/*
 * Set is_used for the nodes that take effect. A merge key is rejected here,
 * before the mappings that it merges can cause other errors. section is as for
 * read_mapping().
 */
static bool mark_used(struct reader *r, const char *section,
                      const yaml_node_t *mapping)
{
    bool ok = true;

    for (const yaml_node_pair_t *pair = mapping->data.mapping.pairs.start;
         ok && pair < mapping->data.mapping.pairs.top; pair++) {
        yaml_node_t *key = yaml_document_get_node(&r->document, pair->key);
        yaml_node_t *node = yaml_document_get_node(&r->document, pair->value);
        const char *text = key->type == YAML_SCALAR_NODE ? text_of(key) : "";
        char *name =
            name_of(section != nullptr ? prefix_of(section) : "", text);

        if (strcmp(text, "<<") == 0) {
            ok = bad(r, key,
                     "the merge key '<<' is not supported; repeat the settings "
                     "instead");
        } else if (is_section(section, text, node)) {
            *is_used(r, node) = true;
            ok = mark_used(r, text, node);
        } else if (flags_is_known(name)) {
            *is_used(r, node) = true;
            for (const yaml_node_item_t *item = node->data.sequence.items.start;
                 node->type == YAML_SEQUENCE_NODE &&
                 item < node->data.sequence.items.top;
                 item++) {
                r->is_used[*item - 1] = true; /* ids count from 1 */
            }
        }
        free(name);
    }
    return ok;
}

/* By a convention of Docker Compose, "x-" marks a key that is not a setting. */
static bool is_extension(const char *key)
{
    return strncasecmp(key, "x-", 2) == 0;
}

/*
 * Does this pair only define an anchor that takes effect elsewhere? The node of
 * an alias is that of its anchor, and so comes before the key. Outside of an
 * extension, only a mapping can be such a definition, because the key of a
 * value may be a wrong name for a setting. So may one that resembles a section.
 */
static bool is_definition(struct reader *r, const char *key,
                          const yaml_node_pair_t *pair, bool in_extension)
{
    const yaml_node_t *node = yaml_document_get_node(&r->document, pair->value);
    bool may_define = node->type == YAML_MAPPING_NODE && !flags_is_known(key);

    for (size_t i = 0; i < ARRAY_LENGTH(sections); i++) {
        may_define &= edit_distance(key, sections[i][0]) > 2;
    }
    return (may_define || in_extension || is_extension(key)) &&
           pair->value > pair->key && *is_used(r, node);
}

/*
 * Reject a security setting anywhere within parent, whose content is not read.
 * Positions find the nested mappings, because aliases can form a cycle.
 */
static bool check_unread(struct reader *r, const yaml_node_t *parent,
                         bool in_extension)
{
    for (const yaml_node_t *m = parent;
         m < r->document.nodes.top &&
         m->start_mark.index < parent->end_mark.index;
         m++) {
        if (m->type != YAML_MAPPING_NODE || (m != parent && *is_used(r, m))) {
            continue;
        }
        for (const yaml_node_pair_t *pair = m->data.mapping.pairs.start;
             pair < m->data.mapping.pairs.top; pair++) {
            yaml_node_t *key = yaml_document_get_node(&r->document, pair->key);

            if (key->type == YAML_SCALAR_NODE &&
                unknown_is_about_security(text_of(key)) &&
                (*is_used(r, m) ||
                 !is_definition(r, text_of(key), pair, in_extension))) {
                return bad(
                    r, key,
                    "a security setting below an unknown key has no "
                    "effect: move or remove it" CONFIGFILE_ANCHOR_ADVICE);
            }
        }
    }
    return true;
}

static bool read_value(struct reader *r, const char *section, const char *key,
                       const yaml_node_pair_t *pair)
{
    yaml_node_t *node = yaml_document_get_node(&r->document, pair->value);
    char *name = name_of(section != nullptr ? prefix_of(section) : "", key);
    char *value = node->type == YAML_SCALAR_NODE     ? value_of(node)
                  : node->type == YAML_SEQUENCE_NODE ? join(r, node)
                                                     : nullptr;
    bool is_group = is_extension(key) && node->type != YAML_SCALAR_NODE;
    bool ok = is_definition(r, name, pair, is_extension(key)) ||
              ((is_group || r->set(r->context, section, name, value)) &&
               check_unread(r, node, is_group));

    free(name);
    free(value);
    return ok;
}

/*
 * Read the settings of a mapping. section is its key, or NULL for the document.
 */
static bool read_mapping(struct reader *r, const char *section,
                         const yaml_node_t *mapping)
{
    bool ok = true;

    for (const yaml_node_pair_t *pair = mapping->data.mapping.pairs.start;
         pair < mapping->data.mapping.pairs.top; pair++) {
        yaml_node_t *key = yaml_document_get_node(&r->document, pair->key);
        yaml_node_t *node = yaml_document_get_node(&r->document, pair->value);

        if (key->type != YAML_SCALAR_NODE) {
            return bad(r, key, "expected a flag name");
        }
        for (const yaml_node_pair_t *p = mapping->data.mapping.pairs.start;
             p < pair; p++) {
            if (strcasecmp(
                    text_of(yaml_document_get_node(&r->document, p->key)),
                    text_of(key)) == 0) {
                report_line(LOG_WARN,
                            "--config-file '%s': line %zu: %s is repeated; "
                            "later values override earlier ones",
                            r->path, key->start_mark.line + 1, text_of(key));
            }
        }
        if (is_section(section, text_of(key), node)) {
            ok = read_mapping(r, text_of(key), node) && ok;
        } else {
            ok = read_value(r, section, text_of(key), pair) && ok;
        }
    }
    return ok;
}

static bool is_empty(const yaml_node_t *node)
{
    char *value = node->type == YAML_SCALAR_NODE ? value_of(node) : nullptr;
    bool is_null = value != nullptr && value[0] == '\0';

    free(value);
    return is_null ||
           (node->type == YAML_MAPPING_NODE &&
            node->data.mapping.pairs.start == node->data.mapping.pairs.top);
}

/* Only one of the documents in a file may have content. */
static bool read_document(struct reader *r, const yaml_node_t *root)
{
    bool ok;

    if (is_empty(root)) {
        return true;
    }
    if (r->has_content) {
        return bad(r, root, "a second YAML document begins; remove the '---'");
    }
    r->has_content = true;
    if (root->type != YAML_MAPPING_NODE) {
        return bad(r, root, "expected lines of the form 'FLAG: VALUE'");
    }
    r->is_used =
        mem_alloc((size_t)(r->document.nodes.top - r->document.nodes.start),
                  sizeof(bool));
    ok = mark_used(r, nullptr, root) && read_mapping(r, nullptr, root);
    free(r->is_used);
    return ok;
}

static bool read_documents(struct reader *r, yaml_parser_t *parser)
{
    bool has_line; /* an error in the encoding has only an offset */

    while (yaml_parser_load(parser, &r->document)) {
        const yaml_node_t *root = yaml_document_get_root_node(&r->document);
        bool is_end = root == nullptr, ok = is_end || read_document(r, root);

        yaml_document_delete(&r->document);
        if (is_end || !ok) {
            return ok;
        }
    }
    has_line = parser->error != YAML_READER_ERROR;
    report_line(LOG_ERROR, "--config-file '%s': %s %zu: %s", r->path,
                has_line ? "line" : "byte",
                has_line ? parser->problem_mark.line + 1
                         : parser->problem_offset,
                parser->problem != nullptr ? parser->problem : "invalid YAML");
    return false;
}

bool configfile_read(const char *path, configfile_set set, void *context)
{
    struct reader r = {.path = path, .set = set, .context = context};
    FILE *file = fopen(path, "re");
    yaml_parser_t parser;
    bool ok;

    if (file == nullptr) {
        report_line(LOG_ERROR, "--config-file '%s': %s", path, strerror(errno));
        return false;
    }
    if (!yaml_parser_initialize(&parser)) {
        abort(); /* no memory */
    }
    yaml_parser_set_input_file(&parser, file);
    ok = read_documents(&r, &parser);
    yaml_parser_delete(&parser);
    (void)fclose(file); /* ignore errors: the file was only read */
    return ok;
}
