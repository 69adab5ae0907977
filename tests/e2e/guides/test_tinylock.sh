#!/usr/bin/env bash
# test_tinylock.sh - examples/tinylock.c keeps its promises while members are killed and
# paused, and the session of docs/internals/tinylock.md prints what the guide shows.
cd "$(dirname "$0")/../../.." || exit
. tests/lib.bash
test_begin
trap : PIPE # a member may be killed while this script sends a request

# Each cluster has its own address, so the port of a killed member stays free.
network=127.$((RANDOM % 250 + 1)).$((RANDOM % 250 + 1))
host=$network.1
clients=() guide=

clean_up() {
    kill -9 -- "-$guide" 2>/dev/null
    [ "$failed" -eq 0 ] || echo "the last reply: ${reply:-}"
}

# ---- the guide, in the background -----------------------------------------------
# guide_lines PATTERN: the lines of the blocks whose language matches
guide_lines() {
    awk -v language="^\`\`\`($1)\$" '/^```/ { on = $0 ~ language; next } on' docs/internals/tinylock.md
}

mkdir "$dir/guide"
{
    guide_lines sh
    guide_lines console | sed -n 's/^\$ //p'
} | sed "s/127\.0\.0\.1/$network.2/g" >"$dir/guide/script"
make -s -o all install B="${B:-build/release}" DESTDIR= PREFIX="$dir/usr" \
    >"$dir/install.log" 2>&1 || exit
cp -r examples "$dir/guide"
sed -i "s/^cc /&$(sanitizer_flag) /" "$dir/guide/script"
PKG_CONFIG_PATH=$dir/usr/lib/pkgconfig LD_LIBRARY_PATH=$dir/usr/lib \
    setsid env -C "$dir/guide" timeout 600 bash script >"$dir/guide/output" 2>"$dir/guide.log" &
guide=$!

# ---- members --------------------------------------------------------------------
start() { # N...
    local n
    for n; do
        mkdir -p "$dir/$n.data"
        server_start "$n" env --default-signal=PIPE "$build/tinylock" "$n" "$dir/$n.data" \
            "$host":700{1,2,3}
        until_true test -e "/proc/$(<"$dir/$n.pid")/cwd/raft.db" # now it can be killed
    done
}

# crash N...: kills all of them at once. None may have ended by itself.
crash() {
    local n pids=()
    for n; do
        pids+=("$(<"$dir/$n.pid")")
        require "member $n still runs" runs_here "$dir" "${pids[-1]}"
    done
    kill -9 "${pids[@]}"
    for n; do
        until_true member_has_ended "$dir" "$n"
    done
}

pause() { # N
    cluster_kill "$dir" "$1" STOP
    until_true grep -q '^State:.T' "/proc/$(<"$dir/$1.pid")/status"
}

resume() { cluster_kill "$dir" "$1" CONT; }

# ---- requests -------------------------------------------------------------------
# call N REQUEST...: sends one request to member N, and sets reply.
call() {
    reply='retry: no connection'
    {
        echo "${*:2}" >&3
        read -r -t "${wait_s:-120}" reply <&3 || reply='unknown: no reply'
    } 2>/dev/null 3<>"/dev/tcp/$host/700$1"
}

# ask REQUEST...: retries the request until its outcome is known. It asks the members in
# $only, or all, and sets reply and member.
ask() { until_true ask_each "$@"; }
ask_each() {
    for member in ${only:-1 2 3}; do
        call "$member" "$@"
        [[ $reply == retry* || $reply == unknown* ]] || return 0
    done
    false
}

# replies PATTERN REQUEST...
replies() {
    ask "${@:2}" || return
    # shellcheck disable=SC2053 # a pattern
    [[ $reply == $1 ]]
}

find_leader() {
    require "there is a leader" replies 'refused*' release 0
    leader=$member
    followers=($((leader % 3 + 1)) $(((leader + 1) % 3 + 1)))
}

# The token comes from a read, because a retried request is refused if the first has won.
take_lock() {
    ask acquire 3600000
    require "the lock is held" replies 'ok [1-9]*' read
    read -r _ token _ <<<"$reply"
}

