#compdef pawlctl
# Completion of pawlctl in zsh. To load it: source <(pawlctl completion zsh)

_pawlctl() {
    local output
    local -a candidates given lines
    given=("${(@Q)words[2,CURRENT-1]}" "${(Q)PREFIX}")
    if output=$(${~words[1]} __complete "${(@)given/#\~\//$HOME/}" 2>/dev/null); then
        lines=(${(f)output})
        # Add no space after a key prefix that ends with a slash.
        compadd -S '' -- ${(M)lines:#*/}
        # For _describe, a colon begins the description, and a backslash quotes.
        candidates=(${${${${lines:#*/}//\\/\\\\}//:/\\:}/$'\t'/:})
        _describe pawlctl candidates
        (( compstate[nmatches] > 0 ))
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
