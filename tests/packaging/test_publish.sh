#!/usr/bin/env bash
# test_publish.sh - a release, in a copy of the sources: sets other names, builds the packages,
# and finds the names in them. It publishes nothing, and passes with any names in the sources.
#
# test_release.sh covers the files with the portable programs, and the uploads.
# Needs Go, and micromamba for helm. `make check-publish` installs the other tools.
set -u
cd "$(dirname "$0")/../.." || exit
. tests/lib.bash
. tests/kubernetes/kubernetes.bash
kubernetes_fetch || exit
mkdir -p "${B:-build/release}" # test_begin needs the directory, but this test no program in it
test_begin
unset GH_TOKEN REGISTRY_USER REGISTRY_PASSWORD

mkdir "$dir/original"
tar -c --exclude=./{build,.git,config.mk} --exclude={'*.pawl',node_modules,target} . |
    tar -x -C "$dir/original"
cp -a "$dir/original" "$dir/copy"
cd "$dir/copy" || exit
version=$(cat VERSION)
artefacts=build/artefacts

# The two sets have only reserved domains. In the first one, names are parts of each other,
# and of host names that the documents and other tests use.
first_names='home = https://example.com/pawl
site = https://example.com/pawl/docs
go-module = example.com/pawl
maven-group = example.com
python-name = example
python-programs = example-bin
node-name = example
maintainer = A & B <pawl@example.com>
security = pawl@example.com
registry = example.com'
second_names="home = https://git.second.test/Team/pawl
site = https://docs.second.test/pawl-site
go-module = git.second.test/Team/pawl/client/go
maven-group = test.second.pawl-team
python-name = second-pawl
python-programs = second-pawl-bin
node-name = second-pawl-js
maintainer = Zoë O'Neill <packages@second.test>
security = security+pawl@second.test
registry = registry.second.test:5000/team"

set_names() { echo "$1" >packaging/names.txt && packaging/set-names; }
first_names_with() { grep -v "^${1%% *} " <<<"$first_names" && echo "$1"; } # LINE
changes() { diff -r --no-dereference --exclude=names.txt "$dir/original" .; }
is_unchanged() { capture changes; }

# The pattern does not match its own text.
has_no_placeholder() {
    capture grep -rIE 'pawl\.invalid|invalid\.pawl|pawl@example\.org' .
    [ $? -eq 1 ]
}

changed_lines_without_a_name() {
    local values
    values=$(cut -d ' ' -f 1 <<<"$first_names" | xargs -n 1 "$dir/original/packaging/set-names" --get)
    # A manual escapes its hyphens.
    changes | grep '^<' | sed 's/\\-/-/g' | grep -vF "${values:?}"
}

# ---- malformed names ------------------------------------------------------------
while IFS= read -r line; do
    check "rejected: $line" fails_with "${line%% *} must be" set_names "$(first_names_with "$line")"
done <<'END'
home = example.com/pawl
home = https://example.com/$(id)
home = https://github.com/example
home = https://github.com/example/pawl.git
go-module = https://example.com/pawl
go-module = example.com/pawl/
go-module = example.com/../pawl
go-module = example.com/pawl/v2
maven-group = com.example</groupId>
python-name = pawl
python-programs = pawl
python-programs = example
node-name = pawl
maintainer = pawl@example.com
maintainer = A, B <pawl@example.com>
security =
registry = example.com/Team
END
check "an unknown name is rejected" \
    fails_with 'image is not a known name' set_names "$(first_names_with 'image = example.com')"
check "a missing name is rejected" \
    fails_with 'security is missing' set_names "$(grep -v ^security <<<"$first_names")"
check "a repeated name is rejected" fails_with 'twice' set_names "$first_names"$'\n'"$first_names"
sed -i 's/Write to/Mail/' SECURITY.md
check "a missing place is rejected" fails_with 'cannot find where to set security in SECURITY.md' set_names "$first_names"
cp "$dir/original/SECURITY.md" .
sed -i '/<!-- download/d' README.md
check "so is a missing place for a download" fails_with 'downloads in README.md' set_names "$first_names"
cp "$dir/original/README.md" .
check "the rejections have changed no file" is_unchanged

