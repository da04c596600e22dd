package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/internal/command/check"
)

// checkDraft checks the new file, and prints the next steps. If a way to capture new tables is chosen, it writes the
// script for that. admin is the database's address for psql.
func (a *app) checkDraft(ctx context.Context, f initFlags, admin string, unreadOutbox bool) error {
	report, summary, err := a.runCheck(ctx, checkFlags{})
	if err != nil {
		return err
	}
	if err := a.printDraftCheck(report, summary, f.verbose); err != nil {
		return err
	}
	if f.newTables.value == "" && report.OffersNewTables() && f.asks(ctx) {
		a.askForNewTables(ctx, &f.newTables)
	}
	if f.newTables.value != "" {
		flags := checkFlags{newTables: f.newTables}
		flags.fix.value = "sql"
		if report, _, err = a.runCheck(ctx, flags); err != nil {
			return err
		}
		if err := os.WriteFile(f.file+".sql", []byte(report.SQLScript()), 0o644); err != nil {
			return fmt.Errorf("write the script: %w; choose another file with -o", err)
		}
		_, _ = fmt.Fprintf(a.stderr, "wrote %s.sql\n%s\n", f.file, report.ChosenWay())
	}
	if report.Count(check.Problem) == 0 {
		_, err = fmt.Fprintf(a.stderr, "next: walrelay run -c %s\n", quoting.Shell(f.file))
		return err
	}
	return &exitError{exitDifference, errors.New(f.nextSteps(report, admin, unreadOutbox))}
}

func (a *app) printDraftCheck(report check.Report, summary *check.Summary, verbose bool) error {
	if verbose {
		return a.printCheck(report, summary, checkFlags{verbose: true})
	}
	text := "\n"
	if summary != nil {
		text += summary.Selection() + "\n"
	}
	if unexpected := report.Unexpected(); len(unexpected) > 0 {
		text += unexpected.At(a.local).Brief(0) + "\n"
	}
	_, err := fmt.Fprint(a.stdout, text)
	return err
}

func (a *app) askForNewTables(ctx context.Context, way *choice) {
	_, _ = fmt.Fprintln(a.stderr, "The role may not publish the tables that later migrations create. You can choose:\n"+
		check.NewTablePrices)
	for way.value == "" {
		answer := a.prompt(ctx, "How to capture new tables ("+strings.Join(way.choices, ", ")+") [decide later]: ")
		if answer == "" {
			return
		}
		if err := way.Set(answer); err != nil {
			_, _ = fmt.Fprintln(a.stderr, err)
		}
	}
}

// nextSteps returns the commands that lead from a report with problems to a running connector.
func (f initFlags) nextSteps(report check.Report, admin string, unreadOutbox bool) string {
	steps, file, script := report.Steps(), quoting.Shell(f.file), quoting.Shell(f.file+".sql")
	text, n := f.file+" is written. Next:", 0
	step := func(what string, commands ...string) {
		n++
		text += strings.Join(append([]string{fmt.Sprintf("\n%d. %s", n, what)}, commands...), "\n     ")
	}
	decisions := report.Unexpected().Count(check.Problem) > 0 // another remedy would outdate a written script
	if steps.ByHand {
		step("Fix the problems above.")
	} else if decisions {
		step("Review the problems above. The steps below apply their fixes, unless you choose another remedy first.")
	}
	if steps.SQL {
		if f.newTables.value == "" || decisions {
			what, flags := f.scriptStep(report)
			step(what, "walrelay check -c "+file+" --fix=sql"+flags+" > "+script)
		}
		step("Read the script, and run it as an administrator, such as postgres.",
			"psql -v ON_ERROR_STOP=1 -f "+script+" "+quoting.Shell(admin))
	}
	if steps.Restart {
		step("Restart PostgreSQL.")
	}
	if steps.Kafka {
		step("Print the commands that set up Kafka, and run them as its administrator.",
			"walrelay check -c "+file+" --fix=kafka")
	}
	if unreadOutbox {
		step("Confirm the outbox entries by their rows: repeat init with --name " + f.name +
			" and another -o file, and compare.")
	}
	step("Check again, and start.", "walrelay check -c "+file, "walrelay run -c "+file)
	return text
}

// scriptStep describes the step that prints the SQL script, and returns its further flags.
func (f initFlags) scriptStep(report check.Report) (what, flags string) {
	what = "Print the script that sets up PostgreSQL."
	if f.newTables.value != "" {
		flags = " --new-tables=" + f.newTables.value
	} else if report.OffersNewTables() {
		what += "\n   Repeat the script for each new table, or add the optional one of --new-tables=function."
	}
	return what, flags
}
