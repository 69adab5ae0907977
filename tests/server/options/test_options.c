/*
 * test_options.c - flags, environment, and the initial members.
 */
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "server/options/flags.h"
#include "server/options/options.h"
#include "tests/suite.h"

#define ARGS_MAX 16

/* What the last parse() wrote to standard error. */
static char printed[4096];

static enum options_result parse(struct options *o, const char *const *args)
{
    char *argv[ARGS_MAX + 2] = {(char *)"pawld"};
    int argc = 1;
    FILE *real = stderr;
    enum options_result result;

    while (args[argc - 1] != nullptr) {
        argv[argc] = (char *)args[argc - 1];
        argc++;
    }
    printed[0] = '\0';
    stderr = fmemopen(printed, sizeof(printed), "w");
    result = options_parse(o, argc, argv);
    fclose(stderr);
    stderr = real;
    return result;
}

#define PARSE(o, ...) parse(o, (const char *const[]){__VA_ARGS__ nullptr})

TEST(no_flags_give_a_cluster_of_one_member)
{
    struct options o;

    ck_assert_int_eq(parse(&o, (const char *const[]){nullptr}), OPTIONS_RUN);
    ck_assert_str_eq(o.data_dir, "default.pawl");
    ck_assert_str_eq(o.listen_client_urls, "http://127.0.0.1:2379");
    ck_assert_uint_eq(o.n_initial_members, 1);
    ck_assert_str_eq(o.initial_members[0].name, "default");
    ck_assert_uint_eq(o.member_id, o.initial_members[0].id);
    ck_assert(!o.cluster_given);
    options_release(&o);
}

static const char *const first_words[] = {"etcd", "/usr/local/bin/etcd",
                                          "pawld"};

TEST(name_of_the_program_may_come_before_the_flags,
     .runs = ARRAY_LENGTH(first_words))
{
    struct options o;

    ck_assert_int_eq(PARSE(&o, first_words[_i], "--name=a", ), OPTIONS_RUN);
    ck_assert_str_eq(o.name, "a");
    options_release(&o);
    ck_assert_int_eq(PARSE(&o, "--data-dir=/var/lib/etcd", ), OPTIONS_RUN);
    ck_assert_str_eq(o.data_dir, "/var/lib/etcd");
    options_release(&o);
}

TEST(ids_are_the_same_on_every_member)
{
    struct options a, b;

    ck_assert_int_eq(PARSE(&a, "--name", "n1", "--initial-cluster",
                           "n1=http://127.0.0.1:1,n2=http://127.0.0.1:2",
                           "--initial-advertise-peer-urls",
                           "http://127.0.0.1:1", ),
                     OPTIONS_RUN);
    ck_assert_int_eq(
        PARSE(&b, "--name=n2",
              "--initial-cluster=n2=http://127.0.0.1:2,n1=http://127.0.0.1:1",
              "--initial-advertise-peer-urls=http://127.0.0.1:2", ),
        OPTIONS_RUN);
    ck_assert_uint_eq(a.initial_members[1].id, b.initial_members[1].id);
    ck_assert_uint_ne(a.member_id, b.member_id);
    ck_assert_uint_eq(a.initial_members[0].id, b.initial_members[0].id);
    ck_assert_uint_lt(a.initial_members[0].id, a.initial_members[1].id);
    options_release(&a);
    options_release(&b);
}

TEST(another_token_gives_other_member_ids)
{
    struct options a, b;

    ck_assert_int_eq(PARSE(&a, "--initial-cluster-token", "a", ), OPTIONS_RUN);
    ck_assert_int_eq(PARSE(&b, "--initial-cluster-token", "b", ), OPTIONS_RUN);
    ck_assert_uint_ne(a.member_id, b.member_id);
    options_release(&a);
    options_release(&b);
}

TEST(flags_override_pawl_variables_which_override_etcd_variables)
{
    struct options o;

    setenv("ETCD_NAME", "etcd", 1);
    setenv("PAWL_NAME", "pawl", 1);
    setenv("ETCD_HEARTBEAT_INTERVAL", "20", 1);
    ck_assert_int_eq(PARSE(&o, "--log-level", "warn", ), OPTIONS_RUN);
    ck_assert_str_eq(o.name, "pawl");
    ck_assert_uint_eq(o.heartbeat_ms, 20);
    options_release(&o);
    ck_assert_int_eq(PARSE(&o, "--name", "flag", ), OPTIONS_RUN);
    ck_assert_str_eq(o.name, "flag");
    ck_assert_str_eq(o.data_dir, "flag.pawl");
    options_release(&o);
}

TEST(reserve_is_given_in_mib)
{
    struct options o;

    ck_assert_int_eq(parse(&o, (const char *const[]){nullptr}), OPTIONS_RUN);
    ck_assert_uint_eq(o.disk_reserve_bytes, 32 << 20);
    options_release(&o);
    ck_assert_int_eq(PARSE(&o, "--disk-reserve-bytes", "0", ), OPTIONS_RUN);
    ck_assert_uint_eq(o.disk_reserve_bytes, 0);
    options_release(&o);
}

