#!/usr/bin/env bash
# test_one_object.sh - the recipe for one object in S3. A holder sends a GET, a PUT that
# claims the object, and a PUT that appends its text. It is frozen at each of them.
cd "$(dirname "$0")/../.." || exit
. tests/lib.bash
test_begin
. tests/recipes/holders.bash

cluster_up pawld n1
require "S3 starts" start_s3
program=$examples/fence_s3.py
n_objects=0

new_object() { # [TEXT]: without TEXT, the object does not exist yet
    object=object$((++n_objects))
    [ $# -eq 0 ] || next_holder "$python" "$program" my-bucket "$object" "$1"
}
value() { rclone cat "s3:my-bucket/$object" | jq -r '.value | join(" ")'; }

freeze_at() { # METHOD N
    gate_in_network "$s3_port" "^$1 " "$2"
    freeze_holder env AWS_ENDPOINT_URL="http://127.0.0.1:$gate_port" \
        "$python" "$program" my-bucket "$object" old
}

# overtake METHOD N VALUE: the next holder writes, the old one goes on, and this value is left.
overtake() {
    freeze_at "$1" "$2" || return
    next_holder "$python" "${next_program:-$program}" my-bucket "$object" new
    local status=$?
    resume_holder
    [ "$status" -eq 0 ] && prints_exactly "$3" value
}

for request in 'GET 1' 'PUT 1' 'PUT 2'; do
    new_object first
    check "frozen at $request: only the next holder writes" overtake "${request% *}" "${request#* }" 'first new'
done
new_object
check "frozen as it creates the object: only the next holder writes" overtake PUT 1 new
new_object first
next_program=$(changed "$program" '/reports.write/d') \
    check "the claim alone stops the old holder" overtake PUT 2 first

# This copy sends the final PUT twice, as boto3 does after a lost response.
new_object first
check "a write that conflicts with its own first attempt succeeds" next_holder "$python" \
    "$(changed "$program" 's/^    reports(.write.*)/    import copy; copy.copy(reports)\1\n&/')" \
    my-bucket "$object" new
check "it takes effect once" prints_exactly 'first new' value

# ---- without each part of the fence ----------------------------------------------
program=$(changed "$examples/fence_s3.py" 's/, \*\*self._condition//')
new_object first
check "without the condition, the write of the next holder is lost" overtake PUT 2 'first old'
program=$(changed "$examples/fence_s3.py" 's/if content\["token"\] > self._token/if False/')
new_object first
check "without the comparison, the old holder claims the object" overtake GET 1 'first new old'
