/*
 * ui.c - serves the web UI. The files of ui/ are embedded in pawld.
 *
 * The web UI reads the cluster through the JSON API, as any client does, so it
 * shows only what its user may read.
 */
#include "server/gateway/http_request.h"

#include <inttypes.h>
#include <string.h>
#include <xxhash.h>

#include "proto/base/embed.h"
#include "proto/base/text.h"
#include "proto/base/url.h"
#include "proto/json/json.h"
#include "server/request/caller.h"
#include "server/state/members.h"

#define EMBED(symbol, file) EMBED_FILE(symbol, "server/gateway/ui/" file)

/* The files NAME.js of the web UI. */
/* clang-format off */
#define SCRIPTS(X) \
    X(main) X(transport) X(login) X(api) X(poll) X(text) X(dom) \
    X(table) X(cluster) X(health) X(links) X(keys) X(history) X(compare) \
    X(diff) X(edit) X(locks) X(access)
/* clang-format on */
#define EMBED_SCRIPT(name) EMBED(ui_##name, #name ".js");
#define SCRIPT_ROW(name)                                                       \
    {"/ui/" #name ".js", JAVASCRIPT, ui_##name##_begin, ui_##name##_end},

SCRIPTS(EMBED_SCRIPT)
EMBED(ui_index, "index.html");
EMBED(ui_style, "style.css");
EMBED(ui_icon, "icon.svg");

#define JAVASCRIPT "text/javascript; charset=utf-8"

static const struct file {
    /*
     * An embedded file: its URL path, its content type, and the bounds of its
     * content.
     */
    const char *path, *type, *begin, *end;
} files[] = {
    {"/ui/", "text/html; charset=utf-8", ui_index_begin, ui_index_end},
    {"/ui/style.css", "text/css; charset=utf-8", ui_style_begin, ui_style_end},
    {"/ui/icon.svg", "image/svg+xml", ui_icon_begin, ui_icon_end},
    SCRIPTS(SCRIPT_ROW)};

/* The web UI may run only the scripts of this server, and may connect only to
 * this server. */
#define POLICY                                                                 \
    "default-src 'none'; script-src 'self'; style-src 'self'; "                \
    "img-src 'self'; base-uri 'none'; form-action 'none'; "                    \
    "frame-ancestors 'none'; connect-src 'self'"

static const char *make_tag(const struct http_request *r, const struct file *f)
{
    XXH64_hash_t hash = XXH3_64bits(f->begin, (size_t)(f->end - f->begin));

    return arena_printf(rpc_call_arena(r->call), "\"%016" PRIx64 "\"",
                        (uint64_t)hash);
}

static void respond(struct http_request *r, const struct file *f)
{
    const char *tag = make_tag(r, f);
    struct slice known;

    http_add_header(r, "Content-Security-Policy", POLICY);
    http_add_header(r, "ETag", tag);
    /* The browser must revalidate its copy, with the ETag. */
    http_add_header(r, "Cache-Control", "no-cache");
    if (rpc_call_metadata(r->call, "if-none-match", &known) &&
        memmem(known.data, known.size, tag, strlen(tag)) != nullptr) {
        http_respond(r, 304, f->type, nullptr, 0);
    } else {
        http_respond(r, 200, f->type, f->begin, (size_t)(f->end - f->begin));
    }
}

/* Appends the client URLs of all members, as the items of an array. */
static void append_client_urls(const struct http_request *r, struct buffer *out)
{
    const struct members *ms = applier_member_set(r->service->applier);

    for (size_t i = 0; i < ms->n; i++) {
        for (size_t j = 0; j < ms->list[i].n_client_urls; j++) {
            const char *url = ms->list[i].client_urls[j];

            /* A browser cannot connect to a Unix socket. */
            if (url_socket_path(url) == nullptr) {
                json_write_string(out, url, strlen(url));
                text_add(out, ",");
            }
        }
    }
}

/* ui/flags.d.ts declares the exports, which need no login. */
static void respond_with_flags(struct http_request *r)
{
    const char *name = caller_certificate_user(r->service, r->call);
    const char *user = name != nullptr ? name : "";
    struct buffer b = {};

    text_printf(&b,
                "export const mayWrite = %s;\nexport const certificateUser = ",
                r->config->ui_can_write ? "true" : "false");
    json_write_string(&b, user, strlen(user));
    text_add(&b, ";\nexport const clientUrls = [");
    append_client_urls(r, &b);
    text_add(&b, "];\n");
    respond(r, &(struct file){r->path, JAVASCRIPT, (const char *)b.data,
                              (const char *)b.data + b.size});
    buffer_release(&b);
}

void serve_ui(struct http_request *r)
{
    if (!r->config->serves_json) {
        http_respond_text(r, 404,
                          "the web UI requires --enable-grpc-gateway\n");
        return;
    }
    if (strcmp(r->path, "/ui/flags.js") == 0) {
        respond_with_flags(r);
        return;
    }
    for (size_t i = 0; i < ARRAY_LENGTH(files); i++) {
        if (strcmp(r->path, files[i].path) == 0) {
            respond(r, &files[i]);
            return;
        }
    }
    http_respond_text(r, 404, "404 page not found\n");
}

/* The location is relative, so that it works behind a proxy which adds a prefix
 * to the path. */
void serve_home(struct http_request *r)
{
    http_add_header(r, "Location", "ui/");
    http_respond_text(r, 302, "See ui/\n");
}
