#!/usr/bin/env bash
# test_completion.sh - completion of pawlctl: the candidates, and each script in its shell.
#
# B says where pawlctl was built (build/release).
set -u
cd "$(dirname "$0")/../.." || exit
# shellcheck source=scripts/cluster.bash
. scripts/cluster.bash
test_begin

export PATH=$build:$PATH HOME=$dir TERM=xterm
unset XDG_CONFIG_HOME XDG_DATA_HOME
cd "$dir" || exit
touch backup.db shell.log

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
get ba|get ba
nothing sa|nothing sa'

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
    <(pawlctl --help | sed '/^flags/,$d' | grep -oE '^  [a-z-]+' | tr -d ' ' | sort -u)
