package kafkaserver

import (
	"bytes"
	"cmp"
	"context"
	_ "embed"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/walrelay/walrelay/internal/dev/diskcache"
)

// Version is the release of Apache Kafka that pom.xml pins.
const Version = "4.3.1"

//go:embed pom.xml
var pom []byte

// ErrMissing means that a prerequisite of Kafka is not installed. The wrapping error names it.
var ErrMissing = errors.New("no real Kafka on this machine")

// Install makes the jars available and returns their directory. KAFKA_HOME, if set, must be a Kafka distribution (its
// libs are used); otherwise the jars come from Maven, once, into the user's cache directory. Concurrent callers, in
// other processes too, install once. WALRELAY_TEST_KAFKA_VERSION selects another release than Version.
func Install(ctx context.Context) (string, error) { return install(ctx, "") }

// install is Install. A version that is not empty overrides the environment.
func install(ctx context.Context, version string) (string, error) {
	if _, err := exec.LookPath("java"); err != nil {
		return "", fmt.Errorf("%w: Java 25 is needed: apt-get install openjdk-25-jre-headless", ErrMissing)
	}
	if home := os.Getenv("KAFKA_HOME"); home != "" && version == "" {
		libs := filepath.Join(home, "libs")
		if !hasBroker(libs) {
			return "", fmt.Errorf("%w: KAFKA_HOME is %s, but libs there holds no kafka_2.13-*.jar: correct or unset it",
				ErrMissing, home)
		}
		return libs, nil
	}
	version = cmp.Or(version, os.Getenv("WALRELAY_TEST_KAFKA_VERSION"), Version)
	libs, err := Jars(ctx, "kafka-"+version, bytes.Replace(pom, []byte(Version), []byte(version), 1))
	if err != nil {
		return "", fmt.Errorf("%w (KAFKA_HOME is not set): %w", ErrMissing, err)
	}
	return libs, nil
}

// Jars returns the cache directory called name, which holds the runtime dependencies of a pom.xml. Maven downloads
// them on first use.
func Jars(ctx context.Context, name string, pom []byte) (string, error) {
	return diskcache.Dir(name, func(libs string) error { return fetch(ctx, name, libs, pom) })
}

func hasBroker(libs string) bool {
	jars, err := filepath.Glob(filepath.Join(libs, "kafka_2.13-*.jar"))
	return err == nil && len(jars) > 0
}

// fetch downloads the jars into libs with Maven.
func fetch(ctx context.Context, name, libs string, pom []byte) error {
	if _, err := exec.LookPath("mvn"); err != nil {
		return errors.New("the first run needs Maven: apt-get install maven")
	}
	tmp, err := os.MkdirTemp("", "walrelay-maven-")
	if err != nil {
		return fmt.Errorf("create a directory for Maven: %w", err)
	}
	defer os.RemoveAll(tmp)
	if err := os.WriteFile(filepath.Join(tmp, "pom.xml"), pom, 0o644); err != nil {
		return fmt.Errorf("write pom.xml: %w", err)
	}
	cmd := exec.CommandContext(ctx, "mvn", "-q", "-B", "-f", filepath.Join(tmp, "pom.xml"),
		"dependency:copy-dependencies", "-DincludeScope=runtime", "-DoutputDirectory="+libs)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("download %s with Maven: %w: %s", name, err, lastLines(string(out), 3))
	}
	return nil
}

func lastLines(text string, n int) string {
	lines := strings.Split(strings.TrimSpace(text), "\n")
	return strings.Join(lines[max(0, len(lines)-n):], " | ")
}
