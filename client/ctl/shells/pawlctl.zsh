#compdef pawlctl
# Completion of pawlctl in zsh. To load it: source <(pawlctl completion zsh)

_pawlctl() {
    local output
    local -a candidates
    if output=$(${~words[1]} __complete "${(@)words[2,CURRENT-1]}" "$PREFIX" 2>/dev/null); then
        candidates=(${${(f)output}/$'\t'/:})
        _describe pawlctl candidates
    else
        compset -P 1 '--*='
        _files
    fi
}

if [[ $funcstack[1] == _pawlctl ]]; then # loaded from $fpath
    _pawlctl
else
    compdef _pawlctl pawlctl
fi
