package schema

// AllowFill lets Encoder.Fill apply to a required column. The substitute is its default, or else zero. If zero is nil,
// it is the zero value of the column's kind.
func (t *Type) AllowFill(zero []byte) {
	if t.filler = t.Default; t.filler == nil {
		t.filler = zero
	}
	if t.filler == nil {
		t.filler = []byte(t.zero())
	}
}

// Filler returns the substitute that AllowFill has chosen, as JSON, or nil.
func (t *Type) Filler() []byte { return t.filler }

func (t *Type) zero() string {
	switch {
	case t.Optional:
		return "null"
	case t.Items != nil:
		return t.brackets()
	case t.Kind == "boolean":
		return "false"
	case t.Name == connectData+"Decimal":
		return `"AA=="`
	case t.Name == "io.debezium.data.VariableScaleDecimal":
		return `{"scale":0,"value":"AA=="}`
	case t.Kind == "string" || t.Kind == "bytes":
		return `""`
	case t.Kind != "struct":
		return "0"
	}
	var o object
	for _, f := range t.Fields {
		o.add(f.Field, f.zero())
	}
	return o.String()
}

// fill encodes the substitute of a column.
func (e *Encoder) fill(f *Type) bool {
	rest := e.in
	e.in = f.filler
	ok := e.value(f)
	e.in = rest
	return ok
}
