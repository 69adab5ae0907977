/*
 * search.h - connects a specification to Spin (search.pml).
 *
 * NAME_small.h defines STATE, includes this file, and then defines the four
 * functions that are declared below. STATE has no pointers and no padding,
 * because states are compared by their bytes.
 *
 * Spin searches depth first. This file keeps the states on the current path,
 * and Spin keeps a hash of 128 bits for each state that it has visited.
 */
#ifndef TESTS_SPEC_SEARCH_H
#define TESTS_SPEC_SEARCH_H

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <xxhash.h>

#include "tests/spec/spec.h"

/* Set up the first state. s is zeroed. */
static void start(STATE *s);
/* Call TRY() for each action that is within the bounds. */
static void steps(const STATE *now);
/* Return the name of a property that s violates, or NULL. */
static const char *violation(const STATE *s);
/*
 * Normalize a state so that equivalent states are equal, for example by sorting
 * members. s is a copy that is only hashed, so the search continues from real
 * states.
 */
static void reduce(STATE *s);
/* The "Reach:" expression of a check. scripts/check-spec defines it. */
static bool is_goal(const STATE *s);

/*
 * Try an action on `s`, a copy of `now`. The other arguments describe the
 * action for printf().
 */
#define TRY(action, ...)                                                       \
    do {                                                                       \
        STATE copy_ = *now, *s = &copy_;                                       \
        if ((action) && search_add(now, s)) {                                  \
            printf(__VA_ARGS__);                                               \
        }                                                                      \
    } while (0)

#define CHOICES_MAX 128 /* actions that are allowed in one state */
#define DEPTH_MAX 100000

/* A state on the current path, and the states that its actions lead to. */
static struct search_node {
    const STATE *state;
    bool is_expanded;
    int n_choices;
    STATE choices[CHOICES_MAX];
} *search_path[DEPTH_MAX];

static int search_to_print = -1; /* the choice that TRY() describes */
unsigned char search_hash[16];
int search_depth;

static void search_give_up(const char *why)
{
    printf("search: %s\n", why);
    exit(2);
}

/* Record the result of an action. Returns whether to print its description. */
static bool search_add(const STATE *now, const STATE *next)
{
    struct search_node *node = search_path[search_depth];

    if (memcmp(now, next, sizeof *now) == 0) {
        return false;
    }
    if (node->n_choices == CHOICES_MAX) {
        search_give_up("a state allows more than CHOICES_MAX actions");
    }
    node->choices[node->n_choices] = *next;
    return node->n_choices++ == search_to_print;
}

static void search_enter(const STATE *state)
{
    STATE reduced = *state;
    XXH128_hash_t hash;

    if (search_depth == DEPTH_MAX) {
        search_give_up("a path has more than DEPTH_MAX actions");
    }
    if (search_path[search_depth] == nullptr) {
        search_path[search_depth] = malloc(sizeof(struct search_node));
    }
    if (search_path[search_depth] == nullptr) {
        search_give_up("out of memory");
    }
    search_path[search_depth]->state = state;
    search_path[search_depth]->is_expanded = false;
    reduce(&reduced);
    hash = XXH3_128bits(&reduced, sizeof reduced);
    memcpy(search_hash, &hash, sizeof search_hash);
}

static void search_expand(struct search_node *node)
{
    node->n_choices = 0;
    steps(node->state);
    node->is_expanded = true;
}

/* Print the actions of the current path, by trying them once more. */
static void search_print_path(void)
{
    int end = search_depth;

    for (search_depth = 0; search_depth < end; search_depth++) {
        struct search_node *node = search_path[search_depth];

        search_to_print =
            (int)(search_path[search_depth + 1]->state - node->choices);
        printf("action %d: ", search_depth + 1);
        search_expand(node);
        printf("\n");
    }
    search_to_print = -1;
}

/* ---- the functions that search.pml calls --------------------------------- */

void search_start(void)
{
    static STATE first;

    start(&first);
    search_enter(&first);
}

int search_can_take(int n)
{
    struct search_node *node = search_path[search_depth];

    if (!node->is_expanded) {
        search_expand(node);
    }
    return n < node->n_choices;
}

void search_take(int n)
{
    search_enter(&search_path[search_depth++]->choices[n]);
}

/* A goal ends the search as a violation does. */
int search_is_safe(void)
{
    const STATE *s = search_path[search_depth]->state;
    const char *property = violation(s);

    if (property == nullptr && !is_goal(s)) {
        return true;
    }
    search_print_path();
    if (property != nullptr) {
        printf("result: violates %s\n", property);
    } else {
        printf("result: reached\n");
    }
    return false;
}

#endif
