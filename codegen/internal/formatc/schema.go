package main

import (
	"cmp"
	"errors"
	"fmt"
	"go/ast"
	"go/token"
	"go/types"
	"reflect"
	"slices"
	"strconv"
	"strings"
)

// This file parses the pb tags and the //pb: directives of one package; doc.go describes their syntax. newSchema first turns both
// into one list of words for each message. A word that begins with a digit is a field, and any other is an option. parse then
// builds the fields from those words, and resolve finds their Go types. Errors are collected in schema.err, which run checks
// after codecs.go and proto.go have printed the schema.

const (
	// The known options. A field inherits the options in inheritedOptions from its message.
	inheritedOptions = "always copy cast loose"
	messageOptions   = inheritedOptions + " described append decode wrap order grow before check unknown vet with given"
	fieldOptions     = inheritedOptions + " zigzag fixed clamp positive omitzero omitempty known pass if has max limit once counted bounded meter as " +
		"type name enc dec get put add write read"
)

// options maps the names of options to their values. An option without a value maps to "on".
type options map[string]string

func (o options) has(name string) bool { return o[name] != "" }

// schema holds the messages of one package.
type schema struct {
	*source
	messages []*message
	docs     map[token.Pos]string      // the comments of struct fields, by position
	imports  map[string]*types.Package // by name
	inlined  map[types.Type]bool       // structs with the tag "inline" that no field holds as a message
	out      strings.Builder
	err      error
}

type message struct {
	options
	name, doc string
	pos       token.Pos
	typ       types.Type // nil if the message appears only in the .proto file
	words     []string   // the words of its tags and directives
	fields    []*field   // in the order in which they are written
}

// field is one numbered field of a message. path leads to it from the message's Go struct, such as "Root.Client".
type field struct {
	options
	parent            *message
	number            int
	path, doc         string
	idExpr            string     // the expression for the wire.ID whose kind or key this field is, or ""
	typ               types.Type // without the list and the pointer
	isList, isPointer bool
}

func (s *schema) fail(m *message, format string, args ...any) {
	s.err = errors.Join(s.err, fmt.Errorf("%s: %s: %s", s.fset.Position(m.pos), m.name, fmt.Sprintf(format, args...)))
}

func newSchema(src *source) *schema {
	s := &schema{source: src, inlined: map[types.Type]bool{}, docs: map[token.Pos]string{}, imports: map[string]*types.Package{}}
	for _, p := range s.pkg.Imports() {
		s.imports[p.Name()] = p
	}

	structs := s.structMessages()
	var shared message
	for _, file := range s.files {
		for _, group := range file.Comments {
			// m is the message that //pb:options and //pb:fields add to: the struct below this comment, or its last
			// //pb:message.
			m, doc := structs[group], group.Text()
			for _, c := range group.List {
				switch words := strings.Fields(c.Text); {
				case words[0] == "//pb:package":
					shared.words = append(shared.words, words[1:]...)
				case words[0] == "//pb:message" && len(words) > 2:
					m = &message{name: words[1], doc: doc, pos: c.Pos(), words: words[3:]}
					m.typ = s.lookup(m, words[2])
					doc = ""
					s.messages = append(s.messages, m)
				case (words[0] == "//pb:options" || words[0] == "//pb:fields") && m != nil:
					m.words = append(m.words, words[1:]...)
				case strings.HasPrefix(words[0], "//pb:"):
					s.fail(&message{name: words[0], pos: c.Pos()}, "this directive is unknown or out of place")
				}
			}
		}
	}

	s.messages = slices.DeleteFunc(s.messages, func(m *message) bool { return len(m.words) == 0 })
	for _, m := range s.messages {
		s.parse(m, slices.Concat(shared.words, m.words))
	}

	s.messages = slices.DeleteFunc(s.messages, func(m *message) bool { return s.inlined[m.typ] && !m.has("append") && !m.has("decode") })
	return s
}

// structMessages creates a message for each struct type, and returns the messages keyed by their doc comments. newSchema drops
// those without tags or directives.
func (s *schema) structMessages() map[*ast.CommentGroup]*message {
	byDoc := map[*ast.CommentGroup]*message{}
	for _, file := range s.files {
		var outer *ast.CommentGroup
		ast.Inspect(file, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.FuncDecl:
				return false
			case *ast.GenDecl:
				outer = n.Doc
			case *ast.Field:
				s.docs[n.Pos()] = n.Doc.Text() + n.Comment.Text()
			case *ast.TypeSpec:
				doc := cmp.Or(n.Doc, outer)
				name := n.Name.Name
				if _, ok := n.Type.(*ast.StructType); ok {
					m := &message{name: strings.ToUpper(name[:1]) + name[1:], doc: doc.Text(), pos: n.Pos()}
					m.typ = s.lookup(m, name)
					m.words = s.tagWords(m.typ, "")
					s.messages = append(s.messages, m)
					byDoc[doc] = m
				}
			}

			return true
		})
	}

	return byDoc
}

// tagWords returns the pb tags of a struct's fields as words, in the syntax of a directive.
func (s *schema) tagWords(t types.Type, prefix string) (words []string) {
	st := t.Underlying().(*types.Struct)
	for i := range st.NumFields() {
		path := prefix + st.Field(i).Name()
		for _, word := range strings.Fields(reflect.StructTag(st.Tag(i)).Get("pb")) {
			if word == "inline" {
				s.inlined[st.Field(i).Type()] = true
				words = append(words, s.tagWords(st.Field(i).Type(), path+".")...)
				continue
			}

			head, rest, _ := strings.Cut(word, ",")
			number, inner, _ := strings.Cut(head, "=")
			words = append(words, number+"="+strings.TrimSuffix(path+"."+inner, ".")+","+rest)
		}
	}

	return words
}

