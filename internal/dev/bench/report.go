package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/walrelay/walrelay/internal/dev/debeziumserver"
	"github.com/walrelay/walrelay/internal/dev/kafkaserver"
)

// metric is a key in the JSON and a column in the Markdown.
type metric string

const (
	rowsPerSecond metric = "rows/s"
	timesFloor    metric = "× floor" // speed relative to the floor of the same run
	seconds       metric = "s"
	cpuPerMillion metric = "CPU s per 1M rows"
	instructions  metric = "instructions per row"
	peakMiB       metric = "peak MiB"
	p50           metric = "p50 ms"
	p99           metric = "p99 ms"
	longest       metric = "longest ms"
	txnsPerSecond metric = "transactions/s"
	brokerCPU     metric = "broker CPU s"
	ownCores      metric = "own cores"
	busyCores     metric = "busy cores"   // of the whole machine
	stolenCores   metric = "stolen cores" // by the hypervisor

	untilLive       metric = "s until live"
	untilLastRecord metric = "s until last record"
	brokerCores     metric = "broker cores"
	bothCores       metric = "own + broker cores"
	tablesP50       metric = "tables' p50 ms"
	tablesP99       metric = "tables' p99 ms"
	timesPlain      metric = "× time without savepoints"
	timesVerify     metric = "× time of verify"
	timesFirstRead  metric = "× speed of first read"
	timesReleaseCPU metric = "× cores of last release" // bothCores relative to those of the same run
	timesJSONCPU    metric = "× CPU of JSON"           // cpuPerMillion relative to that of the JSON twin in the same run
	kafkaTxns       metric = "Kafka transactions/s"
	checkpointKiB   metric = "checkpoint KiB/s"

	residentMiB        metric = "resident MiB"
	cpuSeconds         metric = "CPU s"
	cpuPerMinute       metric = "CPU s/min"
	brokerCPUPerMinute metric = "broker CPU s/min"
	pgConnections      metric = "PostgreSQL connections"
	kafkaConnections   metric = "Kafka connections"
	requestsPerSecond  metric = "requests/s"
	sentKiB            metric = "KiB/s sent"
	receivedKiB        metric = "KiB/s received"
	sourceTxns         metric = "source transactions"
	recordCount        metric = "records"
	killCount          metric = "kills"

	rowsChanged  metric = "rows changed"
	rowsSent     metric = "rows sent"
	readsPerRow  metric = "rows read per row"
	databaseMiB  metric = "MiB from PostgreSQL"
	kafkaMiB     metric = "MiB from Kafka"
	temporaryMiB metric = "temporary MiB"

	databaseCPU    metric = "PostgreSQL CPU s"
	statementCount metric = "SQL statements"
	timesUsualCPU  metric = "× CPU of a tenth" // cpuSeconds and databaseCPU, relative to those of the usual size
)

func metrics() []metric {
	return []metric{
		untilLive, untilLastRecord, rowsPerSecond, timesFloor, timesFirstRead, seconds, timesPlain, timesVerify,
		cpuPerMillion, timesJSONCPU, instructions, peakMiB, p50, p99, longest, tablesP50, tablesP99,
		txnsPerSecond, brokerCPU, ownCores, brokerCores, bothCores, timesReleaseCPU, busyCores, stolenCores,
		residentMiB, cpuSeconds, cpuPerMinute, brokerCPUPerMinute, pgConnections, kafkaConnections, kafkaTxns,
		requestsPerSecond, checkpointKiB, sentKiB, receivedKiB, sourceTxns,
		recordCount, killCount, rowsChanged, rowsSent, readsPerRow, databaseMiB, kafkaMiB, temporaryMiB,
		databaseCPU, statementCount, timesUsualCPU,
	}
}

// values are the results of one run.
type values map[metric]float64

func (v values) String() string {
	var parts []string
	for _, m := range metrics() {
		if x, ok := v[m]; ok {
			parts = append(parts, formatNumber(x)+" "+string(m))
		}
	}
	return strings.Join(parts, ", ")
}

type report struct {
	Date     string   `json:"date"`
	Flags    string   `json:"flags"`
	Earlier  []string `json:"earlier,omitempty"` // the flags of the runs whose results were kept
	Seed     int      `json:"seed"`
	Rows     int      `json:"rows"`
	Machine  string   `json:"machine"`
	Versions []string `json:"versions"`
	Results  []result `json:"results"`
	Failed   []string `json:"failed,omitempty"` // the workloads and subjects whose results are incomplete
}

// result has each metric's values in the order of the runs.
type result struct {
	Workload string               `json:"workload"`
	Case     string               `json:"case"`
	Subject  string               `json:"subject"`
	Runs     map[metric][]float64 `json:"runs"`
}

