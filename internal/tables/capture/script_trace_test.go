package capture

import (
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/walrelay/walrelay/checkpoint"
)

func (s *script) tracef(format string, args ...any) {
	line := requestID.ReplaceAllString(fmt.Sprintf(format, args...), "ID")
	s.out.WriteString("    " + line + "\n")
}

var requestID = regexp.MustCompile(`\d{8}-\d{6}\.\d{3}-\w{6}`)

// Write traces a log line. It leaves out progress reports, which the checkpoints show.
func (s *script) Write(line []byte) (int, error) {
	var fields map[string]any
	s.check(json.Unmarshal(line, &fields))
	level, message := fields["level"], fields["message"]
	if _, progress := fields["took_seconds"]; progress || fields["estimated_rows"] != nil {
		return len(line), nil
	}
	var text strings.Builder
	for _, name := range slices.Sorted(maps.Keys(fields)) {
		if !slices.Contains([]string{"level", "message", "request", "hint"}, name) {
			fmt.Fprintf(&text, " [%s: %v]", name, fields[name])
		}
	}
	s.tracef("%s: %s%s", level, message, text.String())
	return len(line), nil
}

// traceWarnings shows how the status has changed.
func (s *script) traceWarnings() {
	now := s.state.Warnings.List()
	for _, w := range s.warnings {
		if !slices.Contains(now, w) {
			s.tracef("status -: %s", w)
		}
	}
	for _, w := range now {
		if !slices.Contains(s.warnings, w) {
			s.tracef("status +: %s", w)
		}
	}
	s.warnings = now
}

// traceStored shows how the stored checkpoint has changed. It compares the stored JSON, so it also shows new fields.
func (s *script) traceStored(before, after checkpoint.Checkpoint) {
	was, is := s.storedObjects(before), s.storedObjects(after)
	for _, name := range unionOfKeys(was, is) {
		var changes []string
		for _, field := range unionOfKeys(was[name], is[name]) {
			switch value := string(is[name][field]); value {
			case string(was[name][field]):
			case "":
				changes = append(changes, "no "+field)
			default:
				changes = append(changes, field+"="+noise.ReplaceAllString(value, ""))
			}
		}
		if is[name] == nil {
			s.tracef("store %s: removed", name)
		} else if len(changes) > 0 {
			s.tracef("store %s: %s", name, strings.Join(changes, " "))
		}
	}
}

var noise = regexp.MustCompile(`,"(at_us|added)":\d+|"(publication|options|owner)":0,|"`)

type storedObject = map[string]json.RawMessage

// storedObjects returns the members, the tables' progress and the trees, under names such as "members s.a".
func (s *script) storedObjects(cp checkpoint.Checkpoint) map[string]storedObject {
	var state struct{ Members, Tables, Trees map[string]storedObject }
	s.check(json.Unmarshal(checkpoint.EncodeState(nil, &cp), &state))
	objects := map[string]storedObject{}
	for kind, list := range map[string]map[string]storedObject{
		"member": state.Members, "progress": state.Tables, "tree": state.Trees,
	} {
		for name, object := range list {
			delete(object, "began_us")
			objects[kind+" "+name] = object
		}
	}
	return objects
}

func unionOfKeys[V any](a, b map[string]V) []string {
	keys := slices.AppendSeq(slices.Collect(maps.Keys(a)), maps.Keys(b))
	slices.Sort(keys)
	return slices.Compact(keys)
}
