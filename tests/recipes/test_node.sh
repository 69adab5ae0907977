#!/usr/bin/env bash
# test_node.sh - examples/fenced_lock.mjs keeps its lock, and stops in time if it cannot.
cd "$(dirname "$0")/../.." || exit
. tests/lib.bash
test_begin

cluster_up pawld n1
cd "$dir" || exit
# A call whose path ends with X hangs while the file JOB.hang-X exists, fails once for JOB.fail-X,
# and is answered with the text of JOB.answer-X. A release first prints how long its lease has left.
cat >faults.mjs <<'END'
import fs from "node:fs";
const send = fetch;
globalThis.fetch = async (url, options) => {
  const file = (fault) => `${process.env.JOB}.${fault}-${url.split("/").pop()}`;
  if (fs.existsSync(file("hang"))) await new Promise(() => {});
  if (fs.existsSync(file("answer"))) return new Response(fs.readFileSync(file("answer")));
  if (fs.existsSync(file("fail"))) {
    fs.rmSync(file("fail"));
    throw new Error("injected");
  }
  if (url.endsWith("revoke")) {
    const { TTL } = await (await send(url.replace("revoke", "timetolive"), options)).json();
    console.log(`seconds left: ${TTL}`);
  }
  return send(url, options);
};
END
start() { # JOB PARTS
    JOB=$1 timeout 100 node --import ./faults.mjs "$sources/examples/fenced_lock.mjs" \
        "http://$(endpoint n1)" "$2" >"$1.log" 2>&1 &
    job=$!
}
hold() { # JOB
    start "$1" 1000
    require "$1: the job works" until_true logged "$1" 'wrote part'
}
ends_with() { # JOB REGEX
    wait "$job"
    [ $? = 1 ] && logged "$@"
}

touch first.fail-renew
start first 70
first=$job
require "a job gets the lock" until_true logged first 'wrote part'
start second 1
check "it works for longer than its TTL" wait "$first"
check "although a renewal has failed" test ! -e first.fail-renew
check "a second job waits for that long" wait "$job"
check "and writes last" value_is reports/today 'part 1'
check "both release the lock" prints_exactly '' ctl get report/ --prefix

hold hanging
touch hanging.hang-renew
check "the job stops if its renewals hang" ends_with hanging 'report: no renewal in time'
check "its lease has not expired by then" logged hanging 'seconds left: [1-9]'

hold unconfirmed
echo '{"ttls": ["-1"]}' >unconfirmed.answer-renew
check "an unconfirmed renewal does not count" ends_with unconfirmed 'report: no renewal in time'

echo '{}' >broken.answer-put
hold broken
quietly ctl lock-break report --reason test
check "a job that does not write to pawl notices a break" ends_with broken 'report: it was broken'

echo '{"held": true}' >unaware.answer-check
hold unaware
quietly ctl lock-break report --reason test
check "a job that has not noticed is fenced" ends_with unaware 'stale or invalid fencing token'
