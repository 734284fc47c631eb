package main

import (
	"cmp"
	"fmt"
	"go/format"
	"go/types"
	"maps"
	"regexp"
	"slices"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"
)

// This file prints format_gen.go. run calls codecs once for each package. Each message gets the encoder putName and the decoder
// consumeName, and the wrappers that its options append and decode request. writeFieldEncoder prints the code that writes one field,
// and writeFieldDecoder the code that reads one. Their branches are the options that doc.go explains. In the printed code, v is
// the message, b its bytes, f the wire.Field that was read last, and c the third parameter.

// scalars holds, for each kind of field, its wire type and three templates. value appends a value after its tag. field appends
// tag and value unless the value is zero; it is "" where package wire has no such function. read is the method of wire.Field that
// reads the value.
var scalars = map[string]struct {
	typ                protowire.Type
	value, field, read string
}{
	"bool":    {protowire.VarintType, "protowire.AppendVarint(%s, protowire.EncodeBool(bool(%s)))", "wire.AppendBool(b, %d, %s)", "Bool"},
	"uint64":  {protowire.VarintType, "protowire.AppendVarint(%s, uint64(%s))", "wire.AppendUint(b, %d, uint64(%s))", "Uint"},
	"int64":   {protowire.VarintType, "protowire.AppendVarint(%s, uint64(%s))", "wire.AppendUint(b, %d, uint64(%s))", "Uint"},
	"sint64":  {protowire.VarintType, "protowire.AppendVarint(%s, protowire.EncodeZigZag(int64(%s)))", "wire.AppendInt(b, %d, int64(%s))", "Int"},
	"fixed64": {protowire.Fixed64Type, "protowire.AppendFixed64(%s, uint64(%s))", "", "Fixed64"},
	"double":  {protowire.Fixed64Type, "protowire.AppendFixed64(%s, math.Float64bits(float64(%s)))", "wire.AppendFloat64(b, %d, %s)", "Float64"},
	"string":  {protowire.BytesType, "protowire.AppendString(%s, string(%s))", "wire.AppendString(b, %d, string(%s))", "Bytes"},
	"bytes":   {protowire.BytesType, "protowire.AppendBytes(%s, %s)", "wire.AppendBytes(b, %d, %s)", "Bytes"},
	"array":   {protowire.BytesType, "protowire.AppendBytes(%s, %s[:])", "", "Bytes"},
	"time":    {protowire.BytesType, "wire.AppendMoment(%s, %s)", "wire.AppendTime(b, %d, %s)", "Time"},
	"message": {read: "Bytes"},
}

// codecs returns the Go file, or nil if no message has a Go type, so that the package has only a .proto file.
func (s *schema) codecs() []byte {
	for _, m := range s.messages {
		if m.typ != nil {
			s.writeWrappers(m)
			s.writeEncoder(m)
			s.writeDecoder(m)
		}
	}

	body := s.flush()
	if body == "" {
		return nil
	}

	// Package wire has messages too, and cannot import itself.
	if s.pkg.Path() == module+"grains/wire" {
		body = regexp.MustCompile(`\bwire\.`).ReplaceAllString(body, "")
	}

	paths := map[string]string{"math": "math", "slices": "slices", "wire": module + "grains/wire", "meter": module + "crdt/meter",
		"protowire": "google.golang.org/protobuf/encoding/protowire"}
	for name, p := range s.imports {
		paths[name] = p.Path()
	}

	s.line("%spackage %s\n\nimport (", header, s.pkg.Name())
	for _, name := range slices.Sorted(maps.Keys(paths)) {
		if regexp.MustCompile(`[^.\w]` + name + `\.[A-Z]`).MatchString(body) {
			s.line("%q", paths[name])
		}
	}

	text, err := format.Source([]byte(s.flush() + ")\n" + body))
	if err != nil {
		s.err = cmp.Or(s.err, fmt.Errorf("%s: an option is not a Go expression: %w", s.pkg.Path(), err))
	}

	return text
}

func (s *schema) goType(t types.Type) string {
	return types.TypeString(t, func(p *types.Package) string {
		if p == s.pkg {
			return ""
		}
		s.imports[p.Name()] = p
		return p.Name()
	})
}