/* Each of these command lines is rejected. */
static const char *const bad[][6] = {
    {"--no-such-flag", "x", nullptr},
    {"stray", nullptr},
    {"--name", nullptr}, /* value missing */
    {"--heartbeat-interval", "-5", nullptr},
    {"--heartbeat-interval", "ten", nullptr},
    {"--election-timeout", "100", nullptr}, /* under five heartbeats */
    {"--listen-client-urls", "https://127.0.0.1:1",
     nullptr}, /* no certificate */
    {"--listen-peer-urls", "ftp://127.0.0.1:1", nullptr},
    {"--cert-file", "a", nullptr},        /* no key */
    {"--client-cert-auth", nullptr},      /* no CA */
    {"--trusted-ca-file", "ca", nullptr}, /* has no effect on http:// */
    {"--trusted-ca-file=ca", "--listen-client-urls=https://h:1",
     "--listen-client-http-urls=http://10.0.0.1:2", "--cert-file=c",
     "--key-file=k", nullptr},
    {"--trusted-ca-file=ca",
     "--listen-client-urls=https://h:1,http://0.0.0.0:2", "--cert-file=c",
     "--key-file=k", nullptr},
    {"--tls-min-version", "TLS1.1", nullptr},
    {"--tls-min-version=TLS1.3", "--tls-max-version=TLS1.2", nullptr},
    {"--initial-cluster", "other=http://127.0.0.1:1", nullptr}, /* not us */
    {"--initial-cluster", "default", nullptr},
    {"--initial-cluster", "default=http://h:1,b=http://h:1", nullptr},
    {"--initial-cluster", "default=http://h:1,b=http://h:1,b=http://h:2",
     nullptr},
    {"--initial-cluster", "default=http://h:1,default=http://h:1", nullptr},
    {"--name", "a\xff", nullptr},        /* clients could not read it */
    {"--name", "\xed\xa0\x80", nullptr}, /* half of a surrogate pair */
    {"--name", "\xc0\xaf", nullptr},     /* an overlong encoding */
    {"--name", "a\nb", nullptr},
    {"--name", "a=b", nullptr}, /* --initial-cluster could not name it */
    {"--name", "a,b", nullptr},
    {"--initial-cluster-state", "old", nullptr},
    {"--log-level", "loud", nullptr},
    {"--disk-reserve-bytes", "a lot", nullptr},
    {"--disk-reserve-bytes", "32", nullptr},
    /* A restore would ignore these. */
    {"--restore-from=f", "--initial-cluster=default=http://h:1", nullptr},
    {"--restore-from=f", "--initial-cluster-state=existing", nullptr},
    {"--restore-from=f", "--force-new-cluster", nullptr},
    {"--bump-revision=5", nullptr},
    {"--restore-from=f", "--exact-bump", nullptr},
};

TEST(bad_flags_are_rejected, .runs = (ARRAY_LENGTH(bad)))
{
    struct options o;

    ck_assert_int_eq(parse(&o, bad[_i]), OPTIONS_BAD);
    options_release(&o);
}

/* Go's flag package reads each of these; so does pawld. */
static const struct {
    const char *args[6];
    const char *urls;
    unsigned heartbeat_ms;
    bool force;
} forms[] = {
    {{"-heartbeat-interval", "20"}, "http://127.0.0.1:2379", 20, false},
    {{"-heartbeat-interval=0x14"}, "http://127.0.0.1:2379", 20, false},
    {{"--heartbeat-interval", "0b10100"}, "http://127.0.0.1:2379", 20, false},
    {{"--heartbeat-interval", "1_00"}, "http://127.0.0.1:2379", 100, false},
    {{"--force-new-cluster", "-heartbeat-interval", "50"},
     "http://127.0.0.1:2379",
     50,
     true},
    {{"-force-new-cluster=T"}, "http://127.0.0.1:2379", 100, true},
    {{"-force-new-cluster=False", "--"}, "http://127.0.0.1:2379", 100, false},
    {{"--listen-client-urls", " http://a:1 ,http://b:2,http://a:1"},
     "http://a:1,http://b:2",
     100,
     false},
    {{"-log-level", "WARN", "-log-level=fatal"},
     "http://127.0.0.1:2379",
     100,
     false},
};

TEST(flags_set_how_long_history_is_kept)
{
    static const struct {
        const char *mode, *retention;
        uint64_t keep_ms; /* UINT64_MAX: rejected */
        int64_t keep_revisions;
    } rows[] = {
        {"periodic", "0", 0, 0},
        {"periodic", "0s", 0, 0},
        {"periodic", "5", 5 * 3600000, 0}, /* hours */
        {"periodic", "1h30m", 5400000, 0},
        {"periodic", "1.5h", 5400000, 0},
        {"periodic", "90m0s", 5400000, 0},
        {"periodic", "2000ms", 2000, 0},
        {"periodic", "1h30", UINT64_MAX, 0},
        {"periodic", "1ms", 1000, 0}, /* the shortest time */
        {"periodic", "-1h", UINT64_MAX, 0},
        {"periodic", "", 3600000, 1000000}, /* as if not given */
        {"periodic", "1h", 3600000, 0},
        {"revision", "1000", 0, 1000},
        {"revision", "", 0, 0},
        {"revision", "1h", UINT64_MAX, 0},
        {"daily", "1", UINT64_MAX, 0},
    };

    for (size_t i = 0; i < ARRAY_LENGTH(rows); i++) {
        struct options o;
        enum options_result result;

        ck_assert_int_eq(
            setenv("ETCD_AUTO_COMPACTION_RETENTION", rows[i].retention, true),
            0);
        result = PARSE(&o, "--auto-compaction-mode", rows[i].mode, );
        ck_assert_int_eq(result, rows[i].keep_ms == UINT64_MAX ? OPTIONS_BAD
                                                               : OPTIONS_RUN);
        if (result == OPTIONS_RUN) {
            ck_assert_uint_eq(o.compact_keep_ms, rows[i].keep_ms);
            ck_assert_int_eq(o.compact_keep_revisions, rows[i].keep_revisions);
        }
        options_release(&o);
    }
}

