package main

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/rs/zerolog"
	"github.com/spf13/cobra"
	"go.yaml.in/yaml/v3"
	"golang.org/x/term"

	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/internal/command/check"
	"github.com/walrelay/walrelay/internal/command/scaffold"
	"github.com/walrelay/walrelay/internal/command/wiring"
	"github.com/walrelay/walrelay/internal/config"
)

type initFlags struct {
	dsn, brokers, name, tables, outbox, file string
	newTables, job                           choice
	login                                    scaffold.Login
	yes, force, verbose, exact               bool
	dev                                      bool // the draft is for walrelay dev
}

// newInitCommand returns the init command, which writes a first configuration file.
func newInitCommand(a *app) *cobra.Command {
	var f initFlags
	cmd := &cobra.Command{
		Use:   "init [--dsn DSN] [--brokers HOST:PORT] [--for JOB] [-o FILE]",
		Short: "Write a configuration file for a database, and check it",
		Long: "Inspects a database, recognizes its outbox tables, writes a short configuration\n" +
			"file and checks it. On a terminal it asks for the values that no flag gives.\n" +
			"A password in the DSN goes to FILE.password. The exit code is 3 if the file is\n" +
			"written but steps remain, such as granting rights to a new role; init lists them.",
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return a.initFiles(cmd.Context(), f) },
	}
	flags := cmd.Flags()
	flags.StringVar(&f.dsn, "dsn", "", "the database, as `postgres://USER@HOST/DATABASE`; may contain ${VAR}")
	flags.StringVar(&f.brokers, "brokers", "", "comma-separated `LIST` of Kafka brokers (default localhost:9092)")
	flags.BoolVar(&f.login.TLS.Enabled, "tls", false, "connect to Kafka with TLS; the other --tls flags imply it")
	flags.StringVar(&f.login.TLS.CA, "tls-ca", "", "PEM `FILE` of Kafka's certificate authority (default: the system's)")
	flags.StringVar(&f.login.TLS.Cert, "tls-cert", "", "PEM `FILE` of the client certificate for Kafka")
	flags.StringVar(&f.login.TLS.Key, "tls-key", "", "PEM `FILE` of the client certificate's key")
	flags.StringVar(&f.login.Mechanism, "sasl-mechanism", "", "`NAME`: plain, scram-sha-256, scram-sha-512 or aws-msk-iam")
	flags.StringVar(&f.login.Username, "sasl-username", "", "`USER` of Kafka")
	flags.StringVar(&f.login.Password, "sasl-password", "",
		"${VAR}, or a `PASSWORD` for FILE.kafka-password (default ${KAFKA_PASSWORD})")
	f.job.choices = scaffold.Jobs()
	flags.Var(&f.job, "for", "write a file for one job (default: ask, or both events and tables)")
	flags.StringVar(&f.name, "name", "", "`NAME` of the connector (default: that of the database)")
	flags.StringVar(&f.tables, "tables", "", "comma-separated `LIST` of table patterns, or none (default public.*)")
	flags.StringVar(&f.outbox, "outbox", "", "comma-separated `LIST` of outbox tables, or none (default: recognized)")
	f.newTables.choices = check.NewTableWays()
	flags.Var(&f.newTables, "new-tables", "write the DBA's script to FILE.sql; "+newTablesUsage)
	flags.StringVarP(&f.file, "output", "o", defaultConfigFile, "`FILE` to write")
	flags.BoolVar(&f.exact, "exact", false, "list each table and column, so that nothing else is ever sent")
	flags.BoolVar(&f.yes, "yes", false, "accept the suggestions without asking")
	flags.BoolVar(&f.force, "force", false, "overwrite existing files")
	flags.BoolVarP(&f.verbose, "verbose", "v", false, verboseUsage)
	return cmd
}