// lookup returns the type that a directive names, in this package or an imported one. It returns nil for "-", and after an
// error.
func (s *schema) lookup(m *message, name string) types.Type {
	scope := s.pkg.Scope()
	if pkg, rest, _ := strings.Cut(name, "."); rest != "" && s.imports[pkg] != nil {
		scope = s.imports[pkg].Scope()
		name = rest
	}

	if found := scope.Lookup(name); found != nil {
		return found.Type()
	}

	if name != "-" {
		s.fail(m, "the type %s is unknown", name)
	}

	return nil
}

// setOption applies one word, NAME or NAME=VALUE, to o. known lists the names that are allowed.
func (s *schema) setOption(m *message, o options, known, word string) {
	name, value, _ := strings.Cut(word, "=")
	if !slices.Contains(strings.Fields(known), name) {
		s.fail(m, "the option %q is unknown", name)
	}

	o[name] = cmp.Or(value, "on")
	if value == "off" {
		delete(o, name)
	}
}

// parse sets the options and the fields of m. The fields are sorted in the order in which they are written.
func (s *schema) parse(m *message, words []string) {
	m.options = options{}
	var fields []string
	for _, word := range words {
		if word[0] >= '0' && word[0] <= '9' {
			fields = append(fields, word)
		} else {
			s.setOption(m, m.options, messageOptions, word)
		}
	}

	for _, word := range fields {
		parts := strings.Split(strings.TrimSuffix(word, ","), ",")
		number, path, _ := strings.Cut(parts[0], "=")
		f := &field{options: options{}, parent: m, path: path}
		f.number, _ = strconv.Atoi(number)
		if f.number == 0 || slices.ContainsFunc(m.fields, func(g *field) bool { return g.number == f.number }) {
			s.fail(m, "the number %s is invalid or taken", number)
		}

		for _, name := range strings.Fields(inheritedOptions) {
			f.options[name] = m.options[name]
		}

		for _, option := range parts[1:] {
			s.setOption(m, f.options, fieldOptions, option)
		}

		if f.has("positive") {
			f.options["if"], f.options["max"] = "v."+path+">0", "math.MaxInt64"
		}

		s.resolve(f)
		m.fields = append(m.fields, f)
	}

	slices.SortFunc(m.fields, func(f, g *field) int { return cmp.Or(f.rank()-g.rank(), f.number-g.number) })
}

// rank returns the index of the range that contains the field in the message's "order" option. Fields outside all ranges come
// last.
func (f *field) rank() int {
	spans := strings.Split(f.parent.options["order"], ",")
	for i, span := range spans {
		var from, to int
		_, _ = fmt.Sscanf(span, "%d-%d", &from, &to) // the end of the range is optional
		if from <= f.number && f.number <= max(from, to) {
			return i
		}
	}

	return len(spans)
}

// resolve follows the path of a field to its type, and records whether that is a list, a pointer or a part of a wire.ID.
func (s *schema) resolve(f *field) {
	t := cmp.Or[types.Type](f.parent.typ, types.Typ[types.Invalid])
	for step := range strings.SplitSeq(f.path, ".") {
		found, _, _ := types.LookupFieldOrMethod(t, true, s.pkg, step)
		if v, ok := found.(*types.Var); ok {
			t = v.Type()
			f.doc = cmp.Or(f.doc, s.docs[v.Pos()])
		} else if types.Unalias(t).String() == module+"grains/wire.ID" && (step == "Kind" || step == "Key") {
			t, f.idExpr = types.Typ[types.String], strings.TrimSuffix("v."+f.path, "."+step)
		} else {
			t = types.Typ[types.Invalid]
			if !f.has("type") {
				s.fail(f.parent, "there is no field %s", f.path)
			}
		}
	}

	if list, ok := t.Underlying().(*types.Slice); ok && !types.Identical(list.Elem(), types.Typ[types.Byte]) {
		t = list.Elem()
		f.isList = true
	}

	if ptr, ok := t.(*types.Pointer); ok {
		t = ptr.Elem()
		f.isPointer = true
	}

	f.typ, s.inlined[t] = t, false // a field holds t as a whole, so t stays a message even if it is inlined elsewhere
}

// kind is the field's scalar type in protobuf, or "array", "time" or "message".
func (f *field) kind() string {
	switch t := f.typ.Underlying().(type) {
	case *types.Slice:
		return "bytes"
	case *types.Array:
		return "array"
	case *types.Basic:
		switch {
		case f.has("fixed"):
			return "fixed64"
		case f.has("zigzag"):
			return "sint64"
		case t.Kind() == types.Float64:
			return "double"
		case t.Info()&types.IsUnsigned != 0:
			return "uint64"
		case t.Info()&types.IsInteger != 0:
			return "int64"
		case t.Kind() == types.Bool, t.Kind() == types.String:
			return t.Name()
		}
	}

	if f.typ.String() == "time.Time" {
		return "time"
	}

	return "message"
}

// messageOf returns the message that a field holds.
func (s *schema) messageOf(f *field) *message {
	for _, m := range s.messages {
		if m.name == f.options["as"] || !f.has("as") && m.typ != nil && types.Identical(m.typ, f.typ) {
			return m
		}
	}

	s.fail(f.parent, "%s: no message has the type %s: declare one, or give the field a type and functions", f.path, f.typ)
	return f.parent
}

// line adds a line to the output. flush returns the output and clears it.
func (s *schema) line(format string, args ...any) { fmt.Fprintf(&s.out, format+"\n", args...) }

func (s *schema) flush() string {
	defer s.out.Reset()
	return s.out.String()
}
