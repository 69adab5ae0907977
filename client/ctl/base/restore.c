/*
 * restore.c - finds pawl's server, and translates etcdutl's flags for it.
 */
#include "client/ctl/base/restore.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <libgen.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include "proto/base/array.h"
#include "proto/base/text.h"
#include "proto/datadir/restoremark.h"

/*
 * Returns true if the program contains the name of pawl's peer service. It is
 * not asked for its version, because it may be a real etcd, or a script that
 * starts one.
 */
static bool is_pawl(const char *path, size_t size)
{
    static const char service[] = "/pawl.peer.v1.Peer/";
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    void *bytes;
    bool found;

    if (fd < 0) {
        return false;
    }
    bytes = mmap(nullptr, size, PROT_READ, MAP_PRIVATE, fd, 0);
    close(fd);
    if (bytes == MAP_FAILED) {
        return false;
    }
    found = memmem(bytes, size, service, strlen(service)) != nullptr;
    munmap(bytes, size);
    return found;
}

/* Returns true for root, this user, and the owner of pawlctl's own file.
 * Otherwise, it explains why path is skipped. */
static bool is_trusted(const struct ctl *ctl, const char *path, uid_t owner)
{
    struct stat self;

    if (owner == 0 || owner == geteuid() ||
        (stat("/proc/self/exe", &self) == 0 && owner == self.st_uid)) {
        return true;
    }
    ctl_say(ctl->err,
            "Not running %s: it belongs to user %u, and not to root, to you "
            "or to the owner of this program",
            path, (unsigned)owner);
    return false;
}

/*
 * Returns a descriptor for fexecve() if path is a trusted server, or -1. A link
 * must be trusted too, because it could point to any of root's programs.
 */
static int open_server(const struct ctl *ctl, const char *path, bool is_etcd)
{
    struct stat st;
    int fd;

    if (access(path, X_OK) != 0 || lstat(path, &st) != 0 ||
        !is_trusted(ctl, path, st.st_uid)) {
        return -1;
    }
    fd = open(path, O_PATH); /* an interpreter must inherit it */
    if (fd < 0) {
        return -1;
    }
    if (fstat(fd, &st) != 0 || !S_ISREG(st.st_mode) ||
        !is_trusted(ctl, path, st.st_uid) ||
        (is_etcd && !is_pawl(path, (size_t)st.st_size))) {
        close(fd);
        return -1;
    }
    return fd;
}

static int find_server_in(struct ctl *ctl, const char *directory, char **path)
{
    int fd;

    *path = ctl_keep(ctl, mem_printf("%s/pawld", directory));
    fd = open_server(ctl, *path, false);
    if (fd >= 0) {
        return fd;
    }
    *path = ctl_keep(ctl, mem_printf("%s/etcd", directory));
    return open_server(ctl, *path, true);
}

/* Looks beside this program, and then in PATH. Returns the open server and sets
 * its path, or returns -1. */
static int find_server(struct ctl *ctl, char **path)
{
    char *self = ctl_keep(ctl, realpath("/proc/self/exe", nullptr));
    int fd = self != nullptr ? find_server_in(ctl, dirname(self), path) : -1;
    const char *list = getenv("PATH");
    size_t n;
    char **directories = ctl_split(ctl, list != nullptr ? list : "", ":", &n);

    for (size_t i = 0; fd < 0 && i < n; i++) {
        fd = find_server_in(ctl, directories[i], path);
    }
    return fd;
}

/*
 * As with etcdutl, only flags affect a restore. Scripts often load the member's
 * variables first, such as ETCD_INITIAL_CLUSTER_STATE=existing.
 */
static char **environment_without_settings(struct ctl *ctl)
{
    char **kept = nullptr;
    size_t n = 0;

    for (char **v = environ; *v != nullptr; v++) {
        if (!text_begins_with(*v, "ETCD_") && !text_begins_with(*v, "PAWL_")) {
            ARRAY_APPEND(kept, n, *v);
        }
    }
    ARRAY_APPEND(kept, n, nullptr);
    return ctl_keep(ctl, kept);
}

static const char *value_or(const char *value, const char *otherwise)
{
    return value != nullptr && value[0] != '\0' ? value : otherwise;
}

int ctl_restore(struct ctl *ctl)
{
    const struct ctl_options *o = &ctl->options;
    const char *etcd_dir =
        ctl_keep(ctl, mem_printf("%s.etcd", value_or(o->name, "default")));
    /* NULL leaves a flag at pawld's default. */
    const char *flags[][2] = {
        {"restore-from", ctl->arguments[0]},
        {"name", o->name},
        {"data-dir", value_or(o->data_dir, o->as_etcdctl ? etcd_dir : nullptr)},
        {"initial-advertise-peer-urls",
         o->advertise_urls == nullptr && o->as_etcdctl ? "http://localhost:2380"
                                                       : o->advertise_urls},
        {"initial-cluster", o->initial_cluster},
        {"initial-cluster-token", value_or(o->cluster_token, nullptr)},
        {"wal-dir", value_or(o->wal_dir, nullptr)},
        {"bump-revision", ctl_keep(ctl, mem_printf("%" PRId64, o->bump))},
    };
    char *argv[ARRAY_LENGTH(flags) + 2] = {};
    int server = find_server(ctl, &argv[0]);
    size_t n = 1;

    if (server < 0) {
        return ctl_error(
            ctl, "nothing was restored, because pawl's server was not found; "
                 "install it as pawld or etcd, beside this program or in PATH");
    }
    for (size_t i = 0; i < ARRAY_LENGTH(flags); i++) {
        /* pawld would use its default for a script's unset variable. */
        if (flags[i][1] != nullptr && flags[i][1][0] == '\0') {
            return ctl_error(ctl, "--%s must not be empty", flags[i][0]);
        }
        if (flags[i][1] != nullptr) {
            argv[n++] =
                ctl_keep(ctl, mem_printf("--%s=%s", flags[i][0], flags[i][1]));
        }
    }
    /* By now, the name may belong to a file that was not checked. */
    fexecve(server, argv, environment_without_settings(ctl));
    return ctl_error(ctl, "cannot run %s: %s", argv[0], strerror(errno));
}

/* Returns the last value of a flag, or NULL. */
static const char *find_flag(char *const *argv, const char *flag)
{
    const char *value = nullptr;

    for (; *argv != nullptr; argv++) {
        if (strcmp(*argv, flag) == 0 &&
            !text_begins_with(value_or(argv[1], ""), "--")) {
            value = argv[1];
        } else if (text_begins_with(*argv, flag) &&
                   (*argv)[strlen(flag)] == '=') {
            value = *argv + strlen(flag) + 1;
        }
    }
    return value;
}

/* This searches argv itself, because the parser stops at the first error. */
void ctl_restore_mark_failure(const struct ctl *ctl, char *const *argv)
{
    bool is_restore =
        ctl->subcommand != nullptr
            ? ctl->subcommand->run == ctl_restore
            : strcmp(value_or(find_flag(argv, "snapshot"), ""), "restore") == 0;
    char *usual =
        mem_printf("%s.%s", value_or(find_flag(argv, "--name"), "default"),
                   ctl->options.as_etcdctl ? "etcd" : "pawl");

    /* Without any flag or argument, the command only asks for its usage. */
    if (is_restore && argv[1] != nullptr && argv[2] != nullptr &&
        argv[3] != nullptr) {
        (void)restoremark_write(value_or(find_flag(argv, "--data-dir"), usual));
    }
    free(usual);
}
