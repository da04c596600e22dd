package config

import (
	"bytes"
	"reflect"
	"regexp"
	"strings"
)

// A value that is valid keeps its meaning, even if it is almost certainly a mistake. It gets a warning instead.

func (d *decoder) warn(path, reason, remedy string) {
	d.warnings = append(d.warnings, Problem{Path: path, Line: d.at(path).line, Reason: reason, Remedy: remedy})
}

// fileReader returns the function that reads the ${file:PATH} references of the value at path. A salt is bytes, not
// text: decoding it would change every hash.
func (d *decoder) fileReader(path string, t reflect.Type) func(string) ([]byte, error) {
	salt := t == reflect.TypeFor[Secret]() && strings.HasSuffix(path, "."+MaskHMAC)
	return func(file string) ([]byte, error) {
		data, err := d.readFile(file)
		text := DecodeText(data)
		if err == nil && len(bytes.TrimSpace(text)) == 0 {
			d.warn(path, file+" is empty", "write the value into it")
		}
		if !salt {
			if InvalidLine(text) > 0 {
				d.warn(path, file+" is not UTF-8 text", "save it as UTF-8")
			}
			return text, err
		}
		if !bytes.Equal(text, data) && InvalidLine(text) == 0 {
			d.warn(path, file+" has a byte order mark (BOM), and those bytes are part of the salt",
				"to match hashes that are made elsewhere, save it as plain UTF-8, which changes every hash")
		}
		return data, err
	}
}

var severalPatterns = regexp.MustCompile(`\..*[,;].*\.`)

// warnAbout warns about the text of one value.
func (d *decoder) warnAbout(path string, t reflect.Type, text string) {
	switch at := specPath(path); {
	case t == reflect.TypeFor[Secret]() && text != strings.TrimSpace(text) && !strings.HasSuffix(at, "."+MaskHMAC):
		d.warn(path, "begins or ends with white space, which is part of the secret", "remove it, unless it is meant")
	case at != "source.tables[]" && at != "snapshot.exclude[]":
	case strings.ContainsAny(text, "“”„‘’"):
		d.warn(path, "has typographic quotes, which are part of the pattern", `write " instead`)
	case severalPatterns.MatchString(text):
		d.warn(path, "is one pattern, and its comma or semicolon is part of a table's name",
			`write each pattern in its own quotes: ["a.b", "!c.d"]`)
	}
}
