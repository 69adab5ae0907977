/*
 * search.pml - makes Spin try every order of the actions of a specification.
 *
 * The state and the actions are written in C, and search.h connects them to
 * this model. In each state, Spin chooses one of the actions that are allowed.
 */
c_decl {
    extern unsigned char search_hash[16];
    extern int search_depth;
    void search_start(void);
    int search_can_take(int n);
    void search_take(int n);
    int search_is_safe(void);
}

/* Spin restores both when it backtracks, but compares only the hash. */
c_track "search_hash" "16" "Matched"
c_track "&search_depth" "sizeof(int)" "UnMatched"

/* Spin rejects a plain call in a c_expr, so the names are in parentheses. */
#define TAKE_1(n) :: d_step { \
    c_expr { (search_can_take)(n) }; \
    c_code { search_take(n); }; \
    assert(c_expr { (search_is_safe)() }) }
#define TAKE_4(n) TAKE_1(n) TAKE_1(n + 1) TAKE_1(n + 2) TAKE_1(n + 3)
#define TAKE_16(n) TAKE_4(n) TAKE_4(n + 4) TAKE_4(n + 8) TAKE_4(n + 12)

active proctype search()
{
    c_code { search_start(); };
    do /* CHOICES_MAX alternatives; the inner ones only if there are that many */
    TAKE_16(0)
    :: atomic {
        c_expr { (search_can_take)(16) };
        if
        TAKE_16(16) TAKE_16(32) TAKE_16(48) TAKE_16(64)
        TAKE_16(80) TAKE_16(96) TAKE_16(112)
        fi
    }
    od
}
