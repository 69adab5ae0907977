#!/usr/bin/env bash
# test_linters.sh - the programs of the recipes pass the linters of the libraries. They run
# here, because they need the drivers. client/java/check has the format of the Java program.
# The fault sweep is checked with them.
cd "$(dirname "$0")/../.." || exit
. tests/lib.bash
test_begin

tools=$sources/build/recipes
programs=("$sources"/examples/*.py "$sources"/tests/recipes/*.py "$sources"/tests/bench/faults/*.py)
staticcheck=$(sed -n 's/^staticcheck=//p' client/go/check)

cd client/python || exit
check "ruff format" "$tools/python/bin/ruff" format --check --no-cache --config pyproject.toml "${programs[@]}"
check "ruff check" "$tools/python/bin/ruff" check --no-cache --config pyproject.toml "${programs[@]}"
# boto3 has no types.
check "mypy" "$tools/python/bin/mypy" --cache-dir "$tools/mypy" --disable-error-code import-untyped \
    "$sources"/examples/fence_*.py "$sources/tests/recipes/gate.py"

cd "$tools/go" || exit
check "gofmt" prints_exactly '' "$(go env GOROOT)/bin/gofmt" -l .
check "go vet" go vet
check "staticcheck" env GOTOOLCHAIN="$(go env GOVERSION)" go run "$staticcheck" .
