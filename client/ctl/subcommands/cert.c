/*
 * cert.c - the subcommands `cert ...`: certificates for TLS, as files in the
 * current directory. They need no server.
 *
 *     NAME.crt, NAME.key   a certificate and its private key
 *     ca.crt, ca.key       the CA; while it is replaced, ca.crt has the new
 *                          certificate and then the old one
 *     ca.crl               a revocation list for each CA
 *     ca.renewed           lines of "KEY-HASH SERIAL", see record_renewal()
 *
 * No private key is ever overwritten, except old-ca.key, the key of a CA that
 * was replaced earlier.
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
#include "client/ctl/subcommands/subcommands.h"
#include "proto/base/array.h"
#include "proto/base/base.h"
#include "proto/base/outfile.h"
#include "proto/tls/cert.h"

#define DAY_S 86400
#define CA_DAYS 3650
#define DAYS 365
#define DATE_BYTES 32
#define FILE_BYTES_MAX (16 << 20)

/* Every server certificate also includes these hosts, so that a client on the
 * server's own machine can connect. */
static const char *const local_hosts[] = {"localhost", "127.0.0.1", "::1"};

static int64_t valid_s(const struct ctl *ctl, unsigned uses)
{
    int64_t days = uses == CERT_CA ? CA_DAYS : DAYS;

    return (ctl->options.days != 0 ? ctl->options.days : days) * DAY_S;
}

/* ---- files --------------------------------------------------------------- */

static int fail_file(struct ctl *ctl, const char *path)
{
    return ctl_error(ctl, "%s: %s", path, strerror(errno));
}

/* Prints an error from proto/tls/cert.h about a file, and frees the error. */
static int fail_with(struct ctl *ctl, const char *path, char *error)
{
    return ctl_error(ctl, "%s: %s", path, (char *)ctl_keep(ctl, error));
}

/* The caller frees the text. Returns NULL and sets errno on failure. */
static char *read_file(const char *path)
{
    FILE *f = fopen(path, "re");
    char *text = f != nullptr ? mem_alloc(FILE_BYTES_MAX, 1) : nullptr;

    if (f == nullptr) {
        return nullptr;
    }
    errno = 0;
    if (fread(text, 1, FILE_BYTES_MAX, f) == FILE_BYTES_MAX || ferror(f)) {
        errno = ferror(f) ? errno : EFBIG;
        free(text);
        text = nullptr;
    }
    fclose(f);
    return text != nullptr ? mem_realloc(text, strlen(text) + 1, 1) : nullptr;
}

/* A missing file counts as empty. Prints an error and returns NULL on failure.
 */
static const char *read_optional(struct ctl *ctl, const char *path)
{
    const char *text = ctl_keep(ctl, read_file(path));

    if (text == nullptr && errno == ENOENT) {
        return "";
    }
    if (text == nullptr) {
        fail_file(ctl, path);
    }
    return text;
}

static void release_info(void *info)
{
    cert_info_release(info);
}

/* Parses the first certificate in text. On failure it returns NULL, and prints
 * an error about the file `name`, unless name is NULL. */
static const struct cert_info *info_of(struct ctl *ctl, const char *name,
                                       const char *text)
{
    struct cert_info *info = ctl_keep(ctl, mem_alloc(1, sizeof(*info)));
    char *error = nullptr;

    if (cert_read(text, info, &error)) {
        return ctl_defer(ctl, release_info, info);
    }
    if (name != nullptr) {
        ctl_error(ctl, "%s: %s", name, error);
    }
    free(error);
    return nullptr;
}

/* Returns the first certificate of a file; *text gets the whole file. Prints an
 * error and returns NULL on failure. */
static const struct cert_info *read_certificate(struct ctl *ctl,
                                                const char *path, char **text)
{
    *text = ctl_keep(ctl, read_file(path));
    if (*text == nullptr) {
        fail_file(ctl, path);
        return nullptr;
    }
    return info_of(ctl, path, *text);
}

/* Returns the second certificate or key in text, or NULL if there is only one.
 */
static char *second_part(char *text)
{
    char *first = strstr(text, "-----BEGIN");

    return first != nullptr ? strstr(first + 1, "-----BEGIN") : nullptr;
}

static bool write_text(struct outfile *f, const char *text)
{
    return outfile_write(f, text, strlen(text)) && outfile_commit(f);
}