# ---- setting the names ----------------------------------------------------------
require "the names are set" capture set_names "$first_names"
check "no placeholder is left" has_no_placeholder
check "a second run changes nothing" prints_exactly '' packaging/set-names
sed -i 's|go get example.com/pawl|go get pawl\.invalid/pawl|' client/go/README.md
check "a placeholder that a merge has brought back is reported" \
    fails_with 'out of date: client/go/README.md' packaging/set-names --check
check "and is replaced" prints_exactly client/go/README.md packaging/set-names
require "other names are set" capture set_names "$second_names"
check "only lines with a name have changed" prints_exactly '' changed_lines_without_a_name
on_github=$(first_names_with 'home = https://github.com/Example/Pawl' |
    grep -vE '^(site|registry|go-module|maven-group) ')
for module in github.com/Example/{Pawl,other/client/go}; do
    check "the module $module, which nobody could import, is rejected" \
        fails_with 'go-module must be' set_names "$on_github"$'\n'"go-module = $module"
done
check "a home on GitHub needs fewer names" capture set_names "$on_github"
for pair in site=https://example.github.io/Pawl registry=ghcr.io/example \
    go-module=github.com/Example/Pawl/client/go maven-group=io.github.example; do
    check "it implies $pair" prints_exactly "${pair#*=}" packaging/set-names --get "${pair%=*}"
done
require "the original names are set" capture set_names "$(<"$dir/original/packaging/names.txt")"
check "the sources are the original ones again" is_unchanged

# ---- what publish rejects -------------------------------------------------------
for line in 'home = https://a.invalid' 'go-module = a.invalid/b' 'maven-group = invalid.a' \
    'maintainer = A <b@example.org>' 'security = a@b.invalid' 'registry = a.invalid'; do
    quietly set_names "$(first_names_with "$line")"
    check "publish rejects the placeholder $line" \
        fails_with "placeholders for: ${line%% *}" packaging/publish "v$version"
    check "with it, no document downloads a release" \
        fails grep -rE --include='*.md' 'releases/download/v|pip install example|pull .*example.com/' .
done
echo "$second_names" >packaging/names.txt
check "publish rejects names that were not written into the sources" \
    fails_with 'are out of date' packaging/publish "v$version"
require "these names are set" capture packaging/set-names
check "publish rejects the tag of another version" fails_with 'the tag is v0' packaging/publish v0
check "SECURITY.md has the address" grep -qF '<security+pawl@second.test>' SECURITY.md

# ---- the release page -----------------------------------------------------------
notes_of() { printf '## 3\n\nnew\n\n## 2\n\n%s\n\n## 1\n\nold\n' "$1" | packaging/release-notes URL 2; }
check "the notes are one section, with absolute links" prints_exactly \
    '[a](URL/blob/v2/a.md#b) [c](URL/blob/v2/NEWS.md#c) [d](https://d)' \
    notes_of '[a](a.md#b) [c](#c) [d](https://d)'
check "their lines are joined, except for list items and code" \
    prints_exactly $'- a b\n- c\n```\nd\ne\n```' notes_of $'- a\n  b\n- c\n```\nd\ne\n```'
check "an introduction ends at the first section, and links to the README" \
    prints_exactly '[a](URL/blob/v2/README.md#a)' \
    packaging/release-notes URL 2 --introduction <<<$'# pawl\n\n[a](#a)\n\n## a\n\nb'
check "a version without notes is rejected" fails_with 'no section' packaging/release-notes URL 0 <NEWS.md

# ---- the packages ---------------------------------------------------------------
check "the Go module has its path" \
    prints_exactly git.second.test/Team/pawl/client/go go -C client/go list -m