TEST(leader_priority_is_1_by_default_and_at_most_1000)
{
    struct options o;

    ck_assert_int_eq(PARSE(&o, "--name=a", ), OPTIONS_RUN);
    ck_assert_uint_eq(o.priority, 1);
    options_release(&o);
    ck_assert_int_eq(PARSE(&o, "--leader-priority=0", ), OPTIONS_RUN);
    ck_assert_uint_eq(o.priority, 0);
    options_release(&o);
    ck_assert_int_eq(PARSE(&o, "--leader-priority=1001", ), OPTIONS_BAD);
    options_release(&o);
}

TEST(flags_are_read_as_etcd_reads_them, .runs = ARRAY_LENGTH(forms))
{
    struct options o;

    ck_assert_int_eq(parse(&o, forms[_i].args), OPTIONS_RUN);
    ck_assert_str_eq(o.listen_client_urls, forms[_i].urls);
    ck_assert_uint_eq(o.heartbeat_ms, forms[_i].heartbeat_ms);
    ck_assert(o.force == forms[_i].force);
    options_release(&o);
}

/*
 * A start line of kubeadm, without its certificates, and some other flags of
 * etcd.
 */
TEST(flags_of_etcd_without_a_use_here_are_accepted)
{
    struct options o;

    ck_assert_int_eq(PARSE(&o, "--experimental-initial-corrupt-check=true",
                           "--experimental-compaction-batch-limit=100",
                           "--listen-metrics-urls=http://127.0.0.1:2381",
                           "--snapshot-count=10000", "--quota-backend-bytes",
                           "8589934592", "--pre-vote=false", "--name", "a",
                           "--client-cert-auth=false", "--cert-file=", ),
                     OPTIONS_RUN);
    ck_assert_str_eq(o.name, "a");
    ck_assert_str_eq(o.listen_metrics_urls, "http://127.0.0.1:2381");
    options_release(&o);
}

TEST(times_for_warnings_are_read_as_in_etcd)
{
    struct options o;

    ck_assert_int_eq(PARSE(&o, "--experimental-warning-apply-duration=5s",
                           "--warning-unary-request-duration=0", ),
                     OPTIONS_RUN);
    ck_assert_uint_eq(o.slow_apply_ms, 5000);
    ck_assert_uint_eq(o.slow_request_ms, 300);
    options_release(&o);
    ck_assert_int_eq(PARSE(&o, "--warning-unary-request-duration=200000000", ),
                     OPTIONS_RUN);
    ck_assert_uint_eq(o.slow_apply_ms, 100);
    ck_assert_uint_eq(o.slow_request_ms, 200);
    options_release(&o);
    ck_assert_int_eq(PARSE(&o, "--warning-apply-duration=soon", ), OPTIONS_BAD);
    options_release(&o);
}

TEST(limits_of_etcd_are_those_of_the_flags)
{
    struct options o;

    ck_assert_int_eq(PARSE(&o, "--name", "a", ), OPTIONS_RUN);
    ck_assert_uint_eq(o.txn_ops_max, 128);
    ck_assert_uint_eq(o.streams_max, 65536);
    ck_assert_uint_eq(o.progress_interval_ms, 600000);
    options_release(&o);
    ck_assert_int_eq(
        PARSE(&o, "--max-txn-ops=1000", "--max-concurrent-streams", "50",
              "--experimental-watch-progress-notify-interval=5s", ),
        OPTIONS_RUN);
    ck_assert_uint_eq(o.txn_ops_max, 1000);
    ck_assert_uint_eq(o.streams_max, 50);
    ck_assert_uint_eq(o.progress_interval_ms, 5000);
    options_release(&o);
}

/* etcd accepts these. */
TEST(a_number_out_of_range_becomes_the_nearest_possible_one)
{
    struct options o;

    ck_assert_int_eq(PARSE(&o, "--max-txn-ops=100000", "--heartbeat-interval=1",
                           "--max-request-bytes=104857600",
                           "--watch-progress-notify-interval=99us",
                           "--bcrypt-cost=3", ),
                     OPTIONS_RUN);
    ck_assert_uint_eq(o.txn_ops_max, 10000);
    ck_assert_uint_eq(o.heartbeat_ms, 10);
    ck_assert_uint_eq(o.request_bytes_max, 32 << 20); /* members can send it */
    ck_assert_uint_eq(o.progress_interval_ms, 100);
    ck_assert_uint_eq(o.bcrypt_cost, 10); /* not a weaker one */
    options_release(&o);
}

TEST(zero_has_the_same_meaning_as_in_etcd)
{
    struct options o;

    ck_assert_int_eq(PARSE(&o, "--max-concurrent-streams=0",
                           "--watch-progress-notify-interval=0", ),
                     OPTIONS_RUN);
    ck_assert_uint_eq(o.streams_max, UINT32_MAX);
    ck_assert_uint_eq(o.progress_interval_ms, 600000);
    options_release(&o);
}

TEST(a_time_without_a_unit_is_rejected)
{
    struct options o;

    ck_assert_int_eq(PARSE(&o, "--watch-progress-notify-interval=5", ),
                     OPTIONS_BAD);
    options_release(&o);
}

