name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: true

jobs:
  ci:
    runs-on: ubuntu-latest
    # .ci/run installs Debian's packages, which needs root. The init process reaps the hubs that the tests kill.
    container:
      image: node:26-bookworm
      options: --init
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
        with:
          # Some tests build the last release.
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-go@v5
        with:
          go-version-file: test/interop/clients/go/go.mod
          cache: false
      - uses: actions/setup-java@v4
        with:
          distribution: temurin
          java-version: 25
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      # The image's GCC 12 rejects -std=gnu23, and the builds of actions/setup-python need a newer glibc than the image has.
      - name: Install Python and GCC
        run: |
          tools=$RUNNER_TEMP/tools
          micromamba create -y -p "$tools/python" --override-channels -c conda-forge "python=$(cat .python-version)"
          micromamba create -y -p "$tools/gcc" --override-channels -c conda-forge gcc_impl_linux-64=16
          mkdir "$tools/bin"
          printf '#!/bin/sh\nexec %s "$@"\n' "$tools/python/bin/python3" > "$tools/bin/python3"
          # The C programs use Debian's headers and libraries.
          printf '#!/bin/sh\nexec %s --sysroot=/ "$@"\n' "$tools/gcc/bin/x86_64-conda-linux-gnu-cc" > "$tools/bin/cc"
          chmod +x "$tools"/bin/*
          echo "$tools/bin" >> "$GITHUB_PATH"
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: bash .ci/run
