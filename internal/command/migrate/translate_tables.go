package migrate

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/text/unicode/norm"

	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/config"
)

// nameChildrenOfExcluded keeps the captured tables selected that would inherit an exclusion. In Debezium they do not.
func (t *translator) nameChildrenOfExcluded(globs config.Globs) config.Globs {
	index := glob.NewIndex(globs)
	for _, table := range t.captured {
		if table.inheritsExclusion(index) {
			index.Add(table.glob())
			globs = append(globs, table.glob())
			t.note("table.include.list", table.String()+" inherits from an excluded table, so it is listed by name; "+
				"do the same for new children")
		}
	}
	return globs
}

// selectTables writes globs if they select the same tables as Debezium's expressions, and otherwise names.
func (t *translator) selectTables() {
	schemas, tables := t.filter("schema"), t.filter("table")
	globs, exact := t.tableGlobs()
	var names config.Globs
	index, isCaptured := glob.NewIndex(globs), map[string]bool{}
	for _, table := range t.Tables {
		if !table.Published {
			own := table.glob() // removed below, so it needs no exclusion
			others := slices.DeleteFunc(index.For(table.String()), func(g string) bool { return g == own })
			if config.Globs(others).Match(table.Schema, table.Name) {
				globs = append(globs, "!"+own)
			}
			continue
		}
		wanted := schemas(table.Schema) && tables(table.String())
		exact = exact && wanted == config.Globs(index.For(table.String())).Capture(table.Schema, table.Name)
		if wanted {
			t.captured, names = append(t.captured, table), append(names, table.glob())
			isCaptured[table.glob()] = true
		}
	}
	if len(names) == 0 {
		t.fail("table.include.list", "no published table is selected; check the database and the publication")
	}
	if !exact {
		globs = names
		t.unsafe("table.include.list", "globs cannot express the table and schema lists; the current tables are "+
			"listed by name, so add new ones to source.tables")
	}
	globs = t.nameChildrenOfExcluded(globs)
	t.set("source.tables", slices.DeleteFunc(globs, func(g string) bool {
		name, literal := config.ExactName(g)
		absent := literal && g[0] != '!' && !isCaptured[g]
		if absent {
			t.note("table.include.list", name+" is not published and is left out; add it to source.tables once it is")
		}
		return absent
	}))
	t.set("source.keyless", "inserts")
	t.selectMessages()
}

func (t *translator) tableGlobs() (all config.Globs, exact bool) {
	exact = true
	convert := func(option, suffix string) []string {
		list, ok := t.globs(option)
		for i := range list {
			list[i] += suffix
			if schema, cut := strings.CutSuffix(list[i], "*"); cut && !strings.ContainsAny(schema, ".*?") {
				list[i] += ".*" // public.* also matches other schemas that start with "public"
			}
			// Debezium ignores case, so an exclusion must also cover the name as PostgreSQL folds it.
			if lower := strings.ToLower(list[i]); lower != list[i] && strings.Contains(option, "exclude") {
				list = append(list, lower)
			}
		}
		exact = exact && ok
		return list
	}
	schemas := config.Globs(convert("schema.include.list", ".*"))
	all = convert("table.include.list", "")
	if len(schemas) == 1 && slices.Equal(all, config.Globs{strings.TrimSuffix(schemas[0], ".*") + "*.*"}) {
		all = nil // public.* selects the whole schema public
	}
	for _, g := range all { // both lists must match, which globs can express only if one implies the other
		schema, _, _ := strings.Cut(g, ".")
		exact = exact && (len(schemas) == 0 || schemas.Match(schema, "*"))
	}
	if len(all) == 0 {
		all = schemas
	}
	if len(all) == 0 {
		all = config.Globs{"*.*"}
	}
	for _, g := range append(convert("schema.exclude.list", ".*"), convert("table.exclude.list", "")...) {
		all = append(all, "!"+g)
	}
	return all, exact && all.Validate() == nil
}

func (t *translator) selectMessages() {
	const include, exclude = "message.prefix.include.list", "message.prefix.exclude.list"
	var all []string
	if t.get(include) == "" {
		all = []string{"*"}
	}
	for _, list := range []struct{ option, sign string }{{include, ""}, {exclude, "!"}} {
		globs, ok := t.globs(list.option)
		if !ok {
			t.unsafe(list.option, "globs cannot express it; no messages are sent until you set source.messages")
			return
		}
		for _, g := range globs {
			all = append(all, list.sign+g)
			t.unsafe(list.option, "source.messages is case-sensitive, and a dot matches only a dot")
		}
	}
	t.set("source.messages", all)
}

// selectColumns decides which columns are sent.
func (t *translator) selectColumns() {
	include, excluded := t.patterns("column.include.list"), t.hiding("column.exclude.list")
	t.visible = func(name string) bool { return include.admits(name) && !excluded(name) }
	t.masks = mapping{}
}

