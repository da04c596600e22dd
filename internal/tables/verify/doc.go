// Package verify compares topics with tables. It reads a table under one MVCC snapshot, folds the topic's records
// of the transactions visible in that snapshot, and reports every key that differs. It writes only temporary files,
// uses bounded memory, and works while the connector is running.
package verify
