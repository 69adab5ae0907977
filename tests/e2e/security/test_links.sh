#!/usr/bin/env bash
# test_links.sh - the service user cannot use symbolic links to redirect a restore, an --init or a
# salvage that root runs. The operator's own links work. Needs root.
cd "$(dirname "$0")/../../.." || exit
. tests/lib.bash
test_begin
unset SUDO_UID

cluster_up pawld one
until_true quietly ctl put key value
until_true quietly ctl snapshot save "$dir/backup"
member_stop "$dir" one TERM
cd "$dir" || exit
chmod 755 .
gzip -k backup

# Each of these writes to DATA-DIR/member. Only root can read their input.
restore() { pawld --data-dir "$1" --restore-from "${2:-backup.gz}"; }
init() { pawld --data-dir "$1" --init; }
salvage() { pawl-salvage --output "$1/member" "${2:-one.data}"; }

as_user() { setpriv --reuid nobody --regid "$(id -g nobody)" --clear-groups "$@"; }
in_container() { setpriv --bounding-set -dac_read_search "$@"; } # as with Docker's defaults
create_link() { as_user mkdir -p "${2%/*}" && as_user ln -s "$dir/$1" "$2"; } # TARGET LINK
is_untouched() { prints_exactly '' find victim -mindepth 1; }
belongs_to() { prints_exactly "$1" stat -c %U "$2"; } # USER FILE

start_over() {
    rm -rf data victim
    install -d -m 700 -o nobody data
    install -d -m 775 victim # root's group must be dropped too
}

ln -s "$dir/data" absolute
ln -s absolute own
while read -r command result; do
    for path in data own "$dir/data/below"; do
        start_over
        create_link victim "$path/member"
        check "$command: a planted link in $path is rejected" exits_with 1 'Permission denied' "$command" "$path"
        check "$command: its target is untouched" is_untouched
    done

    start_over
    create_link victim data/member
    error='Permission denied'
    [ "$command" != init ] || error='does not exist' # it never creates a data directory
    check "$command: '..' after a missing directory hides no link" \
        exits_with 1 "$error" "$command" "missing-$command/../data"
    check "$command: the link's target is untouched" is_untouched

    start_over
    chown daemon victim
    create_link victim data/below
    check "$command: a link to a third user is rejected" exits_with 1 'Permission denied' "$command" data/below
    check "$command: its target is untouched" is_untouched

    start_over
    check "$command: the operator's link for the data directory works" quietly "$command" own
    check "$command: the result belongs to the service user" belongs_to nobody "data/member/$result"

    start_over
    install -d -o nobody "$command.disk"
    ln -s "../$command.disk" data/member
    check "$command: the operator's link for 'member' works" quietly "$command" data
    check "$command: the result is in its target" belongs_to nobody "$command.disk/$result"
done <<'END'
restore state.db
init    init
salvage backup.db
END

# A command may fail, or may replace the link.
while read -r command names; do
    for name in $names; do
        start_over
        create_link victim/file "data/member/$name"
        [ "$command" != restore ] || as_user touch data/member/restoring.db
        quietly "$command" data
        check "$command: nothing is written through $name" is_untouched
    done
done <<'END'
restore restoring.db.source restoring.db.new restoring.db-wal bootstrap.new
init    init.new
salvage temporary.db temporary.db-wal
END

start_over
create_link backup.gz data/latest
check "restore: a link cannot have root's file copied" exits_with 1 'Permission denied' restore data data/latest
install -d -o daemon third
install -d -o nobody third/service
create_link backup.gz third/service/latest
check "nor can one below a third user's directory" exits_with 1 'Permission denied' restore data third/service/latest
install -d -m 1777 -o daemon third/shared
install -o nobody -m 0 backup third/shared/own
check "nor a file that the user could replace with one" exits_with 1 'Permission denied' restore data third/shared/own
start_over
create_link one.data data/old
check "salvage: a link cannot have root's files copied" exits_with 1 'Permission denied' salvage data data/old

start_over
check "root's state.db can be restored for the service user" quietly restore data one.data/member/state.db
member_restart "$dir" one
until_true quietly ctl put other value
member_stop "$dir" one
start_over
mv one.data/member/raft.db* .
check "so can one that has a WAL" quietly restore data one.data/member/state.db
start_over
check "a state.db is never restored without its WAL" exits_with 1 "whole directory" \
    in_container pawld --data-dir data --restore-from one.data/member/state.db
start_over
check "a pipe can be restored" quietly restore data <(cat backup)

start_over
SUDO_UID=$(id -u nobody) quietly restore data
check "root stays root in a directory of the user who ran sudo" belongs_to root data/member/state.db

start_over
install -d -m 1777 shared
create_link backup shared/latest
check "a link in a shared directory cannot have root's file copied" \
    exits_with 1 'Permission denied' restore data shared/latest

# A moment after the check, another user could turn such an input into a link to root's file.
keeps_capability() { # INPUT
    (disable_leak_check && quietly strace -o trace -e trace=capset pawld --data-dir data --restore-from "$1")
    grep -q CAP_DAC_READ_SEARCH trace
}
ln -s loop loop
check "root's input is read with root's capability" keeps_capability backup
check "an input that is missing from a shared directory is not" fails keeps_capability shared/missing
check "nor is one that cannot be examined" fails keeps_capability loop
check "an output that cannot be examined is an error" exits_with 1 'levels of symbolic links' restore loop
check "that error comes before any change of user" fails grep -q 'running as' <<<"$printed"

# ---- ordinary combinations of owners ------------------------------------------

# restores_with_advice WRAPPER: the restore works, if need be after the changes that its errors suggest.
restores_with_advice() {
    local trust=() from=from/backup
    for _ in 1 2 3; do
        capture "$1" env "${trust[@]}" pawld --data-dir to/data --restore-from "$from" <from/backup && return
        [[ $printed =~ PAWLD_TRUSTED_UID=[0-9]+ ]] && trust=("${BASH_REMATCH[0]}")
        [[ $printed == *"--restore-from - <'from/backup'"* ]] && from=-
    done
    return 1
}

for row in {env,in_container}\ {root,nobody,daemon}\ {root,nobody}\ {root,nobody,daemon}\ {root,nobody}; do
    read -r wrapper folder file parent data <<<"$row"
    rm -rf from to
    install -d -m 700 -o "$folder" from
    install -m 600 -o "$file" backup from
    install -d -m 755 -o "$parent" to
    install -d -m 700 -o "$data" to/data
    name="$wrapper: from $folder/$file to $parent/$data"
    if [ "$folder $parent" = 'root root' ]; then
        check "$name works at once" quietly "$wrapper" pawld --data-dir to/data --restore-from from/backup
    else
        check "$name works, or says how" restores_with_advice "$wrapper"
    fi
done