/* Manifests from templates have such flags. */
TEST(empty_value_counts_as_not_set)
{
    struct options o;

    ck_assert_int_eq(
        PARSE(&o, "--name=", "--data-dir=", "--listen-client-urls=",
              "--listen-peer-urls=", "--initial-advertise-peer-urls=",
              "--advertise-client-urls=", "--initial-cluster=", "--log-level=",
              "--auth-token=", "--auto-compaction-retention=", "--config-file=",
              "--audit-log=", ),
        OPTIONS_RUN);
    ck_assert_str_eq(o.data_dir, "default.pawl");
    ck_assert_str_eq(o.advertise_client_urls, "http://127.0.0.1:2379");
    ck_assert_uint_eq(o.n_initial_members, 1);
    ck_assert(!o.cluster_given);
    ck_assert(o.restore_from == nullptr && o.audit_log == nullptr);
    ck_assert_uint_eq(o.compact_keep_ms, 3600000);
    options_release(&o);
}

TEST(a_peer_url_that_is_given_twice_counts_once)
{
    struct options o;

    ck_assert_int_eq(PARSE(&o, "--listen-peer-urls",
                           "http://127.0.0.1:1,http://127.0.0.1:1",
                           "--log-level=warning", ),
                     OPTIONS_RUN);
    ck_assert_uint_eq(o.initial_members[0].n_peer_urls, 1);
    options_release(&o);
}

TEST(a_peer_url_that_the_cluster_does_not_list_gets_a_warning)
{
    struct options o;

    ck_assert_int_eq(PARSE(&o, "--initial-cluster=default=http://h:1", ),
                     OPTIONS_RUN);
    ck_assert_str_eq(printed, "");
    options_release(&o);
    ck_assert_int_eq(PARSE(&o, "--initial-cluster=default=http://h:1",
                           "--initial-advertise-peer-urls=http://h:2", ),
                     OPTIONS_RUN);
    ck_assert_ptr_nonnull(
        strstr(printed, "is not listed in --initial-cluster"));
    options_release(&o);
}

static const struct {
    const char *flags[3], *error;
} named[] = {
    {{"--listen-metrics-urls=https://h:1"},
     "--listen-metrics-urls 'https://h:1': https://"},
    {{"--listen-client-http-urls=unixs://s"},
     "--listen-client-http-urls 'unixs://s': https://"},
    {{"--listen-client-urls=http://h:1,https://h:1", "--auto-tls"},
     "http:// and https:// on the same port"},
    {{"--listen-client-urls=http://0.0.0.0:1,https://h:1", "--auto-tls"},
     "http:// and https:// on the same port"},
    {{"--listen-client-urls=unix://s,unixs:s", "--auto-tls"},
     "http:// and https:// on the same port"},
    {{"--listen-peer-urls=http://127.0.0.1:2379"},
     "the same port as --listen-peer-urls"},
    {{"--listen-client-urls=http://0.0.0.0:1,http://[::1]:1"},
     "the same port twice"},
    {{"--listen-client-urls=http://127.0.0.1:1,http://[::]:1"},
     "the same port twice"},
    {{"--listen-metrics-urls=http://0.0.0.0:2379"},
     "--listen-metrics-urls 'http://0.0.0.0:2379' has the same port"},
    {{"--listen-peer-urls=unix://s:1", "--initial-cluster-state=existing"},
     "--listen-peer-urls 'unix://s:1': a Unix socket can be a peer URL only"},
    {{"--listen-peer-urls=unix://s:1",
      "--initial-cluster=default=http://h:1,b=http://h:2"},
     "--listen-peer-urls 'unix://s:1': a Unix socket can be a peer URL only"},
    {{"--name=a", "etcd"}, "unexpected argument 'etcd'"},
    {{"--listen-client-urls=http://h:1,unix://"},
     "--listen-client-urls 'unix://': a Unix socket"},
    {{"--heartbeat-interval=500"}, "--heartbeat-interval"},
    {{"--heartbeat-interval=100ms"}, "a number of milliseconds"},
    {{"--election-timeout=1s"}, "a number of milliseconds"},
    {{"--datadir", "d"}, "unknown flag --datadir; did you mean --data-dir?"},
    {{"--datadir"}, "unknown flag --datadir; did you mean --data-dir?"},
    {{"--xyzzy=1"}, "unknown flag --xyzzy; see 'pawld --help'"},
};

TEST(error_names_the_wrong_flag, .runs = ARRAY_LENGTH(named))
{
    struct options o;

    ck_assert_int_eq(parse(&o, named[_i].flags), OPTIONS_BAD);
    ck_assert_msg(strstr(printed, named[_i].error) != nullptr, "%s", printed);
    options_release(&o);
}

TEST(one_port_may_be_opened_on_different_addresses)
{
    struct options o;

    ck_assert_int_eq(
        PARSE(&o, "--listen-client-urls=http://127.0.0.1:1,http://[::1]:1",
              "--listen-metrics-urls=http://h:0,http://0.0.0.0:0,unix://h:1", ),
        OPTIONS_RUN);
    options_release(&o);
}

TEST(clear_text_on_loopback_beside_a_trusted_ca_gets_a_warning)
{
    struct options o;

    ck_assert_int_eq(
        PARSE(&o, "--trusted-ca-file=ca", "--cert-file=c", "--key-file=k",
              "--listen-client-urls=https://h:1,http://127.0.0.1:1", ),
        OPTIONS_RUN);
    ck_assert_ptr_nonnull(
        strstr(printed, "'http://127.0.0.1:1': any local process"));
    options_release(&o);
}

static const char *const protecting[][2] = {
    {"--client-cert-auth", nullptr},
    {"--cert-file=/a", nullptr},
    {"--client-crl-file=/a", nullptr},
    {"--discovery-token=abc", nullptr},
};

