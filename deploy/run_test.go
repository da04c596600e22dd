package deploy

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"go.yaml.in/yaml/v3"

	"github.com/walrelay/walrelay/internal/config"
)

func mustRead(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// mustDecode decodes the one YAML document of a file into v, which has to know every key.
func mustDecode(t *testing.T, path string, v any) {
	t.Helper()
	decoder := yaml.NewDecoder(strings.NewReader(mustRead(t, path)))
	decoder.KnownFields(true)
	if err := decoder.Decode(v); err != nil {
		t.Fatalf("%s: %v", path, err)
	}
	if err := decoder.Decode(new(any)); !errors.Is(err, io.EOF) {
		t.Fatalf("%s has more than one document (%v)", path, err)
	}
}

// mustConfig decodes a configuration as walrelay does.
func mustConfig(t *testing.T, path string, env map[string]string) config.Config {
	t.Helper()
	lookup := func(name string) (string, bool) { v, ok := env[name]; return v, ok }
	c, err := config.Parse([]byte(mustRead(t, path)), lookup, os.ReadFile)
	if err != nil {
		t.Fatalf("%s: %v", path, err)
	}
	return c
}

// composeFile has the keys of the Compose specification that we use. There is none for configs: Compose copies their
// content into the container, which a read-only one refuses.
type composeFile struct {
	Services map[string]struct {
		Image     string
		Build     struct{ Context, Dockerfile string }
		Command   []string
		DependsOn map[string]struct{ Condition string } `yaml:"depends_on"`

		Environment map[string]string
		Ports       []string
		Volumes     []string
		Tmpfs       []string
		Healthcheck struct {
			Test        []string
			Interval    time.Duration
			Timeout     time.Duration
			StartPeriod time.Duration `yaml:"start_period"`
			Retries     int
		}
		Restart         string
		StopGracePeriod time.Duration `yaml:"stop_grace_period"`

		ReadOnly    bool     `yaml:"read_only"`
		CapDrop     []string `yaml:"cap_drop"`
		SecurityOpt []string `yaml:"security_opt"`
	}
}

// withDefaults resolves ${NAME:-default} as Compose does if no variable is set.
func withDefaults(text string) string {
	return regexp.MustCompile(`\$\{[A-Z_]+:-([^}]*)\}`).ReplaceAllString(text, "$1")
}

func TestComposeFileStarts(t *testing.T) {
	var compose composeFile
	mustDecode(t, "compose.yaml", &compose)
	published := map[string]string{} // SERVICE:PORT in the container → address on the host
	for name, service := range compose.Services {
		if (service.Image == "") == (service.Build.Dockerfile == "") {
			t.Errorf("%s needs either an image or a Dockerfile", name)
		}
		if len(service.Healthcheck.Test) < 2 || service.Healthcheck.Test[0] != "CMD" {
			t.Errorf("%s has no health check, for which up --wait waits", name)
		}
		for other, on := range service.DependsOn {
			if _, there := compose.Services[other]; !there || on.Condition != "service_healthy" {
				t.Errorf("%s does not wait until %s is healthy", name, other)
			}
		}
		for _, port := range service.Ports {
			parts := strings.Split(withDefaults(port), ":")
			if len(parts) != 3 || parts[0] != "127.0.0.1" {
				t.Errorf("%s publishes %s: to the host alone, write 127.0.0.1:PORT:PORT", name, port)
				continue
			}
			published[name+":"+parts[2]] = parts[0] + ":" + parts[1]
		}
		for _, volume := range service.Volumes {
			source, _, _ := strings.Cut(volume, ":")
			if _, err := os.Stat(source); err != nil || !strings.HasSuffix(volume, ":ro") {
				t.Errorf("%s mounts %s: a file of ours, read-only (%v)", name, volume, err)
			}
		}
	}

	us := compose.Services["walrelay"]
	if _, err := os.Stat(filepath.Join(us.Build.Context, us.Build.Dockerfile)); err != nil {
		t.Error(err)
	}
	c := mustConfig(t, "compose/walrelay.yaml", us.Environment)
	if us.StopGracePeriod <= time.Duration(c.StopTimeout) {
		t.Errorf("stop_grace_period %s is not more than stop-timeout %s", us.StopGracePeriod, time.Duration(c.StopTimeout))
	}
	_, port, err := net.SplitHostPort(c.Admin.Listen)
	if err != nil || published["walrelay:"+port] == "" {
		t.Errorf("admin.listen is %s, and that port is not published", c.Admin.Listen)
	}
	mounted := "./compose/walrelay.yaml:" + imageConfig(t) + ":ro"
	if !slices.Equal(us.Volumes, []string{mounted}) {
		t.Errorf("volumes are %q, but the image reads its configuration from %q", us.Volumes, mounted)
	}

	db := compose.Services["db"]
	dsn, err := pgconn.ParseConfig(c.Source.DSN.Reveal())
	if err != nil {
		t.Fatal(err)
	}
	got := fmt.Sprintf("%s:%d %s %s", dsn.Host, dsn.Port, dsn.Database, dsn.Password)
	if want := "db:5432 " + db.Environment["POSTGRES_DB"] + " " + db.Environment["POSTGRES_PASSWORD"]; got != want {
		t.Errorf("source.dsn leads to %s, the service is %s", got, want)
	}

	advertised := strings.Split(withDefaults(compose.Services["kafka"].Environment["KAFKA_ADVERTISED_LISTENERS"]), ",")
	if want := []string{"PLAINTEXT://" + c.Kafka.Brokers[0], "HOST://" + published["kafka:9094"]}; !slices.Equal(advertised, want) {
		t.Errorf("Kafka advertises %q, its clients come to %q", advertised, want)
	}
}

// imageConfig returns the file that the image reads by default.
func imageConfig(t *testing.T) string {
	t.Helper()
	m := regexp.MustCompile(`(?m)^CMD \["run", "-c", "(.*)"\]$`).FindStringSubmatch(mustRead(t, "Dockerfile"))
	if m == nil {
		t.Fatal("the Dockerfile has no CMD with a configuration")
	}
	return m[1]
}

func TestTheImageHasATemporaryDirectoryForEveryUser(t *testing.T) {
	build, image, _ := strings.Cut(mustRead(t, "Dockerfile"), "\nFROM scratch\n")
	if !strings.Contains(build, "chmod 1777 /rootfs/tmp\n") || !strings.Contains(image, "COPY --from=build /rootfs/ /\n") {
		t.Error("the Dockerfile does not copy a writable /tmp into the image")
	}
}

func TestDockerfilePort(t *testing.T) {
	_, port, err := net.SplitHostPort(config.Default().Admin.Listen)
	if err != nil || !strings.Contains(mustRead(t, "Dockerfile"), "\nEXPOSE "+port+"\n") {
		t.Errorf("the Dockerfile does not expose %s, the default port of admin.listen", port)
	}
}

// Files that the build copies must not be excluded from its context.
func TestDockerignoreLeavesWhatTheBuildNeeds(t *testing.T) {
	ignored := strings.Fields(regexp.MustCompile(`(?m)^#.*`).ReplaceAllString(mustRead(t, "../.dockerignore"), ""))
	for _, needed := range []string{"go.mod", "go.sum", "cmd", "internal", "checkpoint", "replication", "router", "snapshot"} {
		if slices.Contains(ignored, needed) {
			t.Errorf(".dockerignore leaves out %s", needed)
		}
	}
	if !slices.Contains(ignored, ".git") || !slices.Contains(ignored, "dist") {
		t.Error(".dockerignore lets .git or dist in, so that each commit or release builds the image anew")
	}
}

// mustUnit reads a systemd unit: the values of each SECTION.Key.
func mustUnit(t *testing.T, path string) map[string][]string {
	t.Helper()
	unit, section := map[string][]string{}, ""
	for lines := bufio.NewScanner(bytes.NewBufferString(mustRead(t, path))); lines.Scan(); {
		line := lines.Text()
		key, value, isKey := strings.Cut(line, "=")
		switch {
		case line == "" || strings.HasPrefix(line, "#"):
		case strings.HasPrefix(line, "[") && strings.HasSuffix(line, "]"):
			section = strings.Trim(line, "[]")
		case isKey && section != "":
			unit[section+"."+key] = append(unit[section+"."+key], value)
		default:
			t.Fatalf("%s: %q is neither a section nor a key", path, line)
		}
	}
	return unit
}

func TestUnitsUseWhatThePackagesInstall(t *testing.T) {
	installed := mustPackage(t).files()
	for path, name := range map[string]string{"systemd/walrelay.service": "walrelay", "systemd/walrelay@.service": "%i"} {
		unit := mustUnit(t, path)
		want := "/usr/bin/walrelay run -c /etc/walrelay/" + name + ".yaml"
		if got := unit["Service.ExecStart"]; !slices.Equal(got, []string{want}) {
			t.Errorf("%s starts %q, want %q", path, got, want)
		}
		if got, want := unit["Service.EnvironmentFile"], "-/etc/walrelay/"+name+".env"; !slices.Equal(got, []string{want}) {
			t.Errorf("%s reads %q, want %q", path, got, want)
		}
		stop, err := time.ParseDuration(unit["Service.TimeoutStopSec"][0])
		if limit := time.Duration(config.Default().StopTimeout); err != nil || stop <= limit {
			t.Errorf("%s: TimeoutStopSec %s is not more than stop-timeout %s (%v)", path, stop, limit, err)
		}
		if installed["/usr/lib/systemd/system/"+filepath.Base(path)] != "deploy/"+path {
			t.Errorf("the packages do not install %s", path)
		}
	}
	for _, needed := range []string{"/usr/bin/walrelay", "/etc/walrelay/walrelay.yaml"} {
		if installed[needed] == "" {
			t.Errorf("walrelay.service needs %s, which the packages do not install", needed)
		}
	}
}

// The template differs from the service only in its per-database settings.
func TestTemplateUnitIsTheService(t *testing.T) {
	service, template := mustUnit(t, "systemd/walrelay.service"), mustUnit(t, "systemd/walrelay@.service")
	for key, values := range service {
		for i, value := range values {
			service[key][i] = strings.ReplaceAll(value, "/etc/walrelay/walrelay.", "/etc/walrelay/%i.")
		}
	}
	delete(service, "Unit.Description")
	delete(template, "Unit.Description")
	if fmt.Sprint(service) != fmt.Sprint(template) {
		t.Errorf("walrelay@.service is\n%v\nand walrelay.service\n%v", template, service)
	}
}

// nfpmFile has the keys of an nfpm configuration that we use.
type nfpmFile struct {
	Name, Arch, Version, Maintainer, Description, Homepage, License, Section string

	Overrides map[string]struct{ Depends, Recommends []string }
	Contents  []struct {
		Src, Dst, Type string
		Expand         bool
		FileInfo       struct {
			Mode  os.FileMode
			Group string
		} `yaml:"file_info"`
	}
	Scripts map[string]string
}

func mustPackage(t *testing.T) nfpmFile {
	t.Helper()
	var p nfpmFile
	mustDecode(t, "package/nfpm.yaml", &p)
	return p
}

// files maps each installed path to its source in the repository.
func (p nfpmFile) files() map[string]string {
	files := map[string]string{}
	for _, file := range p.Contents {
		files[file.Dst] = file.Src
	}
	return files
}

func TestPackageFilesExist(t *testing.T) {
	p := mustPackage(t)
	for dst, src := range p.files() {
		if src == "" || strings.HasPrefix(src, "${") { // a directory; what deploy/release has built
			continue
		}
		if _, err := os.Stat(filepath.Join("..", src)); err != nil {
			t.Errorf("%s: %v", dst, err)
		}
	}
	for name, script := range p.Scripts {
		info, err := os.Stat(filepath.Join("..", script))
		if err != nil || info.Mode()&0o111 == 0 {
			t.Errorf("%s: %s is not a program (%v)", name, script, err)
		}
	}
}
