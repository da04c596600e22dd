package checkpoint

import (
	"bytes"
	"encoding/base64"
	jsonv1 "encoding/json"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"time"
	"unicode/utf8"
)

// The tags of a type define its stored form. This file has what tags cannot express. FORMAT.md, "Add a field", has the
// rules for tags.

// Invalid UTF-8 becomes U+FFFD in a string that is not text. Only the names of a SQL_ASCII database can contain it. Two
// keys of a map can then be equal, so duplicate names must be allowed.
var stringOptions = json.JoinOptions(jsontext.AllowInvalidUTF8(true), jsontext.AllowDuplicateNames(true))

var encodeOptions = json.JoinOptions(
	stringOptions,
	json.Deterministic(true),
	jsontext.PreserveRawStrings(true), // callers compare a rawJSON with the one that they have stored
	json.WithMarshalers(json.JoinMarshalers(
		valueMarshalers,
		marshalWith[map[uint32]*TableDelta](encodeTextOptions),
		marshalWith[map[uint32]Tree](encodeTextOptions),
		marshalV1[Bindings](), marshalV1[Postponed](), marshalV1[Counts](), marshalV1[KeyLayout](), marshalV1[Schemas](),
	)),
)

var decodeOptions = json.JoinOptions(
	stringOptions,
	jsonv1.MergeWithLegacySemantics(true), // of two equal keys the last one counts; their values are not merged
	// A name in the wrong case must not pass as an unknown field, whose value would be lost.
	json.MatchCaseInsensitiveNames(true), jsonv1.MatchCaseSensitiveDelimiter(true),
	json.WithUnmarshalers(json.JoinUnmarshalers(
		valueUnmarshalers,
		unmarshalWith[[]string](decodeTextOptions),
		unmarshalWith[map[uint32]*TableDelta](decodeTextOptions),
		unmarshalWith[map[uint32]Tree](decodeTextOptions),
		unmarshalV1[Bindings](), unmarshalV1[Postponed](),
	)),
)

// With these options, every string is text. They apply to requests, to the progress of tables, and to trees.
var (
	encodeTextOptions = json.JoinOptions(
		json.FormatNilMapAsNull(true), // a removed Tree
		json.WithMarshalers(json.JoinMarshalers(valueMarshalers, json.MarshalToFunc(marshalText))),
	)
	decodeTextOptions = json.WithUnmarshalers(json.JoinUnmarshalers(valueUnmarshalers, json.UnmarshalFunc(unmarshalText)))
)

var valueMarshalers = json.JoinMarshalers(
	marshalString(LSN.Append),
	marshalString(Place.appendText),
	marshalString(func(c ChangeID, dst []byte) []byte { return AppendHeader(dst, c.CommitLSN, c.Seq) }),
	json.MarshalToFunc(marshalKey),
	json.MarshalToFunc(func(e *jsontext.Encoder, t *time.Time) error { return e.WriteToken(jsontext.Int(t.UnixMicro())) }),
	json.MarshalToFunc(func(e *jsontext.Encoder, r *ChangeRange) error {
		return json.MarshalEncode(e, [2]ChangeID{r.From, r.To})
	}),
)

var valueUnmarshalers = json.JoinUnmarshalers(
	unmarshalAs(ParseLSN),
	unmarshalAs(parsePlace),
	unmarshalAs(parseChangeID),
	unmarshalAs(func(us int64) (time.Time, error) { return time.UnixMicro(us).UTC(), nil }),
	unmarshalAs(func(pair [2]ChangeID) (ChangeRange, error) { return ChangeRange{From: pair[0], To: pair[1]}, nil }),

	// Zero is a valid value of these fields, so a record without them must not be read as if they were zero.
	require[positionRecord]("lsn", "state"),
	require[cutRecord]("commit_lsn", "changes"),
	require[Replay]("from", "to"),
	require[After]("done"),
	require[AfterTable]("from"),
	require[TableDelta]("table", "rows"),
	require[Part]("name", "link"),
	require[memberRecord]("oid"),
	require[LeftOut]("from", "to"),
	require[SlotCreation]("lsn", "source"),
)

// encode appends the JSON of a record to dst. It panics if a rawJSON is not valid, which is a bug: such a record could
// not be read again.
func encode(dst []byte, record any, options ...json.Options) []byte {
	buffer := bytes.NewBuffer(dst)
	if err := json.MarshalWrite(buffer, record, encodeOptions, json.JoinOptions(options...)); err != nil {
		panic(fmt.Errorf("encode checkpoint record: %w (%w)", err, ErrInvariant))
	}
	return buffer.Bytes()
}

// marshalString stores a T as the string that appendTo appends, which must need no escaping.
func marshalString[T any](appendTo func(T, []byte) []byte) *json.Marshalers {
	return json.MarshalToFunc(func(e *jsontext.Encoder, v *T) error {
		quoted := append(e.AvailableBuffer(), '"')
		quoted = appendTo(*v, quoted)
		return e.WriteValue(append(quoted, '"'))
	})
}

