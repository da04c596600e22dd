# These targets need only Go and git. A target that needs another tool reports it if it is missing.
# The same targets run in CI: see .ci/run.
SHELL := bash
.SHELLFLAGS := -o pipefail -ec
.DEFAULT_GOAL := help

GO_MIN  := 1.27
# VERSION overrides the number in cmd/walrelay/version.go.
LDFLAGS := -s -w $(if $(VERSION),-X main.version=$(VERSION))

# Pinned, so that lint results are reproducible and a new linter release breaks no branch.
STATICCHECK := honnef.co/go/tools/cmd/staticcheck@v0.8.2
ERRORLINT   := codeberg.org/polyfloyd/go-errorlint@v1.9.1
REVIVE      := github.com/mgechev/revive@v1.18.0
PYTHON_LINTERS := ruff==0.17.8 mypy==2.5.0
GOTESTSUM_VERSION := v1.13.0
GOTESTSUM   := bin/gotestsum-$(GOTESTSUM_VERSION)/gotestsum

FUZZTIME     ?= 100000x
TEST_TIMEOUT ?= 80m
# make lint runs go vet.
TESTFLAGS    ?= -vet=off

# Every target, and every program that a test builds, gets the same flags. So each package is compiled once.
# grpcnotrace leaves out gRPC's debug pages. Their templates keep the linker from dropping unused methods.
BUILDFLAGS := -trimpath -tags=grpcnotrace
export GOFLAGS := $(filter-out $(BUILDFLAGS),$(shell go env GOFLAGS 2>/dev/null)) $(BUILDFLAGS)
export CGO_ENABLED := 0

# Tests often wait for servers, so a few more run at once than there are cores. Many more would be slower, because
# their writers and catalog polls cost CPU for as long as a test lasts.
PARALLEL ?= $(shell echo $$(($$(getconf _NPROCESSORS_ONLN) + 3)))
core_tests = TestKilledAtEachStep|TestRandomWorkload|TestATransactionCut|TestAnOutboxRowIs|TestALostEndTxn
# Under the race detector, these make the loop, the monitor, the readers and the marks meet.
race_tests = TestRandomWorkload|TestATransactionCut|TestAnOutboxRowIs|TestALostEndTxn|EarlierReleaseBegan
tests = GOTESTSUM=$(GOTESTSUM) PARALLEL=$(PARALLEL) TEST_TIMEOUT=$(TEST_TIMEOUT) TESTFLAGS='$(TESTFLAGS)' .ci/tests

.PHONY: registry help build demo test test-matrix unit core e2e recordings real-kafka debezium consumers race fuzz bench lint alerts chart vuln clean check-go

help: ## list the targets
	@awk -F ':.*## ' '/^[a-z0-9-]+:.*## / {printf "  make %-13s %s\n", $$1, $$2}' $(MAKEFILE_LIST)

