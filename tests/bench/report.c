/*
 * report.c - what was measured, as text for people or JSON for scripts.
 */
#include "tests/bench/report.h"

#include <inttypes.h>

#include "proto/base/base.h"

static const char *const outcome_names[OUTCOME_COUNT] = {
    [OUTCOME_OK] = "ok",       [OUTCOME_STATUS] = "status",
    [OUTCOME_SHORT] = "short", [OUTCOME_RESET] = "reset",
    [OUTCOME_LOST] = "lost",   [OUTCOME_TIMEOUT] = "timeout",
};

static const struct {
    const char *name;
    double share;
} quantiles[] = {
    {"p50", 0.5}, {"p90", 0.9}, {"p99", 0.99}, {"p999", 0.999}, {"max", 1},
};

static double per_second(const struct stats *stats)
{
    double seconds = (double)stats->elapsed_ns / 1e9;

    return seconds > 0 ? (double)stats->outcomes[OUTCOME_OK] / seconds : 0;
}

static double per_request(const struct stats *stats, uint64_t amount)
{
    uint64_t n = stats->outcomes[OUTCOME_OK];

    return n > 0 ? (double)amount / (double)n : 0;
}

static uint64_t errors(const struct stats *stats)
{
    uint64_t sum = 0;

    for (int i = OUTCOME_OK + 1; i < OUTCOME_COUNT; i++) {
        sum += stats->outcomes[i];
    }
    return sum;
}

static double quantile_us(const struct stats *stats, double share)
{
    return (double)histogram_quantile(&stats->latency_ns, share) / 1e3;
}

static void errors_text(FILE *to, const struct stats *stats)
{
    fprintf(to, "errors       %" PRIu64, errors(stats));
    for (int i = OUTCOME_OK + 1; i < OUTCOME_COUNT; i++) {
        if (i != OUTCOME_STATUS && stats->outcomes[i] > 0) {
            fprintf(to, "  %s %" PRIu64, outcome_names[i], stats->outcomes[i]);
        }
    }
    for (int i = 1; i < GRPC_CODES; i++) {
        if (stats->codes[i] > 0) {
            fprintf(to, "  grpc-status-%d %" PRIu64, i, stats->codes[i]);
        }
    }
    fputc('\n', to);
}

void report_text(FILE *to, const struct stats *stats, bool with_cpu)
{
    fprintf(to, "requests     %" PRIu64 " in %.2f s, %.0f/s\n",
            stats->outcomes[OUTCOME_OK], (double)stats->elapsed_ns / 1e9,
            per_second(stats));
    fprintf(to, "latency      ");
    for (size_t i = 0; i < ARRAY_LENGTH(quantiles); i++) {
        fprintf(to, "%s%s %.0f us", i ? "  " : "", quantiles[i].name,
                quantile_us(stats, quantiles[i].share));
    }
    fputc('\n', to);
    errors_text(to, stats);
    if (stats->unsent > 0) {
        fprintf(to, "unsent       %" PRIu64 " were due and found no place\n",
                stats->unsent);
    }
    fprintf(to, "cpu          ");
    if (with_cpu) {
        fprintf(to, "%.2f us of the servers a request, ",
                per_request(stats, stats->server_cpu_us));
    }
    fprintf(to, "%.2f us of this program\n",
            per_request(stats, stats->own_cpu_us));
}

void report_json(FILE *to, const struct stats *stats, bool with_cpu)
{
    fprintf(to, "{\"requests\": %" PRIu64 ", \"seconds\": %.3f",
            stats->outcomes[OUTCOME_OK], (double)stats->elapsed_ns / 1e9);
    fprintf(to, ", \"per_second\": %.1f", per_second(stats));
    for (size_t i = 0; i < ARRAY_LENGTH(quantiles); i++) {
        fprintf(to, ", \"%s_us\": %.1f", quantiles[i].name,
                quantile_us(stats, quantiles[i].share));
    }
    fprintf(to, ", \"errors\": %" PRIu64, errors(stats));
    for (int i = OUTCOME_OK + 1; i < OUTCOME_COUNT; i++) {
        fprintf(to, ", \"errors_%s\": %" PRIu64, outcome_names[i],
                stats->outcomes[i]);
    }
    fprintf(to, ", \"unsent\": %" PRIu64, stats->unsent);
    if (with_cpu) {
        fprintf(to, ", \"server_cpu_us\": %.3f",
                per_request(stats, stats->server_cpu_us));
    }
    fprintf(to, ", \"own_cpu_us\": %.3f}\n",
            per_request(stats, stats->own_cpu_us));
}
