package emit

import (
	"bytes"
	"fmt"
	"go/types"
	"maps"
	"slices"
	"strings"

	"github.com/martinelli-go/martinelli/codegen/internal/check"
	"github.com/martinelli-go/martinelli/codegen/internal/load"
	"github.com/martinelli-go/martinelli/codegen/internal/lock"
)

// This file prints the .proto file of grainc's flag -proto: a service for each grain interface, and a message for each type. It
// must describe exactly the bytes that the encoders of encode.go write. Proto prints the services. The services request messages,
// which are printed into protoEmitter.texts on first use, and appended to the file sorted by name.

// protoHeader is the header comment of the generated file. It explains how another language makes a call with the file's messages.
const protoHeader = `//
// These messages are what the encoders in grain_gen.go write and read. A call of a method is the message
// Envelope of actor/envelope.proto in a frame, for service 5 (calls), whose payload is a CallRequest; the
// payload of the answer is a CallReply:
//
//   message GrainID     { string kind = 1; string key = 2; }
//   message CallRequest { GrainID to = 1; uint32 method = 2; bytes args = 3; bytes of = 16; }
//   message CallReply   { uint32 status = 1; bytes result = 2; bytes error = 3; string detail = 4; }
//
// A method that returns a stream is called again and again, with a Pull for args and a Batch for result:
//
//   message Pull  { uint64 id = 1; uint64 seq = 2; uint64 want = 3; bool over = 4; bytes args = 5; }
//   message Batch { uint64 status = 1; repeated bytes element = 2; repeated bytes error = 3; bool end = 4; string detail = 5; }
//
// args is the method's request message, result its response. of is the interface that the caller was built
// for: fingerprint and lineage, 8 bytes each, the least first, and the version as a varint. Status 1 is a
// result, 2 an error that the method returned, which is the message of errors; all others say in detail why
// the method was not called, or that nobody knows. The documentation of grainc, which is
// "go doc github.com/martinelli-go/martinelli/codegen/grainc", has the rest.
//
// A field that is left out is zero. Strings are UTF-8; bytes of a stated length have it, or are left out.
`

// wellKnown maps the Go packages of the messages that come with every protobuf compiler to their .proto files.
var wellKnown = map[string]string{
	"google.golang.org/protobuf/types/known/durationpb":  "google/protobuf/duration.proto",
	"google.golang.org/protobuf/types/known/timestamppb": "google/protobuf/timestamp.proto",
	"google.golang.org/protobuf/types/known/anypb":       "google/protobuf/any.proto",
	"google.golang.org/protobuf/types/known/emptypb":     "google/protobuf/empty.proto",
	"google.golang.org/protobuf/types/known/fieldmaskpb": "google/protobuf/field_mask.proto",
	"google.golang.org/protobuf/types/known/structpb":    "google/protobuf/struct.proto",
	"google.golang.org/protobuf/types/known/wrapperspb":  "google/protobuf/wrappers.proto",
}

// protoEmitter is the state of Proto.
type protoEmitter struct {
	m            *check.Model
	lock         *lock.File
	pkg          string
	imports      map[string]bool
	taken        map[string]bool          // names of messages and services
	messageNames map[*check.Type]string   // the names of messages, by type
	helpers      map[string]string        // the names of messages that have no Go type
	texts        map[string]*bytes.Buffer // messages by name
}

// Proto returns the file that describes a package's interfaces to other languages. The model must already be numbered from the
// lock file.
func Proto(m *check.Model, numbers *lock.File) []byte {
	e := &protoEmitter{
		m: m, lock: numbers, pkg: ASCII(m.Prefix), imports: map[string]bool{}, taken: map[string]bool{},
		messageNames: map[*check.Type]string{}, helpers: map[string]string{}, texts: map[string]*bytes.Buffer{},
	}

	for _, i := range m.Interfaces {
		e.taken[ASCII(i.Name)] = true
	}

	for _, t := range m.Types.All {
		// Declared structs come first, so that they keep their familiar Go names.
		if t.Class == check.Struct && !e.taken[ASCII(t.Name)] {
			e.messageNames[t] = e.claim(t.Name)
		}
	}

	var services bytes.Buffer
	for _, i := range m.Interfaces {
		e.writeService(&services, i)
	}

	errors := e.errorsComment()

	var file bytes.Buffer
	file.WriteString(Header + protoHeader + "\nsyntax = \"proto3\";\n\npackage " + e.pkg + ";\n")

	for n, path := range slices.Sorted(maps.Keys(e.imports)) {
		if n == 0 {
			file.WriteByte('\n')
		}
		fmt.Fprintf(&file, "import %q;\n", path)
	}

	file.Write(services.Bytes())
	file.WriteString(errors)

	for _, name := range slices.Sorted(maps.Keys(e.texts)) {
		file.WriteByte('\n')
		file.Write(e.texts[name].Bytes())
	}

	return file.Bytes()
}

