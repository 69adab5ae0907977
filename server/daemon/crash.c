/*
 * crash.c - writes the crash report with libgcc's unwinder.
 *
 * Nothing here uses the heap. Each line is written at once, because the
 * unwinder may crash on a corrupt stack. There is no alternate signal stack, so
 * after a stack overflow the kernel kills the process without a report.
 */
#include "server/daemon/crash.h"

#include <inttypes.h>
#include <link.h>
#include <signal.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <unistd.h>
#include <unwind.h>

#include "proto/base/base.h"
#include "proto/base/fdwrite.h"
#include "proto/base/sanitizer.h"
#include "server/base/version.h"

#define FRAMES_MAX 64
#define BUILD_ID_BYTES_MAX 32

static const char *const fatal_signals[] = {
    [SIGABRT] = "SIGABRT", [SIGBUS] = "SIGBUS",   [SIGFPE] = "SIGFPE",
    [SIGILL] = "SIGILL",   [SIGSEGV] = "SIGSEGV", [SIGSYS] = "SIGSYS",
    [SIGTRAP] = "SIGTRAP",
};

/* The state is global, because a signal handler has no context. */
static struct {
    uintptr_t base, size; /* of its segments; 0 before crash_install() */
    char build_id[2 * BUILD_ID_BYTES_MAX + 1];
} program = {.build_id = "unknown"};
static atomic_int first_signal; /* the cause of the crash; 0 before it */

/* ---- dying --------------------------------------------------------------- */

static void set_handler(int number, void (*handler)(int))
{
    struct sigaction action = {.sa_handler = handler, .sa_flags = SA_NODEFER};

    (void)sigaction(number, &action, nullptr); /* the number is valid */
}

static void set_fatal_handlers(void (*handler)(int))
{
    for (int i = 0; i < (int)ARRAY_LENGTH(fatal_signals); i++) {
        if (fatal_signals[i] != nullptr) {
            set_handler(i, handler);
        }
    }
}

/* This returns only in process 1 of a container, which cannot kill itself. */
static void raise_first_signal(void)
{
    set_fatal_handlers(SIG_DFL);
    (void)raise(first_signal);
}

static void abandon_report(int number)
{
    (void)number;
    raise_first_signal();
    _exit(128 + first_signal);
}

/* From now on, the process dies by this signal within a second. */
static void start_deadline(int number)
{
    sigset_t timeout;
    int none = 0;

    if (atomic_compare_exchange_strong(&first_signal, &none, number)) {
        set_handler(SIGPIPE, SIG_IGN);
        set_handler(SIGALRM, abandon_report);
        sigemptyset(&timeout);
        sigaddset(&timeout, SIGALRM); /* the parent may have blocked it */
        pthread_sigmask(SIG_UNBLOCK, &timeout, nullptr);
        alarm(1);
    }
}

/* ---- the report ---------------------------------------------------------- */

/* vsnprintf() neither locks nor allocates for strings and integers. */
__attribute__((format(printf, 1, 2))) static void print(const char *format, ...)
{
    char line[1024];
    va_list ap;

    va_start(ap, format);
    (void)vsnprintf(line, sizeof(line), format, ap);
    va_end(ap);
    (void)fdwrite_all(STDERR_FILENO, line, strlen(line));
}

/* An address outside the program is left out, since it may be a client's data.
 */
static _Unwind_Reason_Code print_frame(struct _Unwind_Context *frame,
                                       void *context)
{
    int *n = context, was_interrupted = 0;
    uintptr_t address = _Unwind_GetIPInfo(frame, &was_interrupted);
    /* A return address may belong to the source line after the call. */
    uintptr_t offset = address - program.base - (was_interrupted ? 0 : 1);

    if (address != 0 && offset < program.size) {
        print("crash: #%d pawld+0x%" PRIxPTR "\n", *n, offset);
    } else if (address != 0) {
        print("crash: #%d outside pawld\n", *n);
    }
    return ++*n < FRAMES_MAX ? _URC_NO_REASON : _URC_END_OF_STACK;
}

void crash_on_signal(int number)
{
    char thread[16] = "";
    int n_frames = 0;

    start_deadline(number);
    set_fatal_handlers(abandon_report);
    (void)prctl(PR_GET_NAME, thread, 0, 0, 0);
    print("crash: pawld %s, build ID %s, %s in thread %s; please report this "
          "bug with the following stack trace\n",
          PAWL_VERSION, program.build_id, fatal_signals[number],
          gettid() == getpid() ? "main" : thread);
    (void)_Unwind_Backtrace(print_frame, &n_frames);
    raise_first_signal(); /* in process 1, the fault recurs instead */
}

#if defined(__GLIBC__) && !HAS_SANITIZER
/* This replaces glibc's function, which uses the heap and has no deadline. */
/* NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl*): glibc's own names */
__attribute__((used)) void __assert_fail(const char *__assertion,
                                         const char *__file, unsigned __line,
                                         const char *__function)
{
    if (program.size > 0) {
        start_deadline(SIGABRT);
    }
    print("crash: %s:%u: %s: Assertion `%s' failed.\n", __file, __line,
          __function, __assertion);
    abort();
}
/* NOLINTEND(bugprone-reserved-identifier,cert-dcl*) */
#endif

/* ---- the program's location and build ID --------------------------------- */

/* A note consists of a header, a name and a value, each aligned to 4 bytes. */
static void find_build_id(const uint8_t *notes, size_t size)
{
    ElfW(Nhdr) note;

    for (size_t at = 0; at + sizeof(note) <= size;) {
        memcpy(&note, notes + at, sizeof(note));
        at += sizeof(note) + ((note.n_namesz + 3) & ~3u);
        if (note.n_type == NT_GNU_BUILD_ID &&
            note.n_descsz <= BUILD_ID_BYTES_MAX) {
            for (size_t i = 0; i < note.n_descsz; i++) {
                snprintf(program.build_id + 2 * i, 3, "%02x", notes[at + i]);
            }
        }
        at += (note.n_descsz + 3) & ~3u;
    }
}

static int inspect_program(struct dl_phdr_info *info, size_t size,
                           void *context)
{
    (void)size;
    (void)context;
    program.base = info->dlpi_addr;
    for (size_t i = 0; i < info->dlpi_phnum; i++) {
        const ElfW(Phdr) *segment = &info->dlpi_phdr[i];

        program.size = MAX(program.size, segment->p_vaddr + segment->p_memsz);
        if (segment->p_type == PT_NOTE) {
            find_build_id((const uint8_t *)(program.base + segment->p_vaddr),
                          segment->p_memsz);
        }
    }
    return 1; /* stop, because the other objects are libraries */
}

void crash_install(void)
{
    if (!HAS_SANITIZER) {
        (void)dl_iterate_phdr(inspect_program, nullptr);
        set_fatal_handlers(crash_on_signal);
    }
}
