# shellcheck shell=bash
# machines.bash - runs the commands of the guides. A test sources it instead of calling
# test_begin. Needs root.
#
# A machine is a network namespace with its own /etc, /var/lib and /var/backups. So the
# addresses, ports, paths and users are those of the guides. ../machine/tools stands in for
# ssh, apt-get, systemd and crictl. The name of a machine gives its address: n1 is 10.0.0.1, s1
# is 10.0.1.1, and the workstation is `laptop`. Its home directory is $dir/ADDRESS. The test
# itself reaches the machines from 10.0.0.200, and has no other network.
#
#     boot MACHINE...            creates the machines
#     power_off                  kills all machines
#     on MACHINE COMMANDS        runs them there as root, until one fails. Their output is
#                                in $dir/output, and is appended to $dir/commands.log
#     prints_on PATTERN MACHINE COMMANDS   checks their output, but not their status
#     crash MACHINE              kills its pawld
#     text GUIDE NAME            prints the first block under the heading NAME of
#                                the page GUIDE; "NAME 2" is the second block
#     block GUIDE NAME           the same, as a part of a script that exits if the block fails
#     create_certificates        steps 1 and 2 of install.md
#     configure MACHINE          the first two blocks of step 3
#     start MACHINE              the last block of step 3
#     turn_on_users              step 4
#     start_etcd [CA CERT KEY]   starts etcd on n1 to n3; with these files it requires mTLS
#     migrate MACHINE NAME...    runs these blocks of migrating.md there, in one shell
# shellcheck disable=SC2016,SC2154 # commands in quotes run on the machines; test_begin sets dir and build

# The test executes itself again, from its original directory, in private namespaces.
if [ $$ -ne 1 ]; then
    exec env -C "$OLDPWD" unshare --net --mount --pid --fork --kill-child --mount-proc "$0"
fi
test_begin
export SOURCES=$PWD MACHINES=$dir

# pawlctl gets longer time limits, because the machine of the test may be overloaded.
install -D -t "$dir/bin" "$build/pawld" tests/e2e/machine/tools
install -D -t "$dir/bin/real" "$build/pawlctl"
printf '#!/bin/sh\nexec /usr/local/bin/real/pawlctl --command-timeout 2m --dial-timeout 30s "$@"\n' \
    >"$dir/bin/pawlctl"
chmod 755 "$dir"/bin{,/real,/pawlctl}
for tool in ssh scp apt-get systemctl crictl; do
    ln -s tools "$dir/bin/$tool"
done
ip link add name switch up type bridge && ip address add 10.0.0.200/16 dev switch &&
    ip link set lo up || exit

address_of() {
    case $1 in
    n?) echo "10.0.0.${1#n}" ;;
    s?) echo "10.0.1.${1#s}" ;;
    prometheus) echo 10.0.0.9 ;;
    laptop) echo 10.0.0.100 ;;
    esac
}

boot_one() { # MACHINE
    local address machine holder
    address=$(address_of "$1")
    machine=$dir/$address
    mkdir -p "$machine" "$machine.disk"/{etc/systemd/system,lib,backups}
    cp -a /etc/{alternatives,ld.so.cache} "$machine.disk/etc"
    echo root:x:0:0::/:/bin/sh >"$machine.disk/etc/passwd"
    echo root:x:0: >"$machine.disk/etc/group"
    unshare --net --mount sh -ec '
        mount --bind "$0.disk/etc" /etc
        mount --bind "$0.disk/lib" /var/lib
        mount --bind "$0.disk/backups" /var/backups
        mount --bind "$MACHINES/bin" /usr/local/bin
        echo $$ >"$0.holder"
        exec sleep infinity' "$machine" &
    holder=$!
    disown
    until_true test -s "$machine.holder" &&
        ip link add name "port$holder" master switch up type veth peer name eth0 netns "$holder" &&
        on "$1" "ip address add $address/16 dev eth0; ip link set eth0 up; ip link set lo up"
}

boot() {
    local name
    for name; do
        boot_one "$name" || exit
    done
    on laptop 'touch pawl-{server,client}_1.deb'
}

power_off() {
    local process
    while read -r process; do
        kill -9 "$process" 2>/dev/null # a removed member has ended by itself
        until_true test ! -e "/proc/$process"
    done < <(cat "$dir"/*.process "$dir"/*.holder 2>/dev/null)
}

clean_up() { power_off; }

# Nobody types a password for openssl.
on() {
    "$dir/bin/ssh" "$(address_of "$1")" 'set -e -o pipefail
        openssl() { command openssl "$@" -passout pass:secret; }
        [ ! -e .profile ] || . ./.profile
        '"$2" </dev/null >"$dir/output" 2>&1
    local status=$?
    cat "$dir/output" >>"$dir/commands.log"
    return $status
}

prints_on() {
    on "$2" "$3"
    grep -qE -e "$1" "$dir/output"
}

crash() { on "$1" 'systemctl kill -s KILL pawld'; }

text() {
    if [[ $2 == *\ [0-9] ]]; then
        guide "$1.md" "${2% *}" "${2##* }"
    else
        guide "$1.md" "$2"
    fi
}

# In a list with &&, a failure does not end a script, so the status of each block is checked.
block() { printf '%s\n[ $? -eq 0 ] || exit\n' "$(text "$@")"; }

# ---- install.md -----------------------------------------------------------------
create_certificates() {
    on laptop "$(guide deploy/install.md 'Debian packages' 2)" || return
    on laptop "$(guide deploy/install.md '2. Create the certificates')" && on laptop 'echo . pawl/env >>.profile'
}

configure() {
    on "$1" "NAME=$1 ADDRESS=$(address_of "$1"); $(guide deploy/install.md '3. Start the members' 2)"
}

start() { on "$1" "$(guide deploy/install.md '3. Start the members' 3)"; }

turn_on_users() { on laptop "$(guide deploy/install.md '4. Enable authentication and RBAC')"; }

# ---- migrating.md ---------------------------------------------------------------
start_etcd() {
    local n protocol=http${1:+s}
    for n in 1 2 3; do
        on "n$n" "apt-get install etcd-server
            printf 'ETCD_%s\n' NAME=n$n DATA_DIR=/var/lib/etcd/default BCRYPT_COST=4 \
                LISTEN_CLIENT_URLS=$protocol://10.0.0.$n:2379,$protocol://127.0.0.1:2379 \
                ADVERTISE_CLIENT_URLS=$protocol://10.0.0.$n:2379 \
                {LISTEN,INITIAL_ADVERTISE}_PEER_URLS=http://10.0.0.$n:2380 \
                INITIAL_CLUSTER=n1=http://10.0.0.1:2380,n2=http://10.0.0.2:2380,n3=http://10.0.0.3:2380 \
                >/etc/default/etcd" || return
        [ $# -eq 0 ] || on "n$n" "install -D -o etcd -t /etc/etcd $*
            printf 'ETCD_%s\n' CLIENT_CERT_AUTH=true TRUSTED_CA_FILE=/etc/etcd/${1##*/} \
                CERT_FILE=/etc/etcd/${2##*/} KEY_FILE=/etc/etcd/${3##*/} >>/etc/default/etcd" || return
        on "n$n" 'systemctl start etcd' || return
    done
}

migrate() {
    local name
    on "$1" "[ ! -e pawl/env ] || . pawl/env
        $(for name in Prepare "${@:2}"; do block deploy/migrating "$name"; done)"
}