// hideColumns matches Debezium's expressions against the current columns, because source.columns takes only names.
func (t *translator) hideColumns() {
	const include, exclude = "column.include.list", "column.exclude.list"
	visible, option, included := t.visible, exclude, t.includeColumns()
	if t.get(include) != "" {
		option = include
	}
	t.verifyNamed(exclude)
	t.eachColumn(option, func(name string) bool { return !visible(name) }, func(table Table, c Column) {
		if !included[table.String()] {
			appendTo(t.at("source", "columns", table.String()), "exclude", c.Name)
		}
	})
	for i, option := range append(t.options("column.truncate."), t.options("column.mask.")...) {
		t.maskColumns(option, i, visible)
	}
	const unknown = "include.unknown.datatypes"
	for _, table := range t.captured {
		for _, c := range table.Columns {
			switch name := table.String() + "." + c.Name; {
			case !c.Unknown || !visible(name):
			case t.enabled(unknown, false):
				t.unsafe(unknown, name+" is sent as JSON or text instead of bytes")
			default:
				t.unsafe(unknown, name+" is SENT, although Debezium may omit its type; see source.columns")
			}
		}
	}
}

func (t *translator) maskColumns(option string, index int, visible func(string) bool) {
	const form = `^column\.(?:(truncate\.to|mask\.with)\.(\d{1,7})\.chars|mask\.hash\..+?\.with\.salt\.(.+))$`
	m := regexp.MustCompile(form).FindStringSubmatch(option)
	if m == nil || t.get(option) == "" {
		return // a malformed name is reported as unread
	}
	length, _ := strconv.Atoi(m[2]) // digits, or empty for a hash
	mask := mapping{"fixed": strings.Repeat("*", length)}
	if m[3] != "" {
		mask = mapping{"hmac-sha256": t.secret(fmt.Sprint("salt", index+1), m[3])}
		t.unsafe(option, "the columns are hashed with HMAC-SHA-256 and the same salt, which gives other values")
	} else if m[1] == "truncate.to" && length > 0 {
		mask = mapping{"truncate": length}
	}
	t.verifyNamed(option)
	masked := t.hiding(option)
	matches := func(name string) bool { return visible(name) && masked(name) }
	t.eachColumn(option, matches, func(table Table, c Column) {
		masks, name := t.at("source", "columns", table.String(), "mask"), table.String()+"."+c.Name
		switch {
		case masks[c.Name] != nil:
			t.unsafe(option, name+" has several masks; this one is used")
		case !c.Text:
			t.unsafe(option, name+" is not text; it becomes a masked string")
		case m[1] == "mask.with" && !c.NotNull:
			t.unsafe(option, "NULL in "+name+" stays NULL, while Debezium masks it")
		}
		masks[c.Name], t.masks[name], t.used[option] = mask, mask, true
	})
}

// eachColumn calls hide for the matching columns of the captured tables, and reports those of outbox tables.
func (t *translator) eachColumn(option string, match func(string) bool, hide func(Table, Column)) {
	for i, table := range slices.Concat(t.captured, t.outboxes) {
		for _, c := range table.Columns {
			switch name := table.String() + "." + c.Name; {
			case !match(name):
			case i < len(t.captured):
				hide(table, c)
			default:
				t.unsafe(option, name+" is in an outbox table and is NOT hidden if events use it")
			}
		}
	}
}

// verifyNamed reports an option that can match columns other than the current ones.
func (t *translator) verifyNamed(option string) {
	globs, named := t.globs(option)
	for _, g := range globs {
		name, _ := config.ExactName(g)
		named = named && t.columnNames[normalized(name)]
	}
	if !named {
		t.unsafe(option, "only the columns that match now are hidden; any that match later, or were dropped but "+
			"are still in the WAL, are SENT unless you add them to source.columns")
	}
}

// normalized returns the same text for names that differ only in case or in Unicode's normalization.
func normalized(name string) string { return strings.Map(fold, norm.NFC.String(name)) }

// normalizedColumns returns the set of all schema.table.column.
func normalizedColumns(tables []Table) map[string]bool {
	names := map[string]bool{}
	for _, table := range tables {
		for _, c := range table.Columns {
			names[normalized(table.String()+"."+c.Name)] = true
		}
	}
	return names
}

func (t *translator) keys() {
	const option = "message.key.columns"
	var expressions []string
	for _, entry := range splitList(t.get(option), ";") {
		tables, columns, _ := strings.Cut(entry, ":")
		if strings.ContainsAny(tables, "*+") {
			t.unsafe(option, "it applies to the current tables; new ones get other keys unless "+
				"you add them to source.keys")
		}
		for _, column := range splitList(columns, ",") {
			expressions = append(expressions, strings.TrimSpace(tables)+`\.`+column)
		}
	}
	list := t.compileList(option, "keys", expressions, ignoreASCIICase)
	for _, table := range t.captured {
		columns := map[int][]string{} // by expression, because the key has their order
		for _, c := range table.Columns {
			for _, i := range list.matching(table.String() + "." + c.Name) {
				columns[i] = append(columns[i], c.Name)
			}
		}
		for _, i := range slices.Sorted(maps.Keys(columns)) {
			for _, name := range columns[i] {
				appendTo(t.at("source", "keys"), table.String(), name)
			}
		}
	}
}
