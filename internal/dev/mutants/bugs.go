package main

import (
	_ "embed"
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

//go:embed bugs.txt
var bugList string

// bug is a change of one file.
type bug struct{ name, file, text, replacement string }

func parseBugs(list string) (bugs []bug, err error) {
	for block := range strings.SplitSeq(strings.TrimSpace(list), "\n\n") {
		lines := strings.Split(block, "\n")
		if strings.HasPrefix(block, "#") {
			continue
		}
		if len(lines) != 4 || !strings.HasPrefix(lines[2], "- ") || !strings.HasPrefix(lines[3], "+ ") {
			return nil, fmt.Errorf("parse bug %q: want a name, a file, \"- text\" and \"+ replacement\"", lines[0])
		}
		name, _, _ := strings.Cut(lines[0], ":")
		bugs = append(bugs, bug{name: name, file: lines[1], text: lines[2][2:], replacement: lines[3][2:]})
	}
	return bugs, nil
}

// apply returns the file with the bug. root is the folder of the module.
func (b bug) apply(root string) (string, error) {
	source, err := os.ReadFile(filepath.Join(root, b.file))
	if err != nil {
		return "", err
	}
	if n := strings.Count(string(source), b.text); n != 1 {
		return "", fmt.Errorf("bug %s: %s has %q %d times; adapt bugs.txt to the code", b.name, b.file, b.text, n)
	}
	return strings.Replace(string(source), b.text, b.replacement, 1), nil
}
