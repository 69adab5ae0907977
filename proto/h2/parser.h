/*
 * parser.h - one interface for the two libraries that can parse HTTP/1
 * requests: llhttp, and its predecessor http-parser. Only http1.c uses it.
 *
 * Both have the same callbacks, the same HPE_ results, and the fields data,
 * method, http_minor and upgrade.
 *
 *     parser_init()    the settings must outlive the parser
 *     parser_run()     parses the bytes, and calls the callbacks. Returns
 *                      HPE_OK, an error, or HPE_PAUSED; then *n_parsed is set
 *     parser_pause()   a callback returns this to make parser_run() return
 *     parser_resume()  parser_run() may be called again
 */
#ifndef PAWL_H2_PARSER_H
#define PAWL_H2_PARSER_H

#include <stddef.h>

#ifdef PAWL_LLHTTP
#include <llhttp.h>

typedef llhttp_t parser_state;
typedef llhttp_settings_t parser_settings;

static inline void parser_init(parser_state *p, const parser_settings *settings)
{
    llhttp_init(p, HTTP_REQUEST, settings);
}

static inline int parser_run(parser_state *p, const parser_settings *settings,
                             const char *data, size_t size, size_t *n_parsed)
{
    llhttp_errno_t result = llhttp_execute(p, data, size);

    (void)settings; /* llhttp_init() has stored the settings */
    *n_parsed =
        result == HPE_PAUSED ? (size_t)(llhttp_get_error_pos(p) - data) : size;
    return (int)result;
}

static inline int parser_pause(parser_state *p)
{
    (void)p;
    return HPE_PAUSED;
}

static inline void parser_resume(parser_state *p)
{
    llhttp_resume(p);
}

static inline const char *parser_method(const parser_state *p)
{
    return llhttp_method_name((llhttp_method_t)p->method);
}

static inline bool parser_keeps_alive(const parser_state *p)
{
    return llhttp_should_keep_alive(p) != 0;
}

#else
#include <http_parser.h>

typedef http_parser parser_state;
typedef http_parser_settings parser_settings;

static inline void parser_init(parser_state *p, const parser_settings *settings)
{
    (void)settings; /* parser_run() passes the settings each time */
    http_parser_init(p, HTTP_REQUEST);
}

static inline int parser_run(parser_state *p, const parser_settings *settings,
                             const char *data, size_t size, size_t *n_parsed)
{
    *n_parsed = http_parser_execute(p, settings, data, size);
    return (int)HTTP_PARSER_ERRNO(p);
}

static inline int parser_pause(parser_state *p)
{
    http_parser_pause(p, 1);
    return 0;
}

static inline void parser_resume(parser_state *p)
{
    http_parser_pause(p, 0);
}

static inline const char *parser_method(const parser_state *p)
{
    return http_method_str((enum http_method)p->method);
}

static inline bool parser_keeps_alive(const parser_state *p)
{
    return http_should_keep_alive(p) != 0;
}

#endif
#endif
