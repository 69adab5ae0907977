#!/usr/bin/env bash
# test_guides.sh - follows the guides in the order of a reader, with the commands that it
# reads from them, on a cluster with TLS and users. One reader begins with install.md, and
# another one with an etcd and migrating.md. Both go on with monitoring.md. The first one
# adds and changes the cluster secret, and replaces machines; the second one renews the certificates and restores a backup.
#
# Needs root.
# shellcheck disable=SC2016 # the scripts in quotes run on the machines
cd "$(dirname "$0")/../../.." || exit
. tests/lib.bash
. tests/e2e/lib/machines.bash

members=(1 2 3)

# step NAME COMMAND...: a check that all later ones depend on
step() { check "$reader: $1" "${@:2}" || { cat "$dir/output"; exit 1; }; }

as_root() { on laptop "cd pawl; . ./env; $1"; }
root_reads() { as_root "[ \$(pawlctl get $1 --print-value-only) = $2 ]"; }

# ---- install.md -----------------------------------------------------------------
install_members() {
    local n
    step "packages" on laptop "$(block deploy/install 'Debian packages 2')"
    step "certificates" on laptop "$(block deploy/install '2. Create the certificates')"
    for n in "${members[@]}"; do
        step "n$n is installed" on "n$n" "NAME=n$n ADDRESS=10.0.0.$n
            $(block deploy/install '3. Start the members 2')"
    done
}

begin_with_nothing() {
    local n
    install_members
    for n in "${members[@]}"; do
        step "n$n starts" on "n$n" "$(block deploy/install '3. Start the members 3')"
    done
    step "users" on laptop "$(block deploy/install '4. Enable authentication and RBAC')"
}

# ---- migrating.md ---------------------------------------------------------------
# etcd has certificates of another tool, whose CA is not meant to sign revocation lists.
set_up_etcd() {
    local n
    on laptop '
        new() { command openssl req -config /dev/null -x509 -days 999 -nodes -subj /CN=$1 -newkey ec \
            -pkeyopt ec_paramgen_curve:P-256 -out $1.crt -keyout $1.key "${@:2}"; }
        new etcd-ca -addext basicConstraints=critical,CA:TRUE -addext keyUsage=keyCertSign
        for name in etcd root old; do
            new $name -CA etcd-ca.crt -CAkey etcd-ca.key -addext extendedKeyUsage=serverAuth,clientAuth \
                -addext subjectAltName=IP:10.0.0.1,IP:10.0.0.2,IP:10.0.0.3
        done' || return
    start_etcd "$dir"/10.0.0.100/etcd{-ca.crt,.crt,.key} || return
    until_true as_etcd_user root 'endpoint health' &&
        for n in 'user add root --no-password' 'user grant-role root root' \
            'user add old --no-password' 'role add old' 'user grant-role old old' \
            'role grant-permission old readwrite old/ --prefix' 'auth enable'; do
            as_etcd_user root "$n" || return
        done
}

as_etcd_user() { # USER ARGUMENTS
    on laptop "pawlctl --endpoints 10.0.0.1:2379,10.0.0.2:2379,10.0.0.3:2379 \
        --cacert etcd-ca.crt --cert $1.crt --key $1.key $2"
}

begin_with_etcd() {
    step "etcd runs" set_up_etcd
    step "etcd has a key" as_etcd_user old 'put old/key 1'
    on laptop 'echo export ETCDCTL_ENDPOINTS=https://10.0.0.1:2379 >>.profile'
    step "the CA is copied" migrate laptop "With TLS"
    install_members
    step "the migration" migrate laptop "With TLS 2" "1. Freeze etcd" "2. Save" \
        "3. Restore on each member" "4. Compare" "5. Switch"
    step "its last line reports the success" grep -q '^The migration has succeeded' <(tail -n 1 "$dir/output")
    step "alarm disarm explains its output" grep -qx 'The alarms above were disarmed' "$dir/output"
    step "pawl serves etcd's client, with its certificates" as_etcd_user old 'lock old/job -- true'
    step "the key was migrated" root_reads old/key 1
    step "a backup user with a password" migrate laptop "After the migration 2"
    step "it saves a backup" on n2 'systemctl start pawl-backup'
    as_root 'pawlctl user delete backup; for n in 1 2 3; do
        ssh 10.0.0.$n "sed -i /PAWLCTL_USER/d /etc/pawl/backup.env; rm -rf /var/backups/pawl"; done'
    step "a backup user with a certificate" migrate laptop "After the migration"
    step "backups are turned on" until_true migrate laptop "After the migration 3"
}

