# shellcheck shell=bash
# Completion of pawlctl in bash. To load it: source <(pawlctl completion bash)

_pawlctl() {
    local line=${COMP_LINE:0:COMP_POINT} words candidates word
    # COMP_WORDS would split --endpoints=host:2379 at = and at :
    read -ra words <<<"$line"
    [[ $line != *[[:space:]] ]] || words+=("")
    COMPREPLY=()
    if ! candidates=$("${1/#\~/$HOME}" __complete "${words[@]:1}" 2>/dev/null); then
        compopt -o default
        return
    fi
    while read -r word _; do
        [[ -z $word ]] || COMPREPLY+=("${word#*=}") # bash keeps --flag=
    done <<<"$candidates"
}

complete -F _pawlctl pawlctl