// call returns a call of function with args. If function is ".M", it returns a call of the method M of args[self], with the
// other arguments.
func call(function string, self int, args ...string) string {
	if function[0] == '.' {
		function = args[self] + function
		args = slices.Delete(args, self, self+1)
	}
	return function + "(" + strings.Join(args, ", ") + ")"
}

// decoderParamType is the type of the decoder's third parameter, if it has one. The option "with" gives both the encoder and the
// decoder such a parameter, and the option "given" only the decoder.
func (m *message) decoderParamType() string { return cmp.Or(m.options["given"], m.options["with"]) }

// thirdParam returns ", text" as a third parameter or argument, using c if text is empty. It returns "" if typ is "".
func thirdParam(typ, text string) string {
	if typ == "" {
		return ""
	}
	return ", " + cmp.Or(text, "c")
}

// writeWrappers prints the method of the option append, and the function of the option decode.
func (s *schema) writeWrappers(m *message) {
	t := s.goType(m.typ)
	if name, ptr := strings.CutPrefix(m.options["append"], "*"); name != "" {
		receiver, v := t, "&v"
		if ptr {
			receiver = "*" + t
			v = "v"
		}

		s.line("\n// %s appends the encoding to b.\nfunc (v %s) %[1]s(b []byte) []byte { return put%[3]s(b, %s) }", name, receiver, m.name, v)
	}

	if name, ptr := strings.CutPrefix(m.options["decode"], "*"); name != "" {
		result := t
		v := "v"
		err := "err"

		if ptr {
			result = "*" + t
			v = "&v"
		}

		if m.has("wrap") {
			err = call(m.options["wrap"], 0, err)
		}

		s.line("\n// %s decodes the message %s. Bytes alias b, unless their field is copied.", name, m.name)
		s.line("func %s(b []byte) (none %s, _ error) {\nvar v %s", name, result, t)
		s.line("if err := consume%s(b, &v); err != nil {\nreturn none, %s\n}\nreturn %s, nil\n}", m.name, err, v)
	}
}

// signature returns the name of a message, followed by the parameters of its encoder or decoder. paramType is the type of the
// third parameter, or "". Type parameters must allow any type.
func (s *schema) signature(m *message, paramType string) string {
	name, t := m.name, s.goType(m.typ)
	if bracket := strings.Index(t, "["); bracket >= 0 {
		name = name + t[bracket:]
		t = strings.ReplaceAll(t, " any", "")
	}

	return fmt.Sprintf("%s(b []byte, v *%s%s)", name, t, thirdParam(paramType, "c "+paramType))
}

func (s *schema) writeEncoder(m *message) {
	s.line("\nfunc put%s []byte {", s.signature(m, m.options["with"]))
	if m.has("grow") {
		s.line("b = slices.Grow(b, %s)", m.options["grow"])
	}

	for _, f := range m.fields {
		if f.options["write"] != "-" {
			s.writeFieldEncoder(f)
		}
	}

	s.line("return b\n}")
}

