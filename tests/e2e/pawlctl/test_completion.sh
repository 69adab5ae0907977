#!/usr/bin/env bash
# test_completion.sh - completion of pawlctl: the candidates, and each script in its shell.
cd "$(dirname "$0")/../../.." || exit
. tests/lib.bash
test_begin

export HOME=$dir TERM=xterm
unset XDG_CONFIG_HOME XDG_DATA_HOME
cd "$dir" || exit
touch backup.db shell.log

cluster_up pawld alpha
until_true pawlctl put app/db/host 1 >>shell.log 2>&1 || exit
# shellcheck disable=SC2016 # no shell may run this command
for key in app/db/port app/colour 'my key' user:anna 'evil$(date)' $'two\nlines'; do
    until_true pawlctl put "$key" 1 >>shell.log || exit
done
pawlctl lock jobs/nightly --ttl 1h >>shell.log &
until_true pawlctl lock-check jobs/nightly >>shell.log 2>&1 || exit
long_timeout='--command-timeout 2m' # a busy machine may need more than the usual second

# What is typed before Tab, and the line afterwards.
cases='sna|snapshot
snapshot sa|snapshot save
help lease gr|help lease grant
--endpoints get:2379 --hex memb|--endpoints get:2379 --hex member
--endpoints=a:1 -w json memb|--endpoints=a:1 -w json member
get k --pri|get k --print-value-only
put k --pri|put k --pri
lease list --cac|lease list --cacert
get -w ta|get -w table
get --sort-by=ver|get --sort-by=version
get --cacert ba|get --cacert backup.db
get --cacert=ba|get --cacert=backup.db
snapshot status ba|snapshot status backup.db
lock job -- cat ba|lock job -- cat backup.db
nothing sa|nothing sa'
# The commands that ask the server. echo removes the backslashes that the shell has added.
cases+=$'\n'$(sed "s/^/$long_timeout /; s/|/|$long_timeout /" <<'END'
get ba|get ba
get ap|get app/
del --prefix app/d|del --prefix app/db/
put app/c|put app/colour
put app/colour ap|put app/colour ap
get my|get my key
get my\ k|get my key
get user:a|get user:anna
get ev|get evil$(date)
get tw|get tw
lock jo|lock jobs/nightly
guard add app/ jo|guard add app/ jobs/nightly
member remove al|member remove alpha
END
)

# type_in SHELL SET_UP: presses Tab after each case, on a terminal. Ctrl-A goes to the
# beginning of the line, so that echo writes it to a file.
type_in() {
    {
        echo "$2"
        while IFS='|' read -r typed _; do
            printf 'pawlctl %s\t\001echo >>lines \n' "$typed"
        done <<<"$cases"
        echo exit
    } | timeout 600 script -qc "$1" /dev/null >>shell.log
    cat lines
    rm lines
}

in_bash() { type_in 'bash --norc -i' 'source <(pawlctl completion bash)'; }

zsh_set_up='bindkey -e; autoload compinit; compinit -u -D'
in_zsh() { type_in 'zsh -f' "$zsh_set_up; source <(pawlctl completion zsh)"; }

in_zsh_from_fpath() {
    mkdir functions
    pawlctl completion zsh >functions/_pawlctl
    type_in 'zsh -f' "fpath=(~/functions \$fpath); $zsh_set_up"
}

# fish prints the candidates for the last word.
in_fish() {
    local typed word
    while IFS='|' read -r typed _; do
        # shellcheck disable=SC2016 # for fish
        word=$(fish -N -c 'pawlctl completion fish | source; complete -C "$argv"' \
            -- "pawlctl $typed" | cut -f1)
        typed="pawlctl $typed"
        typed=${typed//\\ /_}
        echo "${typed% *} ${word:-${typed##* }}"
    done <<<"$cases"
}

completes() { diff <(cut -d'|' -f2 <<<"$cases" | sed 's/^/pawlctl /') <("$1"); }

for test in in_bash in_zsh in_zsh_from_fpath in_fish; do
    shell=$(cut -d_ -f2 <<<"$test")
    if command -v "$shell" >/dev/null; then
        check "$test" completes "$test"
    else
        echo "skipped: $test: $shell is not installed"
    fi
done

check "each command is offered once" diff <(pawlctl __complete '' | cut -f1 | sort) \
    <(pawlctl --help | sed '/^global flags/,$d' | grep -oE '^  [a-z-]+' | tr -d ' ' | sort -u)

offers() { # EXPECTED WORD...
    [ "$(pawlctl __complete --command-timeout 2m "${@:2}" 2>>shell.log | paste -sd' ')" = "$1" ]
}
check "keys are offered up to their next slash" offers 'app/colour app/db/' get app/
check "the flags of the line choose the server" offers '' --endpoints not:valid get app/
check "no password is read" test "$(echo secret | { offers '' get --user anna app/ && cat; })" = secret

# One request returns 500 keys.
for i in 1 2 3 4 5 6; do
    { echo; printf "put many/a/$i%s 1\n" {100..199}; echo; echo; } |
        pawlctl txn --command-timeout 2m >>shell.log
done
until_true pawlctl put many/z 1 >>shell.log
check "the keys after a large directory are offered" offers 'many/a/ many/z' get many/
check "so are all keys in it" offers "$(echo many/a/{1..6}{100..199})" get many/a/
