#!/usr/bin/env bash
# test_certificates.sh - doctor, the alerts and the log agree on the certificates of a member and its clients: they
# are quiet about those that are renewed in time, and report the others.
cd "$(dirname "$0")/../../.." || exit
. tests/lib.bash
. tests/e2e/lib/alerts.bash
test_begin

cluster_use_tls "$dir" || exit
cd "$PAWL_CERTS" || exit

# doctor_says PATTERN: the findings of the check `certificate`, as "SEVERITY: TITLE", match.
doctor_says() {
    ctl doctor -w json >"$dir/doctor.log"
    capture jq -r '[.problems[] | select(.check == "certificate") | "\(.severity): \(.title)"] | join("; ")' \
        "$dir/doctor.log" && [[ $printed =~ ^$1$ ]]
}

# reports SITUATION PATTERN ALERT...: doctor says that, and exactly these alerts fire.
reports() {
    check "$1: doctor" until_true doctor_says "$2"
    check "$1: the alerts" until_true alerts_are one "${@:3}"
}

# Waits until the member uses the certificate that expires at that time.
uses() { # FILE CERTIFICATE
    local ends
    ends=$(date +%s -d "$(openssl x509 -enddate -noout -in "$2" | cut -d = -f 2)")
    check_metric "pawl_tls_certificate_expiry_timestamp_seconds{port=\"client\",file=\"$PWD/$1\"}" "v == $ends"
}

issue() { set_validity server ca "$1" "$2" && uses server.crt server.crt; } # BEGIN END
trust() { cat "$@" >new && mv new bundle.crt; }                            # CA_FILE...
n_warnings() { grep -c 'server.crt: the certificate expires' "$dir/one.log"; }

mkdir other && (cd other && pawlctl cert ca >>"$dir/certificates.log") || exit
set_validity server ca now "1 day" && trust ca.crt || exit
pawlctl cert server 127.0.0.1 --out peer >>"$dir/certificates.log" || exit
member_flags+=(--trusted-ca-file "$PWD/bundle.crt" --peer-trusted-ca-file "$PWD/ca.crt"
    --peer-cert-file "$PWD/peer.crt" --peer-key-file "$PWD/peer.key")
cluster_up pawld one

# ---- a certificate that lasts a day, and one that lasts a year -------------------

reports "a new certificate for a day" ''
issue "-16 hours" "8 hours"
check_metric "pawl_tls_certificate_lifetime_seconds{port=\"client\",file=\"$PWD/server.crt\"}" \
    'v >= 86400 && v < 86400 + 600'
reports "two thirds of the day have passed" ''
check_equal "the log has no warning" 0 "$(n_warnings)"
issue "-19 hours" "5 hours"
reports "its renewal is overdue" 'warning: .*server.crt on one expires in [45] hours' PawlCertificateExpiresSoon
issue "-22 hours" "2 hours"
reports "it is about to expire" 'warning: .*server.crt on one expires in .*' \
    PawlCertificateExpires{Soon,Now}
check_equal "the log has one warning" 1 "$(n_warnings)"
issue "-334 days" "31 days"
reports "31 days of a year remain" ''
issue "-336 days" "29 days"
reports "29 days remain" 'warning: .*server.crt on one expires in 2[89] days' PawlCertificateExpiresSoon
check_equal "the log warns again, although no day has passed" 2 "$(n_warnings)"

# ---- the certificates of clients -------------------------------------------------

connects() { quietly ctl --cert "$1.crt" --key "$1.key" get a; } # USER
client_expiry=pawl_tls_client_certificate_expiry_timestamp_seconds
issue now "1 day"
pawlctl cert client backup >>"$dir/certificates.log" && set_validity app ca "-334 days" "31 days" && connects app
reports "a client has 31 days" ''
check_metric pawl_tls_client_certificate_expiry_timestamp_seconds 'v == 0'
set_validity app ca "-345 days" "20 days" && set_validity backup ca "-355 days" "10 days"
connects app && connects backup && connects app
reports "two clients need renewal" \
    'warning: .* of app expires in (19|20) days; warning: .* of backup expires in (9|10) days' \
    PawlClientCertificateExpiresSoon
check_metric $client_expiry "v == $(date +%s -d "$(openssl x509 -enddate -noout -in backup.crt | cut -d = -f 2)")"
check_equal "the log names a user once" 1 "$(grep -c "client certificate of 'app' expires" "$dir/one.log")"
check "the metrics name no user" prints_no_line '"(app|backup)"' http /metrics
pawlctl cert renew backup.crt >>"$dir/certificates.log" && connects backup
reports "one is renewed" 'warning: .* of app expires in (19|20) days' PawlClientCertificateExpiresSoon
pawlctl cert renew app.crt >>"$dir/certificates.log" && connects app
reports "both are renewed" ''

cp server.crt expired.crt && cp server.key expired.key && set_validity expired ca "-9 days" "-1 day"
check "add-host rejects an expired certificate" fails_with 'has expired' pawlctl cert add-host expired.crt n9

# ---- a bundle of CAs -------------------------------------------------------------

set_validity other/ca other/ca "-1000 days" "-1 hour" && trust ca.crt other/ca.crt
issue "-356 days" "9 days"
reports "a retired CA hides no other certificate" 'warning: .*server.crt on one expires in [89] days' \
    PawlCertificateExpiresSoon
issue now "1 day"
reports "a retired CA is not an error" ''
set_validity other/ca other/ca "-1000 days" "13 days" && trust ca.crt other/ca.crt
reports "a short-lived certificate hides no CA" 'warning: .*bundle.crt on one expires in 1[23] days' \
    PawlCertificateExpiresSoon
trust ca.crt
reports "the CA was removed" ''

# ---- files that cannot be loaded -------------------------------------------------

for name in server peer; do
    mv $name.key right.key && cp app.key $name.key
    reports "$name.key does not match" "warning: one cannot reload .*/$name.key: the private key does not match .*" \
        PawlCertificateReloadFailed
    check_metric pawl_tls_reload_failed 'v == 1'
    mv right.key $name.key
    reports "$name.key is right again" ''
done
