package config

import (
	"encoding/pem"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestReadAcceptsUTF8AndMarkedUTF16(t *testing.T) {
	const refused = " of FILE is not UTF-8 text; save the file as UTF-8"
	path := filepath.Join(t.TempDir(), "file")
	for data, want := range map[string]string{
		"":                              "",
		"a":                             "a",
		"aö":                            "aö",
		"\uFEFFaö":                      "aö",
		"\xff\xfea\x00\xf6\x00":         "aö",
		"\xfe\xff\x00a\x00\xf6":         "aö",
		"a\nb\xf6":                      "line 2" + refused, // Latin-1
		"\uFEFFa\nb\xf6":                "line 2" + refused,
		"a\x00b\x00":                    "line 1" + refused, // UTF-16 without the mark
		"\x00a\x00b":                    "line 1" + refused,
		"\xff\xfe\x00\x00a\x00\x00\x00": "line 1" + refused, // UTF-32
	} {
		if err := os.WriteFile(path, []byte(data), 0o600); err != nil {
			t.Fatal(err)
		}
		text, err := ReadTextFile(path, SmallFile)
		got := string(text)
		if err != nil {
			got = strings.ReplaceAll(err.Error(), path, "FILE")
		}
		if got != want {
			t.Errorf("%q: got %q, want %q", data, got, want)
		}
	}
}

func TestAnEndlessFileIsNotReadToItsEnd(t *testing.T) {
	if _, err := ReadTextFile("/dev/zero", SmallFile); err == nil || !strings.Contains(err.Error(), "larger than 1MiB") {
		t.Error(err)
	}
}

func TestPEM(t *testing.T) {
	server := httptest.NewTLSServer(nil)
	server.Close()
	write := func(kind string, der []byte) string {
		path := filepath.Join(t.TempDir(), "file.pem")
		text := append([]byte("\uFEFF"), pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der})...)
		text = append(text, "# Z\xfcrich\n"...)
		if err := os.WriteFile(path, text, 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	cert := write("CERTIFICATE", server.Certificate().Raw)
	if _, err := ReadCertPool(cert); err != nil {
		t.Error(err)
	}
	_, err := ReadKeyPair(cert, write("ENCRYPTED PRIVATE KEY", []byte("x")))
	if err == nil || !strings.Contains(err.Error(), "is encrypted") {
		t.Error(err)
	}
}

func TestCertPoolReadsADirectory(t *testing.T) {
	server := httptest.NewTLSServer(nil)
	server.Close()
	dir := t.TempDir()
	write := func(name string) {
		text := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
		text = []byte(strings.ReplaceAll(string(text), "\n", "\r")) // as old Macs end lines
		if err := os.WriteFile(filepath.Join(dir, name), text, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("ca.crt.retired")
	if _, err := ReadCertPool(dir); err == nil || !strings.Contains(err.Error(), "*.crt and *.pem") {
		t.Errorf("a directory without certificates: %v", err)
	}
	write("ca.crt")
	if err := os.Symlink("..data/ca-old.crt", filepath.Join(dir, "ca-old.crt")); err != nil {
		t.Fatal(err)
	}
	if _, err := ReadCertPool(dir); err != nil {
		t.Errorf("a directory with a link to a removed file: %v", err)
	}
}