func (e *protoEmitter) writeService(b *bytes.Buffer, i *check.Interface) {
	fmt.Fprintf(b, "\n// %s is the kind %q, with keys that are %s.\n", ASCII(i.Name), i.Kind, KeyText(i.Key))
	fmt.Fprintf(b, "// It has fingerprint %#016x, lineage %#016x, version %d.\n", i.Fingerprint, i.Lineage, i.Version)
	fmt.Fprintf(b, "service %s {\n", ASCII(i.Name))
	methods := slices.Clone(i.Methods)
	slices.SortFunc(methods, func(a, b *check.Method) int { return int(a.Number) - int(b.Number) })

	for _, m := range methods {
		fmt.Fprintf(b, "  // Method %d", m.Number)
		for _, trait := range m.Traits.Names() {
			b.WriteString(", " + strings.ToLower(trait))
		}

		fmt.Fprintf(b, ".\n  rpc %s(.%s.%s) returns (", ASCII(m.Name), e.pkg, e.request(i, m))
		if m.Stream {
			b.WriteString("stream ")
		}

		fmt.Fprintf(b, ".%s.%s);\n", e.pkg, e.response(i, m))
	}

	b.WriteString("}\n")
}

// KeyText describes the text form of a key, for documentation.
func KeyText(k types.Type) string {
	switch u := k.Underlying().(type) {
	case *types.Basic:
		if u.Kind() == types.String {
			return "strings"
		}
		return "decimal numbers of 64 bits"
	case *types.Array:
		return "16 bytes in lower-case hex"
	case *types.Struct:
		var all []string
		for f := range u.Fields() {
			all = append(all, f.Name())
		}
		return `the fields ` + strings.Join(all, ", ") + `, joined by "," (of which, as of "\", one in a string has a "\" before it)`
	}

	return k.String()
}

func (e *protoEmitter) request(i *check.Interface, m *check.Method) string {
	name := i.Name + load.Upper(m.Name) + "Request"
	if len(m.Params) == 1 {
		return e.valueMessage(m.Params[0].Type, name, m.Params[0].Name)
	}

	t := &check.Type{Class: check.Struct, Name: name}
	for n, p := range m.Params {
		field := p.Name
		if field == "" || field == "_" {
			field = fmt.Sprintf("a%d", n+1)
		}
		t.Fields = append(t.Fields, &check.Field{Name: field, Type: p.Type, Number: uint32(n + 1)})
	}

	e.messageNames[t] = e.claim(name)
	return e.message(t)
}

func (e *protoEmitter) response(i *check.Interface, m *check.Method) string {
	name := i.Name + load.Upper(m.Name) + "Response"
	if m.Result == nil {
		t := &check.Type{Class: check.Struct, Name: name}
		e.messageNames[t] = e.claim(name)
		return e.message(t)
	}

	return e.valueMessage(m.Result, name, "value")
}

// valueMessage returns the message for a request or a response that is a single value. A struct or a reference has its own
// message. Any other value becomes field 1, called field, of a new message called name.
func (e *protoEmitter) valueMessage(t *check.Type, name, field string) string {
	if t.Class == check.Struct || t.Class == check.Ref {
		return e.message(t)
	}

	if field == "" || field == "_" {
		field = "value"
	}

	wrapper := &check.Type{Class: check.Struct, Name: name, Fields: []*check.Field{{Name: field, Type: t, Number: 1}}}
	e.messageNames[wrapper] = e.claim(name)
	return e.message(wrapper)
}

// claim returns a name that no other message has.
func (e *protoEmitter) claim(name string) string {
	name = ASCII(name)
	claimed := name
	for n := 2; e.taken[claimed]; n++ {
		claimed = fmt.Sprintf("%s%d", name, n)
	}

	e.taken[claimed] = true
	return claimed
}

