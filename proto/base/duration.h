/*
 * duration.h - parses durations in Go's syntax: 90m, 1h30m, 1.5s. Unlike Go, it
 * also accepts days of 24 hours: 3d. Thread-safe.
 */
#ifndef PAWL_DURATION_H
#define PAWL_DURATION_H

#define SECOND_MS 1e3
#define HOUR_MS 3.6e6

/*
 * Parse a duration into *ms. A number without a unit is multiplied by unit_ms.
 * *ms is not negative, and has no upper bound. Returns false if text is
 * invalid.
 */
bool duration_parse(const char *text, double unit_ms, double *ms);

#endif
