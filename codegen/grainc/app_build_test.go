package main

import (
	"encoding/json"
	"fmt"
	"go/ast"
	"go/parser"
	"go/scanner"
	"go/token"
	"go/types"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// build is an app with what its generated code says: where each thing is stored, and by which codecs.
//
// Compiling thousands of packages would take an hour. So the codecs, with the generated functions and the types that they
// need, are copied into one program, under names that end in the build's number.
type build struct {
	*app
	number int
	places map[string]*place // by the thing's name in Go
	schema any               // as in JSON
	// exports are the expressions that the program has of the build, and decls the declarations that they may need.
	exports []string
	decls   map[string]string
}

// place is where a thing is stored.
type place struct {
	kind, address string
	// codecs are indexes of exports. So is key, the function that makes a key's text; it is 0 if there are no keys.
	codecs []int
	key    int
}

var (
	codecName = regexp.MustCompile(`\b(codec|migratedCodec)\w+`)
	hashText  = regexp.MustCompile(`0x[0-9a-f]{16}`)
)

// newBuild reads the generated code of an app.
func newBuild(t *testing.T, a *app, generated []byte) *build {
	b := &build{app: a, places: map[string]*place{}, exports: []string{"nil"}, decls: map[string]string{}}
	b.declare(t, a.source())
	delete(b.decls, "carry")

	if generated == nil {
		return b
	}

	r := &codeReader{build: b, text: string(generated), values: map[string]ast.Expr{}, keys: map[string]int{}}
	r.file = b.declare(t, r.text)
	r.read()

	return b
}

// declare notes the declarations of a file, but for methods.
func (b *build) declare(t *testing.T, text string) *ast.File {
	f, err := parser.ParseFile(token.NewFileSet(), "", text, parser.SkipObjectResolution)
	require.NoError(t, err, text)

	for _, d := range f.Decls {
		switch d := d.(type) {
		case *ast.FuncDecl:
			if d.Recv == nil {
				b.decls[d.Name.Name] = cut(text, d)
			}
		case *ast.GenDecl:
			for _, s := range d.Specs {
				switch s := s.(type) {
				case *ast.TypeSpec:
					b.decls[s.Name.Name] = "type " + cut(text, s)
				case *ast.ValueSpec:
					b.decls[s.Names[0].Name] = "var " + cut(text, s)
				}
			}
		}
	}

	delete(b.decls, "_")
	return f
}

func cut(text string, n ast.Node) string { return text[n.Pos()-1 : n.End()-1] }

func (b *build) export(expr string) int {
	b.exports = append(b.exports, expr)
	return len(b.exports) - 1
}

// codeReader finds the places of a build in its generated file.
type codeReader struct {
	*build
	text   string
	file   *ast.File
	values map[string]ast.Expr // of package-level variables
	keys   map[string]int      // by kind
}

func (r *codeReader) read() {
	var lists []*ast.FuncDecl
	for n := range ast.Preorder(r.file) {
		if v, ok := n.(*ast.ValueSpec); ok && len(v.Values) > 0 {
			r.values[v.Names[0].Name] = v.Values[0]
		}

		f, ok := n.(*ast.FuncDecl)
		switch {
		case !ok || f.Recv != nil:
		case strings.HasPrefix(f.Name.Name, "Get"):
			ref := calls(f, "wire.NewRef")[0]
			r.keys[unquoted(ref.Args[1])] = r.export(fmt.Sprintf("func(key %s) string { return %s }",
				cut(r.text, f.Type.Params.List[1].Type), cut(r.text, ref.Args[2])))
		case f.Name.Name == "GrainSchema":
			r.schema = literalValue(f.Body.List[0].(*ast.ReturnStmt).Results[0].(*ast.UnaryExpr).X)
		case f.Name.Name == "Grains" || f.Name.Name == "Shared":
			lists = append(lists, f)
		}
	}

	for _, f := range lists {
		for _, call := range calls(f, "") {
			r.listed(call, f)
		}
	}

	for _, call := range calls(r.file, "crdt.Field") {
		r.lattice(unquoted(call.Args[1]), "card", cut(r.text, call.Args[0]), call.Args[3:])
	}
}

// listed reads a call in the lists of kinds.
func (r *codeReader) listed(call *ast.CallExpr, in *ast.FuncDecl) {
	function := types.ExprString(call.Fun)
	if function == "wire.NewKind" {
		r.grainKind(call)
	}

	name, _, _ := strings.Cut(function, ".")
	if len(call.Args) > 0 && r.named(name) == nil {
		name = cut(r.text, call.Args[0])
	}

	if function == "stream.Subscribed" {
		kind := unquoted(calls(call, "wire.NewKind")[0].Args[0])
		for _, handle := range calls(call, "stream.Handle") {
			address := cut(r.text, handle.Args[0]) + " " + unquoted(handle.Args[1])
			r.places[handle.Args[2].(*ast.SelectorExpr).Sel.Name] = &place{kind: kind, address: address}
		}
	}

	t := r.named(name)
	if t == nil || t.called == "" || r.places[name] != nil {
		return
	}

	switch t.sort {
	case variableSort:
		if strings.HasPrefix(function, "variable.") && !strings.Contains(function, "(") {
			r.lattice(name, t.called, function, call.Args[1:])
		}
	case viewSort:
		if function == "wire.NewNode" { // its copies are kept apart by the last hash of its line
			line, _, _ := strings.Cut(r.text[call.Pos():in.End()-1], "\n")
			hashes := hashText.FindAllString(line, -1)
			r.place(name, t.called, hashes[len(hashes)-1], call.Args[1])
		}
	case streamSort:
		r.place(name, t.called, function, call.Args[1])
	case sagaSort:
		r.place(name, "saga:"+t.called, "data", call.Args[1])
	case signalSort:
		r.place(name, "saga:waits", t.called, call.Args[0])
	case processSort:
		r.place(name, t.called, "process")
	}

	if key := t.key.text(t.id); key != "" && r.places[name] != nil {
		r.places[name].key = r.export("wire.MustKeyCodec[" + key + "]().Text")
	}
}

func (r *codeReader) named(name string) *thing {
	return first(r.things, func(t *thing) bool { return t.now == name })
}

func (r *codeReader) place(name, kind, address string, codecs ...ast.Expr) *place {
	p := &place{kind: kind, address: address, key: r.keys[kind]}
	for _, codec := range codecs {
		p.codecs = append(p.codecs, r.export(cut(r.text, codec)))
	}

	r.places[name] = p
	return p
}

// lattice makes the lattices part of the address, and takes the codecs inside of them.
func (r *codeReader) lattice(name, kind, address string, args []ast.Expr) {
	p := r.place(name, kind, address)
	for _, arg := range args {
		p.address += " " + codecName.ReplaceAllStringFunc(cut(r.text, arg), func(codec string) string {
			p.codecs = append(p.codecs, r.export(codec))
			return "_"
		})
	}
}

func (r *codeReader) grainKind(call *ast.CallExpr) {
	kind := unquoted(call.Args[0])
	for _, function := range []string{"wire.Bind", "wire.Keep", "wire.KeepJournal"} {
		for _, bind := range calls(call, function) {
			codec := bind.Args[min(5, len(bind.Args)-1)]
			r.place(bind.Args[3].(*ast.UnaryExpr).X.(*ast.SelectorExpr).Sel.Name, kind, function+" "+cut(r.text, bind.Args[1]), codec)
		}
	}

	for _, handler := range call.Args[3:] {
		method := map[string]ast.Expr{}
		for _, e := range r.values[cut(r.text, handler.(*ast.UnaryExpr).X)].(*ast.CompositeLit).Elts {
			method[cut(r.text, e.(*ast.KeyValueExpr).Key)] = e.(*ast.KeyValueExpr).Value
		}
		r.place(unquoted(method["Name"]), kind, "method "+cut(r.text, method["Number"]), method["Args"])
	}
}

// calls returns the calls of a function; of all functions for "".
func calls(in ast.Node, function string) (all []*ast.CallExpr) {
	for n := range ast.Preorder(in) {
		if call, ok := n.(*ast.CallExpr); ok && (function == "" || types.ExprString(call.Fun) == function) {
			all = append(all, call)
		}
	}

	return all
}

func unquoted(e ast.Expr) string {
	text, _ := strconv.Unquote(e.(*ast.BasicLit).Value)
	return text
}

// literalValue returns a literal of texts and numbers in the form that JSON gives it.
func literalValue(e ast.Expr) any {
	if basic, ok := e.(*ast.BasicLit); ok {
		if n, err := strconv.ParseInt(basic.Value, 0, 64); err == nil {
			return n
		}
		return unquoted(e)
	}

	if name, ok := e.(*ast.Ident); ok {
		return name.Name == "true"
	}

	var list []any
	fields := map[string]any{}
	for _, element := range e.(*ast.CompositeLit).Elts {
		if pair, ok := element.(*ast.KeyValueExpr); ok {
			fields[strings.Trim(types.ExprString(pair.Key), `"`)] = literalValue(pair.Value)
		} else {
			list = append(list, literalValue(element))
		}
	}

	if len(fields) > 0 {
		return fields
	}

	return list
}

// write writes the function that returns the exports, and all declarations that it needs.
func (b *build) write(to *strings.Builder) {
	queue := []string{fmt.Sprintf("func init() { Builds[%d] = func() []any { return []any{%s} } }", b.number, strings.Join(b.exports, ", "))}
	for seen := map[string]bool{}; len(queue) > 0; queue = queue[1:] {
		var s scanner.Scanner
		text := queue[0]
		written := 0
		previous := token.ILLEGAL
		s.Init(token.NewFileSet().AddFile("", 1, len(text)), []byte(text), nil, 0)

		for pos, tok, name := s.Scan(); tok != token.EOF; pos, tok, name = s.Scan() {
			if decl := b.decls[name]; tok == token.IDENT && previous != token.PERIOD && decl != "" {
				end := int(pos) - 1 + len(name)
				fmt.Fprintf(to, "%s_b%d", text[written:end], b.number)
				written = end

				if !seen[name] {
					seen[name], queue = true, append(queue, decl)
				}
			}

			previous = tok
		}

		to.WriteString(text[written:] + "\n")
	}
}

// compileCodecs makes the program of testdata/codecs with some builds, and starts it.
func compileCodecs(t *testing.T, builds []*build) *program {
	dir, path := scratch(t)
	main := "package main\n\n"
	number := 0
	for n, some := range slices.Collect(slices.Chunk(builds, 100)) {
		var code strings.Builder
		for _, b := range some {
			b.number = number
			number = number + 1
			b.write(&code)
		}

		name := fmt.Sprint("part", n)
		head := fmt.Sprintf("package %s\n\nimport . %q\n%svar carry = Carry\n", name, path+"/shared", importsOf(code.String()))
		write(t, head+code.String(), dir, name, "builds.go")
		main += fmt.Sprintf("import _ %q\n", path+"/"+name)
	}

	write(t, read(t, "testdata/codecs/codecs.go"), dir, "shared", "codecs.go")
	write(t, main+fmt.Sprintf("import %q\n\nfunc main() { codecs.Serve() }\n", path+"/shared"), dir, "main.go")
	return serve(t, dir, "-gcflags="+path+"/...=-N -l -dwarf=false")
}

// program is a process that answers each value of JSON with another.
type program struct {
	t         *testing.T
	questions *json.Encoder
	answers   *json.Decoder
}

// serve builds the program in a directory and starts it. It ends with the test.
func serve(t *testing.T, dir string, flags ...string) *program {
	binary := filepath.Join(t.TempDir(), "program.exe")
	goIn(t, dir, nil, slices.Concat([]string{"build", "-buildvcs=false", "-ldflags=-s -w", "-o", binary}, flags)...)
	cmd := exec.Command(binary)
	cmd.Stderr = os.Stderr
	in, err := cmd.StdinPipe()
	require.NoError(t, err)

	out, err := cmd.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, cmd.Start())
	t.Cleanup(func() {
		require.NoError(t, in.Close())
		require.NoError(t, cmd.Wait())
	})

	s := &program{t, json.NewEncoder(in), json.NewDecoder(out)}
	s.answers.UseNumber()
	return s
}

func (s *program) ask(question, answer any) {
	require.NoError(s.t, s.questions.Encode(question))
	require.NoError(s.t, s.answers.Decode(answer))
}
