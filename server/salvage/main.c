/*
 * main.c - the command line of pawl-salvage.
 */
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "proto/base/longopt.h"
#include "proto/base/portable.h"
#include "proto/base/site.h"
#include "server/base/logger.h"
#include "server/base/owner.h"
#include "server/salvage/salvage.h"

static const char help[] =
    "usage: pawl-salvage [--accept-loss] --output DIR DATA-DIR...\n\n"
    "Combine the intact data in the corrupt data directories of stopped\n"
    "members into a backup for 'pawld --restore-from'. The data directories\n"
    "are never changed. docs/recover/salvage.md describes the procedure.\n\n"
    "flags:\n"
    "  --output DIR    write the result to this empty or new directory\n"
    "  --accept-loss   write a backup without the data that is reported lost\n"
    "  --help          print this help and exit\n"
    "  --version       print the version and exit\n\n"
    "exit codes:\n"
    "  0  DIR/" SALVAGE_BACKUP " was written\n"
    "  1  an error occurred\n"
    "  2  the command line is invalid\n"
    "  3  data is lost, and --accept-loss is not set; nothing was written\n"
    "  4  the state cannot be verified; only DIR/" SALVAGE_KEYS "\n"
    "     was written\n" SITE_HELP;

static void print_line(enum log_level level, const char *text)
{
    (void)level;
    fprintf(stderr, "pawl-salvage: %s\n", text);
}

static void die(const char *text)
{
    fflush(stdout);
    print_line(LOG_ERROR, text);
    _Exit(SALVAGE_FAILED);
}

static int usage_error(void)
{
    fputs(help, stderr);
    return SALVAGE_USAGE;
}

int main(int argc, char **argv)
{
    static const struct option flags[] = {
        {"output", required_argument, nullptr, 'o'},
        {"accept-loss", no_argument, nullptr, 'a'},
        {"help", no_argument, nullptr, 'h'},
        {"version", no_argument, nullptr, 'v'},
        {}};
    struct salvage_options o = {};
    int flag;

    portable_init();
    while ((flag = longopt_next(argc, argv, "", flags)) != -1) {
        switch (flag) {
        case 'o':
            o.output = optarg;
            break;
        case 'a':
            o.accepts_loss = true;
            break;
        case 'h':
            fputs(help, stdout);
            return SALVAGE_OK;
        case 'v':
            puts("pawl-salvage " PAWL_VERSION);
            return SALVAGE_OK;
        default:
            fprintf(stderr, "pawl-salvage: invalid flag or missing value: %s\n",
                    argv[optind - 1]);
            return usage_error();
        }
    }
    if (o.output == nullptr || optind == argc) {
        return usage_error();
    }
    o.sources = argv + optind;
    o.n_sources = (size_t)(argc - optind);
    umask(077); /* the files have all keys and password hashes */
    logger_set_sink(&(struct log_sink){print_line, die});
    owner_become(o.output, o.sources, o.n_sources);
    return (int)salvage_run(&o);
}