# ---- the guides that follow -----------------------------------------------------
prometheus_has() { # PATH JQ_CONDITION
    on laptop "curl -sf 'http://10.0.0.9:9090/api/v1/$1' | jq -e '.data | $2'"
}

scrapes_all() { prometheus_has targets '[.activeTargets[] | select(.health == "up")] | length == 3'; }

# The headers are those that a browser sends for the web UI of a member.
browser() { # PATH [FLAG...]
    as_root "curl -sSf --cacert ca.crt --cert-type P12 --cert anna.p12:secret \
        -H 'Origin: https://10.0.0.1:2379' -H 'Sec-Fetch-Site: same-origin' https://10.0.0.1:2379$*"
}

use_and_monitor() {
    step "a fenced write" as_root "$(block deploy/install '5. Use it')"
    step "a backup" on n1 "$(block deploy/install '6. Check the backup')"
    step "the timer is started" on n3 'test -e /etc/pawl-backup.timer.started'

    step "a file for the browser" on laptop "$(block operate/web-ui 'A certificate for the browser')"
    step "it opens the web UI" browser /
    step "its user reads keys" browser /v3/kv/range -d "'{\"key\": \"$(printf app/result | base64)\"}'"

    step "a certificate for Prometheus" on laptop "$(block operate/monitoring Prometheus)"
    step "Prometheus is installed" on prometheus "$(block operate/monitoring 'Prometheus 2')"
    text operate/monitoring 'Prometheus 3' | sed 's/interval: 15s/interval: 2s/' \
        >"$dir/10.0.0.9.disk/etc/prometheus/prometheus.yml"
    step "its configuration is valid" on prometheus "$(block operate/monitoring 'Prometheus 4')"
    step "it scrapes all members" until_true scrapes_all
    step "it has the alert rules" prometheus_has rules '.groups[0].rules | length > 0'
    step "its certificate reads no keys" fails as_root \
        'pawlctl --cert prometheus.crt --key prometheus.key get app/result'
    step "the reason is a missing permission" grep -q 'permission denied' "$dir/output"
}

doctor_prints() { as_root 'pawlctl doctor || true' && grep -q "$1" "$dir/output"; }

follow_the_guide_to_secrets() {
    as_root "$(block operate/certificates 'Before you begin'; block operate/certificates 'Add or change the cluster secret')"
}

add_and_change_the_secret() {
    local n
    for n in "${members[@]}"; do
        on "n$n" 'sed -i /SECRET/d /etc/pawl/pawld.env; rm /etc/pawl/cluster-secret; systemctl restart pawld'
    done
    step "doctor recommends a secret, and names the guide" until_true doctor_prints 'restarting all members together.*certificates.md'
    step "a secret is added" follow_the_guide_to_secrets
    step "doctor no longer recommends one" as_root 'pawlctl doctor | (! grep "is not protected by a cluster secret")'

    on n1 'cp /etc/pawl/cluster-secret old-secret'
    step "the secret is changed" follow_the_guide_to_secrets
    step "the data is still there" root_reads app/result 42
    on n1 'systemctl stop pawld; rm $HOME-pawld.log; cat old-secret >/etc/pawl/cluster-secret; systemctl start pawld'
    step "a member with the old secret is rejected" \
        until_true grep -q 'cluster secret mismatch' "$dir/10.0.0.1-pawld.log"
}

