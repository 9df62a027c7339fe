name: CI
on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "0 3 * * 1" # new vulnerabilities
permissions:
  contents: read
jobs:
  checks:
    runs-on: ubuntu-latest
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # some steps compare with earlier releases
      - uses: actions/setup-go@v5
        with:
          go-version: "1.26" # its newest patch; go.mod names only the oldest that works
          check-latest: true
          cache-dependency-path: "**/go.sum"
      - uses: mamba-org/setup-micromamba@v2 # .ci/run installs an S3 server and grpcurl with it
      - run: echo "$(dirname "$MAMBA_EXE")" >> "$GITHUB_PATH"
      - name: Run all checks
        # Some steps install packages and create network namespaces, so they need root. The clone belongs to another user, so root's git must be told to trust it.
        run: |
          sudo git config --system --add safe.directory '*'
          sudo env "PATH=$PATH" "GOCACHE=$(go env GOCACHE)" "GOMODCACHE=$(go env GOMODCACHE)" .ci/run
      - name: Give the caches back to the runner's user, who saves them
        if: always()
        run: sudo chown -R "$USER" "$(go env GOCACHE)" "$(go env GOMODCACHE)"
  quick:
    strategy:
      fail-fast: false
      matrix:
        system: [macos-latest, windows-latest]
    runs-on: ${{ matrix.system }}
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-go@v5
        with:
          go-version: "1.26"
          check-latest: true
      - run: go test ./...
  vulnerabilities:
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-go@v5
        with:
          go-version: "1.26" # its newest patch; go.mod names only the oldest that works
          check-latest: true
      - run: |
          for module in . cmd/replkv etcd offsite; do
            (cd $module && go run golang.org/x/vuln/cmd/govulncheck@v1.1.4 ./...)
          done
