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
            command: scripts/deps --lint && make lint ALL=1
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
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
          fetch-depth: 0 # the linters compare with the previous release
      # Debian's Go is too old for etcd's client.
      - uses: actions/setup-go@d8cbb8045d7f43706b9177cceb36c1f91a6644d5 # v7.1.0
        with:
          go-version-file: client/go/go.mod
      - run: ${{ matrix.command }}
      - name: Keep the logs
        if: failure()
        uses: actions/upload-artifact@cf430e030ddbb5b0abf93d22962f4752f3646cd9 # v7.0.2
        with:
          name: logs-${{ matrix.name }}
          path: build/**/*.log
          if-no-files-found: ignore
