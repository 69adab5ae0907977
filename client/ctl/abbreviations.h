/*
 * abbreviations.h - the abbreviations of commands that etcdctl accepts, such as
 * "compact" and "mem l". Thread-safe.
 */
#ifndef PAWL_CTL_ABBREVIATIONS_H
#define PAWL_CTL_ABBREVIATIONS_H

/* The first two words of a command line. */
struct ctl_words {
    const char *name;
    const char *subname; /* NULL: there is only one word */
};

/* Returns the expanded words if they abbreviate an etcdctl command, and the
 * unchanged words otherwise. The results are static, or are the arguments
 * themselves. */
struct ctl_words ctl_expand_abbreviations(const char *name,
                                          const char *subname);

#endif
