#!/usr/bin/env bash
# test_release.sh - rehearses a release with a registry, a package index, a git remote and a web
# server on this machine, and then downloads it with the commands that set-names gives the documents.
#
# A script that copies files takes the place of gh, and skopeo that of docker. The sources, Debian
# packages, jar and npm package are empty files; test_publish.sh builds those. Needs root, `make tarballs` and
# `scripts/deps --channels`.
cd "$(dirname "$0")/../.." || exit
. tests/lib.bash
. tests/kubernetes/kubernetes.bash
command -v helm >/dev/null || kubernetes_fetch || exit
B=. test_begin

version=$(cat VERSION)
registry=127.0.0.1:$(free_ports 1) web=127.0.0.1:$(free_ports 1) index_port=$(free_ports 1)
index=http://127.0.0.1:$index_port
image=docker://$registry/team/pawl:$version
module=example.test/pawl.git/client/go

# ---- the artefacts --------------------------------------------------------------
mkdir -p "$dir"/{copy/build,index,user,web}
tar -c --exclude=./{build,.git,config.mk} --exclude={'*.pawl',node_modules,target} . |
    tar -x -C "$dir/copy"
cd "$dir/copy" || exit
ln -s "$sources/build/tarballs" build/
cat >packaging/names.txt <<END
home = https://127.0.0.1/team/pawl
site = https://127.0.0.1/site
go-module = $module
maven-group = test.example
python-name = rehearsal-client
python-programs = rehearsal-bin
node-name = rehearsal-client
maintainer = A <a@example.test>
security = a@example.test
registry = $registry/team
END
require "the names are set" capture packaging/set-names
check "the new blocks stop at their first failure" capture env B=. tests/e2e/guides/test_pasting.sh
require "the artefacts are built" capture packaging/make-artefacts portable chart wheel
touch build/artefacts/{"pawl-$version.tar.gz","pawl-server_${version}_amd64.deb",pawl.jar,rehearsal-client-0.tgz}
python3 -m venv "$dir/venv"
PATH=$dir/venv/bin:$PATH
require "the tools for the package index" capture pip install httptools msgspec pypiserver twine

# ---- the servers ----------------------------------------------------------------
unset "${!PIP_@}" "${!XDG_@}"
export HOME=$dir SSL_CERT_FILE=$dir/tls.crt CURL_CA_BUNDLE=$dir/tls.crt PIP_CONFIG_FILE=/dev/null \
    PIP_INDEX_URL=$index/simple REGISTRY_AUTH_FILE=$dir/auth.json GOPRIVATE=example.test \
    GOMODCACHE=$dir/modules
quietly openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=rehearsal \
    -addext subjectAltName=IP:127.0.0.1 -keyout "$dir/tls.key" -out "$dir/tls.crt"
htpasswd -Bbn owner secret >"$dir/passwords"
cat >"$dir/registry.yml" <<END
version: 0.1
storage: {filesystem: {rootdirectory: $dir/registry}}
http: {addr: "$registry", tls: {certificate: $dir/tls.crt, key: $dir/tls.key}}
auth: {htpasswd: {realm: rehearsal, path: $dir/passwords}}
END
env -i docker-registry serve "$dir/registry.yml" &>"$dir/registry.out" &
pypi-server run -i 127.0.0.1 -p "$index_port" -a . -P . --disable-fallback "$dir/index" &>"$dir/index.out" &
env -C "$dir/web" openssl s_server -WWW -accept "$web" -cert ../tls.crt -key ../tls.key &>"$dir/web.out" &
echo "connect-to = 127.0.0.1:443:$web" >~/.curlrc
for url in "https://$registry" "https://$web" "$index"; do
    require "$url responds" until_true quietly curl -s "$url"
done

cat >~/.gitconfig <<END
[user]
name = Owner
email = a@example.test
[url "file://$dir/"]
insteadOf = https://example.test/
END
git init -q -b main --bare "$dir/pawl.git" && git init -q -b main &&
    git remote add origin "$dir/pawl.git" || exit
tag_release() { git add -A && git commit -qm release && quietly git tag -fam release "v$version"; }
tag_release && git push -q origin main "v$version" || exit

release=$dir/web/team/pawl/releases/download/v$version
install /dev/stdin "$dir/venv/bin/gh" <<END
#!/bin/sh
printf %s "\$*" >"$dir/gh-arguments"
for word; do case \$word in ./*) install -D -t "$release" "\$word" ;; esac; done
END

# ---- publishing -----------------------------------------------------------------
publish() { # PASSWORD
    GITHUB_OUTPUT=$dir/outputs GH_TOKEN=a REGISTRY_USER=owner REGISTRY_PASSWORD=$1 \
        packaging/publish "v$version"
}
push_go_tag() { publish secret 2>&1 | sed -n 's/.*has no tag; run: //p' | sh; }
check "publish requires the Go module's tag" fails_with 'Go module has no tag' publish secret
require "the command that it suggests succeeds" capture push_go_tag
check "a wrong password stops publish" fails_with 'invalid username/password' publish wrong
check "it has created no release" test ! -e "$release"
require "publish succeeds" capture publish secret
check "it can be repeated" capture publish secret
check "the page of the first release begins with what pawl is" \
    prints '--notes pawl is a strongly consistent key-value store' cat "$dir/gh-arguments"
check "the checksums cover all files" prints_exactly \
    "$(cd build/artefacts && sha256sum -- * | grep -v SHA256SUMS)" cat "$release/SHA256SUMS"
check "the digest for the provenance is that of the image's tag" \
    grep -qx "digest=sha256:$(skopeo inspect --raw "$image" | sha256sum | cut -c -64)" "$dir/outputs"
check "twine accepts the wheels" capture twine check --strict build/artefacts/*.whl
for wheel in build/artefacts/*.whl; do
    python3 -m zipfile --extract "$wheel" "$dir/$wheel"
    check "${wheel##*/} links to the site" \
        grep -q '^Project-URL: Documentation, https://127.0.0.1/site/' "$dir/$wheel"/*/METADATA