// writeFieldEncoder prints the statements that append one field. It first opens the conditions and the loop that the options
// require, and closes them at the end.
func (s *schema) writeFieldEncoder(f *field) {
	x, number, scalar := "v."+f.path, fmt.Sprint(f.number), scalars[f.kind()]
	if f.idExpr != "" {
		x += "()"
	}

	depth := 0
	openIf := func(needed bool, statement string) {
		if needed {
			s.line("%s {", statement)
			depth++
		}
	}

	tag := func(t protowire.Type) string {
		return strings.ReplaceAll(fmt.Sprintf("% #x", protowire.AppendTag(nil, protowire.Number(f.number), t)), " ", ", ")
	}
	openIf(f.has("if"), "if "+f.options["if"])
	openIf(f.has("has"), "if v."+f.options["has"])
	openIf(f.has("omitzero"), "if "+x+" != ("+s.goType(f.typ)+"{})")
	isHandwritten := f.has("write") || f.has("put")
	if f.isList && !isHandwritten {
		openIf(true, "for i := range "+x)
		x += "[i]"
	}

	openIf(f.isPointer && !isHandwritten, "if "+x+" != nil")
	value, address := x, "&"+x
	if f.isPointer {
		value = "(*" + x + ")"
		address = x
	}

	// Nested bytes follow their tag and one placeholder byte, into which wire.Sealed puts their length.
	nested := "b = append(b, %s, 0)\nb = wire.Sealed(%s, len(b))"
	if headerSize := protowire.SizeTag(protowire.Number(f.number)) + 1; f.has("omitempty") {
		nested = fmt.Sprintf("b = append(b, %%s, 0)\nb = wire.SealedUnlessEmpty(%%s, len(b)-%d, %[1]d)", headerSize)
	}

	// A zero must be written where its presence means something: in a list, behind a pointer, or with the option "has".
	switch always := (f.has("always") || f.has("has") || f.isList || f.isPointer) && !f.has("omitempty"); {
	case f.has("write"):
		s.line("b = %s", call(f.options["write"], 2, "b", number, "v"))
	case f.has("put"):
		s.line("b = %s", call(f.options["put"], 2, "b", number, x))
	case f.has("enc"):
		s.line(nested, tag(protowire.BytesType), call(f.options["enc"], 1, "b", value))
	case f.kind() == "message":
		m := s.messageOf(f)
		s.line(nested, tag(protowire.BytesType), call("put"+m.name, 0, "b", address+thirdParam(m.options["with"], f.options["pass"])))
	case always || scalar.field == "":
		openIf(!always && f.has("fixed"), "if "+x+" != 0")
		s.line("b = "+scalar.value, "append(b, "+tag(scalar.typ)+")", value)
	default:
		s.line("b = "+scalar.field, f.number, x)
	}

	s.out.WriteString(strings.Repeat("}\n", depth))
}

func (s *schema) writeDecoder(m *message) {
	s.line("\nfunc consume%s (err error) {", s.signature(m, m.decoderParamType()))
	if m.has("before") {
		s.line("if err := %s; err != nil {\nreturn err\n}", call(m.options["before"], 0, "v", "b"))
	}

	s.line("var f wire.Field\nfor off := 0; off < len(b) && err == nil; {\noff, err = f.Read(b, off)")
	if m.has("vet") { // names a function that validates each field after it is read
		s.line("err = %s(&f, err)", m.options["vet"])
	}

	s.line("if err != nil {\nreturn err\n}\nswitch f.Number {")
	for _, f := range m.fields {
		s.line("case %d:", f.number)
		if f.options["read"] != "-" {
			s.writeFieldDecoder(f)
		}
	}

	if m.has("unknown") {
		s.line("default:\nerr = %s(f)", m.options["unknown"])
	}

	s.line("}\n}")
	if m.has("check") {
		s.line("if err == nil {\nerr = %s\n}", call(m.options["check"], 0, "v"))
	}

	s.line("return err\n}")
}

// writeRejection prints, if needed, a statement that returns an error when condition holds.
func (s *schema) writeRejection(needed bool, condition, text string, args ...string) {
	if needed {
		s.line("if %s {\nreturn f.Errorf(%q, %s)\n}", condition, text, strings.Join(args, ", "))
	}
}

