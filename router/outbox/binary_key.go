package outbox

import "github.com/walrelay/walrelay/router/format"

// compileBinaryKey implements Options.BinaryKey. It must follow the compilation of the key and the value.
func (p *Plan) compileBinaryKey(o *Options) {
	if !o.BinaryKey || p.jsonKey || p.eventRouter {
		return
	}
	for _, c := range p.keyColumns {
		p.binaryKey = p.binaryKey || p.source.columns[c].isHex()
	}
	if p.key != nil && len(p.key.parts) == 1 {
		part := p.key.parts[0]
		p.binaryTemplate = part.column >= 0 && len(part.funcs) == 0 && p.source.columns[part.column].isHex()
	}
}

// HasBinaryKey reports whether Options.BinaryKey changes the keys.
func (p *Plan) HasBinaryKey() bool { return p.binaryKey || p.binaryTemplate }

// decodeKey replaces ev.Key, which is the text of a bytea, with its bytes.
func decodeKey(ev *Event, s *Scratch) (err error) {
	start := len(s.buf)
	if s.buf, err = format.AppendBytea(s.buf, ev.Key); err != nil {
		return &RowError{Reason: ReasonMalformed, Detail: "the key is a bytea, but its text is not \\x and " +
			"hexadecimal digits; the connection must have bytea_output = hex"}
	}
	ev.Key = s.since(start)
	return nil
}