// unmarshalAs reads a T that is stored as an S. It refuses null, which would silently leave a zero.
func unmarshalAs[T, S any](convert func(S) (T, error)) *json.Unmarshalers {
	return json.UnmarshalFromFunc(func(d *jsontext.Decoder, v *T) (err error) {
		if d.PeekKind() == jsontext.KindNull {
			return errors.New("null is not allowed")
		}
		var stored S
		if err := json.UnmarshalDecode(d, &stored); err != nil {
			return err
		}
		*v, err = convert(stored)
		return err
	})
}

// marshalWith stores a T with other options.
func marshalWith[T any](options json.Options) *json.Marshalers {
	return json.MarshalToFunc(func(e *jsontext.Encoder, v *T) error { return json.MarshalEncode(e, v, options) })
}

func unmarshalWith[T any](options json.Options) *json.Unmarshalers {
	return json.UnmarshalFromFunc(func(d *jsontext.Decoder, v *T) error { return json.UnmarshalDecode(d, v, options) })
}

// marshalV1 stores a T as package encoding/json does: an LSN is a number, nil is null, and no string is text.
func marshalV1[T any]() *json.Marshalers {
	return json.MarshalFunc(func(v *T) ([]byte, error) { return jsonv1.Marshal(v) })
}

func unmarshalV1[T any]() *json.Unmarshalers {
	return json.UnmarshalFunc(func(data []byte, v *T) error { return jsonv1.Unmarshal(data, v) })
}

// require reads a struct T by its tags, and refuses it if one of these fields is missing or null.
func require[T any](names ...string) *json.Unmarshalers {
	return json.UnmarshalFromFunc(func(d *jsontext.Decoder, v *T) error {
		object, err := d.ReadValue()
		if err != nil {
			return err
		}
		fields := struct { // decoding into v itself would call this function again
			Of *T `json:",embed"`
		}{v}
		err = json.Unmarshal(object, &fields, d.Options())
		if inner, ok := errors.AsType[*json.SemanticError](err); ok {
			inner.JSONPointer = d.StackPointer() + inner.JSONPointer
		}
		if err != nil {
			return err
		}
		return checkPresent(object, names)
	})
}

func checkPresent(object jsontext.Value, names []string) error {
	var fields map[string]jsontext.Value
	if err := json.Unmarshal(object, &fields, stringOptions); err != nil {
		return err
	}
	for _, name := range names {
		if value, found := fields[name]; !found || value.Kind() == jsontext.KindNull {
			return fmt.Errorf("%q is missing", name)
		}
	}
	return nil
}

// binaryText is the stored form of text that is not UTF-8.
type binaryText struct {
	Base64 *string `json:"base64"`
}

// marshalText stores text, which is a string whose bytes must all survive. A key that did not would skip rows.
func marshalText(e *jsontext.Encoder, s *string) error {
	if utf8.ValidString(*s) {
		return e.WriteToken(jsontext.String(*s))
	}
	return json.MarshalEncode(e, binaryText{Base64: new(base64.StdEncoding.EncodeToString([]byte(*s)))})
}

// marshalKey stores a list of strings. They are text under all options.
func marshalKey(e *jsontext.Encoder, key *[]string) error {
	if err := e.WriteToken(jsontext.BeginArray); err != nil {
		return err
	}
	for i := range *key {
		if err := marshalText(e, &(*key)[i]); err != nil {
			return err
		}
	}
	return e.WriteToken(jsontext.EndArray)
}

// unmarshalText accepts a string or {"base64":"…"}, but not null.
func unmarshalText(data []byte, s *string) error {
	if jsontext.Value(data).Kind() == jsontext.KindString {
		return json.Unmarshal(data, s, stringOptions)
	}
	var binary binaryText
	if err := json.Unmarshal(data, &binary); err != nil {
		return err
	}
	if binary.Base64 == nil {
		return errors.New(`want a string or {"base64":"…"}`)
	}
	raw, err := base64.StdEncoding.DecodeString(*binary.Base64)
	*s = string(raw)
	return err
}

// rawJSON is a JSON value that another package encodes and parses.
type rawJSON string

// MarshalJSON returns r itself.
func (r rawJSON) MarshalJSON() ([]byte, error) { return []byte(r), nil }

// UnmarshalJSON keeps the value without white space, as the encoder writes it.
func (r *rawJSON) UnmarshalJSON(data []byte) error {
	value := jsontext.Value(data).Clone()
	err := value.Compact()
	*r = rawJSON(value)
	return err
}

// nilIfEmpty is for decoded lists that callers compare with nil.
func nilIfEmpty[T any](list []T) []T {
	if len(list) == 0 {
		return nil
	}
	return list
}

func nilIfEmptyMap[K comparable, V any](m map[K]V) map[K]V {
	if len(m) == 0 {
		return nil
	}
	return m
}
