/*
 * options.h - pawld's flags and environment, with etcd's names where the
 * meaning is the same.
 */
#ifndef PAWL_OPTIONS_H
#define PAWL_OPTIONS_H

#include <stdint.h>
#include <stdio.h>

#include "server/base/logger.h"
#include "server/state/applier.h"

struct options {
    /*
     * The text of each flag, as set by the user, or the default. The struct
     * owns the strings.
     */
    char *name;
    char *data_dir; /* the files are not here, but in member_dir */
    char *listen_client_urls, *advertise_client_urls;
    char *listen_client_http_urls, *listen_metrics_urls; /* NULL, "": none */
    char *cors, *host_whitelist, *enable_grpc_gateway, *ui_write;
    char *listen_peer_urls, *initial_advertise_peer_urls;
    char *initial_cluster, *initial_cluster_state, *initial_cluster_token;
    char *discovery_srv, *discovery_srv_name;    /* "": none */
    char *heartbeat_interval, *election_timeout; /* ms */
    char *max_request_bytes, *max_txn_ops, *max_concurrent_streams;
    char *client_memory_bytes;
    char *watch_progress_notify_interval;
    char *snapshot_catchup_entries;
    char *snapshot_bytes_per_second;
    char *disk_reserve;
    char *auto_compaction_mode, *auto_compaction_retention;
    char *quota_backend_bytes, *quota_memory_bytes, *value_cache_bytes;
    char *read_replica, *leader_priority;
    char *force_new_cluster, *restore_from, *bump_revision, *keep_revisions;
    char *exact_bump;
    char *init;
    char *core_dumps;
    char *cert_file, *key_file; /* NULL: none */
    char *client_cert_auth, *trusted_ca_file, *client_cert_allowed_hostname;
    char *client_crl_file, *client_cert_allowed_cn;
    char *auto_tls, *self_signed_cert_validity;
    char *tls_min_version, *tls_max_version, *cipher_suites;
    char *audit_log; /* NULL: none */
    /* This and the peer_ fields are for server/daemon/peertls.h. */
    char *cluster_secret_file;
    char *peer_cert_file, *peer_key_file, *peer_trusted_ca_file, *peer_crl_file;
    char *peer_client_cert_file, *peer_client_key_file;
    char *peer_cert_allowed_cn, *peer_cert_allowed_hostname;
    char *peer_client_cert_auth, *peer_auto_tls;
    char *log_level, *log_format, *logger;
    char *warning_apply_duration, *warning_unary_request_duration;
    char *auth_token, *auth_token_ttl, *bcrypt_cost_text;
    char *config_file;

    /* The remaining fields have the parsed and checked values. */
    char *member_dir; /* options_member_dir() of data_dir */
    unsigned heartbeat_ms, election_ms;
    unsigned priority; /* --leader-priority */
    size_t request_bytes_max, txn_ops_max;
    size_t streams_max; /* concurrent streams on one connection */
    /* The memory that the process can use; process.c sets it: ram_plan(). */
    uint64_t ram_bytes;
    size_t memory_bytes_max; /* for all clients; 0: not chosen yet */
    uint64_t progress_interval_ms;
    uint64_t slow_apply_ms, slow_request_ms; /* --warning-...-duration */
    size_t log_keep_entries;
    uint64_t snapshot_rate; /* bytes a second */
    uint64_t disk_reserve_bytes;
    /*
     * See the same fields of struct node_config. Both are set only by the
     * default configuration.
     */
    uint64_t compact_keep_ms;
    int64_t compact_keep_revisions;
    uint64_t quota_bytes;        /* 0: none */
    uint64_t memory_quota_bytes; /* 0: derived from the machine */
    size_t cache_bytes_max;      /* 0: ram_plan() derives it */
    uint64_t auth_token_ttl_s;
    unsigned bcrypt_cost;
    bool certificates_name_users; /* --client-cert-auth */
    enum log_level level;
    bool cluster_given; /* --initial-cluster was set by the user */
    /* --initial-advertise-peer-urls was set by the user. */
    bool peer_urls_given;
    bool join_existing;    /* --initial-cluster-state existing */
    bool waits_for_init;   /* --initial-cluster-state wait */
    bool is_restore;       /* --restore-from; also set with OPTIONS_BAD */
    bool is_init;          /* --init */
    bool force;            /* --force-new-cluster */
    bool is_read_replica;  /* --read-replica */
    bool dumpable;         /* --core-dumps */
    bool serves_json;      /* --enable-grpc-gateway */
    bool ui_can_write;     /* --ui-write */
    int64_t revision_step; /* --bump-revision */
    bool is_bump_exact;    /* --exact-bump */
    bool keeps_revisions;  /* --keep-revisions */
    /*
     * From --initial-cluster, ascending by id. With join_existing, these are
     * the members to ask.
     */
    struct member *initial_members;
    size_t n_initial_members;
    bool cluster_is_from_dns; /* the list is from --discovery-srv */
    uint64_t cluster_id;      /* 0 until the start has found it */
    uint64_t member_id;       /* the id of this member, found by --name */
};

enum [[nodiscard]] options_result { OPTIONS_RUN, OPTIONS_DONE, OPTIONS_BAD };

/*
 * Read flags, environment and configuration file. Flags take precedence over
 * PAWL_… variables, and these over ETCD_…; with --config-file, only the file
 * counts. etcd's other flags are in etcdflags.h.
 *
 * OPTIONS_RUN   o is complete
 * OPTIONS_DONE  --help or --version was printed on standard output
 * OPTIONS_BAD   a line on standard error names the flag and its error
 *
 * This function also sets the format of the logger, which that line uses too.
 * Call options_release() in all cases.
 */
enum options_result options_parse(struct options *o, int argc, char **argv);
void options_release(struct options *o);

/*
 * Returns the member directory of a data directory, which the caller frees. As
 * in etcd, this subdirectory has all files of the member, so a copy of it is
 * complete, and nothing is left of the member if it is deleted.
 */
char *options_member_dir(const char *data_dir);

#endif
