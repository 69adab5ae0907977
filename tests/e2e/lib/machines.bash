# shellcheck shell=bash
# machines.bash - runs the commands of the guides, for tests to source after test_begin.
#
# A machine is a directory with its own /etc, /var and home, and an address of the loopback
# network. Its name gives its address in the guides: n1 is 10.0.0.1, s1 is 10.0.1.1, and the
# workstation is `desk`. systemctl, scp and apt-get are replaced; all other programs are
# real. For cluster.bash, the pawld of a machine is the server with the machine's name.
#
#     on MACHINE COMMANDS        runs them there, until one fails. Their output is in
#                                $dir/output, and is appended to $dir/commands.log
#     prints_on PATTERN MACHINE COMMANDS   do they print this, whether they fail or not?
#     address_of MACHINE         prints its address in the guides
#     create_certificates        step 2 of install.md
#     configure MACHINE          the first two blocks of step 3
#     start MACHINE              the last block of step 3
#     turn_on_users              step 4
# shellcheck disable=SC2154 # test_begin sets dir and build

net=127.$((1 + RANDOM % 250)).$((RANDOM % 250))
machines=(desk n1 n2 n3 s1 s2 s3)
mapfile -t ports < <(free_ports $((2 + ${#machines[@]})))
declare -A local_port # stands for 127.0.0.1:2379 of a machine
for i in "${!machines[@]}"; do
    local_port[${machines[i]}]=${ports[i + 2]}
    mkdir -p "$dir/${machines[i]}"/{root,etc/pawl,var/lib/pawl,var/backups/pawl,usr/local/bin}
done
mkdir -p "$dir/desk/root/build/deb"
touch "$dir"/desk/root/build/deb/pawl-{server,client}_1.deb
unset "${!PAWL_@}"

# pawlctl gets longer time limits, because the machine of the test may be overloaded.
mkdir "$dir/bin"
printf '#!/bin/sh\nexec %s --command-timeout 100s --dial-timeout 30s "$@"\n' "$build/pawlctl" \
    >"$dir/bin/pawlctl"
chmod +x "$dir/bin/pawlctl"
PATH=$dir/bin:$PATH

address_of() {
    case $1 in
    n?) echo "10.0.0.${1#n}" ;;
    s?) echo "10.0.1.${1#s}" ;;
    esac
}

on() {
    local commands status
    commands=$(sed -E "s,/(etc|var|usr/local)/,$dir/$1&,g
        s/127\.0\.0\.1:2379/127.0.0.1:${local_port[$1]}/g
        s/:2379\b/:${ports[0]}/g; s/:2380\b/:${ports[1]}/g
        s/10\.0\.0\./$net./g; s/10\.0\.1\./$net.1/g" <<<"$2")
    env -C "$dir/$1/root" HOME="$dir/$1/root" HOSTNAME="$1" dir="$dir" net="$net" machine="$1" \
        bash -ec "$(declare -f apt-get install scp systemctl start_pawld start_backup \
            member_restart member_stop member_has_ended cluster_kill runs_here until_true)
        [ ! -e pawl/env ] || . pawl/env
        $commands" </dev/null >"$dir/output" 2>&1
    status=$?
    cat "$dir/output" >>"$dir/commands.log"
    return "$status"
}

prints_on() {
    on "$2" "$3"
    grep -qE -e "$1" "$dir/output"
}

# ---- the programs that are replaced on a machine --------------------------------
apt-get() { :; }

install() { # -o USER ARGUMENT...; all machines have the user of the test
    command install "${@:3}"
}

scp() { # [-r] FILE... root@ADDRESS:
    local to=${*: -1}
    to=${to#root@"$net".}
    to=${to%:}
    [ "$to" -lt 10 ] && to=n$to || to=s${to#1}
    cp "${@:1:$#-1}" "$dir/$to/root"
}

systemctl() {
    case $* in
    'enable --now pawld'* | 'start pawld') start_pawld ;;
    'disable --now pawld'* | 'stop pawld') member_stop "$dir" "$machine" TERM ;;
    'restart pawld') member_stop "$dir" "$machine" TERM && start_pawld ;;
    'start pawl-backup') start_backup ;;
    'set-property pawld MemoryMax='*M) # pawld treats `ulimit -d` like the limit of a cgroup
        echo "ulimit -s 1024 -d $((${3//[^0-9]/} << 10))" >"$dir/$machine/limits" ;;
    daemon-reload | '--no-pager status pawld') ;;
    *) ! echo "not known here: systemctl $*" ;;
    esac
}

# Like systemctl, this function returns only after pawld has read its settings.
start_pawld() {
    local root=$dir/$machine
    touch "$root/limits"
    cp "$root/etc/pawl/pawld.env" "$root/settings"
    printf '%s\n' bash -ac ". $root/limits; . $root/settings; exec pawld --data-dir $root/var/lib/pawl" \
        >"$dir/$machine.command"
    member_restart "$dir" "$machine"
    until_true test "/proc/$(cat "$dir/$machine.pid")/exe" -ef "$(command -v pawld)"
}

# This function runs the commands of pawl-backup.service, and of its drop-in files.
start_backup() (
    set -a
    # shellcheck source=/dev/null
    . "$dir/$machine/etc/pawl/backup.env"
    pawlctl snapshot save "$dir/$machine/var/backups/pawl" --keep 7 --command-timeout 5m || exit
    find "$dir/$machine/etc" -path '*/pawl-backup.service.d/*.conf' \
        -exec sed -n 's/^ExecStartPost=//p' {} + | bash -e
)

# ---- install.md -----------------------------------------------------------------
create_certificates() { on desk "$(guide install.md '2. Create the certificates')"; }

configure() {
    on "$1" "NAME=$1 ADDRESS=$(address_of "$1"); $(guide install.md '3. Start the members' 2)"
}

start() { on "$1" "$(guide install.md '3. Start the members' 3)"; }

turn_on_users() { on desk "$(guide install.md '4. Turn on users')"; }
