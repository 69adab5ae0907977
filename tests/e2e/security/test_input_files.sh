#!/usr/bin/env bash
# test_input_files.sh - pawld uses all of a PEM or secret file, or names the cause.
cd "$(dirname "$0")/../../.." || exit
. tests/lib.bash
test_begin
cd "$dir" || exit
{
    pawlctl cert all 127.0.0.1 && openssl crl -in ca.crl -outform DER -out der.crl &&
        openssl x509 -in ca.crt -outform DER -out der.crt &&
        openssl pkey -in server.key -aes256 -passout pass:example -out encrypted.key
} >created.log 2>&1 || exit
# shellcheck disable=SC2034 # the rows below use it
secret=$(openssl rand -hex 32)
indented() { sed 's/^/  /' "$1"; }

# Prints pawld's log, until it is ready or has failed.
start_with() { # FLAG...
    local line pid
    rm -rf data
    exec 3< <(exec pawld --data-dir data --listen-client-urls https://127.0.0.1:0 \
        --listen-peer-urls http://127.0.0.1:0 --cert-file server.crt --key-file server.key \
        --trusted-ca-file ca.crt "$@" 2>&1 </dev/null)
    pid=$!
    while read -r line <&3; do
        echo "$line"
        [[ $line != *'ready to serve'* ]] || kill "$pid"
    done
}

while IFS='|' read -r flag words command; do
    eval "$command" >file
    check "$flag after $command: $words" exits_with 0 "$words" start_with "${flag}file"
done <<'END'
--client-crl-file=|ready to serve|cat der.crl der.crl; echo
--client-crl-file=|ready to serve|cat ca.crl ca.crl
--client-crl-file=|all in DER|cat ca.crl der.crl
--client-crl-file=|all in DER|cat der.crl ca.crl
--client-crl-file=|all in DER|cat der.crl; head -c 30 der.crl
--client-crl-file=|no revocation list|cat ca.crt
--client-crl-file=|indented|cat ca.crl; indented ca.crl
--client-crl-file=|malformed|cat ca.crl; sed 1d ca.crl
--client-crl-file=|malformed|cat ca.crl; sed 1s/BEGIN/BEGIM/ ca.crl
--client-crl-file=|malformed|cat ca.crl; sed 1s/CRL/CLR/ ca.crl
--client-crl-file=|malformed|sed 's/^/#/' ca.crl; sed 1d ca.crl; cat ca.crl
--trusted-ca-file=|malformed|cat ca.crt; sed 1d ca.crl
--trusted-ca-file=|ready to serve|sed '1s/^/#/' ca.crt; cat ca.crt
--trusted-ca-file=|ready to serve|echo '# -----BEGIN CERTIFICATE-----'; cat ca.crt; echo '# -----END CERTIFICATE-----'
--trusted-ca-file=|ready to serve|openssl x509 -text -in ca.crt; sed 's/^/# /' ca.crt; printf '\0'
--trusted-ca-file=|ready to serve|sed 's/^/;/' ca.crt; cat ca.crt; sed 's,^,  // ,' ca.crt
--trusted-ca-file=|ready to serve|printf '\n\357\273\277'; cat ca.crt
--trusted-ca-file=|ready to serve|sed 's/$/\r/' ca.crt ca.crl
--trusted-ca-file=|ready to serve|head -c -1 ca.crt
--trusted-ca-file=|ready to serve|openssl x509 -in ca.crt -trustout -addtrust clientAuth
--trusted-ca-file=|line 3: *indented|echo; echo; indented ca.crt; cat ca.crt
--trusted-ca-file=|indented|cat ca.crt; indented ca.crt
--trusted-ca-file=|indented|cat ca.crt; indented ca.crl
--trusted-ca-file=|line 1: *incomplete|head -n 3 ca.crt; cat ca.crt
--trusted-ca-file=|malformed|head -c -1 ca.crt; cat ca.crt
--trusted-ca-file=|malformed|cat ca.crt; sed 's/^/> /' ca.crt
--trusted-ca-file=|DER|cat ca.crt der.crt
--trusted-ca-file=|no PEM certificate|cat ca.key
--cert-file=|ready to serve|cat server.key server.crt ca.crt
--cert-file=|indented|cat server.crt; indented ca.crt
--cert-file=|UTF-16|iconv -t UTF-16 server.crt
--key-file=|ready to serve|cat server.crt server.key
--key-file=|ready to serve|openssl ecparam -name prime256v1; openssl ec -in server.key 2>>created.log
--key-file=|no PEM private key|cat server.crt
--key-file=|passphrase|cat encrypted.key
--key-file=|malformed|head -c -1 server.crt; cat server.key
--key-file=|second private key|cat server.key ca.key
--auth-token=jwt,sign-method=ES256,priv-key=|unencrypted|cat encrypted.key
--auth-token=jwt,sign-method=ES256,priv-key=|not one|cat server.key ca.key
--auth-token=jwt,sign-method=HS256,priv-key=|too large|printf %16385s
--cluster-secret-file=|ready to serve|printf '%s\r\n \n' "$secret"
--cluster-secret-file=|more than one line|printf '%s\n' "# $secret" "$secret"
--cluster-secret-file=|more than one line|printf '%s\r' "# $secret" "$secret"
--cluster-secret-file=|first 64 bytes*ready to serve|printf '%s\0x' "$secret"
--cluster-secret-file=|first 1023 bytes*ready to serve|printf %01024d 0
END
indented ca.crl >list && cat list >>ca.crl
check "cert revoke does not drop an indented list" fails quietly pawlctl cert revoke root.crt
head -n "$(wc -l <list)" ca.crl >first && { cat first && sed 1d first; } >ca.crl
check "nor one that lacks its BEGIN line" fails quietly pawlctl cert revoke root.crt
