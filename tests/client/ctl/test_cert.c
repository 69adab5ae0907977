/*
 * test_cert.c - pawlctl cert: which files it creates, and that it replaces
 * none. tests/proto/tls/test_cert.c has the certificates themselves.
 */
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "client/ctl/main.h"
#include "proto/base/base.h"
#include "proto/tls/cert.h"
#include "tests/suite.h"

static char directory[32];
static char *out, *err;
static size_t out_size, err_size;

static void setup(void)
{
    snprintf(directory, sizeof(directory), "/tmp/pawl-cert-XXXXXX");
    ck_assert_ptr_nonnull(mkdtemp(directory));
    ck_assert_int_eq(chdir(directory), 0);
    umask(0); /* the modes are those that pawlctl chose */
}

static void teardown(void)
{
    static const char *const names[] = {"ca", "server", "root", "n2", "alice"};

    for (size_t i = 0; i < ARRAY_LENGTH(names); i++) {
        char *certificate = mem_printf("%s.crt", names[i]);
        char *key = mem_printf("%s.key", names[i]);

        unlink(certificate);
        unlink(key);
        free(certificate);
        free(key);
    }
    unlink("ca.crl");
    unlink("ca.renewed");
    unlink("old-ca.key");
    ck_assert_int_eq(rmdir(directory), 0); /* there were no other files */
    free(out);
    free(err);
}

static int run(char **argv)
{
    struct ctl ctl = {};
    int argc = 0, code;

    free(out);
    free(err);
    ctl.out = open_memstream(&out, &out_size);
    ctl.err = open_memstream(&err, &err_size);
    while (argv[argc] != nullptr) {
        argc++;
    }
    code = ctl_main(&ctl, argc, argv);
    fclose(ctl.out);
    fclose(ctl.err);
    return code;
}

#define W(word) ((char[]){word})
#define CERT(...) run((char *[]){W("pawlctl"), W("cert"), __VA_ARGS__, nullptr})

static mode_t mode_of(const char *path)
{
    struct stat s;

    ck_assert_msg(stat(path, &s) == 0, "%s is missing", path);
    return s.st_mode & 0777;
}

static char *text_of(const char *path)
{
    char *text = mem_alloc(1 << 14, 1);
    FILE *f = fopen(path, "r");

    ck_assert_msg(f != nullptr, "%s is missing", path);
    ck_assert_uint_gt(fread(text, 1, (1 << 14) - 1, f), 0);
    fclose(f);
    return text;
}

static struct cert_info info_of(const char *path)
{
    char *text = text_of(path), *error = nullptr;
    struct cert_info info;

    ck_assert_msg(cert_read(text, &info, &error), "%s", error);
    free(text);
    return info;
}

TEST(one_command_creates_all_certificates)
{
    struct cert_info server, root;

    ck_assert_int_eq(CERT(W("all"), W("n1.example.org"), W("127.0.0.1")),
                     CTL_OK);
    ck_assert_str_eq(err, "");
    server = info_of("server.crt");
    root = info_of("root.crt");
    ck_assert_str_eq(server.hosts, "n1.example.org, 127.0.0.1, localhost, "
                                   "::1");
    /* The server's certificate does not name a user. */
    ck_assert_ptr_null(strstr(server.subject, "CN"));
    ck_assert_str_eq(root.subject, "CN=root");
    ck_assert_uint_eq(root.uses, CERT_CLIENT);
    ck_assert_str_eq(root.issuer, server.issuer);
    cert_info_release(&server);
    cert_info_release(&root);
}

TEST(only_the_owner_reads_keys)
{
    ck_assert_int_eq(CERT(W("all"), W("localhost")), CTL_OK);
    ck_assert_uint_eq(mode_of("ca.key"), 0600);
    ck_assert_uint_eq(mode_of("server.key"), 0600);
    ck_assert_uint_eq(mode_of("root.key"), 0600);
    ck_assert_uint_eq(mode_of("ca.crt"), 0644);
}

TEST(existing_files_are_not_replaced)
{
    char *before, *after;

    ck_assert_int_eq(CERT(W("ca")), CTL_OK);
    before = text_of("ca.key");
    ck_assert_int_eq(CERT(W("ca")), CTL_FAILED);
    ck_assert_str_eq(
        err, "Error: ca.crt already exists; "
             "to extend its validity, run 'pawlctl cert renew ca.crt'\n");
    ck_assert_int_eq(CERT(W("all"), W("localhost")), CTL_OK); /* with this CA */
    ck_assert_int_eq(unlink("server.crt") + unlink("server.key"), 0);
    ck_assert_int_eq(CERT(W("all"), W("localhost")), CTL_FAILED);
    ck_assert_int_ne(access("server.key", F_OK), 0);
    ck_assert_int_eq(unlink("ca.crt"), 0);
    ck_assert_int_eq(CERT(W("ca")), CTL_FAILED);
    ck_assert_str_eq(err, "Error: ca.key already exists\n");
    after = text_of("ca.key");
    ck_assert_str_eq(before, after);
    free(before);
    free(after);
}

