package config

import (
	"strings"
)

// LoadAdmin loads only the keys needed to reach a running connector: name, source.mode and admin. It ignores
// problems in other keys, such as a variable that is set only in the connector's environment. A token that cannot
// be resolved is left empty.
func LoadAdmin(path string, env func(string) (string, bool)) (Config, error) {
	data, err := ReadRawFile(path, LargeFile)
	if err != nil {
		return Load(path, env) // reports the read error
	}
	c := Default()
	d := newDecoder(env, ReadReference)
	root, ok := d.parse(data)
	if ok {
		d.decode(root, &c)
		c.FillNames()
		c.validate(d.problems, d.at)
	}
	relevant := &Problems{}
	for _, p := range d.problems.List() {
		if !ok || p.Path == "name" || p.Path == "source.mode" ||
			p.Path != "admin.token" && strings.HasPrefix(p.Path, "admin") {
			relevant.add(p)
		}
	}
	return c, relevant.err()
}