each_member_has() { # VALUE
    local n
    for n in 1 2 3; do
        only=$n replies "ok $token $1" read || return
    done
}

uptime_ms() { awk '{ printf "%.0f", $1 * 1000 }' /proc/uptime; }

# ---- one client -----------------------------------------------------------------
start 1 2 3
require "a free lock rejects the token 0" replies 'refused*' write 0 x
began_ms=$(uptime_ms)
until_true replies 'ok*' acquire 400
old=${reply#ok }
require "the lock expires" until_true replies 'ok 0 -' read
require "it does not expire early" test $(($(uptime_ms) - began_ms)) -ge 400
take_lock
require "the next token is higher" test "$token" -gt "$old"
require "a held lock is rejected" replies 'refused*' acquire 1000
require "the holder writes" replies ok write "$token" first
require "a stale token cannot write" replies 'refused*' write "$old" stale
require "a stale token cannot release" replies 'refused*' release "$old"

for line in '' hello 'acquire -1' 'acquire 1 2' "write $token" "write${token}x" \
    "write $token.5" "write $(printf %019d "$token")7" "write $token a"$'\r''b' \
    "write $token $(printf %064d 0)" "$(printf %0198d 0)"; do
    require "'${line:0:20}' is an error" replies 'error*' "$line"
done
perl -MSocket -e '
    for my $port (7001 .. 7003) {
        my $member = pack_sockaddr_in($port, inet_aton($ARGV[0]));
        for my $text ("", "rea", "read\n", "acquire 1\n", "x" x 5000) { # then a reset
            socket(my $tcp, PF_INET, SOCK_STREAM, 0) or die;
            setsockopt($tcp, SOL_SOCKET, SO_LINGER, pack("ii", 1, 0)) or die;
            connect($tcp, $member) and send($tcp, $text, MSG_NOSIGNAL);
        }
        socket(my $udp, PF_INET, SOCK_DGRAM, 0) or die;
        send($udp, "S9999 99 0 0 0 forged", 0, $member) or die;
    }' "$host" || require "bad input is sent" false
require "bad clients and a snapshot from a non-member change nothing" each_member_has first

# ---- a write without a quorum ---------------------------------------------------
# The old leader has the longest log, so it wins the election and commits the write.
# Therefore its reply must not have been "retry".
find_leader
crash "${followers[@]}"
call "$leader" write "$token" second
case $reply in
unknown:\ timed*) value='*' ;;
retry*) value=first ;; # the leader had stepped down already
*) require "a write without a quorum is not acknowledged" false ;;
esac
start "${followers[0]}"
require "a write that may take effect is reported as unknown" replies "ok $token $value" read
start "${followers[1]}"

# ---- a paused leader that has been replaced -------------------------------------
find_leader
crash "${followers[@]}"
exec 4<>"/dev/tcp/$host/700$leader"
echo "write $token lost" >&4
call "$leader" hello # now the leader has received the write
pause "$leader"
start "${followers[@]}"
only=${followers[*]} require "the others go on" replies ok write "$token" third
exec 5<>"/dev/tcp/$host/700$leader"
echo read >&5
resume "$leader"
read -r -t 120 reply <&4
require "its replaced entry is not acknowledged" grep -qE '^(retry|unknown)' <<<"$reply"
read -r -t 120 reply <&5
require "it serves no stale read" grep -qE "^(retry|ok $token third)" <<<"$reply"
exec 4<&- 5<&-

# ---- snapshots ------------------------------------------------------------------
find_leader
behind=${followers[0]}
crash "$behind"
require "two members accept a write" replies ok write "$token" fourth
for _ in {1..210}; do
    ask release 0
done
: >"$dir/$behind.log"
start "$behind"
require "a member catches up" each_member_has fourth
require "it has installed a snapshot" grep -q 'installed a snapshot' "$dir/$behind.log"
crash 1 2 3
start 1 2 3
require "all members restart from their snapshots" each_member_has fourth
require "the holder writes again" replies ok write "$token" 0
crash 1 2 3
start 1 2 3
require "all members restart from their logs" each_member_has 0
ask release "$token"