TEST(each_server_can_have_its_own_certificate)
{
    struct cert_info info;

    ck_assert_int_eq(CERT(W("ca")), CTL_OK);
    ck_assert_int_eq(CERT(W("server"), W("10.0.0.2"), W("--out=n2")), CTL_OK);
    info = info_of("n2.crt");
    ck_assert_str_eq(info.hosts, "10.0.0.2, localhost, 127.0.0.1, ::1");
    ck_assert_uint_eq(mode_of("n2.key"), 0600);
    cert_info_release(&info);
}

TEST(renewal_changes_only_the_certificate)
{
    char *before, *after;
    struct cert_info old, new;

    ck_assert_int_eq(CERT(W("ca"), W("--days=2")), CTL_OK);
    ck_assert_int_eq(CERT(W("client"), W("alice")), CTL_OK);
    before = text_of("alice.key");
    old = info_of("alice.crt"); /* ends with the CA */
    ck_assert_int_eq(CERT(W("renew"), W("ca.crt"), W("alice.crt")), CTL_OK);
    after = text_of("alice.key");
    new = info_of("alice.crt");
    ck_assert_str_eq(before, after);
    ck_assert_str_eq(old.subject, new.subject);
    ck_assert_int_gt(new.ends, old.ends + INT64_C(360) * 86400);
    cert_info_release(&old);
    cert_info_release(&new);
    free(before);
    free(after);
}

/* A renewal would lose the rest of the file. */
TEST(file_with_more_than_a_certificate_is_not_renewed)
{
    char *key, *before, *after;
    FILE *f;

    ck_assert_int_eq(CERT(W("all"), W("localhost")), CTL_OK);
    key = text_of("root.key");
    f = fopen("root.crt", "a");
    fputs(key, f);
    fclose(f);
    before = text_of("root.crt");
    ck_assert_int_eq(CERT(W("renew"), W("root.crt")), CTL_FAILED);
    ck_assert_str_eq(
        err, "Error: root.crt: the file must contain exactly one certificate "
             "and no private key\n");
    after = text_of("root.crt");
    ck_assert_str_eq(before, after);
    free(key);
    free(before);
    free(after);
}

TEST(renewal_keeps_permissions_and_symbolic_links)
{
    struct stat link;

    ck_assert_int_eq(CERT(W("all"), W("localhost")), CTL_OK);
    ck_assert_int_eq(chmod("server.crt", 0640), 0);
    ck_assert_int_eq(symlink("server.crt", "n2.crt"), 0);
    ck_assert_int_eq(CERT(W("renew"), W("n2.crt")), CTL_OK);
    ck_assert_int_eq(lstat("n2.crt", &link), 0);
    ck_assert(S_ISLNK(link.st_mode));
    ck_assert_uint_eq(mode_of("server.crt"), 0640);
}

TEST(host_is_added_once_and_only_for_servers)
{
    struct cert_info info;

    ck_assert_int_eq(CERT(W("all"), W("n1")), CTL_OK);
    ck_assert_int_eq(CERT(W("add-host"), W("server.crt"), W("n1"), W("*.b"),
                          W("::2"), W("::2")),
                     CTL_OK);
    info = info_of("server.crt");
    ck_assert_str_eq(info.hosts, "n1, localhost, 127.0.0.1, ::1, *.b, ::2");
    ck_assert_int_eq(CERT(W("add-host"), W("server.crt"), W("n2:2379")),
                     CTL_USAGE);
    ck_assert_int_eq(CERT(W("add-host"), W("root.crt"), W("n2")), CTL_FAILED);
    cert_info_release(&info);
}

TEST(added_host_keeps_the_dates_unless_days_are_given)
{
    struct cert_info infos[3];

    ck_assert_int_eq(CERT(W("ca")), CTL_OK);
    ck_assert_int_eq(CERT(W("server"), W("n1"), W("--days=20")), CTL_OK);
    infos[0] = info_of("server.crt");
    ck_assert_int_eq(CERT(W("add-host"), W("server.crt"), W("n2")), CTL_OK);
    infos[1] = info_of("server.crt");
    ck_assert_int_eq(infos[1].begins, infos[0].begins);
    ck_assert_int_eq(infos[1].ends, infos[0].ends);
    ck_assert_int_eq(
        CERT(W("add-host"), W("server.crt"), W("n3"), W("--days=90")), CTL_OK);
    infos[2] = info_of("server.crt");
    ck_assert_int_ge(infos[2].ends, infos[0].ends + INT64_C(70) * 86400);
    for (size_t i = 0; i < ARRAY_LENGTH(infos); i++) {
        cert_info_release(&infos[i]);
    }
}