done
require "it uploads them" capture twine upload --repository-url "$index" -u a -p b build/artefacts/*.whl

# The guide's commands must create the same two tags, here in a repository that has none.
git init -q --bare "$dir/first.git" && git clone -q --no-tags . "$dir/first" &&
    git -C "$dir/first" remote set-url origin "$dir/first.git" || exit
require "the guide's commands tag the release" \
    capture env -C "$dir/first" bash -c "$(sed -n '/^ *tag=v/,/git push/p' packaging/README.md)"
check "they push both tags" prints_exactly "$(git tag --points-at HEAD)" \
    git -C "$dir/first.git" tag --points-at "$(git rev-parse HEAD)"

# ---- downloading ----------------------------------------------------------------
download() { # DOCUMENT [N]: prints the commands of its Nth download
    awk -v wanted="${2:-1}" '/^<!-- download/ { n++ }
        /^<!-- download/, /^<!-- \/download/ {
            if (/^```/) in_block = !in_block; else if (in_block && n == wanted) print
        }' "$1" | grep . || echo false
}
as_user() { env -C "$(mktemp -d -p "$dir/user")" bash -c "$1"; } # SCRIPT

for page in README.md docs/start/tutorial.md; do
    check "$page: the programs" \
        exits_with 0 "$dir/user/*/pawld*$version" as_user "$(download $page) && type pawld && pawld --version"
done
check "install.md: the tarballs" \
    exits_with 0 'aarch64.tar.gz: OK*x86_64.tar.gz: OK' as_user "$(download docs/deploy/install.md)"
# shellcheck disable=SC2016 # for the user's shell
tools='docker() { skopeo inspect "docker://$2"; }; helm() { command helm "${@/#install/template}"; }'
check "containers.md: the image" capture as_user "$tools; $(download docs/deploy/containers.md)"
check "kubernetes.md: the chart" \
    exits_with 0 "image: ${image#*//}" as_user "$tools; $(download docs/deploy/kubernetes.md)"
check "the Python guide: both wheels" capture as_user \
    "$(download client/python/README.md) && python -c 'import pawl.testing as t; t.Server().close()'"
check "Go finds the module's tag" prints_line "^$module v[0-9.]+\$" as_user "go list -m $module@latest"

for pair in x86_64:amd64 aarch64:arm64; do
    arch=${pair%:*} root=$dir/$arch
    for platform in {manylinux2014,musllinux_1_1}_"$arch"; do
        check "pip finds a wheel for $platform" \
            capture as_user "pip download --no-deps --platform $platform rehearsal-bin"
    done
    check "the release has an archive in etcd's layout for $arch" exits_with 0 "pawld $version" as_user \
        "tar -xf $release/pawl-$version-as-etcd-${pair#*:}.tar.gz &&
        qemu-$arch etcd-v*-linux-${pair#*:}/etcd --version"
    check "the release has a tagged image for $arch in the format of docker load" \
        prints_exactly "${pair#*:}" skopeo inspect --format '{{.Architecture}}' \
        "docker-archive:$release/pawl-image-$version-$arch.tar:pawl:$version"
    require "the tag has an image for $arch" \
        capture skopeo --override-arch "${pair#*:}" copy "$image" "dir:$root"
    tar -x -C "$root" --numeric-owner -f "$root/$(jq -r '.layers[0].digest[7:]' "$root/manifest.json")"
    check "its pawld runs on $arch" exits_with 0 "$version" "qemu-$arch" "$root/usr/bin/pawld" --version
    check "it has the Containerfile's settings" prints_exactly "${pair#*:} 65532:65532 [/usr/bin/pawld]" \
        skopeo --override-arch "${pair#*:}" inspect --config "$image" \
        --format '{{.Architecture}} {{.Config.User}} {{.Config.Entrypoint}}'
    check "its user owns the volume" prints_exactly 65532:700 stat -c %u:%a "$root/var/lib/pawl"
    check "it has the licences and the SBOM" \
        capture ls "$root"/usr/share/doc/pawl/{copyright,licenses/NOTICE,sbom.cdx.json}
done

# ---- the next release -----------------------------------------------------------
git fetch -q --tags && git tag v0 && echo >>client/go/README.md && tag_release
check "unchanged libraries may keep their versions" capture publish secret
check "the release page has the version's notes" prints \
    "--notes $(packaging/release-notes https://127.0.0.1/team/pawl "$version" <NEWS.md)" cat "$dir/gh-arguments"
echo | tee -a client/go/go.mod client/node/src/index.ts >>client/python/src/pawl/testing.py && tag_release
check "a changed Go library may not" fails_with 'Go library has changed' publish secret
sed -i 's/@v[0-9.]*/&1/' client/go/README.md && tag_release
check "nor may a changed Python library" fails_with 'Python library has changed' publish secret
sed -i 's/^version = "/&1/' client/python/pyproject.toml && tag_release
check "nor may a changed Node.js library" fails_with 'Node.js library has changed' publish secret
sed -i 's/^  "version": "/&1/' client/node/package.json && packaging/set-names && tag_release && quietly push_go_tag
check "with new versions, they are accepted" capture publish secret