# ---- concurrent clients ---------------------------------------------------------
# Clients append to one file before each request and after its reply. So the order of
# its lines is the order in real time.
record() { # CLIENT REQUEST...
    local wait_s=1
    echo "$1 sends ${*:2}" >>"$dir/history"
    call "$member" "${@:2}"
    echo "$1 gets $reply" >>"$dir/history"
    [[ $reply == ok* || $reply == refused* ]] || member=$((member % 3 + 1))
    [[ $reply == ok* ]]
}

# A client writes its token as the value. Its second write comes after its release.
client() {
    local turn=0
    trap : PIPE
    until [ -e "$dir/stop" ]; do
        if record "$1" acquire 500; then
            token=${reply#ok }
            record "$1" write "$token" "$token"
            record "$1" release "$token"
            record "$1" write "$token" "$token"
        else
            sleep 0.02
        fi
        member=$((turn++ % 3 + 1)) record "$1" read
    done
}

n_grants() { grep -c 'gets ok [0-9]*$' "$dir/history"; }
has_grants() { [ "$(n_grants)" -ge "$1" ]; }
goes_on() { require "clients get the lock $1" until_true has_grants $(($(n_grants) + 30)); }

touch "$dir/history"
for name in a b c d; do
    client $name &
    clients+=($!)
done
goes_on "with all members"
find_leader
crash "$leader"
goes_on "after the leader is killed"
start "$leader"
find_leader
pause "$leader"
only=${followers[*]} ask release 0
resume "$leader"
goes_on "after the leader was paused"
crash 1 2 3
start 1 2 3
goes_on "after all members were killed"
touch "$dir/stop"
wait "${clients[@]}"
crash 1 2 3
start 1 2 3
for member in 1 2 3; do
    only=$member ask read
    printf 'last sends read\nlast gets %s\n' "$reply" >>"$dir/history"
done

# Each reply is compared with what all clients knew when its request was sent: the
# highest token, the highest token that is stale, and the highest value.
history_is_correct() {
    awk '
        function fail(why) { print "history, line " NR ": " $0 ": " why; wrong = 1 }
        function max(a, b) { return a > b ? a : b }
        BEGIN { sent[0] }
        $2 == "sends" {
            verb[$1] = $3; own[$1] = $4
            token_then[$1] = token; stale_then[$1] = stale; value_then[$1] = value
            if ($3 == "write") sent[$5]
            next
        }
        $3 == "refused:" && verb[$1] == "write" { n_rejected++ }
        $3 == "error:" { fail("the request was valid") }
        $3 != "ok" { next }
        verb[$1] == "acquire" {
            if ($4 <= token_then[$1] + 0 || granted[$4]++) fail("the token has not risen")
            token = max(token, $4); stale = max(stale, $4 - 1)
        }
        verb[$1] ~ /write|release/ && own[$1] <= stale_then[$1] + 0 { fail("the token is stale") }
        verb[$1] == "write" { value = max(value, own[$1]); n_writes++ }
        verb[$1] == "release" { stale = max(stale, own[$1]) }
        verb[$1] == "read" {
            if ($4 != 0 && $4 <= stale_then[$1] + 0) fail("the holder is an old one")
            if ($5 < value_then[$1] + 0) fail("a write is lost")
            if (!($5 in sent)) fail("no client has written this value")
            value = max(value, $5); n_reads++
        }
        END {
            print n_writes " writes, " n_rejected " refused writes, " n_reads " reads"
            exit wrong || !n_writes || !n_rejected || !n_reads
        }' "$dir/history"
}
check "tokens rise, stale ones are rejected, and no write is lost" history_is_correct
crash 1 2 3

# ---- the guide ------------------------------------------------------------------
without_numbers() { sed -E 's/[0-9a-f]*[0-9][0-9a-f]*/N/g'; }

wait "$guide"
check "the session prints what the guide shows" diff \
    <(guide_lines console | grep -v '^\$ ' | without_numbers) <(without_numbers <"$dir/guide/output")
check "the guide quotes only lines of the program" test -z "$(guide_lines c | sed 's/^ *//' |
    grep -vxFf <(sed 's/^ *//' examples/tinylock.c))"
check "the program has at most 600 lines" test "$(wc -l <examples/tinylock.c)" -le 600
