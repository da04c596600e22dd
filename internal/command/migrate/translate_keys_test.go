package migrate

import (
	"slices"
	"strings"
	"testing"
)

func TestAnExtractedKeyStaysOrIsSaidToChange(t *testing.T) {
	const (
		extract = plain + "transforms=a\ntransforms.a.type=ExtractField$Key\ntransforms.a.field=id\n"
		asText  = "key.converter=StringConverter"
		partly  = "transforms.a.predicate=p\npredicates=p\npredicates.p.type=TopicNameMatches\npredicates.p.pattern=.*users"
	)
	for _, c := range []struct {
		options, keyType, format string
		changes                  bool
	}{
		{"", "int8", "string", false},
		{asText, "uuid", "string", false},
		{"", "uuid", "string", true}, // JSON has quotes
		{asText, "date", "string", true},
		{"key.converter.schemas.enable=true", "int8", "json", true},
		{"key.converter=LongConverter", "int8", "json", true},
		{"message.key.columns=public.orders:id,region", "int8", "json", true},
		{partly, "int8", "json", true},
		{"transforms.a.type=ValueToKey", "int8", "json", true},
	} {
		tr, err := translate(t, minimal+extract+c.options, "", "public books id:"+c.keyType+"!")
		must(t, err)
		file, err := tr.Config(testEnv)
		must(t, err)
		changes := slices.ContainsFunc(tr.Differences, func(d Difference) bool {
			return d.Unsafe && strings.Contains(d.Effect, "keys would change")
		})
		if file.Format.Key != c.format || changes != c.changes || changes != (unsafeOptions(tr) != nil) {
			t.Errorf("%+v: format.key is %s, with %v", c, file.Format.Key, tr.Differences)
		}
	}
}
