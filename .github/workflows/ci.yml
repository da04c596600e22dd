name: ci
on:
  push: {branches: [main]}
  pull_request:
permissions: {contents: read}
concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: true
jobs:
  ci:
    runs-on: ubuntu-latest
    timeout-minutes: 120
    strategy:
      fail-fast: false
      matrix: {part: [main, extended]}
    steps:
      - uses: actions/checkout@v4
        with: {fetch-depth: 0} # the upgrade tests build the last release
      - uses: actions/setup-go@v5
        with: {go-version: "1.27.x", check-latest: true}
      - uses: actions/setup-java@v4
        with: {distribution: temurin, java-version: "25"}
      - name: promtool, for the alert rules
        run: sudo apt-get update -q && sudo apt-get install -yq --no-install-recommends prometheus
      - uses: actions/cache@v4
        with:
          path: ~/.cache/walrelay
          key: servers-${{ matrix.part }}-${{ hashFiles('go.sum', 'internal/dev/kafkaserver/pom.xml') }}
      - run: bash .ci/run ${{ matrix.part }}
