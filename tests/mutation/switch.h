/*
 * switch.h - the runtime of an instrumented source file; see instrument.py.
 *
 * $MUTANT_ID selects the active mutant. If $MUTANT_HITS names a file, its byte
 * n is set whenever mutant n would have changed a value. The file is mapped, so
 * it includes the hits of child processes, and of a process that crashes.
 */
#include <fcntl.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/syscall.h>

/* <unistd.h> would conflict with the names of some static functions. */
long syscall(long number, ...);

#define MUTANT_HITS_BYTES (1 << 17) /* as in runner.py */

/* Each instrumented file defines these, and the linker merges them. */
__attribute__((weak)) long mutant_id;
__attribute__((weak)) char *mutant_hits;

__attribute__((constructor(101))) static void mutant_init(void)
{
    const char *id = getenv("MUTANT_ID"), *path = getenv("MUTANT_HITS");

    mutant_id = id != nullptr ? strtol(id, nullptr, 10) : 0;
    if (mutant_hits == nullptr && path != nullptr) {
        /* The simulator has replaced open() and close(). */
        int fd = (int)syscall(SYS_openat, AT_FDCWD, path, O_RDWR);

        if (fd >= 0) {
            mutant_hits =
                mmap(nullptr, MUTANT_HITS_BYTES, PROT_WRITE, MAP_SHARED, fd, 0);
            syscall(SYS_close, fd);
        }
    }
}

static inline bool mutant_is_on(long id)
{
    if (mutant_hits != nullptr) {
        mutant_hits[id] = 1;
    }
    return mutant_id == id;
}

/*
 * The mutant inverts the comparison if its operands are equal. The comma
 * operator lets __auto_type accept a bit field.
 */
#define MUTANT_COMPARE(id, left, op, right)                                    \
    ({                                                                         \
        __auto_type l_##id = (0, left);                                        \
        __auto_type r_##id = (0, right);                                       \
        (l_##id op r_##id) != (l_##id == r_##id && mutant_is_on(id));          \
    })
