/*
 * cert.c - cert all, ca, server, client, renew, show: certificates for TLS, as
 * files in the current directory. Needs no server.
 *
 * A certificate NAME.crt has its private key in NAME.key. No file is replaced,
 * except a certificate by `renew`.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "client/ctl/print.h"
#include "client/ctl/verbs.h"
#include "proto/base/base.h"
#include "proto/base/outfile.h"
#include "proto/tls/cert.h"

#define DAY_S 86400
#define CA_DAYS 3650
#define DAYS 365
#define DATE_BYTES 32
#define FILE_BYTES_MAX (1 << 20)

/* So that a client on the server's own machine can use them. */
static const char *const local_hosts[] = {"localhost", "127.0.0.1", "::1"};

static int64_t valid_s(const struct ctl *ctl, unsigned uses)
{
    int64_t days = uses == CERT_CA ? CA_DAYS : DAYS;

    return (ctl->options.days != 0 ? ctl->options.days : days) * DAY_S;
}

/* ---- files --------------------------------------------------------------- */

/* "ca", ".key" */
static char *path_of(const char *name, const char *ending)
{
    return mem_printf("%s%s", name, ending);
}

static int fail_file(struct ctl *ctl, const char *path)
{
    fprintf(ctl->err, "Error: %s: %s\n", path, strerror(errno));
    return CTL_FAILED;
}

/* NULL: errno has the reason. */
static char *read_file(const char *path)
{
    FILE *f = fopen(path, "re");
    char *text = f != NULL ? mem_alloc(FILE_BYTES_MAX, 1) : NULL;

    if (f == NULL) {
        return NULL;
    }
    errno = 0;
    text[fread(text, 1, FILE_BYTES_MAX - 1, f)] = '\0';
    if (ferror(f)) {
        free(text);
        text = NULL;
    }
    fclose(f);
    return text;
}

static bool write_text(struct outfile *f, const char *text)
{
    return outfile_write(f, text, strlen(text)) && outfile_commit(f);
}

/* Creates a file; false if there is one, and errno has the reason. */
static bool create_file(const char *path, const char *text, mode_t mode)
{
    struct outfile f;
    bool ok = outfile_create(&f, path, mode) && write_text(&f, text);

    outfile_close(&f);
    return ok;
}

/* Replaces a certificate: readers find the old one or the new one. */
static bool replace_file(const char *path, const char *text)
{
    struct outfile f;
    bool ok = outfile_open(&f, path, 0644) && write_text(&f, text);

    outfile_close(&f);
    return ok;
}

/* False: an error was printed. */
static bool is_free(struct ctl *ctl, const char *name)
{
    static const char *const endings[] = {".crt", ".key"};
    bool is_free = true;

    for (size_t i = 0; i < ARRAY_LENGTH(endings) && is_free; i++) {
        char *path = path_of(name, endings[i]);

        if (access(path, F_OK) == 0) {
            fprintf(ctl->err, "Error: %s exists and is not replaced\n", path);
            if (i == 0) {
                fprintf(ctl->err, "'pawlctl cert renew %s' extends it\n", path);
            }
            is_free = false;
        }
        free(path);
    }
    return is_free;
}

/* ---- create -------------------------------------------------------------- */

/* Returns text. */
static const char *date_text(char text[DATE_BYTES], int64_t time_s)
{
    time_t time = (time_t)time_s;
    struct tm tm;

    gmtime_r(&time, &tm);
    strftime(text, DATE_BYTES, "%Y-%m-%d", &tm);
    return text;
}

/* "created server.crt and server.key: for 10.0.0.1, valid until 2027-12-21" */
static void print_created(struct ctl *ctl, const char *name,
                          const char *certificate)
{
    struct cert_info info;
    char *error = NULL, date[DATE_BYTES];

    if (!cert_read(certificate, &info, &error)) {
        abort(); /* it was just written */
    }
    fprintf(ctl->out, "created %s.crt and %s.key: %s, valid until %s\n", name,
            name, info.hosts[0] != '\0' ? info.hosts : info.subject,
            date_text(date, info.ends));
    cert_info_release(&info);
}

/* The key first: a certificate without one would be useless. */
static int save(struct ctl *ctl, const char *name, const struct cert *cert)
{
    char *key = path_of(name, ".key");
    char *certificate = path_of(name, ".crt");
    int code = CTL_OK;

    if (!create_file(key, cert->key, 0600)) {
        code = fail_file(ctl, key);
    } else if (!create_file(certificate, cert->certificate, 0644)) {
        code = fail_file(ctl, certificate);
        unlink(key);
    } else {
        print_created(ctl, name, cert->certificate);
    }
    free(key);
    free(certificate);
    return code;
}

