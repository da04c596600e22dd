package schema

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/walrelay/walrelay/router/format"
)

// Format is a value of format.key or format.value.
type Format string

// The formats other than JSON.
const (
	Avro       Format = "avro"
	JSONSchema Format = "json-schema"
	Protobuf   Format = "protobuf"
	String     Format = "string" // for keys only
)

// Registered reports whether f needs a schema registry.
func (f Format) Registered() bool { return f == Avro || f == JSONSchema || f == Protobuf }

// ContentType returns the media type of a registered format, and otherwise "".
func (f Format) ContentType() string {
	switch f {
	case Avro:
		return "application/avro"
	case Protobuf:
		return "application/protobuf"
	case JSONSchema:
		return "application/json"
	}
	return ""
}

// OverflowHeader names the header for column values that their schema cannot express, such as a decimal NaN. It is a
// JSON object like {"after.price":"NaN"}. The column itself is null.
const OverflowHeader = "overflow"

// JSONNullSuffix follows the value null of a json column in an Encoder's input. If the column is a string, it then has
// the text "null", and not the null of SQL. It is whitespace, so the input stays JSON.
const JSONNullSuffix = "\t \t"

// Errors of a registry and of decoding.
var (
	ErrIncompatible = errors.New("the schema registry rejects the schema")
	ErrUnavailable  = errors.New("cannot use the schema registry")
	ErrUnreadable   = errors.New("cannot decode the record")
)

// Version is a schema as a registry stores it.
type Version struct {
	ID     int
	Format Format
	Text   string
	// UUID is the id in AWS Glue, and otherwise zero. It selects Glue's wire format. ID is then the version's number.
	UUID [16]byte
	// Deleted means that its subject has it only as a soft-deleted version. It takes no records, but consumers may
	// have been compiled from it.
	Deleted bool
}

// Codec converts the JSON of one Type. It is not safe for concurrent use.
type Codec struct {
	root    *Type
	key     bool
	wrapped bool // root is a message around a single value
	own     Version
	decoder *Decoder // of own; nil until needed
	frame   []byte

	followsJSON bool // see SetJSONForm
}

// NewCodec returns a Codec for keys or values. It does not modify t.
func NewCodec(f Format, t *Type, key bool) *Codec {
	c := &Codec{root: t.As("", t.Optional), key: key, own: Version{Format: f}}
	if c.wrapped = f == Protobuf && t.Kind != "struct"; c.wrapped {
		c.root = Struct("walrelay."+capitalize(t.Kind), t.As("value", t.Optional))
	}
	c.root.walk(func(t *Type) { t.member = string(format.QuoteName(t.Field)) })
	c.root.walk(func(t *Type) {
		t.nullLast = f == Avro && t.Optional && t.Default != nil
		switch {
		case t.Kind == "struct" && f == Avro:
			t.adjustNames(strings.Clone)
		case t.Kind == "struct" && f == Protobuf:
			t.adjustNames(camelCase)
		case f == Protobuf && t.logical != logicalTimestamp && t.logical != logicalJSON:
			t.logical, t.scale = "", 0
		}
		t.shortcut = shortcutFor(f, t)
	})
	if !key { // a key with a value left out would identify another row
		c.root.markColumns("")
	}
	switch f {
	case Avro:
		c.own.Text = avroType(c.root, "", definitions{})
	case Protobuf:
		c.own.Text = protoText(c.root, protoFile{})
	default:
		c.own.Text = jsonSchemaText(c.root)
	}
	c.setID(0)
	return c
}

// markColumns sets the paths of the fields that may overflow.
func (t *Type) markColumns(prefix string) {
	for _, f := range t.Fields {
		switch {
		case !strings.HasSuffix(t.Name, ".Envelope"):
			f.path = format.QuoteName(prefix + f.Field)
		case f.Field == "before" || f.Field == "after":
			f.markColumns(f.Field + ".")
		case f.Kind == "struct":
			f.last = new(repeat)
		}
	}
}

// Name returns the full name of the record, for subjects.
func (c *Codec) Name() string { return cmp.Or(c.root.Name, c.root.Kind) }