# After a migration, the members have the port 12380.
renew_and_restore() {
    local n
    step "certificates are renewed" as_root "$(block operate/certificates 'Before you begin')
        clients=
        $(block operate/certificates 'Renew certificates'; block operate/certificates 'Renew certificates 2')"
    step "Prometheus has its new one" on prometheus \
        "cmp /etc/prometheus/pawl/prometheus.crt \$MACHINES/10.0.0.100/pawl/prometheus.crt"
    step "a backup after the renewal" on n2 'systemctl start pawl-backup'

    step "a mistake" as_root 'pawlctl put app/result 43'
    for n in "${members[@]}"; do
        cp "$(printf '%s\n' "$dir"/10.0.0.1.disk/backups/pawl/* | tail -n 1)" "$dir/10.0.0.$n/backup.db"
        step "n$n stops" on "n$n" "$(block operate/machines 'Restore a backup')"
    done
    for n in "${members[@]}"; do
        step "n$n is restored" on "n$n" "$(block operate/machines 'Restore a backup 2' | sed s/:2380/:12380/g)
            $(block operate/machines 'Restore a backup 3')"
    done
    step "the mistake is undone" root_reads app/result 42
    step "a backup after the restore" on n1 'systemctl start pawl-backup'
    step "doctor finds no problem" until_true on n1 "$(block deploy/install 'Troubleshooting')"
}

replace_the_ca() {
    local part
    for part in 'Replace the CA'{,' 2'} 'Renew certificates'{,' 2'} 'Replace the CA '{3,2}; do
        step "$part" as_root "$(block operate/certificates 'Before you begin')
            clients=
            $(block operate/certificates "$part")"
        [ "$part" != 'Renew certificates' ] ||
            step "the other users are renewed" as_root 'pawlctl cert renew anna.crt'
    done
    step "Prometheus's files work with the new CA" until_true on prometheus 'cd /etc/prometheus/pawl &&
        curl -sf --cacert ca.crt --cert prometheus.crt --key prometheus.key https://10.0.0.1:2379/metrics'
}

# The application has the settings that install.md gives it. /etc/hosts stands in for DNS.
application() { # ARGUMENTS
    on laptop "export $(sed -n 's/^    \(PAWLCTL_\)/\1/p' docs/deploy/install.md | xargs); pawlctl $1"
}
set_dns() { on laptop "echo multi on >/etc/host.conf; printf '10.0.0.%s pawl.example.org\n' $* >/etc/hosts"; } # N...

replace_machines() {
    set_dns 1 2 3
    as_root 'install -D -t /etc/pawl ca.crt app.crt app.key'
    step "the application connects by the DNS name" application 'get app/result'
    step "a certificate is revoked" as_root "pawlctl cert client alice
        $(block operate/certificates 'Before you begin'; block operate/certificates 'Revoke a certificate')"

    on n3 'systemctl stop pawld; rm -r /var/lib/pawl /etc/pawl'
    step "the files for a machine at the same address" as_root "$(block operate/machines 'At the same address')"
    step "it is installed" configure n3
    step "it starts" on n3 "$(block operate/machines 'At the same address 2')"
    step "it joins" until_true as_root 'pawlctl --endpoints 10.0.0.3:2379 put app/joined 1'
    step "it rejects the revoked certificate" prints_on revoked laptop \
        'cd pawl; . ./env; pawlctl --endpoints 10.0.0.3:2379 --cert alice.crt --key alice.key --command-timeout 5s get a'
    step "it is a voter" until_true lists_voters n1 n2 n3

    step "the files for a machine at a new address" as_root "$(block operate/machines 'At a new address')"
    step "it is installed" configure n4
    step "it starts" on n4 "$(block operate/machines 'At a new address 2')"
    step "it replaces n3" until_true lists_voters n1 n2 n4
    step "the others list it" as_root "$(block operate/machines 'At a new address 3')"
    step "n2 has it in its settings" on n2 'grep ^PAWL_INITIAL_CLUSTER=.*n4=https://10.0.0.4:2380 /etc/pawl/pawld.env'
    set_dns 4
    step "the application reaches it by the DNS name" application 'get app/result'
    step "doctor finds no problem" until_true as_root 'pawlctl doctor'
}

lists_voters() { # NAME...
    as_root "[ \"\$(pawlctl member list | awk -F ', ' '{ print \$3 (\$6 == \"true\") }' | sort | xargs)\" = '${*/%/0}' ]"
}

reader=install.md
boot laptop n1 n2 n3 n4 prometheus
begin_with_nothing
use_and_monitor
replace_the_ca
add_and_change_the_secret
on n1 'cp $MACHINES/10.0.0.100/pawl/member/cluster-secret /etc/pawl; systemctl restart pawld'
replace_machines
power_off
rm -r "$dir"/10.0.0.*

reader=migrating.md
boot laptop n1 n2 n3 prometheus
begin_with_etcd
use_and_monitor
renew_and_restore