TEST(incomplete_or_unsupported_security_flag_is_rejected,
     .runs = ARRAY_LENGTH(protecting))
{
    struct options o;

    ck_assert_int_eq(parse(&o, protecting[_i]), OPTIONS_BAD);
    options_release(&o);
}

TEST(the_environment_is_read_as_etcd_reads_it)
{
    struct options o;

    setenv("ETCD_CLIENT_CERT_AUTH", "true", 1);
    ck_assert_int_eq(parse(&o, (const char *const[]){nullptr}), OPTIONS_BAD);
    options_release(&o);
    setenv("ETCD_CLIENT_CERT_AUTH", "false", 1);
    setenv("ETCD_NAME", "", 1);                 /* as good as none */
    setenv("ETCD_PORT", "tcp://10.0.0.1:1", 1); /* a service of Kubernetes */
    ck_assert_int_eq(parse(&o, (const char *const[]){nullptr}), OPTIONS_RUN);
    ck_assert_str_eq(o.name, "default");
    options_release(&o);
}

static const struct {
    const char *name, *value;
    enum options_result result;
    const char *nearest; /* NULL: nothing is printed */
} variables[] = {
    {"PAWL_CLIENT_CERT_AUTHH", "true", OPTIONS_BAD, "PAWL_CLIENT_CERT_AUTH\n"},
    {"ETCD_TRUSTED_CA", "hidden", OPTIONS_BAD, "ETCD_TRUSTED_CA_FILE"},
    {"ETCD_PEER_CA_FILE", "hidden", OPTIONS_BAD, "ETCD_PEER_"},
    {"PAWL_CLUSTER_SECRET", "hidden", OPTIONS_BAD, "PAWL_CLUSTER_SECRET_FILE"},
    {"PAWL_DATADIR", "hidden", OPTIONS_RUN, "PAWL_DATA_DIR"},
    {"ETCD_SNAPSHOT_CONT", "5", OPTIONS_RUN, "ETCD_SNAPSHOT_COUNT"},
    {"ETCD_CA_FILE", "hidden", OPTIONS_BAD, "ETCD_"},
    {"ETCD_AUTO_TLS_FILE", "hidden", OPTIONS_BAD, "ETCD_"},
    {"ETCD_ADMIN_PASSWORD", "hidden", OPTIONS_BAD, "ETCD_"},
    {"ETCD_ENABLE_AUTHENTICATION", "yes", OPTIONS_BAD, "ETCD_"},
    {"ETCD_ENABLE_AUTHENTICATION", "no", OPTIONS_RUN, "ETCD_"},
    {"PAWL_CERTS", "hidden", OPTIONS_RUN, "PAWL_"},
    {"PAWL_FENCING_TOKEN", "5", OPTIONS_RUN, "PAWL_"},
    {"ETCD_PORT", "2379", OPTIONS_RUN, "ETCD_"},
    {"ETCD_PORT", "tcp://10.0.0.1:2379", OPTIONS_RUN, nullptr},
    {"PAWL_SERVICE_HOST", "10.0.0.1", OPTIONS_RUN, nullptr},
    {"ETCD_CLIENT_SERVICE_PORT_TLS", "2379", OPTIONS_RUN, nullptr},
    {"ETCD_PEER_PORT_2380_TCP_ADDR", "10.0.0.1", OPTIONS_RUN, nullptr},
};

TEST(an_unknown_variable_is_reported_with_the_nearest_name,
     .runs = ARRAY_LENGTH(variables))
{
    const char *nearest = variables[_i].nearest;
    const char *advice;
    struct options o;

    clearenv();
    setenv(variables[_i].name, variables[_i].value, 1);
    ck_assert_int_eq(PARSE(&o, "--name=a", ), variables[_i].result);
    if (nearest == nullptr) {
        ck_assert_str_eq(printed, "");
    } else {
        advice = strstr(printed, "the closest match is");
        ck_assert_msg(advice != nullptr && strstr(advice, nearest) != nullptr,
                      "%s", printed);
        ck_assert_ptr_nonnull(strstr(printed, variables[_i].name));
        ck_assert_ptr_null(strstr(printed, "hidden"));
    }
    options_release(&o);
}

static const struct {
    const char *name, *value;
    const char *advice; /* NULL: pawld starts */
} of_bitnami[] = {
    {"ETCD_ROOT_PASSWORD", "hidden", "enable authentication"},
    {"ETCD_ROOT_PASSWORD", "0", "enable authentication"},
    {"ETCD_ROOT_PASSWORD", "", nullptr},
    {"ETCD_ROOT_PASSWORD_FILE", "hidden", "enable authentication"},
    {"ALLOW_NONE_AUTHENTICATION", "no", "enable authentication"},
    {"ALLOW_NONE_AUTHENTICATION", "False", "enable authentication"},
    {"ALLOW_NONE_AUTHENTICATION", "yes", nullptr},
    {"ALLOW_NONE_AUTHENTICATION_FILE", "hidden", "enable authentication"},
    {"ETCD_START_FROM_SNAPSHOT", "yes", "--restore-from"},
    {"ETCD_DISASTER_RECOVERY", "yes", "--restore-from"},
    {"ETCD_DISASTER_RECOVERY", "no", nullptr},
    {"ETCD_CONF_FILE", "hidden", "ETCD_CONFIG_FILE"},
    {"ETCD_ON_K8S", "yes", nullptr},
};