/* Creates a file that must not exist yet. Returns false and sets errno on
 * failure. */
static bool create_file(const char *path, const char *text, mode_t mode)
{
    struct outfile f;
    bool ok = outfile_create(&f, path, mode) && write_text(&f, text);

    outfile_close(&f);
    return ok;
}

/* Replaces a file atomically. The file is world-readable, so it must not be a
 * key. */
static int replace_file(struct ctl *ctl, const char *path, const char *text)
{
    struct outfile f;
    bool ok = outfile_open_public(&f, path) && write_text(&f, text);

    outfile_close(&f);
    return ok ? CTL_OK : fail_file(ctl, path);
}

/* Prints an error and returns false if NAME.crt or NAME.key exists. */
static bool is_free(struct ctl *ctl, const char *name)
{
    const char *crt = ctl_keep(ctl, mem_printf("%s.crt", name));
    const char *key = ctl_keep(ctl, mem_printf("%s.key", name));

    if (access(crt, F_OK) == 0) {
        ctl_error(ctl,
                  "%s already exists; "
                  "to extend its validity, run 'pawlctl cert renew %s'",
                  crt, crt);
        return false;
    }
    if (access(key, F_OK) == 0) {
        ctl_error(ctl, "%s already exists", key);
        return false;
    }
    return true;
}

/* ---- create -------------------------------------------------------------- */

/* Writes the date to text, and returns text. */
static const char *date_text(char text[DATE_BYTES], int64_t time_s)
{
    time_t time = (time_t)time_s;
    struct tm tm;

    gmtime_r(&time, &tm);
    strftime(text, DATE_BYTES, "%Y-%m-%d", &tm);
    return text;
}

/* The key is written first, because a certificate without its key would be
 * useless. */
static int save(struct ctl *ctl, const char *name, const struct cert *cert)
{
    const char *key = ctl_keep(ctl, mem_printf("%s.key", name));
    const char *crt = ctl_keep(ctl, mem_printf("%s.crt", name));
    const struct cert_info *info = info_of(ctl, crt, cert->certificate);
    char date[DATE_BYTES];

    ASSERT(info != nullptr);
    if (!create_file(key, cert->key, 0600)) {
        return fail_file(ctl, key);
    }
    if (!create_file(crt, cert->certificate, 0644)) {
        fail_file(ctl, crt);
        unlink(key);
        return CTL_FAILED;
    }
    fprintf(ctl->out, "created %s and %s: %s, valid until %s\n", crt, key,
            info->hosts[0] != '\0' ? info->hosts : info->subject,
            date_text(date, info->ends));
    return CTL_OK;
}

static void release_cert(void *cert)
{
    cert_release(cert);
}

/* Returns an empty certificate. Its key is wiped when the subcommand ends. */
static struct cert *new_cert(struct ctl *ctl)
{
    return ctl_defer(ctl, release_cert,
                     ctl_keep(ctl, mem_alloc(1, sizeof(struct cert))));
}

/* Reads ca.crt and ca.key. Prints an error and returns NULL on failure. */
static const struct cert *read_ca(struct ctl *ctl)
{
    struct cert *ca = new_cert(ctl);

    ca->certificate = read_file("ca.crt");
    if (ca->certificate == nullptr && errno == ENOENT) {
        ctl_error(ctl,
                  "ca.crt not found in the current directory; change to the "
                  "CA's directory, or create a CA with 'pawlctl cert ca'");
    } else if (ca->certificate == nullptr) {
        fail_file(ctl, "ca.crt");
    } else if ((ca->key = read_file("ca.key")) == nullptr) {
        fail_file(ctl, "ca.key");
    }
    return ca->key != nullptr ? ca : nullptr;
}

/* Creates NAME.crt and NAME.key, signed by the CA of this directory. */
static int create(struct ctl *ctl, const char *name, struct cert_request r)
{
    const struct cert *ca = nullptr;
    struct cert *cert = new_cert(ctl);
    char *error = nullptr;

    if (strcmp(name, "-") == 0) {
        return ctl_usage(ctl, nullptr,
                         "cannot write a certificate and its key to standard "
                         "output; they must be separate files");
    }
    r.valid_s = valid_s(ctl, r.uses);
    if (!is_free(ctl, name) ||
        (r.uses != CERT_CA && (ca = read_ca(ctl)) == nullptr)) {
        return CTL_FAILED;
    }
    return cert_create(&r, ca, cert, &error)
               ? save(ctl, name, cert)
               : ctl_error(ctl, "%s.crt: %s", name,
                           (char *)ctl_keep(ctl, error));
}

