#!/usr/bin/env bash
# test_workers.sh - the forked workers of gunicorn and Celery use the client that the Python
# guide creates on import.
cd "$(dirname "$0")/../.." || exit
. tests/lib.bash
test_begin
. tests/recipes/holders.bash
cd "$dir" || exit

groups=()
clean_up() { kill -9 -- "${groups[@]}"; } 2>/dev/null

start() { # MODULE ARGUMENT...
    HOME=$dir setsid "$python" -m "$@" >"$1.log" 2>&1 &
    groups+=("-$!")
    disown
}

guide ../client/python/README.md 'gunicorn and Celery' >app.py
cat >>app.py <<'END'
import os
import celery

tasks = celery.Celery("app", broker="sqla+sqlite:///broker.db")

@tasks.task
def count(name):
    # Wait until all three workers take part.
    client.put(f"config/{name}/{os.getpid()}", "")
    for snapshot in config():
        if sum(key.startswith(f"config/{name}/") for key in snapshot) == 3:
            break
    for _ in range(20):
        with client.lock("job") as lock:
            old = client.get(name)
            lock.put(name, str(int(old.value) + 1 if old else 1))

def application(environ, start_response):
    count("gunicorn")
    start_response("200 OK", [])
    return []
END
cluster_up pawld n1

port=$(free_ports 1)
start gunicorn --preload --workers 3 --timeout 0 --bind "127.0.0.1:$port" app
require "gunicorn starts" until_true logged gunicorn Listening
check "gunicorn serves three requests at once" \
    curl -fsS -m 100 --noproxy '*' --parallel --parallel-immediate "http://127.0.0.1:$port/[1-3]"
check "its workers count under a lock" prints_exactly 60 ctl get gunicorn --print-value-only

require "three tasks are queued" "$python" -c \
    'import app; [app.count.delay("celery") for _ in range(3)]'
start celery --app app.tasks worker --pool prefork --concurrency 3
check "Celery's workers count under a lock" \
    until_true prints_exactly 60 ctl get celery --print-value-only
