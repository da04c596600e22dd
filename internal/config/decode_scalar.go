package config

import (
	"errors"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"
)

// scalar resolves the references in one value, decodes it, and reports whether that succeeded.
func (d *decoder) scalar(n *yaml.Node, path string, v reflect.Value) bool {
	// In "null-payload: null", null is an enum value and not a missing value.
	choices := d.table.byPath[strings.TrimSuffix(specPath(path), "[]")].enum
	word := n.Value != "" && slices.Contains(choices, spelledAs(n.Value, choices))
	switch {
	case isNull(n) && !word:
		d.problems.add(Problem{
			Path: path, Line: n.Line, Reason: "the key has no value",
			Remedy: `write a value, or "" for an empty string, or remove the key`,
		})
		return false
	case n.Kind != yaml.ScalarNode:
		d.add(n, path, v.Type(), "must be a single value", kindRemedy(v.Type()))
		return false
	case len(n.Value) > SmallFile:
		d.problems.add(Problem{Path: path, Line: n.Line, Reason: "is longer than 1MiB", Remedy: "look for an unclosed quote"})
		return false
	}
	escape := unescaped
	if v.Type() == reflect.TypeFor[DSN]() {
		escape = escapeForDSN
	}
	text, failed := interpolate(n.Value, d.env, d.fileReader(path, v.Type()), escape)
	for _, f := range failed {
		d.problems.add(Problem{Path: path, Line: n.Line, Value: f.ref, Reason: f.reason, Remedy: f.remedy})
	}
	if len(failed) > 0 {
		return false
	}
	d.warnAbout(path, v.Type(), text)
	if err := setScalar(v, spelledAs(text, choices)); err != nil {
		d.add(n, path, v.Type(), err.Error(), kindRemedy(v.Type()))
		return false
	}
	return true
}

// spelledAs returns the choice that differs from text only in case, or in _ for -. Otherwise it returns text.
func spelledAs(text string, choices []string) string {
	for _, choice := range choices {
		if strings.EqualFold(choice, text) || strings.EqualFold(choice, strings.ReplaceAll(text, "_", "-")) {
			return choice
		}
	}
	return text
}

// setScalar converts text to v's type. The error text is used as Problem.Reason.
func setScalar(v reflect.Value, text string) error {
	switch v.Interface().(type) {
	case Secret:
		v.Set(reflect.ValueOf(NewSecret(text)))
	case DSN:
		v.Set(reflect.ValueOf(NewDSN(text)))
	case Size:
		return setParsed(v, text, ParseSize)
	case Duration:
		return setParsed(v, text, ParseDuration)
	case Percent:
		return setParsed(v, text, parsePercent)
	case bool:
		switch strings.ToLower(text) {
		case "true", "yes", "on":
			v.SetBool(true)
		case "false", "no", "off":
			v.SetBool(false)
		default:
			return errors.New("is neither true nor false")
		}
	case int:
		n, err := strconv.ParseInt(text, 10, 32)
		if err != nil {
			return errors.New("is not a 32-bit integer")
		}
		v.SetInt(n)
	default:
		v.SetString(text)
	}
	return nil
}

func setParsed[T ~int64](v reflect.Value, text string, parse func(string) (T, error)) error {
	n, err := parse(text)
	if err == nil {
		v.SetInt(int64(n))
	}
	return err
}

// kindRemedy describes the expected syntax of a value of type t.
func kindRemedy(t reflect.Type) string {
	switch {
	case t == reflect.TypeFor[Size]():
		return "write a size such as 64MiB, 8MB or a number of bytes"
	case t == reflect.TypeFor[Duration]():
		return "write a duration such as 500ms, 10s or 7d"
	case t == reflect.TypeFor[Percent]():
		return "write a percentage such as 5% or 0.5%"
	case t.Kind() == reflect.Bool:
		return "write true or false"
	case t.Kind() == reflect.Int:
		return "write a number such as 6"
	}
	return "write a single string, in quotes if it has special characters"
}

// isNull reports whether n is YAML's null: nothing at all, ~ or null.
func isNull(n *yaml.Node) bool { return n.Kind == yaml.ScalarNode && n.Tag == "!!null" }

// scalarText returns the original text of a scalar without quotes, or "" for other nodes. Numbers keep their
// digits: the password 007 is not 7.
func scalarText(n *yaml.Node) string {
	if n.Kind != yaml.ScalarNode || isNull(n) {
		return ""
	}
	return n.Value
}