/* Adds n serial numbers to the CA's revocation list in ca.crl. */
static int update_list(struct ctl *ctl, char *const *serials, size_t n)
{
    const char *old = read_optional(ctl, "ca.crl"), *new;
    const struct cert *ca = old != nullptr ? read_ca(ctl) : nullptr;
    char *error = nullptr;

    if (ca == nullptr) {
        return CTL_FAILED;
    }
    new = ctl_keep(ctl, cert_revoke(old, ca, serials, n, &error));
    return new != nullptr ? replace_file(ctl, "ca.crl", new)
                          : fail_with(ctl, "ca.crl", error);
}

/* The name is random, because two CAs with one name would be confused where
 * both are trusted. */
static struct cert_request ca_request(struct ctl *ctl)
{
    char *name = mem_printf("pawl CA %08" PRIx32, (uint32_t)random_u64());

    return (struct cert_request){.uses = CERT_CA,
                                 .common_name = ctl_keep(ctl, name),
                                 .valid_s = valid_s(ctl, CERT_CA)};
}

/* An empty ca.crl is created with the CA. Servers can be started with that
 * file, so the first revocation needs no new flag and no restart. */
static int create_ca(struct ctl *ctl)
{
    int code = create(ctl, "ca", ca_request(ctl));

    code = code == CTL_OK ? update_list(ctl, nullptr, 0) : code;
    if (code == CTL_OK) {
        fprintf(ctl->out, "created ca.crl: an empty revocation list\n");
    }
    return code;
}

/*
 * Creates a server certificate. Members also use this certificate as clients,
 * when they connect to each other. It has no common name, because the common
 * name of a client certificate names a user.
 */
static int create_server(struct ctl *ctl, const char *name)
{
    size_t n_given = (size_t)ctl->n,
           n_all = n_given + ARRAY_LENGTH(local_hosts);
    const char **hosts = ctl_keep(ctl, mem_alloc(n_all, sizeof(*hosts)));
    struct cert_request r = {.uses = CERT_SERVER | CERT_CLIENT,
                             .organization = "pawl server",
                             .hosts = hosts};

    for (size_t i = 0; i < n_all; i++) {
        size_t first = 0; /* the first index of this host in the list */

        hosts[r.n_hosts] =
            i < n_given ? ctl->arguments[i] : local_hosts[i - n_given];
        while (strcmp(hosts[first], hosts[r.n_hosts]) != 0) {
            first++;
        }
        r.n_hosts += first == r.n_hosts;
    }
    return create(ctl, name, r);
}

static int create_client(struct ctl *ctl, const char *name, const char *user)
{
    return create(
        ctl, name,
        (struct cert_request){.uses = CERT_CLIENT, .common_name = user});
}

/* ---- the subcommands that create ----------------------------------------- */

