package config

import (
	"fmt"
	"slices"
	"strings"

	"github.com/walrelay/walrelay/internal/base/extras"
)

// AddedField parses an entry of format.add-fields or add-headers, [source.]member[:name], as Debezium does.
func AddedField(entry, prefix string) (member, name string) {
	path, name, renamed := strings.Cut(entry, ":")
	if !renamed {
		name = strings.ReplaceAll(path, ".", "_")
	}
	return strings.TrimPrefix(path, "source."), prefix + name
}

// AddableMembers lists the members of the envelope and its source that can be added to rows and headers.
func (f Format) AddableMembers() []string {
	const common = "op ts_ms connector name db schema table lsn snapshot "
	if f.Types == TypesDebezium {
		return strings.Fields(common + "ts_us ts_ns version sequence txId xmin origin origin_lsn")
	}
	if f.Version {
		return strings.Fields(common + "tx_id commit_lsn seq version")
	}
	return strings.Fields(common + "tx_id commit_lsn seq")
}

func (v *validator) added(f Format, contextPrefix string) {
	if f.Envelope && len(f.AddFields) > 0 {
		v.report("format.add-fields", "", "requires envelope: false; the envelope has these fields already",
			"remove it, or write envelope: false")
	}
	check := func(key, prefix string, entries []string, taken map[string]bool) {
		for i, entry := range entries {
			path := fmt.Sprintf("%s[%d]", key, i)
			member, name := AddedField(entry, prefix)
			switch isContext := strings.HasPrefix(entry, extras.HeaderContext); {
			case isContext && key == "format.add-headers":
				v.report(path, entry, "is a header already, if source.context-prefix is set", "remove it")
			case member == extras.HeaderContext:
				v.report(path, entry, "names no entry of the context", "write context.NAME, such as context.archived")
			case isContext && contextPrefix == "":
				v.report(path, entry, "would always be null without source.context-prefix",
					"write context-prefix: walrelay.context under source")
			case !isContext && !slices.Contains(f.AddableMembers(), member):
				v.report(path, quoteEmpty(entry), "is not a field of the envelope with types "+f.Types,
					"write "+orList(f.AddableMembers()))
			case name == prefix || taken[name]:
				v.report(path, entry, "has a name that is empty or already in use", "write "+member+":another_name")
			}
			taken[name] = true
		}
	}
	check("format.add-fields", f.AddFieldsPrefix, f.AddFields, map[string]bool{"__deleted": true, "__truncated": true})
	check("format.add-headers", f.AddHeadersPrefix, f.AddHeaders, f.tableHeaders())
}
