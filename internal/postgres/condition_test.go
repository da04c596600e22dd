package postgres

import "testing"

func TestOnlyAPlainSelectHasACondition(t *testing.T) {
	const none = "(another statement)"
	for statement, want := range map[string]string{
		`SELECT * FROM public.orders`:                                         "",
		`select * from Orders order by id desc;`:                              "",
		"SELECT *\nFROM \"public\".\"orders\" WHERE a = 1 ORDER BY id, b ASC": "a = 1",
		`SELECT * FROM orders WHERE(note = ' ORDER BY id')`:                   "(note = ' ORDER BY id')",
		`SELECT * FROM orders WHERE id IN (SELECT id FROM t ORDER BY id)`:     "id IN (SELECT id FROM t ORDER BY id)",
		`SELECT id FROM orders`:                                               none,
		`SELECT * FROM other.orders`:                                          none,
		`SELECT * FROM "Orders"`:                                              none,
		`SELECT * FROM orders o WHERE o.id > 1`:                               none,
		`SELECT * FROM orders LIMIT 5`:                                        none,
		`SELECT * FROM orders WHERE`:                                          none,
	} {
		got, ok := ConditionOfSelect(statement, "public", "orders")
		if !ok {
			got = none
		}
		if got != want {
			t.Errorf("%s: got %q, want %q", statement, got, want)
		}
	}
}
