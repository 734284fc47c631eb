package main

import (
	"cmp"
	"fmt"
	"go/types"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// This file prints format_gen.proto, which describes a package's messages with their Go comments. run calls protoText once for
// each package. The codecs do not depend on it. It documents the formats, and golden_test.go uses it to decode the recorded
// sample encodings with the protobuf library.

// protoText returns the .proto file, or nil. It is proto2, where a zero may be written and a string may hold any bytes.
func (s *schema) protoText() []byte {
	imports := map[string]bool{}
	for _, m := range s.messages {
		if m.has("described") { // a handwritten .proto file describes the package
			return nil
		}

		s.line("\n%smessage %s {", comment("", m.doc), m.name)
		previousDoc := ""
		for _, f := range m.fields {
			if f.doc != previousDoc { // the parts of one Go field share its comment
				s.out.WriteString(comment("  ", f.doc))
			}
			previousDoc = f.doc
			s.line("%s  %s %s = %d;", comment("  ", constants(f.typ)), s.protoType(f, imports), f.name(), f.number)
		}

		s.line("}")
	}

	body := s.flush()
	s.line("%ssyntax = \"proto2\";\n\npackage %s;", header, protoPackage(s.pkg))

	for _, path := range slices.Sorted(maps.Keys(imports)) {
		s.line("import %q;", strings.TrimPrefix(path, module)+"/"+protoFile)
	}

	if strings.Contains(body, " UnixTime ") {
		s.line("\nmessage UnixTime {\n  optional sint64 seconds = 1;\n  optional sint64 nanoseconds = 2;\n}")
	}

	return []byte(s.flush() + body)
}

func protoPackage(p *types.Package) string {
	return "martinelli." + strings.ReplaceAll(strings.TrimPrefix(p.Path(), module), "/", ".")
}

// protoType returns the label and the type of a field. It adds the package of a foreign message to imports.
func (s *schema) protoType(f *field, imports map[string]bool) string {
	t, list := strings.CutPrefix(cmp.Or(f.options["type"], f.kind()), "[]")
	switch pkg, name, foreign := strings.Cut(t, "."); {
	case foreign && s.imports[pkg] != nil:
		t, imports[s.imports[pkg].Path()] = protoPackage(s.imports[pkg])+"."+name, true
	case t == "message":
		t = s.messageOf(f).name
	case t == "array":
		t = "bytes"
	case t == "time":
		t = "UnixTime"
	}

	if list || f.isList {
		return "repeated " + t
	}

	return "optional " + t
}

var wordEnd = regexp.MustCompile(`([a-z0-9])([A-Z])|\.`)

// name returns the field's name in the .proto file: its option name, or its path in snake case.
func (f *field) name() string {
	return cmp.Or(f.options["name"], strings.ToLower(wordEnd.ReplaceAllString(f.path, "${1}_$2")))
}

// constants lists the named values of an enumeration, which is a named uint8. It returns "" for other types.
func constants(t types.Type) string {
	named, ok := t.(*types.Named)
	if !ok || !types.Identical(t.Underlying(), types.Typ[types.Uint8]) {
		return ""
	}

	var lines []string
	scope := named.Obj().Pkg().Scope()
	for _, name := range scope.Names() {
		if c, ok := scope.Lookup(name).(*types.Const); ok && c.Type() == t {
			lines = append(lines, fmt.Sprintf("%4s %s\n", c.Val(), name))
		}
	}

	slices.Sort(lines)
	return strings.Join(lines, "")
}

func comment(indent, text string) (lines string) {
	for line := range strings.Lines(text) {
		lines += indent + strings.TrimSpace("// "+line) + "\n"
	}
	return lines
}