// Schema returns the schema for a subject without versions.
func (c *Codec) Schema() Version { return c.own }

// Choose returns the schema to use. Its ID is 0 if it must be looked up or registered. history returns the subject's
// versions, oldest first. It is called in three cases:
//
//  1. The id is part of a key's bytes, so it decides partition and compaction. A key uses an existing version with
//     the same layout, even if its defaults or enum labels differ, or Debezium wrote it.
//  2. Protobuf fields keep their numbers while they keep their name, type and unit. Deleted versions count too.
//  3. In JSON Schema, json columns may have to keep their form.
func (c *Codec) Choose(history func() ([]Version, error)) (Version, error) {
	v := c.own
	if v.Format == JSONSchema {
		return c.chooseJSONForm(history)
	}
	if v.Format == Avro && !c.key {
		return v, nil
	}
	versions, err := history()
	if err = cmp.Or(err, c.prepareDecoder()); err != nil {
		return v, err
	}
	own := c.decoder.root
	for _, old := range slices.Backward(versions) {
		d, err := NewDecoder(old) // fails for a foreign schema, which is no match
		if err != nil || old.Deleted || old.Format != v.Format {
			continue
		}
		if d.root.Optional != own.Optional || d.root.layout() != own.layout() ||
			d.root.isWidest() != own.isWidest() {
			continue
		}
		if slices.Equal(d.root.units(), own.units()) || c.key && !hasUnits(old.Text) {
			return old, nil
		}
	}
	if v.Format == Protobuf {
		v.Text = protoText(c.root.As("", false), protoHistory(versions))
	}
	return v, nil
}

// Use makes the Codec write v, which is the result of Choose with its ID.
func (c *Codec) Use(v Version) (err error) {
	for _, f := range c.root.Fields {
		if f.last != nil {
			*f.last = repeat{} // v may encode it differently
		}
	}
	if c.setID(v.ID); v.UUID != [16]byte{} {
		c.frame = append([]byte{glueMagic, 0}, v.UUID[:]...)
	}
	switch {
	case v.Format == Avro && c.key && v.Text != c.own.Text:
		return c.limitDecimals(v)
	case v.Format == Avro, v.Format == JSONSchema && !c.followsJSON:
		return nil
	}
	if c.decoder, err = NewDecoder(v); err != nil {
		return err
	}
	if v.Format == JSONSchema {
		text, _ := v.jsonForm()
		c.root.setJSONText(text)
		return nil
	}
	used := c.decoder.root.nodes()
	for i, t := range c.root.nodes() {
		t.number = used[i].number
	}
	return nil
}

const (
	// frameSize is the size of the magic byte and the schema id.
	frameSize = 5
	// In AWS Glue's wire format, the magic byte is followed by one for the compression, and a UUID.
	glueMagic, glueFrameSize = 3, 2 + 16
)

func (c *Codec) setID(id int) {
	c.frame = binary.BigEndian.AppendUint32([]byte{0}, uint32(id))
	if c.own.Format == Protobuf {
		c.frame = append(c.frame, 0) // the file's first message
	}
}

// ID returns the schema id of a key or value. ok is false if data is not in the wire format.
func ID(data []byte) (id int, ok bool) {
	if len(data) < frameSize || data[0] != 0 {
		return 0, false
	}
	return int(binary.BigEndian.Uint32(data[1:])), true
}

func (c *Codec) prepareDecoder() (err error) {
	if c.decoder == nil {
		c.decoder, err = NewDecoder(c.own)
	}
	return err
}

// object builds a JSON object with its members in order.
type object []string

func (o *object) add(name string, json any) {
	*o = append(*o, fmt.Sprint(string(format.QuoteName(name)), json))
}

// addText adds a string, unless it is empty.
func (o *object) addText(name, text string) {
	if text != "" {
		o.add(name, quote(text))
	}
}

func (o object) String() string { return "{" + strings.Join(o, ",") + "}" }

func quote(text string) string { return strings.TrimSuffix(string(format.QuoteName(text)), ":") }

func list(items ...string) string { return "[" + strings.Join(items, ",") + "]" }
