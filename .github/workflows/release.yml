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
      image: debian:13 # has llhttp
    steps:
      - name: Install git and autoconf
        run: |
          apt-get update
          apt-get install -y --no-install-recommends autoconf ca-certificates git
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - run: apt-get build-dep -y ./packaging
      - run: packaging/make-artefacts source deb
      - run: packaging/check-parser build/artefacts/*
      - uses: actions/upload-artifact@cf430e030ddbb5b0abf93d22962f4752f3646cd9 # v7.0.2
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
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - run: scripts/deps --portable --tarballs
      - run: make tarballs
      - run: SUITES='' tests/packaging/test_tarball.sh
      - run: tests/packaging/test_etcd_layout.sh
      - run: packaging/make-artefacts portable
      - run: packaging/check-parser build/artefacts/*
      - uses: actions/upload-artifact@cf430e030ddbb5b0abf93d22962f4752f3646cd9 # v7.0.2
        with:
          name: release-portable
          path: build/artefacts/

  others:
    runs-on: ubuntu-24.04 # has helm
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - run: scripts/deps --java --node --python
      - run: packaging/make-artefacts chart wheel jar npm
      - uses: actions/upload-artifact@cf430e030ddbb5b0abf93d22962f4752f3646cd9 # v7.0.2
        with:
          name: release-others
          path: build/artefacts/
      - run: make site
      - uses: actions/upload-pages-artifact@184611a949513b20f61dfa428290541c8711cfdf # v5.0.1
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
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
          fetch-depth: 0
      - uses: actions/download-artifact@9000827ccba6bdab643e8b6fd33ac0654aef8333 # v8.0.2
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
      - uses: actions/download-artifact@9000827ccba6bdab643e8b6fd33ac0654aef8333 # v8.0.2
        with:
          pattern: release-*
          path: artefacts/
          merge-multiple: true
      - uses: actions/attest-build-provenance@4d101475d8b20a2381f78447822ac1eab6504dd8 # v4.2.2
        with:
          subject-path: artefacts/*
      - uses: actions/attest-build-provenance@4d101475d8b20a2381f78447822ac1eab6504dd8 # v4.2.2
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
      - uses: actions/download-artifact@9000827ccba6bdab643e8b6fd33ac0654aef8333 # v8.0.2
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
      - uses: actions/deploy-pages@368f82528645a54fb793d4d04e342629a3f51346 # v5.0.1
