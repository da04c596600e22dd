package config

import (
	"cmp"
	"io/fs"
	"regexp"

	"go.yaml.in/yaml/v3"
)

// ProductionNames are the names in a file that migrations use too. A name is empty if the file does not show it.
type ProductionNames struct {
	Publication, Role string
	Existing          bool // source.publication-mode is existing
}

// userInDSN finds the user in both forms of a DSN, without resolving the reference to its password.
var userInDSN = regexp.MustCompile(`^\w+://([^:@/]+)(?::[^@]*)?@|\buser='?([^\s'&]+)`)

// ReadProductionNames reads a file that Portable has accepted. Like Portable, it opens no other file.
func ReadProductionNames(data []byte, env func(string) (string, bool)) (names ProductionNames) {
	d := newDecoder(env, func(string) ([]byte, error) { return nil, fs.ErrPermission })
	root, _ := d.parse(data) // Portable has reported the problems
	source := ensureChild(cmp.Or(root, &yaml.Node{Kind: yaml.MappingNode}), "source")
	written := func(key string) string {
		if n := ensureChild(source, key); !isNull(n) {
			return n.Value
		}
		return ""
	}
	resolve := func(text string) string {
		if value, failed := interpolate(text, d.env, d.readFile, unescaped); len(failed) == 0 {
			return value
		}
		return "" // only production has the variable
	}
	names.Publication, names.Role = resolve(written("publication")), resolve(written("user"))
	names.Existing = resolve(written("publication-mode")) == PublicationExisting
	if m := userInDSN.FindStringSubmatch(written("dsn")); m != nil {
		names.Role = resolve(m[1] + m[2])
	}
	return names
}
