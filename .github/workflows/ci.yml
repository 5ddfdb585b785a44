name: CI

on:
  push:
    branches: [main]
    tags: ["cmd/pawl/v*"] # the last tag that make pin sets for a version
  pull_request:

permissions:
  contents: read

jobs:
  list:
    runs-on: ubuntu-latest
    outputs:
      lanes: ${{ steps.list.outputs.lanes }}
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
      - id: list
        run: echo "lanes=$(.ci/lanes -json "$BASE")" >>"$GITHUB_OUTPUT"
        env: # a tag has no base, so a version always gets the tier release
          BASE: ${{ github.ref_type != 'tag' && (github.event.pull_request.base.sha || github.event.before) || '' }}

  lane:
    needs: list
    strategy:
      fail-fast: false
      matrix:
        lane: ${{ fromJSON(needs.list.outputs.lanes) }}
    uses: ./.github/workflows/linux.yml
    with:
      name: ${{ matrix.lane }}
      command: .ci/run ${{ matrix.lane }}

  short:
    strategy:
      fail-fast: false
      matrix:
        os: [macos-latest, windows-latest]
    runs-on: ${{ matrix.os }}
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-go@v5
        with:
          go-version-file: go.mod
          cache-dependency-path: go.mod
      - run: go test -short ./...

  windows-packages:
    runs-on: ubuntu-latest
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-go@v5
        with:
          go-version-file: go.mod
          cache-dependency-path: cmd/pawl/go.sum
      - run: make packages SYSTEMS=windows/amd64
      - uses: actions/upload-artifact@v4
        with:
          name: windows-packages
          path: dist

  windows: # the runner has no Redis, so the tests that need one run only in the lane windows
    needs: windows-packages
    runs-on: windows-latest
    timeout-minutes: 45
    steps:
      - run: git config --global core.autocrlf false
      - uses: actions/checkout@v4
      - uses: actions/setup-go@v5
        with:
          go-version-file: go.mod
          cache-dependency-path: cmd/pawl/go.sum
      - uses: actions/setup-python@v5
        with:
          python-version: "3.12"
      - uses: actions/setup-node@v4
        with:
          node-version: 22
      - uses: actions/download-artifact@v4
        with:
          name: windows-packages
          path: dist
      - run: go test -v -timeout 30m ./test/windows
        env:
          PAWL_REQUIRE: python,node,packages
          TESTED_DIST: ${{ github.workspace }}\dist

  release:
    if: github.ref_type == 'tag'
    needs: [lane, short, windows]
    runs-on: ubuntu-latest
    timeout-minutes: 60
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
      - uses: actions/setup-go@v5
        with:
          go-version: "1.26" # go.mod names the oldest patch, and a release needs the newest
          check-latest: true
          cache: false
      - run: make release
        env:
          GH_TOKEN: ${{ github.token }}
