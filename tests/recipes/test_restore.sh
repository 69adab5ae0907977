#!/usr/bin/env bash
# test_restore.sh - the recipes that keep running start during an outage, and continue
# after pawl is restored from a backup. Only gunicorn needs a reload, as its guide says.
cd "$(dirname "$0")/../.." || exit
. tests/lib.bash
test_begin
. tests/recipes/holders.bash
cd "$dir" || exit

groups=()
clean_up() { kill -9 -- "${groups[@]}"; } 2>/dev/null

start() { # NAME SCRIPT
    setsid bash -c "$2" >"$1.log" 2>&1 &
    groups+=("-$!")
    disown
}
script() { printf '#!/bin/bash\n%s\n' "$(cat)" >"$1" && chmod +x "$1"; } # FILE

script app <<'END'
trap 'cp app.conf applied' HUP
cp app.conf applied
while :; do sleep 1000 & wait; done
END
script serve-as-primary <<<'touch serves; exec sleep 1000'
script follow <<<'mkdir has-failed 2>/dev/null && exit 1; touch follows'
script render-nginx.sh <<<'pawlctl get web/a --print-value-only >rendered'
guide ../client/python/README.md 'gunicorn and Celery' >web.py
cat >>web.py <<'END'
def application(environ, start_response):
    client.put("visited", "yes")
    start_response("200 OK", [])
    return [config().snapshot["config/a"].value]
END
port=$(free_ports 1)
page() { curl -s -m 100 --noproxy '*' "http://127.0.0.1:$port/"; }

put_all() { # VALUE
    local key
    for key in app/config web/a config/a; do
        quietly ctl put $key "$1"
    done
}
check_all() { # WHEN VALUE
    check "$1: the program has its configuration" until_true prints_exactly "$2" cat applied
    check "$1: the file is rendered" until_true prints_exactly "$2" cat rendered
    check "$1: gunicorn serves" until_true prints_exactly "$2" page
    check "$1: a leader serves" until_true test -e serves
    check "$1: it is followed, although the first attempt fails" until_true test -e follows
}

cluster_up pawld n1
put_all saved
quietly ctl snapshot save backup
put_all lost
member_stop "$dir" n1

start reload "$(guide develop/recipes.md 'Configuration with live reload')"
start election "$(guide develop/recipes.md 'Leader election for any service')"
start render "$(guide develop/recipes.md 'A prefix as a configuration file')"
start gunicorn "HOME=$dir $python -m gunicorn --preload --threads 4 --pid web.pid --bind 127.0.0.1:$port web"
check "gunicorn fails during the outage" until_true prints 'Internal Server Error' page
for name in reload election render; do
    check "$name fails during the outage" until_true logged $name Error
done
member_restart "$dir" n1
check_all "after the outage" lost

rm -rf serves follows has-failed
require "pawl is restored" restore_pawl backup
check "gunicorn fails after the restore" until_true prints 'Internal Server Error' page
kill -HUP "$(<web.pid)"
check_all "after the restore" saved
put_all new
check_all "after the next change" new