// message returns the name of the message that holds just a value of t, and writes that message on first use.
func (e *protoEmitter) message(t *check.Type) string {
	name := e.messageNames[t]
	if name == "" {
		name = t.Name
		if t.Class == check.Ref {
			name += "Ref"
		}

		name = e.claim(name)
		e.messageNames[t] = name
	}

	if e.texts[name] != nil {
		return name
	}

	b := &bytes.Buffer{}

	// The message is registered before it is written, so that a recursive type finds itself.
	e.texts[name] = b
	switch t.Class {
	case check.Ref:
		fmt.Fprintf(b, "// %s is a reference to a grain by its key; without a key it is to none.\nmessage %s {\n  optional string key = 1;\n}\n", name, name)
	case check.Struct:
		e.writeStructMessage(b, t, name)
	default:
		fmt.Fprintf(b, "message %s {\n", name)
		e.writeField(b, &check.Field{Name: "value", Type: t, Number: 1}, "value")
		b.WriteString("}\n")
	}

	return name
}

func (e *protoEmitter) writeStructMessage(b *bytes.Buffer, t *check.Type, name string) {
	fmt.Fprintf(b, "message %s {\n", name)

	// Requests and responses have no Go type, and no section in the lock file. A struct reserves its removed fields'
	// numbers.
	if t.Go != nil {
		if retired := e.lock.Retired("struct " + e.m.Types.Title(t)); len(retired) > 0 {
			fmt.Fprintf(b, "  reserved %s;\n", strings.Trim(strings.ReplaceAll(fmt.Sprint(retired), " ", ", "), "[]"))
		}
	}

	fields := slices.Clone(t.Fields)
	slices.SortFunc(fields, func(a, b *check.Field) int { return int(a.Number) - int(b.Number) })
	taken := map[string]bool{}
	for _, f := range fields {
		name := snakeCase(f.Name)

		// Names that differ only in underscores would collide in JSON.
		for n := 2; taken[strings.ReplaceAll(name, "_", "")]; n++ {
			name = fmt.Sprintf("%s%d", snakeCase(f.Name), n)
		}

		taken[strings.ReplaceAll(name, "_", "")] = true
		e.writeField(b, f, name)
	}

	b.WriteString("}\n")
}

// writeField writes one field of a message.
func (e *protoEmitter) writeField(b *bytes.Buffer, f *check.Field, name string) {
	text, comment := e.fieldType(f.Type)
	if comment != "" {
		comment = " // " + comment
	}
	fmt.Fprintf(b, "  %s %s = %d;%s\n", text, name, f.Number, comment)
}

var protoScalars = map[check.Class]string{
	check.Bool: "bool", check.Int: "sint64", check.Uint: "uint64", check.Float32: "float", check.Float64: "double",
	check.String: "string", check.Bytes: "bytes", check.ByteArray: "bytes", check.Text: "string", check.Binary: "bytes",
}

// fieldType returns the protobuf type of a field of type t, and an optional comment for the field.
func (e *protoEmitter) fieldType(t *check.Type) (text, comment string) {
	switch t.Class {
	case check.ByteArray:
		return "bytes", fmt.Sprintf("%d of them", t.Len)
	case check.Bool, check.Int, check.Uint, check.Float32, check.Float64, check.String, check.Bytes:
		if basic, ok := t.Go.Underlying().(*types.Basic); ok {
			switch basic.Kind() {
			case types.Int8, types.Int16, types.Int32, types.Uint8, types.Uint16, types.Uint32:
				comment = basic.Name()
			}
		}

		if _, duration := load.Is(t.Go, "time", "Duration"); duration {
			comment = "nanoseconds"
		}

		return protoScalars[t.Class], comment
	case check.Text, check.Binary:
		return protoScalars[t.Class], "an encoded value, in Go " + types.TypeString(t.Go, (*types.Package).Name)
	case check.Time:
		return e.helper("Time", "is seconds and nanoseconds since 1970 UTC.", "  sint64 seconds = 1;\n  sint64 nanoseconds = 2;\n"), ""
	case check.Error:
		return e.errorMessage(), ""
	case check.Proto:
		return e.foreignMessage(t)
	case check.Pointer:
		return e.message(t.Elem), ""
	case check.Slice, check.Array:
		if t.Class == check.Array {
			comment = fmt.Sprintf("%d of them", t.Len)
		}

		if t.Elem.Class.Number() || t.Elem.Class == check.String || t.Elem.Class == check.Text {
			return "repeated " + protoScalars[t.Elem.Class], comment
		}

		return "repeated " + e.message(t.Elem), comment
	case check.Map:
		return "repeated " + e.entry(t), "each key once"
	}

	return e.message(t), ""
}

