/*
 * sanitizer.h - whether this is a build with a sanitizer. Code that
 * pools or reuses memory must poison it, or not reuse it, with the address
 * sanitizer, which knows only the bounds and lifetime of what malloc() returns.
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
#ifdef HAS_ADDRESS_SANITIZER
#include <sanitizer/asan_interface.h>
#else
#define HAS_ADDRESS_SANITIZER 0
#define ASAN_POISON_MEMORY_REGION(address, size) ((void)0)
#define ASAN_UNPOISON_MEMORY_REGION(address, size) ((void)0)
#endif

/* The address sanitizer, or the thread sanitizer. */
#if defined(__SANITIZE_THREAD__)
#define HAS_SANITIZER 1
#elif defined(__has_feature)
#if __has_feature(thread_sanitizer)
#define HAS_SANITIZER 1
#endif
#endif
#ifndef HAS_SANITIZER
#define HAS_SANITIZER HAS_ADDRESS_SANITIZER
#endif

#endif