/* ca.crt and ca.key. False: an error was printed. */
static bool read_ca(struct ctl *ctl, struct cert *ca)
{
    *ca = (struct cert){.certificate = read_file("ca.crt")};
    if (ca->certificate == NULL && errno == ENOENT) {
        fprintf(ctl->err, "Error: there is no ca.crt in this directory: change "
                          "to that of the CA, or create one with 'pawlctl cert "
                          "ca'\n");
        return false;
    }
    ca->key = ca->certificate != NULL ? read_file("ca.key") : NULL;
    if (ca->key == NULL) {
        fail_file(ctl, ca->certificate == NULL ? "ca.crt" : "ca.key");
        cert_release(ca);
        return false;
    }
    return true;
}

/* Creates NAME.crt and NAME.key, signed by the CA of this directory. */
static int create(struct ctl *ctl, const char *name, struct cert_request r)
{
    struct cert ca = {0}, cert;
    bool is_ca = r.uses == CERT_CA;
    char *error = NULL;
    int code = CTL_FAILED;

    if (strcmp(name, "-") == 0) {
        return ctl_usage(ctl, NULL,
                         "a certificate and its key are two files, and cannot "
                         "go to standard output");
    }
    r.valid_s = valid_s(ctl, r.uses);
    if (!is_free(ctl, name) || (!is_ca && !read_ca(ctl, &ca))) {
        return code;
    }
    if (cert_create(&r, is_ca ? NULL : &ca, &cert, &error)) {
        code = save(ctl, name, &cert);
        cert_release(&cert);
    } else {
        fprintf(ctl->err, "Error: %s.crt: %s\n", name, error);
        free(error);
    }
    cert_release(&ca);
    return code;
}

static int create_ca(struct ctl *ctl)
{
    /* Two CAs with one name would be confused where both are trusted. */
    char *name = mem_printf("pawl CA %08" PRIx32, (uint32_t)random_u64());
    int code = create(
        ctl, "ca", (struct cert_request){.uses = CERT_CA, .common_name = name});

    free(name);
    return code;
}

/* Unless it is there already. */
static void add_host(const char **hosts, size_t *n, const char *host)
{
    for (size_t i = 0; i < *n; i++) {
        if (strcmp(hosts[i], host) == 0) {
            return;
        }
    }
    hosts[(*n)++] = host;
}

/*
 * Members use it as a client, too, when they connect to each other. It has no
 * common name: as that of a client, it would name a user.
 */
static int create_server(struct ctl *ctl, const char *name, int n, char **hosts)
{
    const char **all =
        mem_alloc((size_t)n + ARRAY_LENGTH(local_hosts), sizeof(*all));
    size_t n_all = 0;
    int code;

    for (int i = 0; i < n; i++) {
        add_host(all, &n_all, hosts[i]);
    }
    for (size_t i = 0; i < ARRAY_LENGTH(local_hosts); i++) {
        add_host(all, &n_all, local_hosts[i]);
    }
    code = create(ctl, name,
                  (struct cert_request){.uses = CERT_SERVER | CERT_CLIENT,
                                        .organization = "pawl server",
                                        .hosts = all,
                                        .n_hosts = n_all});
    free(all);
    return code;
}

static int create_client(struct ctl *ctl, const char *name, const char *user)
{
    return create(
        ctl, name,
        (struct cert_request){.uses = CERT_CLIENT, .common_name = user});
}

/* ---- the verbs that create ----------------------------------------------- */

static int check_hosts(struct ctl *ctl)
{
    for (int i = 0; i < ctl->n; i++) {
        if (!cert_is_host(ctl->arguments[i])) {
            return ctl_usage(
                ctl, ctl->verb,
                "'%s' is not a host name or IP address; give it without "
                "scheme and port",
                ctl->arguments[i]);
        }
    }
    return CTL_OK;
}

static int run_server(struct ctl *ctl)
{
    const char *name = ctl->options.out != NULL ? ctl->options.out : "server";

    return create_server(ctl, name, ctl->n, ctl->arguments);
}

static int run_client(struct ctl *ctl)
{
    const char *user = ctl->arguments[0], *out = ctl->options.out;

    if (user[0] == '\0') {
        return ctl_wrong_arguments(ctl);
    }
    if (out == NULL && strchr(user, '/') != NULL) {
        return ctl_usage(ctl, ctl->verb,
                         "no file can be named '%s': choose one with --out",
                         user);
    }
    return create_client(ctl, out != NULL ? out : user, user);
}

