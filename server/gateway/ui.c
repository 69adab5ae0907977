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
    X(main) X(transport) X(failover) X(login) X(api) X(poll) X(text) X(dom) \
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

/* The limit for all addresses in the Content-Security-Policy. A header may have
 * 8 KiB. */
#define ADDRESS_BYTES_MAX 4096

/*
 * Returns true if the URL can be listed in the policy. Content-Security-Policy
 * has no syntax for addresses like [::1].
 */
static bool is_source(const char *url)
{
    return url[strspn(url, "abcdefghijklmnopqrstuvwxyz"
                           "ABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-.:/")] == '\0';
}

/*
 * Appends each client URL of the members, between the texts before and after.
 * Returns false, and appends nothing, if the policy cannot list them.
 */
static bool append_addresses(const struct http_request *r, struct buffer *out,
                             const char *before, const char *after)
{
    const struct members *ms = applier_member_set(r->service->applier);
    size_t begin = out->size, address_bytes = 0;

    for (size_t i = 0; i < ms->n; i++) {
        for (size_t j = 0; j < ms->list[i].n_client_urls; j++) {
            const char *url = ms->list[i].client_urls[j];

            if (url_socket_path(url) != nullptr) {
                /*
                 * Skip a Unix socket, because a browser cannot connect to it.
                 */
                continue;
            }
            address_bytes += strlen(url) + 1;
            if (!is_source(url) || address_bytes > ADDRESS_BYTES_MAX) {
                out->size = begin;
                return false;
            }
            text_printf(out, "%s%s%s", before, url, after);
        }
    }
    return true;
}

/*
 * The web UI may run only the scripts of this server, and may connect only to
 * members of the cluster.
 */
static const char *make_policy(const struct http_request *r)
{
    static const char policy[] =
        "default-src 'none'; script-src 'self'; style-src 'self'; "
        "img-src 'self'; base-uri 'none'; form-action 'none'; "
        "frame-ancestors 'none'; connect-src 'self'";
    struct buffer value = {};
    const char *copy;

    text_add(&value, policy);
    if (!append_addresses(r, &value, " ", "")) {
        text_add(&value, " http: https:");
    }
    copy = arena_printf(rpc_call_arena(r->call), "%.*s", (int)value.size,
                        (char *)value.data);
    buffer_release(&value);
    return copy;
}

/* The ETag covers the policy too, because after a 304 a browser keeps its old
 * policy. */
static const char *make_tag(const struct http_request *r, const struct file *f,
                            const char *policy)
{
    XXH64_hash_t hash =
        XXH3_64bits_withSeed(f->begin, (size_t)(f->end - f->begin),
                             XXH3_64bits(policy, strlen(policy)));

    return arena_printf(rpc_call_arena(r->call), "\"%016" PRIx64 "\"",
                        (uint64_t)hash);
}

static void respond(struct http_request *r, const struct file *f)
{
    const char *policy = make_policy(r);
    const char *tag = make_tag(r, f, policy);
    struct slice known;

    http_add_header(r, "Content-Security-Policy", policy);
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

/* Returns the user that the browser's certificate names, or "". */
static const char *certificate_user(const struct http_request *r)
{
    const struct auth *auth = applier_auth(r->service->applier);
    const char *name = caller_certificate_user(r->service, r->call);

    return name != nullptr && auth_is_enabled(auth) &&
                   auth_find_user(auth, name) != nullptr
               ? name
               : "";
}

/* ui/flags.d.ts declares the exports. They need no login, so clientUrls has
 * only the addresses that the policy shows too. */
static void respond_with_flags(struct http_request *r)
{
    const char *user = certificate_user(r);
    struct buffer b = {};

    text_printf(&b,
                "export const mayWrite = %s;\nexport const certificateUser = ",
                r->config->ui_can_write ? "true" : "false");
    json_write_string(&b, user, strlen(user));
    text_add(&b, ";\nexport const clientUrls = [");
    (void)append_addresses(r, &b, "\"", "\","); /* the list may stay empty */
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