TEST(variable_that_asks_for_missing_protection_is_an_error,
     .runs = ARRAY_LENGTH(of_bitnami))
{
    const char *advice = of_bitnami[_i].advice;
    struct options o;

    clearenv();
    setenv(of_bitnami[_i].name, of_bitnami[_i].value, 1);
    ck_assert_int_eq(PARSE(&o, "--name=a", ),
                     advice != nullptr ? OPTIONS_BAD : OPTIONS_RUN);
    ck_assert_msg(advice == nullptr || strstr(printed, advice) != nullptr, "%s",
                  printed);
    ck_assert_ptr_null(strstr(printed, "hidden"));
    options_release(&o);
}

static enum options_result parse_file(struct options *o, const char *text)
{
    char path[] = "/tmp/pawl-options.XXXXXX";
    int fd = mkstemp(path);
    enum options_result result;

    ck_assert_int_ge(fd, 0);
    ck_assert_int_eq(write(fd, text, strlen(text)), (ssize_t)strlen(text));
    close(fd);
    result = PARSE(o, "--name", "flag", "--config-file", path, );
    unlink(path);
    return result;
}

TEST(flags_are_not_used_with_a_configuration_file)
{
    struct options o;

    ck_assert_int_eq(parse_file(&o, "# of etcd\n"
                                    "data-dir: '/tmp/x'\n"
                                    "heartbeat-interval: 20\n"
                                    "watch-progress-notify-interval: "
                                    "5000000000\n"
                                    "log-outputs: [stderr]\n"
                                    "client-transport-security:\n"
                                    "  cert-file:\n"
                                    "  client-cert-auth: false\n"),
                     OPTIONS_RUN);
    ck_assert_str_eq(o.name, "default");
    ck_assert_str_eq(o.data_dir, "/tmp/x");
    ck_assert_uint_eq(o.progress_interval_ms, 5000); /* nanoseconds */
    ck_assert_uint_eq(o.heartbeat_ms, 20);
    options_release(&o);
}

TEST(a_configuration_file_is_read_as_etcd_reads_it)
{
    struct options o;

    ck_assert_int_eq(
        parse_file(&o, "Name: no\n"
                       "initial-cluster-token: 'null'\n"
                       "experimental-watch-progress-notify-interval: 5e+09\n"
                       "quota-backend-bytes: 8.589934592e+09\n"
                       "force-new-cluster: Yes\n"
                       "enable-grpc-gateway: off\n"
                       "strict-reconfig-check: yes\n"
                       "discovery: null\n"
                       "data-dir: ~\n"
                       "self-signed-cert-validity: 0\n"
                       "socket-options: {reuse-address: true}\n"
                       "peer-transport-security: null\n"
                       "client-transport-security:\n"
                       "  skip-client-san-verification: false\n"
                       "hearbeat-interval: 20\n"
                       "of-another-program: {a: [{b: c}]}\n"),
        OPTIONS_RUN);
    ck_assert_str_eq(o.data_dir, "no.pawl");
    ck_assert_str_eq(o.initial_cluster_token, "null");
    ck_assert_uint_eq(o.progress_interval_ms, 5000);
    ck_assert_uint_eq(o.quota_bytes, 8589934592);
    ck_assert(o.force && !o.serves_json);
    ck_assert_ptr_nonnull(
        strstr(printed, "closest match is heartbeat-interval"));
    ck_assert_ptr_nonnull(strstr(printed, "of-another-program"));
    options_release(&o);
}

static const struct {
    const char *name, *value;
    enum options_result result;
} beside_file[] = {
    {"PAWL_CLIENT_CERT_AUTH", "true", OPTIONS_BAD},
    {"PAWL_CLIENT_CERT_AUTH", "false", OPTIONS_RUN}, /* the default */
    {"PAWL_AUDIT_LOG", "log", OPTIONS_RUN},          /* as in the file */
    {"PAWL_RESTORE_FROM", "backup", OPTIONS_BAD},
    {"PAWL_FORCE_NEW_CLUSTER", "true", OPTIONS_BAD},
};

TEST(flag_beside_a_configuration_file_is_not_silently_ignored,
     .runs = ARRAY_LENGTH(beside_file))
{
    struct options o;

    setenv(beside_file[_i].name, beside_file[_i].value, 1);
    ck_assert_int_eq(parse_file(&o, "audit-log: log\n"),
                     beside_file[_i].result);
    ck_assert_ptr_nonnull(strstr(printed, "--name 'flag' has no effect"));
    options_release(&o);
}

static const char *const bad_files[] = {
    "peer-transport-security:\n  no-such-file: a\n",
    "client-transport-security: {crl-file: a}\n", /* needs a CA */
    "client-transport-security: {allowed-hostname: [a]}\n",
    "client-transport-security: {allowed-cn: [a]}\n",
    "client-transport-security: {verify: true}\n",
    "client-transport-securty: {cert-file: a}\n",
    "client-transport-security: [{cert-file: a}]\n",
    "require-tls: true\n",
    "<<: {name: a}\n",
    "heartbeat-interval: 20.5\n",
    "name: {a: b}\n",
    "name: 'a\n",
    "- name\n",
    "---\nname: a\n---\nheartbeat-interval: 20\n",
    "name: a\n---\n---\n'",
    "server:\n  Trusted-CA-File: a\n",
    "server: [{a: {b: c, client-cert-auth: true}}]\n",
    "meta: {authority: a}\n",
    "meta: {author: a, author-cert: b}\n",
    "name: a\n---\n{name: b}\n",
    /* These anchors and aliases have no effect where they were meant to. */
    "common: &a {auto-tls: false}\n",
    "common: &a {auto-tls: false}\nother: *a\n",
    "client-transport-security: &a {auto-tls: false}\npeer: *a\n",
    "auto-tls: &a false\nrequire-tls: *a\n",
    "auto-tls: &a false\npeer: {auto-tls: *a}\n",
    "client-cert-auht: &a false\npeer-client-cert-auth: *a\n",
    "client-transport-securty: &a {}\npeer-transport-security: *a\n",
    "a: {client-transport-security: &a {}}\npeer-transport-security: *a\n",
    "a: {b: &a {}, c: {cert-file: d}}\npeer-transport-security: *a\n",
    "tls: &a {verify: true}\npeer-transport-security: *a\n",
    "x-tls: &a {cert-file: c}\n",
    "x-ca-file: &a c\n",
    "client-transport-security: {x-trusted-ca-file: c}\n",
    "x-tls: {cert-file: &a c, crl-file: d}\nname: *a\n",
    "name: &a {}\npeer-transport-security: *a\n",
    "restore-from:\n",
    "quota-backend-bytes: 15e-1\n",
    "quota-backend-bytes: 1e99\n",
};