static int check_hosts_from(struct ctl *ctl, int first)
{
    for (int i = first; i < ctl->n; i++) {
        if (!cert_is_host(ctl->arguments[i])) {
            return ctl_usage(ctl, ctl->subcommand,
                             "'%s' is not a host name or IP address; omit the "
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
    const char *name =
        ctl->options.out != nullptr ? ctl->options.out : "server";

    return create_server(ctl, name);
}

static int run_client(struct ctl *ctl)
{
    const char *user = ctl->arguments[0], *out = ctl->options.out;

    if (user[0] == '\0') {
        return ctl_wrong_arguments(ctl);
    }
    if (out == nullptr && strchr(user, '/') != nullptr) {
        return ctl_usage(ctl, ctl->subcommand,
                         "'%s' is not a valid file name; choose one with --out",
                         user);
    }
    return create_client(ctl, out != nullptr ? out : user, user);
}

/* An existing CA is used, so that the clients of an etcd that is being replaced
 * accept the new certificates. */
static int run_all(struct ctl *ctl)
{
    int code;

    if (!is_free(ctl, "server") || !is_free(ctl, "root")) {
        return CTL_FAILED;
    }
    code = access("ca.crt", F_OK) == 0 ? update_list(ctl, nullptr, 0)
                                       : create_ca(ctl);
    code = code == CTL_OK ? create_server(ctl, "server") : code;
    return code == CTL_OK ? create_client(ctl, "root", "root") : code;
}

/* ---- renew --------------------------------------------------------------- */

/*
 * A revocation list has serial numbers. A renewal gives a key a new serial
 * number, but the earlier certificates of that key stay valid. So ca.renewed
 * records all serial numbers of each key, and `cert revoke` revokes all of
 * them.
 */
static int record_renewal(struct ctl *ctl, const struct cert_info *old,
                          const struct cert_info *new)
{
    const char *before = read_optional(ctl, "ca.renewed");

    if (before == nullptr) {
        return CTL_FAILED;
    }
    return replace_file(
        ctl, "ca.renewed",
        ctl_keep(ctl, mem_printf("%s%s %s\n%s %s\n", before, old->key_hash,
                                 old->serial, new->key_hash, new->serial)));
}

/* The CA is read again for each file, because an earlier file may have been the
 * CA itself. */
static int renew_with(struct ctl *ctl, const char *path, char **hosts, size_t n)
{
    const struct cert *ca = read_ca(ctl);
    const char *lists = ca != nullptr ? read_optional(ctl, "ca.crl") : nullptr;
    char *text, *error = nullptr, date[DATE_BYTES];
    const struct cert_info *old, *new;
    /* The clients' certificates usually expire with the server's, so a later
     * date would silence the warning about all of them. */
    bool keeps_dates = n > 0 && ctl->options.days == 0;

    if (lists == nullptr ||
        (old = read_certificate(ctl, path, &text)) == nullptr) {
        return CTL_FAILED;
    }
    if (second_part(text) != nullptr) {
        return ctl_error(ctl,
                         "%s: the file must contain exactly one certificate "
                         "and no private key",
                         path);
    }
    if (cert_is_revoked(text, lists)) {
        return ctl_error(ctl,
                         "%s: the certificate has been revoked; create a new "
                         "certificate and key",
                         path);
    }
    if (n > 0 && (old->uses & CERT_SERVER) == 0) {
        return ctl_error(
            ctl, "%s: hosts can only be added to a server certificate", path);
    }
    if (keeps_dates && old->ends < (int64_t)time(nullptr)) {
        return ctl_error(ctl,
                         "%s has expired; first run 'pawlctl cert renew %s'",
                         path, path);
    }
    text = cert_add_hosts(
        text, ca, keeps_dates ? CERT_SAME_DATES : valid_s(ctl, old->uses),
        (const char *const *)hosts, n, &error);
    if (text == nullptr) {
        return fail_with(ctl, path, error);
    }
    new = info_of(ctl, path, ctl_keep(ctl, text));
    ASSERT(new != nullptr);
    if (record_renewal(ctl, old, new) != CTL_OK ||
        replace_file(ctl, path, text) != CTL_OK) {
        return CTL_FAILED;
    }
    fprintf(ctl->out, "%s %s: %s%svalid until %s\n",
            keeps_dates ? "updated" : "renewed", path, new->hosts,
            new->hosts[0] != '\0' ? ", " : "", date_text(date, new->ends));
    return CTL_OK;
}

static int renew(struct ctl *ctl, const char *path)
{
    return renew_with(ctl, path, nullptr, 0);
}

/* Calls run for each argument. The exit code is that of the last file that
 * failed. */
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

/* Revokes a certificate, and all serial numbers that record_renewal() has
 * recorded for its key. */
static int revoke_key(struct ctl *ctl, const struct cert_info *info)
{
    const char *renewals = read_optional(ctl, "ca.renewed");
    char **lines, **serials = nullptr;
    size_t n_lines, n = 0;

    if (renewals == nullptr) {
        return CTL_FAILED;
    }
    lines = ctl_split(ctl, renewals, "\n", &n_lines);
    ARRAY_APPEND(serials, n, info->serial);
    for (size_t i = 0; i < n_lines; i++) {
        if (strcmp(strsep(&lines[i], " "), info->key_hash) == 0 &&
            lines[i] != nullptr) {
            ARRAY_APPEND(serials, n, lines[i]);
        }
    }
    return update_list(ctl, ctl_keep(ctl, serials), n);
}

static int revoke_file(struct ctl *ctl, const char *path)
{
    char *cas, *text;
    const struct cert_info *ca = read_certificate(ctl, "ca.crt", &cas), *info;
    int code = CTL_FAILED;

    if (ca == nullptr ||
        (info = read_certificate(ctl, path, &text)) == nullptr) {
        return CTL_FAILED;
    }
    if (info->uses == CERT_CA) {
        ctl_error(ctl, "%s is a CA certificate; use 'pawlctl cert replace-ca'",
                  path);
    } else if (strcmp(info->issuer, ca->subject) != 0) {
        ctl_error(ctl, "%s was issued by %s, not by %s", path, info->issuer,
                  ca->subject);
    } else if ((code = revoke_key(ctl, info)) == CTL_OK) {
        fprintf(ctl->out, "revoked %s; copy ca.crl to all servers\n", path);
    }
    if (second_part(cas) != nullptr) {
        fputs(
            "Certificates issued by the old CA cannot be revoked individually; "
            "'pawlctl cert drop-old-ca' invalidates all of them.\n",
            ctl->err);
    }
    return code;
}

static int run_revoke(struct ctl *ctl)
{
    return each_file(ctl, revoke_file);
}

/* ---- replace the CA ------------------------------------------------------ */

/* Renames the old key to old-ca.key, and writes the new CA. ca.key may be
 * missing, since its loss is a reason to replace the CA. */
static int save_new_ca(struct ctl *ctl, const struct cert *new, const char *old)
{
    const char *both = ctl_keep(ctl, mem_printf("%s%s", new->certificate, old));
    int code;

    if (rename("ca.key", "old-ca.key") != 0 && errno != ENOENT) {
        return fail_file(ctl, "ca.key");
    }
    code = create_file("ca.key", new->key, 0600)
               ? replace_file(ctl, "ca.crt", both)
               : fail_file(ctl, "ca.key");
    if (code != CTL_OK) {
        /*
         * Undo the rename. If that fails too, only the first error is reported.
         */
        (void)rename("old-ca.key", "ca.key");
    }
    return code;
}

static int run_replace_ca(struct ctl *ctl)
{
    const struct cert_request r = ca_request(ctl);
    struct cert *new = new_cert(ctl);
    char *old, *error = nullptr;
    int code;

    if (read_certificate(ctl, "ca.crt", &old) == nullptr) {
        return CTL_FAILED;
    }
    if (second_part(old) != nullptr) {
        return ctl_error(ctl,
                         "ca.crt already contains two CAs; finish the current "
                         "rotation with 'pawlctl cert drop-old-ca'");
    }
    code = cert_create(&r, nullptr, new, &error)
               ? save_new_ca(ctl, new, old)
               : fail_with(ctl, "ca.crt", error);
    if (code == CTL_OK) {
        fprintf(ctl->out,
                "created %s; ca.crt now contains both the new and the old CA. "
                "Next steps:\n"
                "1. Copy ca.crt to all servers and clients.\n"
                "2. Run 'pawlctl cert renew' for every other certificate, and "
                "deploy it.\n"
                "3. Run 'pawlctl cert drop-old-ca', and copy ca.crt again.\n",
                r.common_name);
    }
    return code;
}

/* Without the old CA, a certificate that was not renewed would lock its server
 * or client out. Prints an error for each such file in this directory, and
 * returns false if there is one. */
static bool is_unused(struct ctl *ctl, const char *old_ca)
{
    const char *lists = read_optional(ctl, "ca.crl");
    const struct cert_info *ca =
        lists != nullptr
            ? info_of(ctl, "the second certificate in ca.crt", old_ca)
            : nullptr;
    glob_t files = {};
    bool is_unused = ca != nullptr;

    (void)glob("*.crt", 0, nullptr, &files); /* a failure leaves files empty */
    for (size_t i = 0; ca != nullptr && i < files.gl_pathc; i++) {
        const char *text = ctl_keep(ctl, read_file(files.gl_pathv[i]));
        const struct cert_info *info =
            text != nullptr ? info_of(ctl, nullptr, text) : nullptr;

        if (info != nullptr && info->uses != CERT_CA &&
            strcmp(info->issuer, ca->subject) == 0 &&
            !cert_is_revoked(text, lists)) {
            ctl_error(
                ctl,
                "%s is still signed by the old CA; renew the certificate, or "
                "remove the file if it is no longer needed",
                files.gl_pathv[i]);
            is_unused = false;
        }
    }
    globfree(&files);
    return is_unused;
}

static int run_drop_old_ca(struct ctl *ctl)
{
    char *cas, *old;

    if (read_certificate(ctl, "ca.crt", &cas) == nullptr) {
        return CTL_FAILED;
    }
    old = second_part(cas);
    if (old == nullptr) {
        return ctl_error(ctl, "ca.crt contains only one CA");
    }
    if (!is_unused(ctl, old)) {
        return CTL_FAILED;
    }
    *old = '\0';
    if (replace_file(ctl, "ca.crt", cas) != CTL_OK) {
        return CTL_FAILED;
    }
    fputs("ca.crt now contains only the new CA; copy it to all servers and "
          "clients\n",
          ctl->out);
    return CTL_OK;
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

/* Formats a hash as `openssl x509 -fingerprint` does. Returns text. */
static const char *fingerprint_text(char text[96], const uint8_t hash[32])
{
    for (size_t i = 0; i < 32; i++) {
        snprintf(text + 3 * i, 4, i < 31 ? "%02X:" : "%02X", hash[i]);
    }
    return text;
}

struct shown {
    const char *path;
    const struct cert_info *info;
    char **hosts; /* the hosts of info, as a list */
    size_t n_hosts;
};

#define SHOWN_NAME "{file}\n  subject  {subject}\n"
#define SHOWN_REST                                                             \
    "  use      {use}\n  issuer   {issuer}\n  {expiry}\n  SHA-256  {sha256}\n"

static void describe_certificate(struct ctl_printer *p, const void *result)
{
    const struct shown *s = result;
    const struct cert_info *i = s->info;
    int64_t left_s = i->ends - (int64_t)time(nullptr);
    int64_t days = (left_s < 0 ? -left_s : left_s) / DAY_S;
    char fingerprint[96], date[DATE_BYTES];
    char *expiry = mem_printf(
        "%s  %s (%s%" PRId64 " day%s %s)", left_s < 0 ? "EXPIRED" : "expires",
        date_text(date, i->ends), days == 0 ? "less than " : "",
        days == 0 ? 1 : days, days > 1 ? "s" : "", left_s < 0 ? "ago" : "left");
    const struct ctl_field fields[] = {
        {"file", nullptr, CTL_TEXT(s->path)},
        {"subject", nullptr, CTL_TEXT(i->subject), .json = CTL_ALWAYS},
        {"hosts", nullptr, CTL_TEXTS(s->hosts, s->n_hosts, nullptr),
         .json = CTL_ALWAYS},
        {"all_hosts", nullptr, CTL_TEXT(i->hosts), .json = CTL_NEVER},
        {"use", nullptr, CTL_TEXT(uses_text(i->uses))},
        {"issuer", nullptr, CTL_TEXT(i->issuer), .json = CTL_ALWAYS},
        {"serial", nullptr, CTL_TEXT(i->serial), .json = CTL_ALWAYS},
        {"begins", nullptr, CTL_NUMBER(i->begins), .json = CTL_ALWAYS},
        {"expires", nullptr, CTL_NUMBER(i->ends), .json = CTL_ALWAYS},
        {"expiry", nullptr, CTL_TEXT(expiry), .json = CTL_NEVER},
        {"sha256", nullptr,
         CTL_TEXT(fingerprint_text(fingerprint, i->fingerprint))},
        {},
    };

    ctl_record(p, fields,
               i->hosts[0] != '\0' ? SHOWN_NAME
                   "  hosts    {all_hosts}\n" SHOWN_REST
                                   : SHOWN_NAME SHOWN_REST);
    free(expiry);
}

static int show(struct ctl *ctl, const char *path)
{
    char *text;
    struct shown s = {.path = path, .info = read_certificate(ctl, path, &text)};

    if (s.info == nullptr) {
        return CTL_FAILED;
    }
    s.hosts = ctl_split(ctl, s.info->hosts, ", ", &s.n_hosts);
    ctl_print(ctl->out, &ctl->options, describe_certificate, &s);
    return CTL_OK;
}

static int run_show(struct ctl *ctl)
{
    return each_file(ctl, show);
}

const struct ctl_subcommand ctl_cert_subcommands[] = {
    {"cert", "all", "HOST...", "create all certificates for a cluster",
     "Equivalent to 'cert ca', 'cert server HOST...' and\n"
     "'cert client root'. If the directory already has ca.crt and ca.key,\n"
     "that CA is used. Each server needs ca.crt, server.crt and server.key;\n"
     "each client needs ca.crt, root.crt and root.key. Keep ca.key off the\n"
     "servers: anyone who has it can issue trusted certificates.\n",
     .min = 1, .max = CTL_ANY,
     .expected = "the servers' host names or IP addresses", .is_local = true,
     .prepare = check_hosts, .run = run_all},
    {"cert", "ca", "", "create a CA: ca.crt and ca.key",
     "The CA signs server and client certificates. Keep ca.key secret.\n"
     "ca.crl is its revocation list, which is initially empty.\n",
     .is_local = true, .flags = {CTL_FLAG(days)}, .run = create_ca},
    {"cert", "server", "HOST...", "create a server certificate",
     "HOST is a host name or IP address that clients or members connect to.\n"
     "The certificate is valid for all of them, and for localhost. To give\n"
     "each server its own certificate, run this once per server with --out.\n"
     "Requires ca.crt and ca.key.\n",
     .min = 1, .max = CTL_ANY,
     .expected = "the servers' host names or IP addresses", .is_local = true,
     .prepare = check_hosts, .flags = {CTL_FLAG(days), CTL_FLAG(out)},
     .run = run_server},
    {"cert", "client", "USER", "create a client certificate",
     "USER is the certificate's common name. If authentication is enabled\n"
     "and pawld has --client-cert-auth, the client is authenticated as that\n"
     "user. Creates USER.crt and USER.key. Requires ca.crt and ca.key.\n",
     .min = 1, .max = 1, .expected = "exactly one user name", .is_local = true,
     .flags = {CTL_FLAG(days), CTL_FLAG(out)}, .run = run_client},
    {"cert", "renew", "FILE...", "renew certificates or the CA",
     "The key, names and key usages stay the same, so only FILE has to be\n"
     "copied to its server or client. Requires ca.crt and ca.key.\n",
     .min = 1, .max = CTL_ANY, .expected = "the certificates to renew",
     .is_local = true, .flags = {CTL_FLAG(days)}, .run = run_renew},
    {"cert", "add-host", "FILE HOST...", "add hosts to a server certificate",
     "Adds host names or IP addresses to FILE. Its key stays the same, so\n"
     "only FILE has to be copied to the servers. It keeps its expiry date\n"
     "unless --days is given. Requires ca.crt and ca.key.\n",
     .min = 2, .max = CTL_ANY,
     .expected = "a certificate file, followed by host names or IP addresses",
     .is_local = true, .prepare = check_added_hosts, .flags = {CTL_FLAG(days)},
     .run = run_add_host},
    {"cert", "revoke", "FILE...", "revoke certificates",
     "Adds each certificate and all its renewals to ca.crl. Pass that file\n"
     "to the servers as --client-crl-file or --peer-crl-file. Within a\n"
     "second after the file changes, the servers close the connections that\n"
     "use a revoked certificate.\n",
     .min = 1, .max = CTL_ANY, .expected = "the certificates to revoke",
     .is_local = true, .run = run_revoke},
    {"cert", "replace-ca", "", "start a CA rotation",
     "Adds a new CA to ca.crt alongside the old one, whose key is renamed\n"
     "to old-ca.key. From then on the new CA signs all certificates,\n"
     "including renewals. The command prints the next steps, none of which\n"
     "requires a server restart.\n",
     .is_local = true, .flags = {CTL_FLAG(days)}, .run = run_replace_ca},
    {"cert", "drop-old-ca", "", "stop trusting the old CA",
     "Completes 'cert replace-ca' by removing the old CA from ca.crt. Fails\n"
     "if a certificate in this directory still depends on that CA.\n",
     .is_local = true, .run = run_drop_old_ca},
    {"cert", "show", "FILE...", "print a certificate's details", .min = 1,
     .max = CTL_ANY, .expected = "a certificate file", .is_local = true,
     .run = run_show},
    {},
};