// initFile writes and checks one file. It adds the answers that a second file shares to f.
func (a *app) initFile(ctx context.Context, f *initFlags) error {
	a.configFile = f.file
	if f.job.value == scaffold.ForEvents && splitList(f.tables) != nil {
		return &exitError{exitUsage, errors.New("--for events sends no tables; leave out --tables or --for")}
	}
	path, err := filepath.Abs(f.file)
	if err != nil {
		return err
	}
	passwordFile, kafkaPasswordFile := path+".password", path+".kafka-password"
	for _, file := range []string{f.file, passwordFile, kafkaPasswordFile, f.file + ".sql"} {
		if _, err := os.Stat(file); err == nil && !f.force {
			return &exitError{exitUsage, fmt.Errorf("%s exists; choose another file with -o, or use --force", file)}
		}
	}
	d, password, err := a.draft(ctx, f)
	if err != nil {
		return err
	}
	c, err := a.parseDraft(d)
	if err != nil {
		return err
	}
	spec, err := wiring.Spec(c, zerolog.Nop())
	if err != nil {
		return err
	}
	d.AddSamples(spec.Router)
	if err := d.TryTopics(ctx, spec); ctx.Err() != nil {
		return context.Cause(ctx)
	} else if err != nil { // the check below reports the cause, with its remedy
		_, _ = fmt.Fprintln(a.stderr, "Kafka has not accepted the topic settings yet; walrelay check tries them again")
	}
	if d.DSN, err = a.movePassword(d.DSN, password, passwordFile); err != nil {
		return err
	}
	if d.Login.HasLiteralPassword() {
		if d.Login.Password, err = a.storePassword(d.Login.Password, kafkaPasswordFile, "kafka.sasl"); err != nil {
			return err
		}
	}
	if err := os.WriteFile(f.file, d.YAML(), 0o644); err != nil {
		return fmt.Errorf("write the configuration: %w; choose another file with -o", err)
	}
	_, _ = fmt.Fprintf(a.stderr, "wrote %s\n", f.file)
	a.printRemarks(d, f.verbose)
	f.name = d.Name
	return a.checkDraft(ctx, *f, d.AdminURL, d.HasUnreadOutbox())
}

func (a *app) printRemarks(d scaffold.Draft, verbose bool) {
	const maxRemarks = 8
	remarks := d.Remarks()
	if more := len(remarks) - maxRemarks; more > 0 && !verbose {
		remarks = append(remarks[:maxRemarks], fmt.Sprintf("and %d more remarks; -v lists them all", more))
	}
	for _, line := range append(d.SecretRemarks(), remarks...) {
		_, _ = fmt.Fprintln(a.stderr, quoting.Terminal(line))
	}
}

func (f initFlags) asks(ctx context.Context) bool {
	return !f.yes && term.IsTerminal(int(os.Stdin.Fd())) && ctx.Err() == nil
}

// draft collects the file's values from flags, answers and the database. It also returns the password in use.
func (a *app) draft(ctx context.Context, f *initFlags) (d scaffold.Draft, password string, err error) {
	ask := func(given, question string, suggested ...string) string {
		suggestion := strings.Join(suggested, ",")
		if given == "" && f.asks(ctx) {
			given = a.prompt(ctx, fmt.Sprintf("%s [%s]: ", question, cmp.Or(suggestion, "none")))
		}
		return cmp.Or(given, suggestion)
	}
	dsn := config.NewDSN(ask(f.dsn, "Database (postgres://USER@HOST/DATABASE)")).Reveal()
	if dsn == "" {
		return d, "", &exitError{exitUsage,
			errors.New("no database: give one with --dsn postgres://USER@HOST/DATABASE")}
	}
	brokers := splitList(ask(f.brokers, "Kafka brokers", "localhost:9092"))
	d = scaffold.Draft{Name: "init", DSN: dsn, Brokers: brokers, Login: f.login, Tables: []string{"*.*"}}
	c, err := a.parseDraft(d)
	if err != nil {
		return d, "", err
	}
	o, err := wiring.Spec(c, zerolog.Nop())
	if err != nil {
		return d, "", err
	}
	conn, err := o.Connect(ctx)
	if err != nil {
		return d, "", err
	}
	defer func() { _ = conn.Close(ctx) }() // nothing was written
	if d, err = scaffold.Suggest(ctx, conn); err != nil {
		return d, "", err
	}
	if f.dev {
		d.IgnoreNeighbours()
	}
	f.dsn, f.brokers = dsn, strings.Join(brokers, ",")
	if d.HasFreeOutbox() || f.outbox != "" {
		if err := a.askForJob(ctx, f); err != nil {
			return d, "", err
		}
	}
	if f.job.value != "" {
		d.SetJob(f.job.value)
	}
	d.DSN, d.Brokers, d.Login, d.Exact = dsn, brokers, f.login, f.exact
	d.SetName(ask(f.name, "Name of the connector", d.FreeName(nameIn(f.file))))
	if f.job.value != scaffold.ForEvents {
		d.Tables = splitList(ask(f.tables, "Tables", d.Tables...))
	}
	f.outbox = ask(f.outbox, "Outbox tables", d.SuggestedOutboxes()...)
	if err := d.SetOutbox(ctx, conn, splitList(f.outbox)); err != nil {
		return d, "", err
	}
	if f.job.value == scaffold.ForEvents && len(d.Outbox) == 0 {
		a.printRemarks(d, f.verbose)
		return d, "", &exitError{exitUsage, errors.New("--for events has no outbox; name its table with --outbox")}
	}
	d.AskAfter(func(question, suggestion string) string { return ask("", question, suggestion) })
	if err := d.ChooseColumns(ctx, conn); err != nil {
		return d, "", err
	}
	if err := d.ReadLoads(ctx, conn); err != nil {
		return d, "", err
	}
	d.AskForProduction(func(question, suggestion string) string { return ask("", question, suggestion) })
	d.AdminURL = scaffold.SuperuserURL(conn)
	return d, conn.Config().Password, context.Cause(ctx)
}

