/*
 * gonumber.c - see gonumber.h.
 */
#include "server/options/gonumber.h"

#include <ctype.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "proto/base/base.h"
#include "server/options/report.h"

bool gonumber_parse(const char *text, unsigned long *out)
{
    char digits[32] = "";
    size_t n = 0;
    char *end;
    int base = 0;
    double number = strtod(text, &end);

    /* YAML has numbers such as 8e9. A double is exact below 2^53. */
    if (isdigit((unsigned char)text[0]) && *end == '\0' &&
        tolower(text[strspn(text, "0123456789.")]) == 'e') {
        *out = number < 0x1p53 ? (unsigned long)number : 0;
        return (double)*out == number;
    }
    for (; *text != '\0'; text++) {
        if (n == sizeof(digits) - 1 || !isalnum((unsigned char)*text)) {
            if (*text != '_' || n == 0) {
                return false;
            }
        } else {
            digits[n++] = *text;
        }
    }
    digits[n] = '\0';
    if (strncasecmp(digits, "0b", 2) == 0) {
        base = 2;
    } else if (strncasecmp(digits, "0o", 2) == 0) {
        base = 8;
    }
    errno = 0;
    *out = strtoul(digits + (base != 0 ? 2 : 0), &end, base);
    return errno == 0 && n > 0 && *end == '\0';
}

bool gonumber_parse_switch(const char *flag, const char *text, bool *out)
{
    static const char *const yes[] = {"1", "t", "T", "true", "TRUE", "True"};
    static const char *const no[] = {"0", "f", "F", "false", "FALSE", "False"};

    for (size_t i = 0; i < ARRAY_LENGTH(yes); i++) {
        *out = strcmp(text, yes[i]) == 0;
        if (*out || strcmp(text, no[i]) == 0) {
            return true;
        }
    }
    return report_bad(flag, text, "expected true or false");
}
