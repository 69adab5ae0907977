/*
 * trace.h - the event trace of a run, as lines of text. The last lines are kept
 * for display, and all of them are hashed, so that two runs can be compared by
 * one number.
 */
#ifndef TESTS_SIM_TRACE_H
#define TESTS_SIM_TRACE_H

#include <stdint.h>
#include <stdio.h>

#define TRACE_LINES 400
#define TRACE_LINE_SIZE 200

struct trace {
    char lines[TRACE_LINES][TRACE_LINE_SIZE];
    uint64_t n;    /* lines so far */
    uint64_t hash; /* of all of them */
    bool live;     /* also print each line immediately */
    bool off; /* keep nothing: the run is repeated with a trace if it fails */
};

__attribute__((format(printf, 3, 4))) void
trace_add(struct trace *t, uint64_t now_us, const char *format, ...);
/* Print the last lines that were kept. */
void trace_show(const struct trace *t, unsigned n_lines, FILE *to);

/* w is any struct with the fields trace and events. */
#define TRACE(w, ...)                                                          \
    do {                                                                       \
        if (!(w)->trace.off) {                                                 \
            trace_add(&(w)->trace, (w)->events.now_us, __VA_ARGS__);           \
        }                                                                      \
    } while (0)

#endif
