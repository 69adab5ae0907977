#!/bin/sh
# render-nginx.sh PREFIX FILE - write the nginx configuration, and reload nginx.
#
# Each value below PREFIX is the HOST:PORT of a server. Other values are reported and left
# out, so that nobody can add directives with a key. FILE is an absolute path.
# See docs/develop/recipes.md.
set -eu
prefix=$1 file=$2

# This is not a part of the pipe below, which would hide a failure of pawlctl.
values=$(pawlctl get "$prefix" --prefix --print-value-only)
servers=$(printf '%s\n' "$values" | tr -d '\r' | LC_ALL=C awk '
    NF == 1 && $1 ~ /^[][A-Za-z0-9._:-]+:[0-9]+$/ { print "        server " $1 ";"; next }
    NF > 0 { gsub(/[^ -~]/, "?"); print "render-nginx.sh: left out, because it is not HOST:PORT: " $0 >"/dev/stderr" }')

cat >"$file.new" <<END
events {}
http {
    upstream web {
$servers
    }
    server {
        listen 80;
        location / { proxy_pass http://web; }
    }
}
END

# Each reload leaves old workers running, so an unchanged file is not reloaded. FILE.loaded is
# missing if the previous run failed between the rename and the reload.
if [ -e "$file.loaded" ] && cmp -s "$file.new" "$file"; then
    rm "$file.new"
elif nginx -t -q -c "$file.new"; then
    rm -f "$file.loaded"
    mv "$file.new" "$file"
    nginx -c "$file" -s reload
    touch "$file.loaded"
else
    echo "render-nginx.sh: nginx rejected $file.new, so $file was not changed" >&2
    exit 1 # The caller retries, because the cause may be transient, such as a DNS failure.
fi
