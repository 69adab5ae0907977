#!/usr/bin/env bash
# test_publish.sh - the recipe for many objects or files, with a directory and with S3.
cd "$(dirname "$0")/../.." || exit
. tests/lib.bash
test_begin
. tests/recipes/holders.bash
cd "$dir" || exit

cluster_up pawld n1
require "S3 starts" start_s3
program=$examples/publish.sh
# rclone skips a file with the same size and time, so "older" and "new" differ in size.
for text in first second third older new; do
    mkdir $text
    echo $text | tee $text/a >$text/b
done

publish() { next_holder pawlctl lock report --ttl 1h -- "$program" "$1" "$store" reports/current; }
n_versions() { rclone lsf --dirs-only "$store" | wc -l; }
reader_gets() { # TEXT
    local version
    version=$(ctl get reports/current --print-value-only) &&
        prints_exactly "$1"$'\n'"$1" rclone cat "$store/$version"
}

# overtake PROGRAM WORD TEXT: the old holder is frozen before this command. The next one
# publishes, the old one goes on, and then a reader gets this text in all files.
overtake() {
    gate_before "$1" "$2"
    freeze_holder pawlctl lock report --ttl 1h -- \
        env PATH="$gate:$PATH" "$program" older "$store" reports/current || return
    publish new
    local status=$?
    resume_holder
    [ "$status" -eq 0 ] && reader_gets "$3"
}

# ---- without each part of the fence, and before there is a guard -----------------
store=$dir/unfenced
program=$(changed "$examples/publish.sh" 's/ --fenced/&=false/')
check "without the fenced put, the old holder publishes" overtake pawlctl put older
# shellcheck disable=SC2016 # it is the text of the script
program=$(changed "$examples/publish.sh" 's/=\$PAWL_FENCING_TOKEN/=1000/')
check "without the token in the name, the old holder replaces files" overtake rclone sync older
quietly ctl del reports/current # real tokens are lower

# ---- the recipe ------------------------------------------------------------------
program=$examples/publish.sh
ln -s "$program" .
cp -r first out
store=s3:my-bucket/reports
check "the commands of the guide" quietly bash -c "$(guide develop/fencing.md 'Many objects, or files')"
check "a reader gets their files" reader_gets first

for store in "$dir/shared" s3:my-bucket/reports; do
    for command in 'rclone sync' 'pawlctl put' 'rclone lsf'; do
        check "$store, frozen before $command: readers get the files of the next holder" \
            overtake "${command% *}" "${command#* }" new
    done
    publish second && publish third
    check "$store: only two versions stay" prints_exactly 2 n_versions
    check "$store: one is the current version" reader_gets third
done
check "a holder cannot change the version that it has published" fails_with 'already published' \
    ctl lock report --ttl 1h -- sh -c "for d in first second; do $program \$d $store reports/current; done"
check "that version is intact" reader_gets first

# ---- a restore -------------------------------------------------------------------
quietly ctl snapshot save backup
publish second && publish third
require "pawl is restored" restore_pawl backup
check "the restored key names a version that is gone" fails reader_gets first
check "the job publishes again" publish new
check "then readers find files" reader_gets new
