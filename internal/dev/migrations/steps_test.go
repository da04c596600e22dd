//go:build migrations

package migrations

import (
	"errors"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walrelay/walrelay/internal/dev/hosting"
)

// step is one migration. It runs as the owner of the database.
type step struct {
	name string
	run  func(dsn string) error
}

// installWheel unpacks a Python package, and returns its folder. It runs none of the package's code.
func installWheel(t *testing.T, requirement string) string {
	dir := t.TempDir()
	out, err := exec.CommandContext(t.Context(), "python3", "-m", "pip", "install", "--quiet", "--no-deps", "--no-compile",
		"--only-binary=:all:", "--target", dir, requirement).CombinedOutput()
	if err != nil {
		t.Fatalf("install %s: %v: %s", requirement, err, out)
	}
	return dir
}

// fileSteps returns a step for each SQL file in a folder, or that a pattern matches. V2 comes before V10, but a
// date and a timestamp are compared as text.
func fileSteps(t *testing.T, pattern string) (steps []step) {
	if info, err := os.Stat(pattern); err == nil && info.IsDir() {
		pattern = filepath.Join(pattern, "*.sql")
	}
	files, err := filepath.Glob(pattern)
	must(t, err)
	files = slices.DeleteFunc(files, func(file string) bool { return strings.HasSuffix(file, "down.sql") })
	if len(files) == 0 {
		t.Fatalf("no file matches %s", pattern)
	}
	numbers := regexp.MustCompile(`\d+`)
	padded := func(file string) string {
		return numbers.ReplaceAllStringFunc(file, func(n string) string { return fmt.Sprintf("%08s", n) })
	}
	slices.SortFunc(files, func(a, b string) int { return strings.Compare(padded(a), padded(b)) })
	for _, file := range files {
		text, err := os.ReadFile(file)
		must(t, err)
		steps = append(steps, step{file, func(dsn string) error { return runSQL(t, dsn, string(text)) }})
	}
	return steps
}

var (
	// These are the markers of sql-migrate, goose and dbmate.
	downMarker    = regexp.MustCompile(`(?im)^--\s*(\+migrate |\+goose |migrate:)down`)
	noTransaction = regexp.MustCompile(`(?i)no ?transaction|transaction:false|\bconcurrently\b`)
)

func runSQL(t *testing.T, dsn, text string) error {
	conn, err := pgconn.Connect(t.Context(), dsn)
	must(t, err)
	defer conn.Close(t.Context())
	queries := downMarker.Split(text, 2)[:1]
	if noTransaction.MatchString(queries[0]) {
		queries = hosting.Statements(queries[0])
	}
	for _, query := range queries {
		if err := conn.Exec(t.Context(), query).Close(); err != nil {
			return err
		}
	}
	return nil
}

// commandSteps returns a step for each name, in which a shell command runs.
func commandSteps(t *testing.T, command string, names []string) (steps []step) {
	for _, name := range names {
		steps = append(steps, step{"step " + name, func(dsn string) error {
			u, err := url.Parse(dsn)
			must(t, err)
			password, _ := u.User.Password()
			cmd := exec.CommandContext(t.Context(), "sh", "-c", command)
			cmd.Dir = root
			cmd.Env = append(os.Environ(), "STEP="+name, "DATABASE_URL="+dsn, "PGHOST="+u.Hostname(), "PGPORT="+u.Port(),
				"PGUSER="+u.User.Username(), "PGPASSWORD="+password, "PGDATABASE="+u.Path[1:])
			if out, err := cmd.CombinedOutput(); err != nil {
				return fmt.Errorf("%w: %s", err, out)
			}
			return nil
		}})
	}
	return steps
}

// dataError matches PostgreSQL's messages for the error classes 22 and 23. A command's output may lack the code.
var dataError = regexp.MustCompile(
	`violates .* constraint|is violated by|contains null values|could not create unique|invalid input|too long|out of range`)

// rejectsRows reports whether the made-up rows explain an error, and names their table if the error does.
func rejectsRows(err error) (table string, rejects bool) {
	if e, ok := errors.AsType[*pgconn.PgError](err); ok {
		return e.TableName, slices.Contains([]string{"21", "22", "23", "P0"}, e.Code[:2])
	}
	return "", dataError.MatchString(err.Error())
}
