package config

import (
	"bytes"
	"fmt"
)

// maxYAMLMarks limits CheckYAML. A file that lists 10,000 tables with 30 columns each has about half as many.
const maxYAMLMarks = 750_000

// yamlMarks are the characters that begin a value or a comment. Each stands for at most two nodes.
const yamlMarks = ",:-?[{#"

// CheckYAML returns an error if parsing a text could take too much memory. The parser has no limit of its own, and
// needs over 150 bytes for a value that takes two in the text. So the size of the text alone is no measure.
func CheckYAML(text []byte) error {
	if len(text) > LargeFile {
		return fmt.Errorf("the file is larger than %dMiB", LargeFile>>20)
	}
	marks := 0
	for _, mark := range []byte(yamlMarks) {
		marks += bytes.Count(text, []byte{mark})
	}
	if marks > maxYAMLMarks {
		return fmt.Errorf("the file has too many values: over %d of the characters %s", maxYAMLMarks, yamlMarks)
	}
	return nil
}
