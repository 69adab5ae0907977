/*
 * crash.h - the report that pawld writes to standard error after a fatal signal
 * or a failed assertion. CONTRIBUTING.md shows how to read it. It contains no
 * data from memory, and bypasses the logger, whose lock may be held.
 */
#ifndef PAWL_CRASH_H
#define PAWL_CRASH_H

/*
 * Install the signal handlers, before any thread is started. It does nothing in
 * a build with a sanitizer, which has its own reports.
 */
void crash_install(void);
/*
 * The handler, for any thread. It writes the report, and kills the process with
 * the same signal. If the report is blocked, it is abandoned after a second.
 */
void crash_on_signal(int number);

#endif
