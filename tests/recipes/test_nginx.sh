#!/usr/bin/env bash
# test_nginx.sh - "A prefix as a configuration file" of docs/develop/recipes.md, with nginx.
cd "$(dirname "$0")/../.." || exit
. tests/lib.bash
test_begin
PATH=$PATH:/usr/sbin
cd "$dir" || exit

clean_up() {
    touch open
    [ -z "${loop:-}" ] || kill -- "-$loop"
    kill "$(<front.nginx)" "$(<back.nginx)"
} 2>/dev/null

cluster_up pawld n1
read -r front one two < <(free_ports 3 | xargs)

# These settings keep all files of nginx in $dir.
own_files() { echo "pid $dir/$1.nginx; error_log $dir/$1.log;"; }
http_files="access_log off;$(printf " %s_temp_path $dir;" client_body proxy fastcgi uwsgi scgi)"

echo "$(own_files back) events {} http { $http_files
    server { listen 127.0.0.1:$one; return 200 one; }
    server { listen 127.0.0.1:$two; return 200 two; } }" >back.conf
echo "$(own_files front) events {}" >nginx.conf
require "the servers start" nginx -c "$dir/back.conf"
require "nginx starts" nginx -c "$dir/nginx.conf"
sed "s,^events,$(own_files front) &,; s,^http {,& $http_files,; s/listen 80/listen 127.0.0.1:$front/" \
    "$sources/examples/render-nginx.sh" >render-nginx.sh
chmod +x render-nginx.sh

answers() { for _ in 1 2 3 4; do curl -s -m 10 -w '\n' "http://127.0.0.1:$front/"; done | sort -u | xargs; }
serves() { prints_exactly "$1" answers; }

# ---- changes ---------------------------------------------------------------------
quietly ctl put web/one "127.0.0.1:$one"
setsid bash -c "$(guide develop/recipes.md 'A prefix as a configuration file' | sed "s,/etc/nginx,$dir,")" \
    >loop.log 2>&1 &
loop=$!
disown
check "nginx gets the server that exists" until_true serves one
quietly ctl put web/bad '127.0.0.1:1; } server { listen 1'
quietly ctl put web/two " 127.0.0.1:$two "$'\r\n'
check "a new key adds a server, and a bad value is left out" until_true serves 'one two'
check "which is reported" until_true logged loop 'left out.*listen 1'
quietly ctl put other/compose app_web_1.invalid:80
check "a name may have underscores" fails_with 'not found in upstream "app_web_1' \
    ./render-nginx.sh other/ "$dir/rejected.conf"
quietly ctl del web/one
check "a delete removes a server" until_true serves two
quietly ctl del web/ --prefix
check "an empty prefix is reported" until_true logged loop 'was not changed'
check "nginx keeps its server" serves two
check "the script fails if nginx rejects the file, so the loop retries" \
    fails_with 'nginx rejected' ./render-nginx.sh web/ "$dir/rejected.conf"
member_stop "$dir" n1
check "the script fails without the cluster" fails quietly ./render-nginx.sh web/ "$dir/nginx.conf"
check "the file keeps its server" grep -q "server 127.0.0.1:$two" nginx.conf
member_restart "$dir" n1
until_true quietly ctl put web/one "127.0.0.1:$one"
check "changes arrive again after the outage" until_true serves one
kill -- "-$loop"
until_true fails kill -0 -- "-$loop" 2>/dev/null

# ---- only a change causes a reload -----------------------------------------------
render() { quietly ./render-nginx.sh web/ "$dir/nginx.conf"; }
require "the file is up to date" render
mv front.nginx hidden # without the pid file, a reload fails
check "an unchanged file is not reloaded" render
quietly ctl put web/two "127.0.0.1:$two"
check "a changed file is reloaded" fails render
mv hidden front.nginx
check "the next run retries the failed reload" render
check "nginx then has the change" until_true serves 'one two'

# ---- the script freezes when it has written half of the file ---------------------
mkdir slow
cat >slow/cat <<END
#!/bin/sh
dd bs=1 count=20 status=none
touch $dir/reached
until [ -e $dir/open ]; do sleep 0.05; done
exec $(command -v cat)
END
chmod +x slow/cat

file_is_valid_meanwhile() { # SCRIPT
    local writer status
    rm -f reached open
    PATH=$dir/slow:$PATH quietly sh "$1" web/ "$dir/nginx.conf" &
    writer=$!
    until_true test -e reached || exit
    quietly nginx -t -c "$dir/nginx.conf"
    status=$?
    touch open
    wait "$writer"
    return "$status"
}
check "nginx can read its file meanwhile" file_is_valid_meanwhile render-nginx.sh
sed 's/file\.new/file/g' render-nginx.sh >in-place.sh
check "without the rename, it finds half a file" fails file_is_valid_meanwhile in-place.sh
