name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  check:
    name: ${{ matrix.name }}
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 60
    strategy:
      fail-fast: false
      matrix:
        include:
          - name: tests
            runner: ubuntu-24.04
            command: .ci/run
          - name: tests-arm64
            runner: ubuntu-24.04-arm
            command: scripts/deps && make check
          - name: lint
            runner: ubuntu-24.04
            command: scripts/deps --lint && make lint
    container:
      image: debian:12
      # The end-to-end tests create network namespaces and mount small file systems.
      # They keep their data in /dev/shm, and wait for killed processes to disappear.
      options: --privileged --shm-size 6g --init
    steps:
      - name: Install git and make
        run: |
          apt-get update
          apt-get install -y --no-install-recommends ca-certificates git make
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/checkout@v4
      - uses: actions/setup-go@v5 # Debian's Go is too old for etcd's client
        with:
          go-version-file: client/go/go.mod
      - run: ${{ matrix.command }}
      - name: Keep the logs
        if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: logs-${{ matrix.name }}
          path: build/**/*.log
          if-no-files-found: ignore
