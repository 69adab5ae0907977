/*
 * sanitizer.h - whether this is a build with the address sanitizer. Code that
 * pools or reuses memory must not do so in such a build, because the sanitizer
 * knows only the bounds and the lifetime of what malloc() returns.
 */
#ifndef PAWL_SANITIZER_H
#define PAWL_SANITIZER_H

#if defined(__SANITIZE_ADDRESS__)
#define HAS_ADDRESS_SANITIZER 1
#elif defined(__has_feature)
#if __has_feature(address_sanitizer)
#define HAS_ADDRESS_SANITIZER 1
#endif
#endif
#ifndef HAS_ADDRESS_SANITIZER
#define HAS_ADDRESS_SANITIZER 0
#endif

#endif