static int run_all(struct ctl *ctl)
{
    int code;

    if (!is_free(ctl, "ca") || !is_free(ctl, "server") ||
        !is_free(ctl, "root")) {
        return CTL_FAILED;
    }
    code = create_ca(ctl);
    code = code == CTL_OK ? create_server(ctl, "server", ctl->n, ctl->arguments)
                          : code;
    return code == CTL_OK ? create_client(ctl, "root", "root") : code;
}

/* ---- renew --------------------------------------------------------------- */

/* NULL, or what is wrong. *renewed gets the new text. */
static char *renew_text(const struct ctl *ctl, const char *old,
                        const struct cert *ca, char **renewed)
{
    struct cert_info info;
    const char *begin = strstr(old, "-----BEGIN");
    char *error = NULL;

    if (!cert_read(old, &info, &error)) {
        return error;
    }
    if (strstr(begin + 1, "-----BEGIN") != NULL) {
        error = mem_strdup("it has more than one certificate, or a key");
    } else {
        *renewed = cert_renew(old, ca, valid_s(ctl, info.uses), &error);
    }
    cert_info_release(&info);
    return error;
}

static int renew_by(struct ctl *ctl, const char *path, const struct cert *ca)
{
    char *old = read_file(path);
    char *renewed = NULL, *error;
    struct cert_info info;
    int code = CTL_FAILED;

    if (old == NULL) {
        return fail_file(ctl, path);
    }
    error = renew_text(ctl, old, ca, &renewed);
    if (renewed == NULL) {
        fprintf(ctl->err, "Error: %s: %s\n", path, error);
    } else if (!replace_file(path, renewed)) {
        fail_file(ctl, path);
    } else if (cert_read(renewed, &info, &error)) {
        char date[DATE_BYTES];

        fprintf(ctl->out, "renewed %s: valid until %s\n", path,
                date_text(date, info.ends));
        cert_info_release(&info);
        code = CTL_OK;
    }
    free(error);
    free(renewed);
    free(old);
    return code;
}

/* The CA is read for each, as it may be renewed itself. */
static int renew(struct ctl *ctl, const char *path)
{
    struct cert ca;
    int code = CTL_FAILED;

    if (read_ca(ctl, &ca)) {
        code = renew_by(ctl, path, &ca);
        cert_release(&ca);
    }
    return code;
}

/* The exit code is that of the last file that failed. */
static int each_file(struct ctl *ctl,
                     int (*run)(struct ctl *ctl, const char *path))
{
    int code = CTL_OK;

    for (int i = 0; i < ctl->n; i++) {
        int one = run(ctl, ctl->arguments[i]);

        code = one != CTL_OK ? one : code;
    }
    return code;
}

static int run_renew(struct ctl *ctl)
{
    return each_file(ctl, renew);
}

/* ---- show ---------------------------------------------------------------- */

static const char *uses_text(unsigned uses)
{
    return uses == CERT_CA                       ? "CA"
           : uses == CERT_SERVER                 ? "server"
           : uses == CERT_CLIENT                 ? "client"
           : uses == (CERT_SERVER | CERT_CLIENT) ? "server, client"
                                                 : "other";
}

/* As `openssl x509 -fingerprint` prints it. Returns text. */
static const char *fingerprint_text(char text[96], const uint8_t hash[32])
{
    for (size_t i = 0; i < 32; i++) {
        snprintf(text + 3 * i, 4, i < 31 ? "%02X:" : "%02X", hash[i]);
    }
    return text;
}

struct shown {
    const char *path;
    struct cert_info info;
    const char **hosts; /* those of info, one by one */
    size_t n_hosts;
};

#define SHOWN_NAME "{file}\n  subject  {subject}\n"
#define SHOWN_REST                                                             \
    "  use      {use}\n  issuer   {issuer}\n  {expiry}\n  SHA-256  {sha256}\n"

