name: nightly
on:
  schedule: [{cron: "17 2 * * *"}]
  workflow_dispatch:
permissions: {contents: read}
jobs:
  # The slow variants of rare situations, the race detector, the fuzzers, and the vulnerabilities that are known today.
  extended:
    runs-on: ubuntu-latest
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v4
        with: {fetch-depth: 0} # the upgrade tests build the last release
      - uses: actions/setup-go@v5
        with: {go-version: "1.27.x", check-latest: true}
      - uses: actions/setup-java@v4
        with: {distribution: temurin, java-version: "25"}
      - name: promtool, which the step "tools" asks for
        run: sudo apt-get update -q && sudo apt-get install -yq --no-install-recommends prometheus
      - uses: actions/cache@v4
        with:
          path: ~/.cache/walrelay
          key: servers-extended-${{ hashFiles('go.sum', 'internal/dev/kafkaserver/pom.xml') }}
      - run: bash .ci/run extended
  # Draws worlds that no earlier run has seen. A failed one is in the artifact, and -case runs it again.
  torture:
    runs-on: ubuntu-latest
    timeout-minutes: 150
    strategy:
      fail-fast: false
      matrix:
        include:
          - {kafka: fake, nodes: 1}
          - {kafka: 3.9.1, nodes: 3}
          - {kafka: 4.3.1, nodes: 1}
          # These are jobs of their own, because the flag leaves out the worlds that poll.
          - {kafka: fake, nodes: 1, flags: -kafka-changes all}
          - {kafka: 3.9.1, nodes: 1, flags: -kafka-changes all}
          - {kafka: fake, nodes: 1, flags: -kafka-changes all -changed-rows}
    steps:
      - uses: actions/checkout@v4
        with: {fetch-depth: 0}
      - uses: actions/setup-go@v5
        with: {go-version: "1.27.x", check-latest: true}
      - uses: actions/setup-java@v4
        with: {distribution: temurin, java-version: "25"}
      - uses: actions/cache@v4
        with:
          path: ~/.cache/walrelay
          key: torture-${{ matrix.kafka }}-${{ hashFiles('go.sum', 'internal/dev/kafkaserver/pom.xml') }}
      # Each job of each run has 1000 seeds of its own. A run that is repeated draws the same worlds.
      - name: Break worlds for an hour
        run: >-
          make torture TORTURE="-seed $(((GITHUB_RUN_ID * 10 + JOB) * 1000)) -worlds 1000 -for 1h -pg 14,15,16,17,18
          -kafka $KAFKA -nodes $NODES $FLAGS -shrink 5 -keep-going -tally bin/tally"
        env:
          JOB: ${{ strategy.job-index }}
          KAFKA: ${{ matrix.kafka }}
          NODES: ${{ matrix.nodes }}
          FLAGS: ${{ matrix.flags }}
      - name: Count the faults that struck
        if: ${{ !cancelled() && hashFiles('bin/tally') != '' }}
        run: bin/torture -sum bin/tally >>"$GITHUB_STEP_SUMMARY"
      - uses: actions/upload-artifact@v4
        if: always()
        with:
          name: torture-${{ strategy.job-index }}-${{ matrix.kafka }}
          path: |
            bin/tally
            bin/torture-cases
