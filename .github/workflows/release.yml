name: Release

on:
  push:
    tags: ["v*"]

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
          name: debian
          path: build/artefacts/

  others:
    runs-on: ubuntu-24.04 # has Docker, helm, Python, Java 17 and Maven
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v4
      - run: packaging/make-artefacts image chart wheel jar
      - uses: actions/upload-artifact@v4
        with:
          name: others
          path: build/artefacts/

  # Only this job has secrets and may write, and it runs no downloaded build tool.
  publish:
    needs: [debian, others]
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v4
      - uses: actions/download-artifact@v4
        with:
          path: build/artefacts/
          merge-multiple: true
      - run: packaging/publish "$GITHUB_REF_NAME"
        env:
          GH_TOKEN: ${{ github.token }}
          REGISTRY_USER: ${{ secrets.REGISTRY_USER }}
          REGISTRY_PASSWORD: ${{ secrets.REGISTRY_PASSWORD }}
