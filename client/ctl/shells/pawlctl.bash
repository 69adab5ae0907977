# shellcheck shell=bash
# Completion of pawlctl in bash. To load it: source <(pawlctl completion bash)

_pawlctl() {
    local line=${COMP_LINE:0:COMP_POINT} words candidates word kept
    # COMP_WORDS would split --endpoints=host:2379 at = and at :. The appended x preserves an
    # empty last word.
    # shellcheck disable=SC2162 # a backslash quotes the next character, as in the shell
    read -a words <<<"${line}x"
    words[-1]=${words[-1]%x}
    words=("${words[@]/#\~\//$HOME/}")
    COMPREPLY=()
    if ! candidates=$("${1/#\~/$HOME}" __complete "${words[@]:1}" 2>/dev/null); then
        compopt -o default
        return
    fi
    # bash replaces only the text after the last = or : that has no backslash.
    word=${line##*[^\\][ =:]}
    # shellcheck disable=SC2162 # as above
    IFS= read word <<<"$word"
    kept=${words[-1]%"$word"}
    while IFS=$'\t' read -r word _; do
        [[ -n $word ]] || continue
        word=${word#"$kept"}
        [[ -z $word ]] || printf -v word %q "$word"
        COMPREPLY+=("$word")
        [[ $word != */ ]] || compopt -o nospace
    done <<<"$candidates"
}

complete -F _pawlctl pawlctl
