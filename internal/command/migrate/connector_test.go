package migrate

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestPropertiesAreReadAsJavaReadsThem(t *testing.T) {
	const text = "# a comment \\\nhide = a.b,\\\n   a.c\n\uFEFFname: gr\\u00f6ße\nref ${ref}\nlast=x\\"
	want := map[string]string{"hide": "a.b,a.c", "name": "größe", "ref": "${ref}", "last": "x"}
	for _, end := range []string{"\n", "\r\n", "\r"} {
		got, err := parseProperties(strings.ReplaceAll(text, "\n", end))
		if diff := cmp.Diff(want, got); err != nil || diff != "" {
			t.Errorf("%q: %v %s", end, err, diff)
		}
	}
}

func TestAPropertyContinuesAnywhere(t *testing.T) {
	want := map[string]string{"hide": "a.b,#c", "path": `x\`, "next": "y"}
	for _, hide := range []string{
		"hide \\\n  = a.b,#c", "hide\\\n=a.b,#c", "hi\\\n\tde=a.b,#c", "\\\nhide=a.b,#c", "hide=\\\n a.b,\\\n#\\\nc",
		"  ! a comment \\\nhide=a.b,#c\\\n",
	} {
		got, err := parseProperties(hide + "\npath=x\\\\\nnext=y")
		if diff := cmp.Diff(want, got); err != nil || diff != "" {
			t.Errorf("%q: %v %s", hide, err, diff)
		}
	}
}

func TestAMalformedPropertyIsNamedByItsLineOnly(t *testing.T) {
	const valid = "connector.class=PostgresConnector\ntopic.prefix=\\\nshop\n"
	for _, line := range []string{"=private", `database.password=private\user`} {
		_, ofConnector := ParseConnector(valid+line, "")
		_, ofWorker := ParseConnector(valid, valid+line)
		for _, err := range []error{ofConnector, ofWorker} {
			if text := fmt.Sprint(err); !strings.Contains(text, "line 4 is not") || strings.Contains(text, "private") {
				t.Errorf("%s: %v", line, err)
			}
		}
	}
}

func TestAMalformedFileOfAProviderIsRefused(t *testing.T) {
	dir := t.TempDir()
	for _, test := range []struct{ reference, text, want string }{
		{"${file:DIR/f:key}", "key=private\xf6", "is not UTF-8 text"},
		{"${file:DIR/f:key}", "key\n=private", "line 2 is not a valid property"},
		{"${directory:DIR:f}", "private\xf6", "is not UTF-8 text"},
		{"${file:DIR/absent:key}", "", "<nil>"},
	} {
		if err := os.WriteFile(filepath.Join(dir, "f"), []byte(test.text), 0o600); err != nil {
			t.Fatal(err)
		}
		c := Connector{"database.password": strings.ReplaceAll(test.reference, "DIR", dir)}
		text := strings.ReplaceAll(fmt.Sprint(c.Resolve(testEnv)), dir, "DIR")
		if !strings.Contains(text, test.want) || strings.Contains(text, "private") {
			t.Errorf("%+v: %s", test, text)
		}
	}
}
