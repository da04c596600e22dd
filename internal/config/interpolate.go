package config

import (
	"fmt"
	"regexp"
	"strings"
)

// failedReference describes a ${…} reference that could not be resolved.
type failedReference struct {
	ref    string // the reference, without a default, which may be secret
	reason string
	remedy string
}

// interpolate replaces ${VAR}, ${VAR:-default} and ${file:PATH} in s; $${ is a literal ${. It runs on decoded
// scalars and never rescans substituted text, so a value cannot inject keys, quotes or references.
// Each value and its surrounding text pass through escape.
func interpolate(s string, env func(string) (string, bool), readFile func(string) ([]byte, error),
	escape func(before, value, after string) string,
) (string, []failedReference) {
	var out strings.Builder
	var failed []failedReference
	for {
		i := strings.Index(s, "${")
		if i < 0 {
			out.WriteString(s)
			return out.String(), failed
		}
		if i > 0 && s[i-1] == '$' {
			out.WriteString(s[:i-1] + "${")
			s = s[i+2:]
			continue
		}
		out.WriteString(s[:i])
		body, rest, ok := strings.Cut(s[i+2:], "}")
		if !ok {
			return out.String(), append(failed, failedReference{
				ref: "${", reason: "has a ${ without its }", remedy: "close it, or write $${ for a literal ${",
			})
		}
		v, bad := resolve(body, env, readFile)
		if bad != nil {
			failed = append(failed, *bad)
		}
		out.WriteString(escape(out.String(), v, rest))
		s = rest
	}
}

// unescaped is the escape function for a value without a syntax of its own.
func unescaped(_, value, _ string) string { return value }

// resolve returns the value of one reference. body is the text between ${ and }.
func resolve(
	body string, env func(string) (string, bool), readFile func(string) ([]byte, error),
) (string, *failedReference) {
	if path, ok := strings.CutPrefix(body, "file:"); ok {
		return resolveFile(path, readFile)
	}
	name, fallback, hasFallback := strings.Cut(body, ":-")
	if !regexp.MustCompile(`^[A-Za-z_][A-Za-z0-9_]*$`).MatchString(name) {
		return "", &failedReference{
			ref: "${…}", reason: "has a ${…} that names no variable",
			remedy: "write ${NAME}, ${NAME:-default} or ${file:/path}, or $${ for a literal ${",
		}
	}
	v, set := env(name)
	switch {
	case hasFallback && v == "":
		return fallback, nil // as the shell does: unset or empty
	case !set:
		return "", &failedReference{
			ref:    "${" + name + "}",
			reason: fmt.Sprintf("the environment variable %s is not set", name),
			remedy: fmt.Sprintf("set it, or write ${%s:-default}", name),
		}
	}
	return v, nil
}

// ReadReference reads the file of a ${file:PATH} reference. It holds one password or token, so a large file is the
// wrong one.
func ReadReference(path string) ([]byte, error) {
	return ReadRawFile(path, SmallFile)
}

// resolveFile returns a file's contents without the trailing newline that editors and echo add.
func resolveFile(path string, readFile func(string) ([]byte, error)) (string, *failedReference) {
	ref := "${file:" + path + "}"
	data, err := readFile(path)
	if err != nil {
		return "",
			&failedReference{
				ref: ref, reason: "the file cannot be read: " + pathReason(err),
				remedy: "give the path of a readable file",
			}
	}
	return strings.TrimRight(string(data), "\r\n"), nil
}