check-go:
	@command -v go >/dev/null || { echo "Go $(GO_MIN) or newer is needed: https://go.dev/dl/"; exit 1; }
	@v=$$(go env GOVERSION); v=$${v#go}; [ "$$(printf '%s\n' $(GO_MIN) "$$v" | sort -V | head -1)" = "$(GO_MIN)" ] || \
		{ echo "Go $(GO_MIN) or newer is needed, this is $$v: https://go.dev/dl/"; exit 1; }

build: check-go ## build the static binary bin/walrelay
	go build -ldflags '$(LDFLAGS)' -o bin/walrelay ./cmd/walrelay

demo: build ## run the demo: a shop, PostgreSQL, Kafka and the connector, all temporary
	./bin/walrelay demo

$(GOTESTSUM): | check-go
	GOBIN='$(CURDIR)/$(@D)' go install gotest.tools/gotestsum@$(GOTESTSUM_VERSION)

# Jobs that start side by side would each compile the same packages. With an empty cache, the compiler also spends much
# of its time collecting garbage; the tests must not inherit that setting.
.PHONY: area compile-tests test-all test-extended test-rest
compile-tests: check-go $(GOTESTSUM)
	@echo "compiling the tests; the first time takes minutes"
	@GOGC=400 go list -test -export -f '{{/* only compile */}}' ./...

test: compile-tests ## test every package, and the main job on real PostgreSQL; about five minutes, and needs only Go
	@$(tests) quick

test-rest: compile-tests ## run the Go tests that "test" and "test-extended" leave out, also on real Kafka (needs Java 25 and Maven)
	@$(has_java) || { $(no_java); exit 1; }
	@$(tests) rest

test-extended: compile-tests ## run the slow variants of rare situations, also on real Kafka (needs Java 25 and Maven)
	@$(has_java) || { $(no_java); exit 1; }
	@$(tests) extended

area: export E2E_AREA := $(value AREA)
area: check-go $(GOTESTSUM) ## run the end-to-end tests of one area, such as AREA=outbox; without AREA, list the areas
	@$(tests) area "$$E2E_AREA"

test-all: test test-rest alerts page example migrations year-short chart test-extended ## run all tests (CONTRIBUTING.md lists what they need)

.PHONY: steady repeat-failed releases
# These reach the command through the environment, so that the shell does not interpret a pattern.
steady: export STEADY_TESTS := $(value TESTS)
steady: export STEADY_BASE := $(value BASE)
steady: check-go ## run each new or changed test 20 times, idle and under load; BASE=commit, TESTS=regexp, COUNT=n
	go run ./internal/dev/steady -base "$$STEADY_BASE" -run "$$STEADY_TESTS" -count $(or $(COUNT),20) -parallel $(PARALLEL)

RESULTS ?= bin/tests/*.json
repeat-failed: check-go ## repeat each test that failed in test, test-rest, test-extended or area alone, and say "flaky" or "always"
	@go run ./internal/dev/steady -limit $(or $(LIMIT),10m) $(RESULTS)

releases: check-go ## build the last release, which tests upgrade from; otherwise the tests build it
	go run ./internal/dev/releases

unit: check-go ## run the tests that need no server (go test -short)
	go test -short $(TESTFLAGS) -timeout $(TEST_TIMEOUT) ./...

core: check-go ## check a change in the relay quickly: unit tests, and delivery across kills
	go test -short $(TESTFLAGS) ./cmd/walrelay ./checkpoint/... ./replication ./snapshot ./router/... ./internal/kafka/... \
		./internal/connector/... ./internal/outbox ./internal/tables/... ./internal/relay ./internal/command/wiring
	go test -count 1 $(TESTFLAGS) -parallel $(PARALLEL) ./internal/dev/e2e -run '$(core_tests)'

e2e: check-go ## run all tests, with real PostgreSQL (downloaded once) and kfake; WALRELAY_TEST_PG=all for every version
	go test -count 1 $(TESTFLAGS) -parallel $(PARALLEL) -timeout $(TEST_TIMEOUT) ./...

recordings: check-go ## record the cases in cmd/walrelay/testdata/records from real PostgreSQL; CASE=name for one
	go test -count 1 ./cmd/walrelay -run 'TestRecordsLive//$(CASE)' -record
	go test -count 1 ./cmd/walrelay -run 'TestFrameworksLive/$(CASE)' -record

PG16_BIN ?= /usr/lib/postgresql/16/bin

.PHONY: failover
failover: check-go ## drill failovers under load (needs Patroni, see internal/dev/e2e/FAILOVER.md); WAY=standby, slotless, … for one
	PG16_BIN='$(PG16_BIN)' WALRELAY_TEST_SPEEDUP=1 go test -count 1 $(TESTFLAGS) -tags failover -v -timeout $(TEST_TIMEOUT) ./internal/dev/e2e -run 'TestFailoverDrill/$(WAY)'

.PHONY: lost-broker
lost-broker: check-go ## freeze, move and restart three real brokers, and print the delays beside 0.6.0's (needs Java 25 and Maven)
	WALRELAY_TEST_SPEEDUP=1 WALRELAY_TEST_KAFKA=kafka \
		go test -count 1 $(TESTFLAGS) -tags failover -v -timeout $(TEST_TIMEOUT) ./internal/dev/e2e -run TestLostBrokerDrill

OLD_BIN ?= /usr/lib/postgresql/15/bin
NEW_BIN ?= /usr/lib/postgresql/18/bin

.PHONY: moves
moves: check-go ## drill docs/how-to/move-postgres.md under load; OLD_BIN and NEW_BIN are full PostgreSQL installations; WAY=pg_upgrade, drained, mirror, … for some
	OLD_BIN='$(OLD_BIN)' NEW_BIN='$(NEW_BIN)' go test -count 1 $(TESTFLAGS) -tags moves -parallel 3 -timeout $(TEST_TIMEOUT) ./internal/dev/e2e -run 'TestMoveDrill/$(WAY)'

.PHONY: upstream
upstream: check-go ## check that PostgreSQL and Kafka still have their known faults (needs psql, pg_recvlogical and Java)
	go test -count 1 $(TESTFLAGS) -tags upstream -timeout $(TEST_TIMEOUT) ./internal/dev/e2e -run TestUpstream

.PHONY: torture
torture: build ## break random worlds and judge them; TORTURE='-h' lists the flags (internal/dev/torture/README.md)
	go build -o bin/ ./internal/dev/torture
	bin/torture $(TORTURE)

.PHONY: mutants
mutants: check-go ## seed bugs, and report which test catches each; MUTANTS='-h' lists the flags (internal/dev/mutants/README.md)
	go run ./internal/dev/mutants $(MUTANTS)

.PHONY: reference
reference: check-go ## regenerate the keys and Debezium's options in docs/reference
	go test -count 1 -vet=off ./internal/config -run TestTheReferenceIsCurrent -write-reference
	go test -count 1 -vet=off ./internal/command/migrate -run TestTheOptionTableIsCurrent -update

has_java = command -v java >/dev/null && { command -v mvn >/dev/null || [ -n "$$KAFKA_HOME" ]; }
no_java  = echo "real Kafka needs Java 25 and Maven: apt-get install openjdk-25-jre-headless maven"

real-kafka: compile-tests ## run the Kafka-specific tests against real brokers (downloaded once; needs Java 25 and Maven)
	@$(has_java) || { $(no_java); exit 1; }
	@$(tests) kafka

registry: check-go ## test with Apicurio Registry and Debezium's Avro (needs Java 25 and Maven); SAVE=1 rewrites the capture
	go test -count 1 -tags debezium $(TESTFLAGS) -timeout $(TEST_TIMEOUT) ./internal/dev/e2e -run Apicurio $(if $(SAVE),-save-avro)

debezium: check-go ## compare with the real Debezium (needs Java 25, Maven and npm); SAVE=1 rewrites the captures
	go test -count 1 -tags debezium $(TESTFLAGS) -timeout $(TEST_TIMEOUT) ./internal/dev/debeziumserver
	go test -count 1 -tags debezium $(TESTFLAGS) -timeout $(TEST_TIMEOUT) ./internal/dev/e2e -run Debezium $(if $(SAVE),-save-captures)

consumers: check-go ## rebuild tables in ClickHouse, Iceberg, Flink, Spark, a JDBC sink and Kafka clients (needs JDK 17, Maven and Python 3.14)
	WALRELAY_TEST_KAFKA=kafka go test -count 1 -v -tags consumers $(TESTFLAGS) -timeout $(TEST_TIMEOUT) ./internal/dev/consumers

# The default is the history of the LiteLLM proxy, whose Python package has its Prisma migrations.
MIGRATIONS ?= -wheel litellm-proxy-extras==0.4.110 -files '*/migrations/*/migration.sql' -deploy 110
.PHONY: migrations
migrations: check-go ## run an application's migrations beside walrelay; MIGRATIONS='-files DIR' for yours (internal/dev/migrations/README.md)
	go test -count 1 -v -tags migrations $(TESTFLAGS) -timeout $(TEST_TIMEOUT) ./internal/dev/migrations -args $(MIGRATIONS)

.PHONY: example
example: export PYTHONPATH := $(CURDIR)/bin/example-packages
example: export PYTHONDONTWRITEBYTECODE := 1
example: build ## lint examples/pytest, and run it under walrelay dev (needs pip and psql)
	python3 -m pip install -q --upgrade --no-compile --target "$$PYTHONPATH" -r examples/pytest/requirements.txt $(PYTHON_LINTERS)
	cd examples/pytest; python3 -m ruff check --no-cache; python3 -m ruff format --no-cache --check --line-length 120
	python3 -m mypy --strict --cache-dir bin/mypy examples/pytest
	cd examples/pytest; ../../bin/walrelay dev -c production.yaml --setup 'psql -v ON_ERROR_STOP=1 -f schema.sql' -- \
		python3 -m pytest -p no:cacheprovider

.PHONY: year year-short
year: check-go ## run the file of init through an ordinary year on real Kafka; YEAR='-seed 2' (internal/dev/year/README.md)
	@$(has_java) || { $(no_java); exit 1; }
	WALRELAY_TEST_KAFKA=kafka go test -count 1 -v -tags year $(TESTFLAGS) -timeout $(TEST_TIMEOUT) ./internal/dev/year -args $(YEAR)

year-short: ## the same twelve months with less load
	$(MAKE) year YEAR='-transactions 40 -week 20s $(YEAR)'

# argument is a variable's text as typed on make's command line. A variable of the environment is no argument.
argument = $(if $(filter command line,$(origin $(1))),$(value $(1)))
# The shell gets the arguments as variables, so that it interprets nothing in them, and make prints no password.
.PHONY: acceptance
acceptance: export TRIAL_DSN := $(call argument,DSN)
acceptance: export TRIAL_BROKERS := $(call argument,BROKERS)
acceptance: export TRIAL_LOGIN := $(call argument,LOGIN)
acceptance: export TRIAL_CLEAN := $(call argument,CLEAN)
acceptance: build ## try walrelay on your own servers: DSN=… BROKERS=… (internal/dev/acceptance/README.md)
	go build -o bin/ ./internal/dev/acceptance
	@exec bin/acceptance -dsn "$$TRIAL_DSN" -brokers "$$TRIAL_BROKERS" -login "$$TRIAL_LOGIN" -clean "$$TRIAL_CLEAN"

.PHONY: frameworks
frameworks: check-go ## send the events of real outbox libraries, configured by init (needs pip and npm)
	go test -count 1 -v -tags frameworks $(TESTFLAGS) -timeout $(TEST_TIMEOUT) ./internal/dev/frameworks

test-matrix: check-go ## upgrade from every release; run all tests on every PostgreSQL version, then on Kafka 4.3, 4.4 and 3.9; takes hours
	@$(has_java) || { $(no_java); exit 1; }
	WALRELAY_TEST_RELEASES=all go test -count 1 $(TESTFLAGS) -parallel $(PARALLEL) -timeout 6h ./internal/dev/e2e
	WALRELAY_TEST_PG=all $(MAKE) upstream
	WALRELAY_TEST_PG=all go test -count 1 $(TESTFLAGS) -parallel $(PARALLEL) -timeout 6h ./...
	WALRELAY_TEST_KAFKA=kafka go test -count 1 $(TESTFLAGS) -parallel $(PARALLEL) -timeout 6h ./...
	WALRELAY_TEST_KAFKA=kafka WALRELAY_TEST_KAFKA_VERSION=4.4.0 KAFKA_HOME= \
		go test -count 1 $(TESTFLAGS) -parallel $(PARALLEL) -timeout 6h ./...
	WALRELAY_TEST_KAFKA=kafka WALRELAY_TEST_KAFKA_VERSION=3.9.1 KAFKA_HOME= \
		go test -count 1 $(TESTFLAGS) -parallel $(PARALLEL) -timeout 6h ./...

race: check-go ## run the unit tests and some real sessions with the race detector (needs a C compiler)
	CGO_ENABLED=1 GORACE=atexit_sleep_ms=0 go test -race -short $(TESTFLAGS) -timeout $(TEST_TIMEOUT) ./...
	WALRELAY_TEST_RACE=1 GORACE=halt_on_error=1 \
		go test -count 1 $(TESTFLAGS) -parallel $(PARALLEL) -timeout $(TEST_TIMEOUT) ./internal/dev/e2e -run '$(race_tests)'

fuzz: check-go ## run every Fuzz function for FUZZTIME (100000x means 100000 runs)
	.ci/fuzz $(FUZZTIME)

bench: check-go ## measure speed and memory into bin/bench; BENCHFLAGS='-only mixed' for one workload (internal/dev/bench/README.md)
	go run ./internal/dev/bench $(BENCHFLAGS)

.PHONY: bench-peers plots
bench-peers: check-go ## like bench, beside Debezium
	go run ./internal/dev/bench -debezium $(BENCHFLAGS)

plots: ## publish the results in bin/bench, and draw them (needs Python and matplotlib)
	python3 internal/dev/bench/plot.py bin/bench/results.json docs/reference/benchmarks
	cp bin/bench/results.json docs/reference/benchmarks
	cp bin/bench/results.md internal/dev/bench

lint: check-go ## gofmt, go vet, staticcheck, errorlint, revive
	@bad=$$(git ls-files -z --cached --others --exclude-standard '*.go' | xargs -0r gofmt -l); \
		[ -z "$$bad" ] || { echo "not formatted, run gofmt -w:"; echo "$$bad"; exit 1; }
	go vet -tags browser,consumers,debezium,failover,frameworks,grpcnotrace,migrations,moves,upstream,year ./...
	go run $(STATICCHECK) ./...
	go run $(ERRORLINT) ./...
	go run $(REVIVE) -config revive.toml -set_exit_status ./...

alerts: ## check and test the Prometheus rules (needs promtool)
	@if command -v promtool >/dev/null; then \
		promtool check rules deploy/alerts/*.yaml; promtool test rules deploy/alerts/test/*.yaml; \
	else echo "alerts: NOT RUN, promtool is missing: apt-get install prometheus"; [ "$$WALRELAY_REQUIRE_REAL" != 1 ]; fi

.PHONY: page
page: check-go ## test the status page in headless Chromium; SCREENSHOTS=/absolute/dir saves pictures
	go test -count 1 $(TESTFLAGS) -tags browser ./internal/relay/admin -run TestInBrowser

# -mod=mod keeps the test module in sync with the main go.mod. Helm imports 250 packages of Kubernetes, of which the
# tests run little, so they are compiled without optimizations.
chart: check-go ## render the Helm chart and decode every object strictly; the first run compiles for minutes
	cd deploy/helm/test && go test -mod=mod -gcflags 'k8s.io/...=-N -l -dwarf=false' $(TESTFLAGS) -timeout $(TEST_TIMEOUT) .
	[ "$$WALRELAY_REQUIRE_REAL" = 1 ] || deploy/helm/test/install # into a real kube-apiserver, but not in CI

vuln: check-go ## check for known vulnerabilities
	.ci/vuln

clean: ## remove build output; downloaded servers are kept
	rm -rf bin dist
	go clean -testcache
