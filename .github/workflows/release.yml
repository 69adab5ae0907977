name: Release

on:
  push:
    tags: ["v*"]
  workflow_dispatch: # builds the files, but publishes nothing

permissions:
  contents: read

jobs:
  debian:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    container:
      image: debian:12
    steps:
      - name: Install git and autoconf
        run: |
          apt-get update
          apt-get install -y --no-install-recommends autoconf ca-certificates git
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/checkout@v4
      - run: apt-get build-dep -y ./packaging
      - run: packaging/make-artefacts source deb
      - uses: actions/upload-artifact@v4
        with:
          name: release-debian
          path: build/artefacts/

  portable:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    container:
      image: debian:12
      options: --privileged # for Buildah, and for the test's namespaces
    steps:
      - name: Install git
        run: |
          apt-get update
          apt-get install -y --no-install-recommends ca-certificates git
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/checkout@v4
      - run: scripts/deps --portable --tarballs
      - run: make tarballs
      - run: SUITES='' tests/packaging/test_tarball.sh
      - run: tests/packaging/test_etcd_layout.sh
      - run: packaging/make-artefacts portable
      - uses: actions/upload-artifact@v4
        with:
          name: release-portable
          path: build/artefacts/

  others:
    runs-on: ubuntu-24.04 # has helm, Python, Java 17 and Maven
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v4
      - run: packaging/make-artefacts chart wheel jar
      - uses: actions/upload-artifact@v4
        with:
          name: release-others
          path: build/artefacts/
      - run: make site
      - uses: actions/upload-pages-artifact@v3
        with:
          path: build/site/

  # Only the following jobs have secrets or may write, and they run no downloaded build tool.
  # Each can be run again by itself if it fails.
  publish:
    if: github.event_name == 'push'
    needs: [debian, portable, others]
    runs-on: ubuntu-24.04 # has gh, helm and skopeo
    timeout-minutes: 30
    permissions:
      contents: write
    outputs:
      digest: ${{ steps.publish.outputs.digest }}
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
      - uses: actions/download-artifact@v4
        with:
          pattern: release-*
          path: build/artefacts/
          merge-multiple: true
      - id: publish
        run: packaging/publish "$GITHUB_REF_NAME"
        env:
          GH_TOKEN: ${{ github.token }}
          REGISTRY_USER: ${{ secrets.REGISTRY_USER }}
          REGISTRY_PASSWORD: ${{ secrets.REGISTRY_PASSWORD }}

  provenance:
    needs: publish
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions:
      attestations: write
      contents: read
      id-token: write
    steps:
      - uses: actions/download-artifact@v4
        with:
          pattern: release-*
          path: artefacts/
          merge-multiple: true
      - uses: actions/attest-build-provenance@v2
        with:
          subject-path: artefacts/*
      - uses: actions/attest-build-provenance@v2
        with:
          subject-name: pawl-image
          subject-digest: ${{ needs.publish.outputs.digest }}

  pypi:
    needs: publish
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    strategy:
      fail-fast: false
      matrix:
        include:
          - {environment: pypi-library, artefact: release-others}
          - {environment: pypi-programs, artefact: release-portable}
    environment: ${{ matrix.environment }}
    permissions:
      id-token: write
    steps:
      - uses: actions/download-artifact@v4
        with:
          name: ${{ matrix.artefact }}
      - run: mkdir dist && mv ./*.whl dist
      - uses: pypa/gh-action-pypi-publish@release/v1
        with:
          skip-existing: true # an unchanged library keeps its version

  site:
    needs: publish
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    environment: github-pages
    permissions:
      id-token: write
      pages: write
    steps:
      - uses: actions/deploy-pages@v4