// helper writes a message that has no Go type, and returns its name.
func (e *protoEmitter) helper(name, doc, fields string) string {
	if e.helpers[name] == "" {
		claimed := e.claim(name)
		e.helpers[name] = claimed
		b := &bytes.Buffer{}
		fmt.Fprintf(b, "// %s %s\nmessage %s {\n%s}\n", claimed, doc, claimed, fields)
		e.texts[claimed] = b
	}

	return e.helpers[name]
}

// entry returns the message for one key-value pair of a map.
func (e *protoEmitter) entry(t *check.Type) string {
	name := "EntryOf" + t.Name
	if e.helpers[name] == "" {
		claimed := e.claim(name)
		e.helpers[name] = claimed
		b := &bytes.Buffer{}
		e.texts[claimed] = b
		fmt.Fprintf(b, "message %s {\n  %s key = 1;\n  %s value = 2;\n}\n", claimed, e.message(t.Key), e.message(t.Elem))
	}

	return e.helpers[name]
}

func (e *protoEmitter) errorMessage() string {
	known := e.helper("KnownError", "is an error of the package by its number, with what it holds.", "  uint64 number = 1;\n  bytes value = 2;\n")
	txID := e.helper("BlockID", "names an atomic block, or a call.", "  uint64 client = 1;\n  uint64 seq = 2;\n")
	return e.helper("Error", "is an error: its text, and what it is or wraps, by numbers.",
		fmt.Sprintf("  string text = 1;\n  repeated uint64 framework = 2 [packed = false];\n  repeated %s known = 3;\n  repeated %s "+
			"in_doubt = 4;\n  repeated %s call = 5;\n", known, txID, txID))
}

// foreignMessage returns the field type for a protobuf message that is declared elsewhere. A well-known message is imported. Any
// other is described as bytes, which is the same on the wire.
func (e *protoEmitter) foreignMessage(t *check.Type) (text, comment string) {
	o := types.Unalias(t.Go.(*types.Pointer).Elem()).(*types.Named).Obj()
	if path := wellKnown[o.Pkg().Path()]; path != "" {
		e.imports[path] = true
		return ".google.protobuf." + o.Name(), ""
	}

	return "bytes", "an encoded message, in Go " + o.Pkg().Name() + "." + o.Name()
}

// errorsComment returns a comment that lists the errors by number.
func (e *protoEmitter) errorsComment() string {
	if len(e.m.Errors) == 0 || len(e.m.Interfaces) == 0 {
		return ""
	}

	var b strings.Builder
	fmt.Fprintf(&b, "\n// Errors that methods return are %s; those of this package have these numbers:\n//\n", e.errorMessage())

	for _, d := range e.m.Errors {
		fmt.Fprintf(&b, "//   %d %s", d.Number, d.Name)
		if d.Type != nil {
			fmt.Fprintf(&b, ", value is a %s", e.message(d.Type))
		}
		b.WriteByte('\n')
	}

	return b.String()
}

// snakeCase converts a Go name to protobuf style: WineID becomes wine_id.
func snakeCase(name string) string {
	var b strings.Builder
	s := ASCII(name)
	upper := func(i int) bool { return 'A' <= s[i] && s[i] <= 'Z' }
	for i := range len(s) {
		// A word begins at a capital that does not follow another capital, or that is followed by a lowercase letter: HTTPServer
		// becomes http_server.
		if upper(i) && i > 0 && s[i-1] != '_' && (!upper(i-1) || i+1 < len(s) && !upper(i+1) && s[i+1] != '_' && !('0' <= s[i+1] && s[i+1] <= '9')) {
			b.WriteByte('_')
		}
		b.WriteByte(s[i])
	}

	return strings.ToLower(b.String())
}

// ASCII converts a name to a valid protobuf identifier. Characters beyond ASCII, and a leading underscore, become their code
// point, such as U00E4. Other punctuation becomes "_".
func ASCII(name string) string {
	var b strings.Builder
	for i, r := range name {
		switch {
		case r < 0x80 && (r != '_' || i > 0):
			if r != '_' && !('0' <= r && r <= '9') && !('a' <= r && r <= 'z') && !('A' <= r && r <= 'Z') {
				r = '_'
			}
			b.WriteRune(r)
		default:
			fmt.Fprintf(&b, "U%04X", r)
		}
	}

	return b.String()
}
