/*
 * thread.h - starts the threads of libpawl and pawlctl.
 */
#ifndef PAWL_CLIENT_CALL_THREAD_H
#define PAWL_CLIENT_CALL_THREAD_H

#include <pthread.h>

/* The thread blocks all signals, because they belong to the program. Returns
 * false if the system has no thread left. */
bool pawl_start_thread(pthread_t *thread, void *(*run)(void *), void *context);

#endif
