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
      - id: list
        run: echo "lanes=$(.ci/lanes -json)" >>"$GITHUB_OUTPUT"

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

  release:
    if: github.ref_type == 'tag'
    needs: [lane, short]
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
