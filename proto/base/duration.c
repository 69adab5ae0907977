/* duration.c - parses durations in Go's syntax. */
#include "proto/base/duration.h"

#include <stdlib.h>
#include <string.h>

#include "proto/base/base.h"

bool duration_parse(const char *text, double unit_ms, double *ms)
{
    static const struct {
        const char *name;
        double ms;
    } units[] = {{"ns", 1e-6},        {"us", 1e-3}, {"\xc2\xb5s", 1e-3},
                 {"\xce\xbcs", 1e-3}, {"ms", 1},    {"s", 1e3},
                 {"m", 6e4},          {"h", 3.6e6}, {"d", 8.64e7}};
    const char *at;

    *ms = 0;
    text += *text == '+';
    at = text;
    while (strspn(at, ".0123456789") > strspn(at, ".")) {
        char *unit;
        double number = strtod(at, &unit);
        size_t i = 0, size = strcspn(unit, ".0123456789");

        if (*unit == '\0' && at == text) {
            *ms = number * unit_ms;
            return true;
        }
        while (i < ARRAY_LENGTH(units) &&
               (strlen(units[i].name) != size ||
                strncmp(units[i].name, unit, size) != 0)) {
            i++;
        }
        if (i == ARRAY_LENGTH(units)) {
            return false;
        }
        *ms += number * units[i].ms;
        at = unit + size;
    }
    return at != text && *at == '\0';
}
