/*
 * gonumber.h - numbers and booleans in flags, as Go writes them.
 */
#ifndef PAWL_GONUMBER_H
#define PAWL_GONUMBER_H

/* Accepts forms such as 1_000, 0x10, 0b11, 0o17, 017 and 8e9. */
bool gonumber_parse(const char *text, unsigned long *out);
/* Accepts true, false, 1, 0 and so on; reports any other value as an error. */
bool gonumber_parse_switch(const char *flag, const char *text, bool *out);

#endif
