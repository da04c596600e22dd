package schema

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/bufbuild/protocompile/parser"
	"github.com/bufbuild/protocompile/reporter"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/dynamicpb"
	"google.golang.org/protobuf/types/known/timestamppb"
)

// maxProtoNumber is far above the numbers that protoText gives out. It lists each unused one below the highest.
const maxProtoNumber = 99999

// parseProto reads what protoText wrote, even if a registry has reformatted it. After an error, the file is empty.
func parseProto(text string) (protoFile, error) {
	if !utf8.ValidString(text) { // the parser panics at such a byte after a backslash
		return protoFile{}, errors.New("the schema is not valid UTF-8")
	}
	handler := reporter.NewHandler(nil)
	tree, err := parser.Parse("schema.proto", strings.NewReader(text), handler)
	if err != nil {
		return protoFile{}, err
	}
	result, err := parser.ResultFromAST(tree, false, handler)
	if err != nil {
		return protoFile{}, err
	}
	file := protoFile{messages: map[string]protoMessage{}, parsed: result.FileDescriptorProto()}
	marked := hasUnits(text)
	for _, message := range file.parsed.MessageType {
		m := readMessage(message, marked)
		if len(message.NestedType)+len(message.EnumType) > 0 || m.highest > maxProtoNumber {
			return protoFile{}, errForeign
		}
		file.first, file.messages[message.GetName()] = cmp.Or(file.first, message.GetName()), m
	}
	return file, nil
}

func readMessage(message *descriptorpb.DescriptorProto, marked bool) (m protoMessage) {
	units := map[uint64]string{}
	for _, name := range message.ReservedName {
		var number uint64
		var unit string
		if _, err := fmt.Sscanf(name, unitName, &number, &unit); err == nil {
			units[number] = unit
		}
	}
	for _, r := range message.ReservedRange {
		m.highest = max(m.highest, uint64(r.GetEnd()-1))
	}
	for _, f := range message.Field {
		field := protoField{kind: kindOfProto(f), name: f.GetName(), number: uint64(f.GetNumber()), unitKnown: marked}
		if field.unit = units[field.number]; f.GetLabel() == descriptorpb.FieldDescriptorProto_LABEL_REPEATED {
			field.label = "repeated "
		} else if f.GetProto3Optional() || f.OneofIndex != nil {
			field.label = "optional "
		}
		m.fields, m.highest = append(m.fields, field), max(m.highest, field.number)
	}
	return m
}

// kindOfProto returns a field's type as protoText spells it.
func kindOfProto(f *descriptorpb.FieldDescriptorProto) string {
	switch name := f.GetTypeName(); {
	case name == "":
		return protoreflect.Kind(f.GetType()).String()
	case strings.HasSuffix(name, protoTimestamp):
		return "." + protoTimestamp
	default:
		_, name = splitName(name) // a registry may add the package
		return name
	}
}

// typeOf returns the type with a name, or nil if protoText cannot have written it. outer lists the enclosing messages.
func (p protoFile) typeOf(kind string, outer ...string) *Type {
	switch kind {
	case "bool":
		return &Type{Kind: "boolean"}
	case "int32", "int64", "float", "double", "string", "bytes":
		return &Type{Kind: kind}
	case "." + protoTimestamp:
		return &Type{Kind: "string", logical: logicalTimestamp}
	}
	m, ok := p.messages[kind]
	if !ok || slices.Contains(outer, kind) {
		return nil
	}
	t := Struct(kind)
	for _, f := range m.fields {
		field := p.typeOf(f.kind, append(outer, kind)...)
		switch {
		case field == nil:
			return nil
		case f.label != "repeated ":
			field.Field, field.Optional, field.number, field.unit = f.name, f.label != "", f.number, f.unit
			t.Fields = append(t.Fields, field)
		case len(m.fields) == 1 && f.name == "items" && len(field.Fields) == 1:
			return &Type{Kind: "array", Items: field.Fields[0]}
		case len(m.fields) == 1 && f.name == "items" && len(field.Fields) == 2 && field.Fields[1].Kind == "string":
			return &Type{Kind: "map", Items: field.Fields[0]}
		default:
			return nil
		}
	}
	return t
}

// link returns the descriptor of the first message.
func (p protoFile) link() (protoreflect.MessageDescriptor, error) {
	p.parsed.Package = nil
	for _, message := range p.parsed.MessageType {
		for _, f := range message.Field {
			if f.TypeName != nil { // unlike protoc, protodesc would take a field with that name for the type
				f.TypeName = proto.String("." + strings.TrimPrefix(kindOfProto(f), "."))
			}
		}
	}
	imports := new(protoregistry.Files)
	if err := imports.RegisterFile(timestamppb.File_google_protobuf_timestamp_proto); err != nil {
		return nil, err
	}
	file, err := protodesc.NewFile(p.parsed, imports)
	if err != nil {
		return nil, err
	}
	return file.Messages().Get(0), nil
}

// loadProto prepares d for a .proto file.
func (d *Decoder) loadProto(text string) error {
	file, err := parseProto(text)
	if err != nil {
		return err
	}
	if d.root = file.typeOf(file.first); d.root == nil {
		return errForeign
	}
	descriptor, err := file.link()
	if err != nil {
		return err
	}
	d.reader = protoReader{d.root, descriptor}
	return nil
}

type protoReader struct {
	root       *Type
	descriptor protoreflect.MessageDescriptor
}

func (r protoReader) read(payload []byte) (any, error) {
	if len(payload) == 0 || payload[0] != 0 { // the index of the message
		return nil, errMismatch
	}
	m := dynamicpb.NewMessage(r.descriptor)
	if err := proto.Unmarshal(payload[1:], m); err != nil {
		return nil, err
	}
	return valueOfMessage(r.root, m), nil
}

// valueOfMessage converts a message, from whose descriptor t was derived, for a payloadReader.
func valueOfMessage(t *Type, m protoreflect.Message) any {
	nth := func(m protoreflect.Message, i int) protoreflect.Value { return m.Get(m.Descriptor().Fields().Get(i)) }
	if t.logical == logicalTimestamp {
		return time.Unix(nth(m, 0).Int(), nth(m, 1).Int()).UnixMicro()
	}
	members := make(map[string]any, len(t.Fields))
	if t.Items == nil {
		for i, f := range t.Fields {
			members[f.Field] = valueOfField(f, m, i)
		}
		return members
	}
	items := nth(m, 0).List()
	values := make([]any, items.Len())
	for i := range values {
		item := items.Get(i).Message()
		if values[i] = valueOfField(t.Items, item, 0); t.Kind == "map" {
			members[nth(item, 1).String()] = values[i]
		}
	}
	if t.Kind == "map" {
		return members
	}
	return values
}

// valueOfField converts the i-th field of m.
func valueOfField(t *Type, m protoreflect.Message, i int) any {
	switch field := m.Descriptor().Fields().Get(i); {
	case t.Optional && !m.Has(field):
		return nil
	case field.Message() != nil:
		return valueOfMessage(t, m.Get(field).Message())
	default:
		return m.Get(field).Interface()
	}
}