func (b *bench) newReport(ctx context.Context, args []string) (report, error) {
	r := report{
		Date: time.Now().Format(time.DateOnly), Flags: strings.Join(args, " "), Seed: b.seed, Rows: b.rows,
		Machine: fmt.Sprintf("%s/%s, %d cores", runtime.GOOS, runtime.GOARCH, runtime.NumCPU()),
	}
	if memory := procBytes("/proc/meminfo", "MemTotal"); memory > 0 {
		r.Machine += fmt.Sprintf(" %s, %d GiB", procField("/proc/cpuinfo", "model name"), memory>>30)
	}
	commands, kafka := [][]string{{b.binary, "version"}}, "embedded Kafka (kfake)"
	if !b.embedded {
		commands, kafka = append(commands, []string{"java", "--version"}), "Kafka "+kafkaserver.Version
		if home := os.Getenv("KAFKA_HOME"); home != "" {
			kafka = "Kafka from " + filepath.Base(home)
		}
	}
	for _, c := range commands {
		out, err := exec.CommandContext(ctx, c[0], c[1:]...).Output()
		if err != nil {
			return r, fmt.Errorf("read the version of %s: %w", c[0], err)
		}
		line, _, _ := strings.Cut(string(out), "\n")
		r.Versions = append(r.Versions, line)
	}
	r.Versions = append(r.Versions, "PostgreSQL "+b.db.conn.PgConn().ParameterStatus("server_version"), kafka)
	if b.release != "" {
		r.Versions = append(r.Versions, "last release: commit "+b.release)
	}
	if b.debezium {
		r.Versions = append(r.Versions, "Debezium "+debeziumserver.Version)
	}
	return r, nil
}

// keep takes over the results in dir, except those of the workloads that will run.
func (r *report) keep(dir string, except []string) error {
	var old report
	text, err := os.ReadFile(filepath.Join(dir, "results.json"))
	if err == nil {
		err = json.Unmarshal(text, &old)
	}
	switch {
	case err != nil:
		return fmt.Errorf("-keep: read the earlier results: %w", err)
	case old.Date != r.Date || old.Machine != r.Machine || old.Seed != r.Seed || old.Rows != r.Rows ||
		slices.ContainsFunc(r.Versions, func(v string) bool { return !slices.Contains(old.Versions, v) }):
		return errors.New("-keep: the earlier results have another date, machine, version, seed or size; remove it")
	}
	r.Versions, r.Earlier = old.Versions, append(old.Earlier, old.Flags)
	r.Failed = slices.DeleteFunc(old.Failed, func(what string) bool {
		_, name, _ := strings.Cut(what, "workload ")
		return slices.Contains(except, name)
	})
	r.Results = slices.DeleteFunc(old.Results, func(x result) bool { return slices.Contains(except, x.Workload) })
	return nil
}

func (r *report) add(workload, variant, subject string, v values) {
	i := slices.IndexFunc(r.Results, func(x result) bool {
		return x.Workload == workload && x.Case == variant && x.Subject == subject
	})
	if i < 0 {
		i, r.Results = len(r.Results), append(r.Results, result{workload, variant, subject, map[metric][]float64{}})
	}
	for m, x := range v {
		r.Results[i].Runs[m] = append(r.Results[i].Runs[m], math.Round(x*1000)/1000)
	}
}

func (r *report) save(dir string) error {
	text, err := json.MarshalIndent(r, "", " ")
	if err != nil {
		return err
	}
	return errors.Join(os.WriteFile(filepath.Join(dir, "results.json"), append(text, '\n'), 0o644),
		os.WriteFile(filepath.Join(dir, "results.md"), []byte(r.markdown()), 0o644))
}

func (r *report) markdown() string {
	text := fmt.Sprintf("# Benchmark results\n\n- %s\n- %s\n\n| date | seed | command |\n| --- | --- | --- |\n",
		r.Machine, strings.Join(r.Versions, "\n- "))
	for _, flags := range append(slices.Clip(r.Earlier), r.Flags) {
		text += fmt.Sprintf("| %s | %d | `go run ./internal/dev/bench %s` |\n", r.Date, r.Seed, flags)
	}
	text += "\nEach cell below has the median, and the range of the runs. A cell without a range is from one run.\n"
	for _, what := range r.Failed {
		text += "\n**Failed: " + what + ".**\n"
	}
	for _, w := range workloads() {
		results := slices.DeleteFunc(slices.Clone(r.Results), func(x result) bool { return x.Workload != w.name })
		if len(results) > 0 {
			text += "\n## " + w.name + "\n\n" + markdownTable(results)
		}
	}
	return text
}

func markdownTable(results []result) string {
	lines := []string{"| case | subject |", "| --- | --- |"}
	for _, r := range results {
		lines = append(lines, "| "+r.Case+" | "+r.Subject+" |")
	}
	for _, m := range metrics() {
		if !slices.ContainsFunc(results, func(r result) bool { return r.Runs[m] != nil }) {
			continue
		}
		lines[0] += " " + string(m) + " |"
		lines[1] += " --- |"
		for i, r := range results {
			lines[2+i] += " " + summarize(r.Runs[m]) + " |"
		}
	}
	return strings.Join(lines, "\n") + "\n"
}

// summarize formats the median and the range.
func summarize(runs []float64) string {
	v, n := slices.Sorted(slices.Values(runs)), len(runs)
	switch n {
	case 0:
		return ""
	case 1:
		return formatNumber(v[0])
	}
	return fmt.Sprintf("%s (%s–%s)", formatNumber((v[(n-1)/2]+v[n/2])/2), formatNumber(v[0]), formatNumber(v[n-1]))
}

// formatNumber keeps about three digits.
func formatNumber(x float64) string {
	switch {
	case x >= 10_000:
		return formatNumber(x/1000) + "k"
	case x >= 100:
		return strconv.FormatFloat(x, 'f', 0, 64)
	case x >= 10:
		return strconv.FormatFloat(x, 'f', 1, 64)
	}
	return strconv.FormatFloat(x, 'f', 2, 64)
}