// writeFieldDecoder prints the decoder's case for one field: first the checks and the allocations, then the assignment.
func (s *schema) writeFieldDecoder(f *field) {
	x := "v." + f.path
	if f.has("known") {
		s.line("if !(%s) {\nerr = %s(f)\ncontinue\n}", f.options["known"], f.parent.options["unknown"])
	}

	s.writeRejection(f.has("once"), x+" != nil", "it comes twice")
	limit, tooMany := f.options["limit"], "more than %d "+strings.ReplaceAll(f.name(), "_", " ")
	if f.has("counted") {
		s.line("if %s == nil {\nn := 0\n_ = wire.EachField(b, func(f wire.Field) error {\nif f.Number == %d {\nn++\n}\nreturn nil\n})", x, f.number)
		s.writeRejection(limit != "", "n > "+limit, tooMany, limit)
		s.line("%s = meter.Grow(nil, %[1]s, n)\n}", x)
	} else {
		s.writeRejection(limit != "", "len("+x+") >= "+limit, tooMany, limit)
	}

	// Both options grow a list for one more element. wire.Roomy rejects a list whose memory is out of proportion to its encoding,
	// and meter.Grow counts the memory towards the limit for decoding untrusted bytes.
	if f.has("bounded") {
		s.line("if %s, err = wire.Roomy(%[1]s, b, f); err != nil {\nreturn err\n}", x)
	}
	if f.has("meter") {
		s.line("%s = meter.Grow(b, %[1]s, 1)", x)
	}
	if f.has("has") {
		s.line("v.%s = true", f.options["has"])
	}

	switch {
	case f.has("read"):
		s.line("err = %s", call(f.options["read"], 0, "v", "f"))
	case f.has("add"):
		s.line("%s, err = %s", x, call(f.options["add"], 0, x, "f"))
	case f.idExpr != "": // rebuild the wire.ID from the part that was just read and the current value of the other part
		kind, key := s.writeValueDecoder(f), f.idExpr+".Key()"
		if strings.HasSuffix(f.path, "Key") {
			kind, key = f.idExpr+".Kind()", kind
		}

		x = f.idExpr
		if x == "v" {
			x = "*v"
		}

		s.line("%s = wire.NewID(%s, %s)", x, kind, key)
	case f.isList:
		s.line("%s = append(%[1]s, %s)", x, s.writeValueDecoder(f))
	default:
		s.line("%s = %s", x, s.writeValueDecoder(f))
	}
}

// writeValueDecoder writes the statements that read one value and set err. It returns the expression of the value.
func (s *schema) writeValueDecoder(f *field) string {
	t, kind := s.goType(f.typ), f.kind()
	if f.has("get") {
		if f.isPointer {
			t = "*" + t
		}
		s.line("var x %s\nx, err = %s(f)", t, f.options["get"])
		return "x"
	}

	read, value := scalars[kind].read, t+"(raw)"
	if f.has("dec") {
		read = "Bytes"
	} else if kind == "bool" && f.has("cast") {
		read = "Uint"
		value = "raw != 0"
	}

	switch {
	case f.has("loose") && read == "Bytes":
		s.line("_, raw := f.Raw()")
	case f.has("loose") && (read == "Uint" || read == "Fixed64"):
		s.line("raw, _ := f.Raw()")
	default:
		s.line("raw, bad := f.%s()\nif bad != nil {\nreturn bad\n}", read)
	}

	if limit := f.options["max"]; read == "Bytes" {
		s.writeRejection(limit != "", "len(raw) > "+limit, "%d bytes, of %d at most", "len(raw)", limit)
	} else {
		s.writeRejection(limit != "", "uint64(raw) > uint64("+limit+")", "%d, of %d at most", "raw", "uint64("+limit+")")
	}

	switch {
	case f.has("dec"):
		s.line("var x %s\nx, err = %s(raw)", t, f.options["dec"])
		value = "x"
	case kind == "message":
		m := s.messageOf(f)
		if f.parent.decoderParamType() == "" && !f.has("pass") {
			f.options["pass"] = "*new(" + m.decoderParamType() + ")"
		}

		s.line("var x %s\nerr = consume%s(raw, &x%s)", t, m.name, thirdParam(m.decoderParamType(), f.options["pass"]))
		value = "x"
	case f.has("clamp"):
		value = t + "(min(raw, uint64(" + f.options["clamp"] + ")))"
	case kind == "array":
		s.writeRejection(true, "len(raw) != len("+t+"{})", "%d bytes where %d are expected", "len(raw)", "len("+t+"{})")
	case kind == "bytes" && f.has("copy"):
		value = "append(" + t + "{}, raw...)"
		// A number that does not fit a narrower Go type is rejected, unless the option cast allows truncation or the option max has
		// bounded it.
	case strings.HasSuffix(kind, "int64") && !f.has("cast") && !f.has("max"):
		narrow := !strings.HasSuffix(f.typ.Underlying().String(), "64")
		s.writeRejection(narrow, "uint64("+value+") != uint64(raw)", "%d does not fit into its type", "raw")
	}

	if f.isPointer {
		return "new(" + value + ")"
	}

	return value
}