static const struct {
    const char *text, *printed;
    enum options_result result;
} files[] = {
    {"---\n# empty\n---\nname: a\n---\n", "", OPTIONS_RUN},
    {"a: &a {b: *a}\nsocket-options: {}\nclient-transport-security: {auto-tls: "
     "false}\n",
     "key a", OPTIONS_RUN},
    {"peer-transport-security: {peer-client-cert-auth: false}\n", "",
     OPTIONS_RUN},
    {"name: a\n---\n~\n---\n{}\n---\nnull\n", "", OPTIONS_RUN},
    {"author: a\nmeta: {Author: a, authors: b, secretary: c, certainty: d}\n",
     "key meta", OPTIONS_RUN},
    {"require-tls:\nname: ''\n", "", OPTIONS_RUN},
    {"name: a\nName: b\n", "line 2: Name is repeated", OPTIONS_RUN},
    {"name: a\n# caf\xe9 au lait\n", "byte 14", OPTIONS_BAD},
    {"log-level: \"info\\r\"\n", "'info\\x0d'", OPTIONS_BAD},
    {"ca-file: &a c\nname: *a\n", "begin it with x-", OPTIONS_BAD},
    {"a: {ca-file: &a c}\nname: *a\n", "begin it with x-", OPTIONS_BAD},
    {"tls: &a {cert-file: c}\npeer-transport-security:\n  <<: *a\n",
     "line 3: the merge key '<<'", OPTIONS_BAD},
    {"a: &a {cert-file: c}\nb: &b {key-file: k}\n<<: [*a, *b]\n",
     "line 3: the merge key '<<'", OPTIONS_BAD},
    {"a: &a {cert-file: c}\nb: &b {<<: *a}\n<<: *b\n",
     "line 3: the merge key '<<'", OPTIONS_BAD},
    {"x-cert: &c c\nx-a: &a {cert-file: *c}\n<<: *a\n",
     "line 3: the merge key '<<'", OPTIONS_BAD},
};

TEST(a_configuration_file_works_or_the_message_names_the_cause,
     .runs = ARRAY_LENGTH(files))
{
    struct options o;

    ck_assert_int_eq(parse_file(&o, files[_i].text), files[_i].result);
    ck_assert_msg(strstr(printed, files[_i].printed) != nullptr, "%s", printed);
    options_release(&o);
}

static const char *const anchors[] = {
    "common: &a {cert-file: c, key-file: k}\npeer-transport-security: *a\n",
    "tls: &a {cert-file: c, key-file: k}\npeer-transport-security: *a\n",
    "all: {tls: &a {cert-file: c, key-file: k}}\npeer-transport-security: *a\n",
    "x-tls: &a {cert-file: c, key-file: k}\npeer-transport-security: *a\n",
    "x-tls: {cert-file: &a c}\npeer-cert-file: *a\npeer-key-file: k\n",
    "all: {x-cert-file: &a c}\npeer-cert-file: *a\npeer-key-file: k\n",
    "peer-transport-security: {X-cert: &a c, cert-file: *a, key-file: k}\n",
    "x-all: {certs: &a [c]}\npeer-cert-file: *a\npeer-key-file: k\n",
    "x-all: {cert: &a c}\npeer-cert-file: [*a]\npeer-key-file: k\n",
    "x-cert-file: &a c\npeer-cert-file: *a\npeer-key-file: k\n",
    "our-path: &a c\npeer-cert-file: [*a]\npeer-key-file: k\n",
    "peer-cert-file: &a c\nname: *a\npeer-key-file: k\n",
};

TEST(setting_behind_an_anchor_takes_effect, .runs = ARRAY_LENGTH(anchors))
{
    struct options o;

    ck_assert_msg(parse_file(&o, anchors[_i]) == OPTIONS_RUN, "%s", printed);
    ck_assert_str_eq(o.peer_cert_file, "c");
    options_release(&o);
}

/* The anchor goes between the two parts, and `name` refers to it. */
static const char *const wrong_keys[][2] = {
    {"client-transport-security:\n  ca-file: ", "c\n"},
    {"client-transport-security:\n  authorities: ", "c\n"},
    {"client-transport-security:\n  allowed-users: ", "[c]\n"},
    {"client:\n  trusted-ca-file: ", "c\n"},
    {"require-client-certificates: ", "true\n"},
    {"data-directory: ", "c\n"},
};

