// Package e2e tests the walrelay binary against real PostgreSQL and against kfake or real Kafka.
//
// A test starts from one of these helpers:
//
//   - scenario (case_helpers_test.go): one instance at a time; run SQL and compare records.
//   - fixture (fault_helpers_test.go): several processes, and faults in Kafka requests.
//   - snapshotFixture (snapshot_helpers_test.go): snapshots, with control over individual queries.
//   - environment (environment_test.go): a seeded random workload with random faults.
//
// The first three build on testConnector (connector_helpers_test.go). A process's admin server is reached through
// harness.Proc.Admin.
//
// scenario.start and fixture.stream return when the connector is settled (settle_helpers_test.go): its first reads are
// done, its anchor slot exists, a catalog poll has finished, and a checkpoint is committed. A test of those moments
// uses startUnsettled or streamUnsettled, with its reason. scenario.launch and fixture.start wait for nothing.
//
// A test that only checks which records a change becomes belongs in cmd/walrelay/testdata/records.
package e2e
