package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/twmb/franz-go/pkg/kadm"
	"go.yaml.in/yaml/v3"
)

// connect changes nothing, so a wrong address or login leaves nothing to remove.
func (t *trial) connect(ctx context.Context) (string, error) {
	version, err := t.program.command(ctx, "version")
	if err != nil {
		return "", err
	}
	server, err := t.app.query(ctx, "SHOW server_version")
	if err != nil {
		return "", err
	}
	k, err := t.target.spec.OpenKafka(ctx)
	if err != nil {
		return "", err
	}
	defer k.Close()
	brokers, err := kadm.NewClient(k.Client).ListBrokers(ctx)
	if err != nil {
		return "", fmt.Errorf("list the brokers: %w", err)
	}
	return fmt.Sprintf("%s; PostgreSQL %s; Kafka brokers: %d", strings.TrimSpace(version), server[0], len(brokers)), nil
}

func (t *trial) initFiles(ctx context.Context) (string, error) {
	// init has no flag for source.iam or source.password-command, so it gets the password that they give.
	once := t.program
	if err := t.app.with(ctx, func(conn *pgx.Conn) error {
		password := conn.Config().Password
		once.env = append(slices.Clone(once.env), "PGPASSWORD="+password)
		t.report.secrets = append(t.report.secrets, password)
		return nil
	}); err != nil {
		return "", err
	}
	for _, job := range []string{events, tables} {
		args := []string{
			"init", "--yes", "--for", job, "--name", t.id.connector(job), "--outbox", t.id.outbox(), "-o", t.program.file(job),
		}
		if job == tables {
			args = append(args, "--tables", t.id.schema()+".*")
		}
		// Steps may remain, because the file's topics are not yet the trial's. The next step judges the final files.
		if _, err := once.command(ctx, append(args, t.target.initFlags()...)...); err != nil && !exitedWith(err, codeProblem) {
			return "", err
		}
		if err := t.confine(job); err != nil {
			return "", fmt.Errorf("edit the file of init: %w", err)
		}
	}
	return "one file for events, and one for tables", nil
}

// confine puts the topics of a file under the trial's prefix, and adds the logins.
func (t *trial) confine(job string) error {
	text, err := os.ReadFile(t.program.file(job))
	if err != nil {
		return err
	}
	var file document
	if err := yaml.Unmarshal(text, &file); err != nil {
		return err
	}
	t.target.addLogin(file)
	set(file, "topics.prefix", t.id.topicPrefix(job))
	set(file, "kafka.checkpoint-topic", t.id.topicPrefix(job)+".checkpoint")
	set(file, "admin.listen", "127.0.0.1:0")
	if section, ok := file["topics"].(document); ok {
		delete(section, "routes") // for the schemas of tenants, which the trial does not select
	}
	entries, _ := file["outbox"].([]any) // the file for tables has none
	for _, e := range entries {
		entry, ok := e.(document)
		if !ok {
			return errors.New("an entry of outbox is not a mapping")
		}
		entry["topic"], entry["after"] = "{prefix}.{aggregate_type}", "mark"
	}
	if text, err = yaml.Marshal(file); err != nil {
		return err
	}
	// The file of LOGIN may have a literal password. Only this user can enter the directory.
	return os.WriteFile(t.program.file(job), text, 0o600)
}

// check returns the warnings, which say what these servers need for production. It applies no fix.
func (t *trial) check(ctx context.Context) (string, error) {
	out, exit := t.program.command(ctx, append([]string{"check", "-o", "json"}, t.program.both()...)...)
	if exit != nil && !exitedWith(exit, codeProblem) {
		return "", exit
	}
	var files []struct {
		Findings []struct{ Status, Message, Remedy, Fix string }
	}
	if err := json.Unmarshal([]byte(out), &files); err != nil {
		return "", fmt.Errorf("read the report of check: %w", err)
	}
	var lines []string
	for _, file := range files {
		for _, f := range file.Findings {
			line := f.Status + ": " + f.Message
			if f.Status == "problem" {
				line += "\n  fix: " + strings.TrimSpace(f.Remedy+" "+f.Fix)
			}
			if f.Status != "ok" && !slices.Contains(lines, line) {
				lines = append(lines, line)
			}
		}
	}
	if exit != nil {
		return "", errors.New("check has found problems:\n" + strings.Join(lines, "\n"))
	}
	return strings.Join(append([]string{"no problems"}, lines...), "\n"), nil
}