check "it builds" capture go -C client/go build ./...
check "the imports of its tests exist" capture go -C client/go list -test -deps ./...
check "a program builds with it" capture go -C client/go build -o /dev/null ../../tests/sdk/go/driver/main.go
check "pawl.proto has the path" \
    grep -qF 'go_package = "git.second.test/Team/pawl/client/go/pawlpb"' proto/pawl.proto

build_artefacts() {
    DEB_BUILD_OPTIONS="noopt noautodbgsym parallel=$(nproc)" LTO='' packaging/make-artefacts "$@" \
        >"$dir/artefacts.log" 2>&1
}
require "the packages are built" build_artefacts source deb chart wheel jar npm
portable=("pawl-image-$version"-{oci,x86_64,aarch64}.tar
    "pawl-$version"-{linux-{x86_64,aarch64}.tar.gz,lgpl-sources.tar}
    "pawl-$version"-{x86_64,aarch64}-symbols.tar.gz
    "pawl-$version"-as-etcd-{amd64,arm64}.tar.gz '*'_{x86_64,aarch64}.whl)
check "publish lacks only the portable programs" prints_exactly \
    "publish: missing from build/artefacts/: ${portable[*]}" packaging/publish "v$version"

check "the Debian packages have the maintainer and the home" prints_exactly \
    "Maintainer: Zoë O'Neill <packages@second.test>"$'\nHomepage: https://git.second.test/Team/pawl' \
    dpkg-deb --field "$artefacts"/pawl-server_*.deb Maintainer Homepage
check "the chart runs the image of the registry" prints_line \
    "image: registry.second.test:5000/team/pawl:$version\$" helm template "$artefacts/pawl-$version.tgz"

mkdir "$dir/unpacked"
cd "$dir/unpacked" || exit
for file in "$dir/copy/$artefacts"/*; do
    case $file in
    *.deb) dpkg-deb --extract "$file" . ;;
    *.tar.gz) tar -xf "$file" ;;
    *-js-*.tgz) tar -xf "$file" ;;
    *.tgz) tar -xf "$file" --one-top-level=chart ;;
    *) python3 -m zipfile --extract "$file" "${file##*.}" ;;
    esac || exit
done
check "the source tarball has configure" prints "pawl configure $version" "pawl-$version/configure" --version
check "the jar has the group" test -f jar/META-INF/maven/test.second.pawl-team/pawl/pom.xml
check "the jar has the library" test -f jar/pawl/Client.class
check "the wheel has the library" test -f whl/pawl/__init__.py
check "the wheel has the name" grep -qx 'Name: second-pawl' whl/second_pawl-*.dist-info/METADATA
check "the npm package has the library" test -f package/dist/index.js
check "the npm package has the name" grep -qF '"name": "second-pawl-js"' package/package.json
check "its guide imports that name" fails grep pawl-client package/README.md
check "no package has a placeholder" has_no_placeholder
check "the documents of the Debian packages have no dead link" \
    capture "$sources/tests/packaging/check-links" usr/share/doc/pawl

# ---- the links to the site ------------------------------------------------------
site=https://docs.second.test/pawl-site/
for program in pawld pawlctl pawl-salvage; do
    check "the help of $program links to the site" prints "Documentation: $site" "usr/bin/$program" --help
done
for manual in usr/share/man/*/*; do
    check "so does ${manual##*/}" zgrep -qF "${site//-/\\-}" "$manual"
done
check "so does the README" grep -qF "<$site>" usr/share/doc/pawl/README.md
require "the site is built" capture make -C "$dir/copy" site
check "it links to the repository" \
    grep -qF 'href="https://git.second.test/Team/pawl"' "$dir/copy/build/site/index.html"
check "the wheel's description has no relative link" fails grep -P '\]\((?!https://|#)' whl/*/METADATA
require "the wheel links to the site" grep -q "^Project-URL: Documentation, $site" whl/*/METADATA
while read -r page; do
    check "the site has the wheel's link $page" test -f "$dir/copy/build/site/$page"
done < <(grep -oP "$site\K[^#)]+" whl/*/METADATA | sort -u)
