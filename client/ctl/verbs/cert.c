/*
 * cert.c - the verbs `cert ...`: certificates for TLS, as files in the current
 * directory. They need no server.
 *
 *     NAME.crt, NAME.key   a certificate and its private key
 *     ca.crt, ca.key       the CA; while it is replaced, ca.crt has the new
 *                          certificate and then the old one
 *     ca.crl               a revocation list for each CA
 *     ca.renewed           lines of "KEY-HASH SERIAL", see note_renewal()
 *
 * No private key is ever overwritten, except that of a CA replaced before.
 */
#include <errno.h>
#include <glob.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "client/ctl/base/print.h"
#include "client/ctl/verbs/verbs.h"
#include "proto/base/array.h"
#include "proto/base/base.h"
#include "proto/base/outfile.h"
#include "proto/tls/cert.h"

#define DAY_S 86400
#define CA_DAYS 3650
#define DAYS 365
#define DATE_BYTES 32
#define FILE_BYTES_MAX (16 << 20)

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
    if (fread(text, 1, FILE_BYTES_MAX, f) == FILE_BYTES_MAX || ferror(f)) {
        errno = ferror(f) ? errno : EFBIG;
        free(text);
        text = NULL;
    }
    fclose(f);
    return text;
}

/* A missing file is empty. NULL: an error was printed. */
static char *read_optional(struct ctl *ctl, const char *path)
{
    char *text = read_file(path);

    if (text == NULL && errno == ENOENT) {
        return mem_strdup("");
    }
    if (text == NULL) {
        fail_file(ctl, path);
    }
    return text;
}

/* The text of a file, and its first certificate. NULL: an error was printed. */
static char *read_certificate(struct ctl *ctl, const char *path,
                              struct cert_info *info)
{
    char *text = read_file(path), *error = NULL;

    if (text == NULL) {
        fail_file(ctl, path);
    } else if (!cert_read(text, info, &error)) {
        fprintf(ctl->err, "Error: %s: %s\n", path, error);
        free(error);
        free(text);
        text = NULL;
    }
    return text;
}

/* What follows the first certificate or key of a text; NULL: no other one. */
static char *second_part(char *text)
{
    char *first = strstr(text, "-----BEGIN");

    return first != NULL ? strstr(first + 1, "-----BEGIN") : NULL;
}

/* For a certificate that was just created. */
static struct cert_info info_of(const char *certificate)
{
    struct cert_info info;
    char *error = NULL;

