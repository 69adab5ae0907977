# Completion of pawlctl in fish. To load it: pawlctl completion fish | source

function __pawlctl_candidates
    set -l current (commandline -ct | string unescape)
    set -l given (commandline -opc | string replace -r '^~/' ~/)
    pawlctl __complete $given[2..-1] "$current" 2>/dev/null
end

complete -c pawlctl -f -a '(__pawlctl_candidates)'
complete -c pawlctl -F -n 'not __pawlctl_candidates >/dev/null'