TEST(anchor_does_not_excuse_a_wrong_key, .runs = ARRAY_LENGTH(wrong_keys))
{
    const char *const *parts = wrong_keys[_i];
    char *plain = mem_printf("%s%sname: c\n", parts[0], parts[1]);
    char *anchored = mem_printf("%s&a %sname: *a\n", parts[0], parts[1]);
    struct options o;
    enum options_result result = parse_file(&o, plain);

    options_release(&o);
    ck_assert_int_eq(parse_file(&o, anchored), result);
    ck_assert_msg(strstr(printed, "unknown") != nullptr, "%s", printed);
    options_release(&o);
    free(plain);
    free(anchored);
}

/* With an unset variable, a script's command lacks the value. */
TEST(no_flag_takes_the_next_flag_as_its_value)
{
    for (size_t i = 0; flags_at(i) != nullptr; i++) {
        char *flag = mem_printf("--%s", flags_at(i)->name);
        struct options o;

        if (flags_at(i)->value != nullptr) {
            ck_assert_int_eq(
                PARSE(&o, flag, i % 2 ? "--data-dir" : "-data-dir", "d", ),
                OPTIONS_BAD);
            ck_assert_msg(strstr(printed, "requires a value"), "%s", printed);
            ck_assert_str_eq(o.data_dir, "d");
            options_release(&o);
        }
        free(flag);
    }
}

TEST(value_may_begin_with_a_dash)
{
    struct options o;

    ck_assert_int_eq(PARSE(&o, "--restore-from", "-", "--name", "-1",
                           "--initial-cluster-token", "--a",
                           "--data-dir=--name", ),
                     OPTIONS_RUN);
    ck_assert_str_eq(o.restore_from, "-");
    ck_assert_str_eq(o.name, "-1");
    ck_assert_str_eq(o.initial_cluster_token, "--a");
    ck_assert_str_eq(o.data_dir, "--name");
    options_release(&o);
}

TEST(an_exponent_is_expanded_in_a_number_but_not_in_a_name)
{
    struct options o;

    ck_assert_int_eq(parse_file(&o, "name: 1e3\nquota-backend-bytes: "
                                    "8.5e9\nheartbeat-interval: 0x1e\n"),
                     OPTIONS_RUN);
    ck_assert_str_eq(o.name, "1e3");
    ck_assert_uint_eq(o.quota_bytes, 8500000000);
    ck_assert_uint_eq(o.heartbeat_ms, 30);
    options_release(&o);
}

static const char *const odd_directories[] = {"\"a\"", "'a'", "~",   "$HOME",
                                              " a",    "a ",  "a\r", "file:a"};

TEST(an_odd_data_directory_is_opened_but_not_created,
     .runs = ARRAY_LENGTH(odd_directories))
{
    const char *path = odd_directories[_i];
    char *member = options_member_dir(path);
    struct options o;

    ck_assert_int_eq(chdir(suite_directory()), 0);
    ck_assert_int_eq(PARSE(&o, "--data-dir", path, ), OPTIONS_BAD);
    ck_assert_ptr_nonnull(strstr(printed, "expected a plain path"));
    options_release(&o);
    ck_assert(mkdir(path, 0700) == 0 && mkdir(member, 0700) == 0);
    ck_assert_int_eq(PARSE(&o, "--data-dir", path, ), OPTIONS_RUN);
    options_release(&o);
    free(member);
    suite_cleanup();
}

TEST(a_data_directory_has_at_most_400_bytes, .runs = 3)
{
    char path[402] = "";
    struct options o;

    memset(path, 'a', _i == 1 ? 401 : 400);
    path[0] = _i == 2 ? 'a' : '/'; /* the working directory counts too */
    ck_assert_int_eq(PARSE(&o, "--data-dir", path, ),
                     _i == 0 ? OPTIONS_RUN : OPTIONS_BAD);
    options_release(&o);
}

TEST(a_bad_configuration_file_is_rejected, .runs = ARRAY_LENGTH(bad_files))
{
    struct options o;

    ck_assert_int_eq(parse_file(&o, bad_files[_i]), OPTIONS_BAD);
    options_release(&o);
    ck_assert_int_eq(PARSE(&o, "--config-file", "/nowhere/at/all", ),
                     OPTIONS_BAD);
    options_release(&o);
}

TEST(the_default_data_directory_is_not_created_beside_that_of_etcd)
{
    struct options o;

    ck_assert_int_eq(chdir(suite_directory()), 0);
    ck_assert_int_eq(mkdir("a.etcd", 0700), 0);
    ck_assert_int_eq(PARSE(&o, "--name=a", ), OPTIONS_BAD);
    ck_assert_ptr_nonnull(strstr(printed, "a.etcd contains etcd data"));
    options_release(&o);
    ck_assert_int_eq(PARSE(&o, "--name=a", "--data-dir=a.pawl", ), OPTIONS_RUN);
    options_release(&o);
    ck_assert_int_eq(mkdir("a.pawl", 0700), 0);
    ck_assert_int_eq(PARSE(&o, "--name=a", ), OPTIONS_RUN);
    options_release(&o);
    suite_cleanup();
}

TEST(member_name_may_have_non_ascii_characters)
{
    struct options o;

    ck_assert_int_eq(PARSE(&o, "--name", "kn\xc3\xb6ten-\xe2\x82\xac", ),
                     OPTIONS_RUN);
    options_release(&o);
}

TEST(help_and_version_flags_end_parsing_without_an_error)
{
    struct options o;

    ck_assert_int_eq(PARSE(&o, "--help", ), OPTIONS_DONE);
    options_release(&o);
    ck_assert_int_eq(PARSE(&o, "--version", ), OPTIONS_DONE);
    options_release(&o);
}

int main(void)
{
    return suite_run(nullptr, nullptr);
}