    if (!cert_read(certificate, &info, &error)) {
        abort();
    }
    return info;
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

/* Replaces a file that is no secret: readers find the old one or the new one.
 */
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
    struct cert_info info = info_of(certificate);
    char date[DATE_BYTES];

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

/* Adds n serial numbers to the list of the CA in ca.crl. */
static int update_list(struct ctl *ctl, char *const *serials, size_t n)
{
    char *old = read_optional(ctl, "ca.crl"), *new = NULL, *error = NULL;
    struct cert ca = {0};
    int code = CTL_FAILED;

    if (old != NULL && read_ca(ctl, &ca)) {
        new = cert_revoke(old, &ca, serials, n, &error);
    }
    if (error != NULL) {
        fprintf(ctl->err, "Error: ca.crl: %s\n", error);
    } else if (new != NULL) {
        code = replace_file("ca.crl", new) ? CTL_OK : fail_file(ctl, "ca.crl");
    }
    cert_release(&ca);
    free(error);
    free(new);
    free(old);
    return code;
}

/* Two CAs with one name would be confused where both are trusted. */
static char *new_ca_name(void)
{
    return mem_printf("pawl CA %08" PRIx32, (uint32_t)random_u64());
}

/* With an empty ca.crl, so that the first revocation needs no new flag, and so
 * no restart. */
static int create_ca(struct ctl *ctl)
{
    char *name = new_ca_name();
    int code = create(
        ctl, "ca", (struct cert_request){.uses = CERT_CA, .common_name = name});

    free(name);
    code = code == CTL_OK ? update_list(ctl, NULL, 0) : code;
    if (code == CTL_OK) {
        fprintf(ctl->out, "created ca.crl: no certificate is revoked\n");
    }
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

static int check_hosts_from(struct ctl *ctl, int first)
{
    for (int i = first; i < ctl->n; i++) {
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

static int check_hosts(struct ctl *ctl)
{
    return check_hosts_from(ctl, 0);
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

/*
 * A revocation list has serial numbers, and a renewal gives a key another one.
 * The earlier certificates stay valid. So the numbers of each key are noted,
 * and `revoke` lists all of them.
 */
static bool note_renewal(struct ctl *ctl, const struct cert_info *old,
                         const struct cert_info *new)
{
    char *before = read_optional(ctl, "ca.renewed"), *after;
    bool ok;

    if (before == NULL) {
        return false;
    }
    after = mem_printf("%s%s %s\n%s %s\n", before, old->key_hash, old->serial,
                       new->key_hash, new->serial);
    ok = replace_file("ca.renewed", after);
    if (!ok) {
        fail_file(ctl, "ca.renewed");
    }
    free(after);
    free(before);
    return ok;
}

static int save_renewed(struct ctl *ctl, const char *path,
                        const struct cert_info *old, const char *renewed)
{
    struct cert_info new = info_of(renewed);
    char date[DATE_BYTES];
    int code = note_renewal(ctl, old, &new) ? CTL_OK : CTL_FAILED;

    if (code == CTL_OK && !replace_file(path, renewed)) {
        code = fail_file(ctl, path);
    }
    if (code == CTL_OK) {
        fprintf(ctl->out, "renewed %s: %s%svalid until %s\n", path, new.hosts,
                new.hosts[0] != '\0' ? ", " : "", date_text(date, new.ends));
    }
    cert_info_release(&new);
    return code;
}

/* NULL, or why the certificate of a text is not renewed. */
static const char *check_renewal(char *text, const struct cert_info *info,
                                 const char *lists, size_t n_hosts)
{
    if (second_part(text) != NULL) {
        return "it has more than one certificate, or a key";
    }
    if (cert_is_revoked(text, lists)) {
        return "it has been revoked; create a new certificate and key";
    }
    if (n_hosts > 0 && (info->uses & CERT_SERVER) == 0) {
        return "only the certificate of a server has hosts";
    }
    return NULL;
}

/* The CA is read for each file, as it may be renewed itself. */
static int renew_with(struct ctl *ctl, const char *path, char **hosts, size_t n)
{
    char *lists = NULL, *old = NULL, *renewed = NULL, *error = NULL;
    struct cert_info info = {0};
    const char *refusal;
    struct cert ca;
    int code = CTL_FAILED;

    if (!read_ca(ctl, &ca) || (lists = read_optional(ctl, "ca.crl")) == NULL ||
        (old = read_certificate(ctl, path, &info)) == NULL) {
        goto out;
    }
    refusal = check_renewal(old, &info, lists, n);
    if (refusal == NULL) {
        renewed = cert_add_hosts(old, &ca, valid_s(ctl, info.uses),
                                 (const char *const *)hosts, n, &error);
    }
    if (renewed != NULL) {
        code = save_renewed(ctl, path, &info, renewed);
    } else {
        fprintf(ctl->err, "Error: %s: %s\n", path,
                refusal != NULL ? refusal : error);
    }
out:
    cert_info_release(&info);
    cert_release(&ca);
    free(error);
    free(renewed);
    free(old);
    free(lists);
    return code;
}

static int renew(struct ctl *ctl, const char *path)
{
    return renew_with(ctl, path, NULL, 0);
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

static int check_added_hosts(struct ctl *ctl)
{
    return check_hosts_from(ctl, 1);
}

static int run_add_host(struct ctl *ctl)
{
    return renew_with(ctl, ctl->arguments[0], ctl->arguments + 1,
                      (size_t)ctl->n - 1);
}

/* ---- revoke -------------------------------------------------------------- */

/* Revokes a certificate, and all that note_renewal() has noted for its key. */
static int revoke_key(struct ctl *ctl, const struct cert_info *info)
{
    char *renewals = read_optional(ctl, "ca.renewed"), *rest = renewals, *line;
    char **serials = NULL;
    size_t n = 0;
    int code;

    if (renewals == NULL) {
        return CTL_FAILED;
    }
    ARRAY_APPEND(serials, n, info->serial);
    while ((line = strsep(&rest, "\n")) != NULL) {
        if (strcmp(strsep(&line, " "), info->key_hash) == 0 && line != NULL) {
            ARRAY_APPEND(serials, n, line);
        }
    }
    code = update_list(ctl, serials, n);
    free(serials);
    free(renewals);
    return code;
}

#define OLD_CA_NOTE                                                            \
    "Certificates of the old CA cannot be revoked; 'pawlctl cert "             \
    "drop-old-ca' ends all of them.\n"

static int revoke_file(struct ctl *ctl, const char *path)
{
    struct cert_info ca = {0}, info = {0};
    char *cas = read_certificate(ctl, "ca.crt", &ca);
    char *text = cas != NULL ? read_certificate(ctl, path, &info) : NULL;
    int code = CTL_FAILED;

    if (text != NULL && info.uses == CERT_CA) {
        fprintf(ctl->err, "Error: %s is a CA: use 'pawlctl cert replace-ca'\n",
                path);
    } else if (text != NULL && strcmp(info.issuer, ca.subject) != 0) {
        fprintf(ctl->err, "Error: %s: its issuer is %s, not %s\n", path,
                info.issuer, ca.subject);
    } else if (text != NULL) {
        code = revoke_key(ctl, &info);
    }
    if (code == CTL_OK) {
        fprintf(ctl->out, "revoked %s: copy ca.crl to all servers\n", path);
    }
    if (text != NULL && second_part(cas) != NULL) {
        fputs(OLD_CA_NOTE, ctl->err);
    }
    cert_info_release(&info);
    cert_info_release(&ca);
    free(text);
    free(cas);
    return code;
}

static int run_revoke(struct ctl *ctl)
{
    return each_file(ctl, revoke_file);
}

/* ---- replace the CA ------------------------------------------------------ */

/* A lost ca.key is a reason to replace the CA, so it may be missing. */
static int save_new_ca(struct ctl *ctl, const struct cert *new, const char *old)
{
    char *both;
    int code = CTL_OK;

    if (rename("ca.key", "old-ca.key") != 0 && errno != ENOENT) {
        return fail_file(ctl, "ca.key");
    }
    both = mem_printf("%s%s", new->certificate, old);
    if (!create_file("ca.key", new->key, 0600)) {
        code = fail_file(ctl, "ca.key");
    } else if (!replace_file("ca.crt", both)) {
        code = fail_file(ctl, "ca.crt");
    }
    if (code != CTL_OK) {
        (void)rename("old-ca.key", "ca.key"); /* the error is reported */
    }
    free(both);
    return code;
}

static int run_replace_ca(struct ctl *ctl)
{
    struct cert_info info = {0};
    char *old = read_certificate(ctl, "ca.crt", &info);
    char *name = new_ca_name(), *error = NULL;
    const struct cert_request r = {
        .uses = CERT_CA, .common_name = name, .valid_s = valid_s(ctl, CERT_CA)};
    struct cert new = {0};
    int code = CTL_FAILED;

    if (old != NULL && second_part(old) != NULL) {
        fprintf(ctl->err, "Error: ca.crt has two CAs already: complete that "
                          "replacement with 'pawlctl cert drop-old-ca'\n");
    } else if (old != NULL && !cert_create(&r, NULL, &new, &error)) {
        fprintf(ctl->err, "Error: ca.crt: %s\n", error);
    } else if (old != NULL) {
        code = save_new_ca(ctl, &new, old);
    }
    if (code == CTL_OK) {
        fprintf(ctl->out,
                "created %s; ca.crt has it and the old CA. Next:\n"
                "1. Copy ca.crt to all servers and clients.\n"
                "2. Run 'pawlctl cert renew' for each other certificate, and "
                "copy it.\n"
                "3. Run 'pawlctl cert drop-old-ca', and copy ca.crt again.\n",
                name);
    }
    cert_release(&new);
    cert_info_release(&info);
    free(error);
    free(name);
    free(old);
    return code;
}

/* Is the file a certificate that is valid only with the CA of that name? */
static bool needs_ca(const char *path, const char *ca, const char *lists)
{
    char *text = read_file(path), *error = NULL;
    struct cert_info info = {0};
    bool needs = text != NULL && cert_read(text, &info, &error) &&
                 info.uses != CERT_CA && strcmp(info.issuer, ca) == 0 &&
                 !cert_is_revoked(text, lists);

    cert_info_release(&info);
    free(error);
    free(text);
    return needs;
}

/* A certificate that was forgotten would lock its server or client out. False:
 * an error was printed. */
static bool is_unused(struct ctl *ctl, const char *old_ca)
{
    char *lists = read_optional(ctl, "ca.crl"), *error = NULL;
    struct cert_info ca = {0};
    glob_t files = {0};
    bool is_unused = lists != NULL && cert_read(old_ca, &ca, &error);

    if (error != NULL) {
        fprintf(ctl->err, "Error: ca.crt: its second part: %s\n", error);
    }
    if (is_unused) {
        (void)glob("*.crt", 0, NULL, &files); /* or it has no paths */
    }
    for (size_t i = 0; i < files.gl_pathc; i++) {
        if (needs_ca(files.gl_pathv[i], ca.subject, lists)) {
            fprintf(ctl->err,
                    "Error: the old CA has signed %s: renew it, or remove the "
                    "file if it is not needed\n",
                    files.gl_pathv[i]);
            is_unused = false;
        }
    }
    globfree(&files);
    cert_info_release(&ca);
    free(error);
    free(lists);
    return is_unused;
}

static int run_drop_old_ca(struct ctl *ctl)
{
    struct cert_info info = {0};
    char *cas = read_certificate(ctl, "ca.crt", &info);
    char *old = cas != NULL ? second_part(cas) : NULL;
    int code = CTL_FAILED;

    if (cas != NULL && old == NULL) {
        fprintf(ctl->err, "Error: ca.crt has only one CA\n");
    } else if (old != NULL && is_unused(ctl, old)) {
        *old = '\0';
        code = replace_file("ca.crt", cas) ? CTL_OK : fail_file(ctl, "ca.crt");
    }
    if (code == CTL_OK) {
        fprintf(
            ctl->out,
            "ca.crt has only the new CA: copy it to all servers and clients\n");
    }
    cert_info_release(&info);
    free(cas);
    return code;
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
    struct shown s = {.path = path};
    char *text = read_certificate(ctl, path, &s.info);

    if (text == NULL) {
        return CTL_FAILED;
    }
    print_certificate(ctl, &s);
    cert_info_release(&s.info);
    free(text);
    return CTL_OK;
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
     "It signs the certificates of servers and clients. Keep ca.key secret.\n"
     "ca.crl is its revocation list, which is empty at first.\n",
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
    {"cert", "add-host", "FILE HOST...",
     "add hosts to a certificate for servers",
     "Renews FILE with more names or IP addresses. Its key stays the same, so\n"
     "only FILE has to be copied to the servers. Needs ca.crt and ca.key.\n",
     .min = 2, .max = CTL_ANY,
     .expected = "a certificate, and names or addresses", .is_local = true,
     .prepare = check_added_hosts, .flags = {CTL_FLAG(days)},
     .run = run_add_host},
    {"cert", "revoke", "FILE...", "revoke certificates",
     "Adds each to ca.crl, with all its renewals. Servers need that file as\n"
     "--client-crl-file or --peer-crl-file. Within a second of a change they\n"
     "close the connections that use these certificates.\n",
     .min = 1, .max = CTL_ANY, .expected = "the certificates to revoke",
     .is_local = true, .run = run_revoke},
    {"cert", "replace-ca", "", "create a new CA, and trust both",
     "ca.crt gets the new CA beside the old one, whose key becomes "
     "old-ca.key.\n"
     "From now on the new CA signs, also for 'cert renew'. The command prints\n"
     "the next steps, which need no restart of a server.\n",
     .is_local = true, .flags = {CTL_FLAG(days)}, .run = run_replace_ca},
    {"cert", "drop-old-ca", "", "end the trust in the replaced CA",
     "The last step after 'cert replace-ca': removes the old CA from ca.crt.\n"
     "It fails while a certificate in this directory still needs that CA.\n",
     .is_local = true, .run = run_drop_old_ca},
    {"cert", "show", "FILE...", "print names, expiry and fingerprint", .min = 1,
     .max = CTL_ANY, .expected = "a file with a certificate", .is_local = true,
     .run = run_show},
    {0},
};
