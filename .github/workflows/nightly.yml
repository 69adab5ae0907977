name: Nightly

on:
  schedule:
    - cron: "17 1 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  tests:
    strategy:
      fail-fast: false
      matrix:
        mode: [full, newest]
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    container:
      image: debian:12
      # The end-to-end tests create network namespaces and mount small file systems.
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
      - run: .ci/run --${{ matrix.mode }}
      - name: Keep the logs
        if: failure()
        uses: actions/upload-artifact@cf430e030ddbb5b0abf93d22962f4752f3646cd9 # v7.0.2
        with:
          name: logs-${{ matrix.mode }}
          path: build/**/*.log
          if-no-files-found: ignore

  library-updates:
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    container:
      image: debian:13 # the version in the latest release's SBOM
    steps:
      - name: Install the tools, and get the lists of source packages
        run: |
          sed -i 's/^Types: deb$/& deb-src/' /etc/apt/sources.list.d/debian.sources
          apt-get update --error-on=any
          apt-get install -y --no-install-recommends ca-certificates dpkg-dev gh jq
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - run: packaging/tarball/check-updates
        env:
          GH_REPO: ${{ github.repository }}
          GH_TOKEN: ${{ github.token }}

  search:
    runs-on: ubuntu-24.04
    timeout-minutes: 300
    container:
      image: debian:12
      # One search creates cgroups with a memory limit.
      options: --privileged --cgroupns host --shm-size 6g --init
    steps:
      - name: Install git and make
        run: |
          apt-get update
          apt-get install -y --no-install-recommends ca-certificates git make
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      # Go builds etcd for the differential test, and etcd's robustness tests.
      - uses: actions/setup-go@d8cbb8045d7f43706b9177cceb36c1f91a6644d5 # v7.1.0
        with:
          go-version-file: tests/bench/etcd/go.mod
      - run: make search TIME=4h
      - name: Keep the findings
        if: failure()
        uses: actions/upload-artifact@cf430e030ddbb5b0abf93d22962f4752f3646cd9 # v7.0.2
        with:
          name: findings
          path: |
            build/search/
            build/etcd/failures/
            tests/findings.txt
            tests/fuzz/corpus/