// nameIn returns the connector's name in a file that --force replaces. A missing or invalid file has none.
func nameIn(file string) string {
	var c struct{ Name string }
	if text, err := config.ReadRawFile(file, config.LargeFile); err != nil || yaml.Unmarshal(text, &c) != nil {
		return ""
	}
	return c.Name
}

// parseDraft reports problems without a file name and line numbers, because no file is written yet.
func (a *app) parseDraft(d scaffold.Draft) (config.Config, error) {
	c, err := config.Parse(d.YAML(), a.env, config.ReadReference)
	problems, ok := errors.AsType[*config.Problems](err)
	if !ok {
		return c, err
	}
	lines := []string{"nothing was written; correct these values and run init again:"}
	for _, p := range problems.List() {
		p.Line = 0
		lines = append(lines, fmt.Sprint(p))
	}
	return c, &exitError{exitUsage, errors.New(strings.Join(lines, "\n  "))}
}

// movePassword writes a literal password to a private file, and returns a DSN that refers to it.
func (a *app) movePassword(dsn, password, file string) (string, error) {
	parts := strings.Split(config.NewDSN(dsn).String(), "***")
	if len(parts) == 1 || onlyReferences(dsn, parts) {
		return dsn, nil
	}
	if len(parts) > 2 || password == "" || parts[0] == "" || strings.HasSuffix(parts[0], "sslpassword=") {
		return "", &exitError{exitUsage, errors.New("--dsn contains secrets that cannot be kept out of the file; " +
			"replace each with ${VAR}, in single quotes")}
	}
	reference, err := a.storePassword(password, file, "source.dsn")
	return parts[0] + reference + parts[1], err
}

// storePassword writes a password to a private file, and returns the reference for a key of the configuration.
func (a *app) storePassword(password, file, key string) (string, error) {
	_ = os.Remove(file) // an existing file would keep its permissions
	if err := os.WriteFile(file, []byte(password), 0o600); err != nil {
		return "", fmt.Errorf("write the password: %w; choose another file with -o", err)
	}
	_, _ = fmt.Fprintf(a.stderr, "wrote the password to %s; keep it out of version control, and correct that path in "+
		"%s if you move it\n", file, key)
	return "${file:" + file + "}", nil
}

// onlyReferences reports whether dsn has nothing but references between its public parts.
func onlyReferences(dsn string, public []string) bool {
	var quoted []string
	for _, part := range public {
		quoted = append(quoted, regexp.QuoteMeta(part))
	}
	matched, err := regexp.MatchString("^"+strings.Join(quoted, `'?\$\{[^}]*\}'?`)+"$", dsn)
	return matched && err == nil
}

// prompt reads one line from standard input. It returns "" at the end of the input, or when ctx ends.
func (a *app) prompt(ctx context.Context, question string) string {
	_, _ = fmt.Fprint(a.stderr, question)
	answer := make(chan string, 1)
	go func() { // may run until the process exits: the read cannot be canceled
		line, _ := bufio.NewReader(os.Stdin).ReadString('\n')
		answer <- line
	}()
	select {
	case line := <-answer:
		return strings.TrimSpace(line)
	case <-ctx.Done():
		return ""
	}
}

func splitList(text string) (values []string) {
	for v := range strings.SplitSeq(text, ",") {
		if v = strings.TrimSpace(v); v != "" && v != "none" {
			values = append(values, v)
		}
	}
	return values
}