/* Otherwise a thief of the key would just use another certificate of it. */
TEST(revocation_covers_all_renewals_and_prevents_more)
{
    char *texts[4], *lists;

    ck_assert_int_eq(CERT(W("all"), W("n1")), CTL_OK);
    for (size_t i = 0; i < 3; i++) {
        texts[i] = text_of("root.crt");
        if (i == 1) {
            ck_assert_int_eq(link("root.crt", "n2.crt"), 0);
        }
        ck_assert_int_eq(CERT(W("renew"), W("root.crt"), W("server.crt")),
                         CTL_OK);
    }
    texts[3] = text_of("server.crt");
    ck_assert_int_eq(CERT(W("revoke"), W("n2.crt")), CTL_OK);
    lists = text_of("ca.crl");
    for (size_t i = 0; i < 4; i++) {
        ck_assert_int_eq(cert_is_revoked(texts[i], lists), i < 3);
        free(texts[i]);
    }
    ck_assert_int_eq(CERT(W("renew"), W("root.crt")), CTL_FAILED);
    ck_assert_ptr_nonnull(strstr(err, "has been revoked"));
    free(lists);
}

/* A new list would lack the earlier revocations. */
TEST(corrupt_revocation_list_is_not_replaced, .runs = 2)
{
    ck_assert_int_eq(CERT(W("all"), W("n1")), CTL_OK);
    ck_assert_int_eq(truncate("ca.crl", _i == 0 ? 5 : 100), 0);
    ck_assert_int_eq(CERT(W("revoke"), W("root.crt")), CTL_FAILED);
    ck_assert_ptr_nonnull(strstr(err, "no valid PEM revocation list"));
}

TEST(old_ca_is_dropped_only_when_no_certificate_needs_it)
{
    ck_assert_int_eq(CERT(W("all"), W("n1")), CTL_OK);
    ck_assert_int_eq(CERT(W("revoke"), W("root.crt")), CTL_OK);
    ck_assert_int_eq(CERT(W("drop-old-ca")), CTL_FAILED);
    ck_assert_int_eq(unlink("ca.key"), 0); /* it was lost */
    ck_assert_int_eq(CERT(W("replace-ca")), CTL_OK);
    ck_assert_uint_eq(mode_of("ca.key"), 0600);
    ck_assert_int_eq(CERT(W("replace-ca")), CTL_FAILED);
    ck_assert_int_eq(CERT(W("revoke"), W("server.crt")), CTL_FAILED);
    ck_assert_int_eq(CERT(W("renew"), W("root.crt")), CTL_FAILED);
    ck_assert_int_eq(CERT(W("drop-old-ca")), CTL_FAILED);
    ck_assert_ptr_nonnull(strstr(err, "server.crt is still signed"));
    ck_assert_int_eq(CERT(W("renew"), W("server.crt")), CTL_OK);
    ck_assert_int_eq(CERT(W("drop-old-ca")), CTL_OK);
    ck_assert_int_eq(CERT(W("revoke"), W("server.crt")), CTL_OK);
}

TEST(certificate_is_shown)
{
    ck_assert_int_eq(CERT(W("all"), W("10.0.0.1")), CTL_OK);
    ck_assert_int_eq(CERT(W("show"), W("server.crt")), CTL_OK);
    ck_assert_ptr_nonnull(strstr(out, "server.crt\n"
                                      "  subject  O=pawl server\n"
                                      "  hosts    10.0.0.1, localhost, "));
    ck_assert_ptr_nonnull(strstr(out, "  use      server, client\n"));
    ck_assert_int_eq(CERT(W("show"), W("server.crt"), W("-w"), W("json")),
                     CTL_OK);
    ck_assert_ptr_nonnull(
        strstr(out, "\"hosts\":[\"10.0.0.1\",\"localhost\","));
    ck_assert_int_eq(CERT(W("show"), W("server.key")), CTL_FAILED);
    ck_assert_str_eq(err, "Error: server.key: no PEM certificate found\n");
}

TEST(wrong_arguments_create_nothing)
{
    ck_assert_int_eq(CERT(W("client"), W("alice"), W("--out=-")), CTL_USAGE);
    ck_assert_int_eq(CERT(W("all")), CTL_USAGE);
    ck_assert_int_eq(CERT(W("all"), W("http://10.0.0.1:2379")), CTL_USAGE);
    ck_assert_ptr_nonnull(strstr(err, "omit the scheme and port"));
    ck_assert_int_eq(CERT(W("client"), W("a/b")), CTL_USAGE);
    ck_assert_int_eq(CERT(W("ca"), W("--days=0")), CTL_USAGE);
    ck_assert_int_eq(CERT(W("server"), W("localhost")), CTL_FAILED);
    ck_assert_ptr_nonnull(
        strstr(err, "ca.crt not found in the current directory"));
    ck_assert_int_eq(rmdir(directory), 0); /* still empty */
    ck_assert_int_eq(mkdir(directory, 0700), 0);
}

int main(void)
{
    return suite_run(setup, teardown);
}