static void describe_certificate(struct ctl_printer *p, const void *result)
{
    const struct shown *s = result;
    const struct cert_info *i = &s->info;
    int64_t left_s = i->ends - (int64_t)time(NULL);
    char fingerprint[96], date[DATE_BYTES];
    char *expiry = mem_printf(
        "%s  %s (%" PRId64 " days %s)", left_s < 0 ? "EXPIRED" : "expires",
        date_text(date, i->ends), (left_s < 0 ? -left_s : left_s) / DAY_S,
        left_s < 0 ? "ago" : "left");
    const struct ctl_field fields[] = {
        {"file", NULL, CTL_TEXT(s->path)},
        {"subject", NULL, CTL_TEXT(i->subject), .json = CTL_ALWAYS},
        {"hosts", NULL, CTL_TEXTS(s->hosts, s->n_hosts, NULL),
         .json = CTL_ALWAYS},
        {"all_hosts", NULL, CTL_TEXT(i->hosts), .json = CTL_NEVER},
        {"use", NULL, CTL_TEXT(uses_text(i->uses))},
        {"issuer", NULL, CTL_TEXT(i->issuer), .json = CTL_ALWAYS},
        {"serial", NULL, CTL_TEXT(i->serial), .json = CTL_ALWAYS},
        {"begins", NULL, CTL_NUMBER(i->begins), .json = CTL_ALWAYS},
        {"expires", NULL, CTL_NUMBER(i->ends), .json = CTL_ALWAYS},
        {"expiry", NULL, CTL_TEXT(expiry), .json = CTL_NEVER},
        {"sha256", NULL,
         CTL_TEXT(fingerprint_text(fingerprint, i->fingerprint))},
        {0},
    };

    ctl_record(p, fields,
               i->hosts[0] != '\0' ? SHOWN_NAME
                   "  hosts    {all_hosts}\n" SHOWN_REST
                                   : SHOWN_NAME SHOWN_REST);
    free(expiry);
}

static void print_certificate(struct ctl *ctl, struct shown *s)
{
    char *copy = mem_strdup(s->info.hosts), *rest = NULL;

    s->hosts = mem_alloc(strlen(copy) + 1, sizeof(*s->hosts));
    for (char *host = strtok_r(copy, ", ", &rest); host != NULL;
         host = strtok_r(NULL, ", ", &rest)) {
        s->hosts[s->n_hosts++] = host;
    }
    ctl_print(ctl->out, &ctl->options, describe_certificate, s);
    free(s->hosts);
    free(copy);
}

static int show(struct ctl *ctl, const char *path)
{
    char *text = read_file(path), *error = NULL;
    struct shown s = {.path = path};

    if (text == NULL) {
        return fail_file(ctl, path);
    }
    if (cert_read(text, &s.info, &error)) {
        print_certificate(ctl, &s);
        cert_info_release(&s.info);
    } else {
        fprintf(ctl->err, "Error: %s: %s\n", path, error);
    }
    free(text);
    free(error);
    return error == NULL ? CTL_OK : CTL_FAILED;
}

static int run_show(struct ctl *ctl)
{
    return each_file(ctl, show);
}

const struct ctl_verb ctl_cert_verbs[] = {
    {"cert", "all", "HOST...", "create all certificates of a cluster",
     "The same as 'cert ca', 'cert server HOST...' and 'cert client root'.\n"
     "Each server needs ca.crt, server.crt and server.key; each client needs\n"
     "ca.crt, root.crt and root.key. Keep ca.key off the servers: with it,\n"
     "anybody can create certificates that they accept.\n",
     .min = 1, .max = CTL_ANY,
     .expected = "the names or addresses of the servers", .is_local = true,
     .prepare = check_hosts, .run = run_all},
    {"cert", "ca", "", "create a CA: ca.crt and ca.key",
     "It signs the certificates of servers and clients. Keep ca.key secret.\n",
     .is_local = true, .flags = {CTL_FLAG(days)}, .run = create_ca},
    {"cert", "server", "HOST...", "create a certificate for servers",
     "HOST is a name or an IP address that clients or members connect to. The\n"
     "certificate is for all of them, and for localhost. To give each server\n"
     "its own, run this once for each, with --out. Needs ca.crt and ca.key.\n",
     .min = 1, .max = CTL_ANY,
     .expected = "the names or addresses of the servers", .is_local = true,
     .prepare = check_hosts, .flags = {CTL_FLAG(days), CTL_FLAG(out)},
     .run = run_server},
    {"cert", "client", "USER", "create a certificate for a client",
     "USER is its common name, and so its user if users are enabled. Creates\n"
     "USER.crt and USER.key. Needs ca.crt and ca.key.\n",
     .min = 1, .max = 1, .expected = "the name of one user", .is_local = true,
     .flags = {CTL_FLAG(days), CTL_FLAG(out)}, .run = run_client},
    {"cert", "renew", "FILE...", "extend certificates, or the CA",
     "Key, names and uses stay the same, so only FILE has to be copied to its\n"
     "server or client. Needs ca.crt and ca.key.\n",
     .min = 1, .max = CTL_ANY, .expected = "the certificates to renew",
     .is_local = true, .flags = {CTL_FLAG(days)}, .run = run_renew},
    {"cert", "show", "FILE...", "print names, expiry and fingerprint", .min = 1,
     .max = CTL_ANY, .expected = "a file with a certificate", .is_local = true,
     .run = run_show},
    {0},
};
