/*
 * main.c - a program with one bug for each sanitizer, for test_reports.sh. Its
 * argument names the sanitizer. It is compiled and linked like pawld.
 */
#include <limits.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>

static volatile int number;
static char *volatile block;

static void *increment(void *unused)
{
    number++;
    return unused;
}

int main(int argc, char **argv)
{
    const char *sanitizer = argc > 1 ? argv[1] : "";
    pthread_t thread;

    (void)prctl(PR_SET_DUMPABLE, 0, 0, 0, 0); /* as pawld does */
    if (strcmp(sanitizer, "address") == 0) {
        block = malloc((size_t)argc);
        block[argc] = 0;
    } else if (strcmp(sanitizer, "leak") == 0) {
        for (int i = 0; i < 100; i++) {
            block = malloc(1);
        }
    } else if (strcmp(sanitizer, "undefined") == 0) {
        number = INT_MAX;
        increment(nullptr);
    } else if (strcmp(sanitizer, "thread") == 0 &&
               pthread_create(&thread, nullptr, increment, nullptr) == 0) {
        while (number == 0) {
        }
        increment(nullptr);
        pthread_join(thread, nullptr);
    }
    return EXIT_FAILURE;
}
