package main

import (
	"bytes"
	"fmt"
	"go/ast"
	"go/parser"
	"go/printer"
	"go/token"
	"go/types"
	"maps"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/mod/modfile"
)

// This file tells dev whether an edit can change what the offline node does. As a linker would, it starts at the code that the
// node runs, and follows names to their declarations. It has no types, so a name stands for everything that is called so in the
// package and in those that the file imports. That can cause a needless build of the node, but never a missed one.
//
// The node neither hosts nor calls grains: the client sends calls to the silos itself. So the methods of grains are left out, and
// so are their stubs and what GrainSchema says about them.

// nodeHash changes whenever the offline node must be built again.
func (in inputs) nodeHash() []byte {
	all := maps.Clone(in.sources)
	maps.Copy(all, in.generated)
	n := nodeSources{module: all, packages: map[string]*goPackage{}, used: files{"go.mod": all["go.mod"], "go.sum": all["go.sum"]}}
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if path.Ext(name) == ".go" {
			n.parse(name, in.generated[name] != nil)
		}
	}

	for _, p := range n.packages {
		if p.hasGrains {
			n.link(p)
		}
	}

	for _, p := range n.packages {
		for _, f := range p.files {
			if p.linked {
				n.describe(f)
			}
		}
	}

	return n.used.hash()
}

// nodeSources finds the parts of a module that the offline node uses.
type nodeSources struct {
	module   files
	packages map[string]*goPackage // by import path
	used     files                 // the result
}

type goPackage struct {
	files     []*goFile
	byName    map[string][]*declaration // a method is listed under the name of its type
	roots     []*declaration            // these run in any program that links the package
	hasGrains bool
	linked    bool
}

type goFile struct {
	*ast.File
	name         string
	pkg          *goPackage
	generated    bool            // by grainc
	qualifiers   map[string]bool // of the whole file, before anything is left out
	declarations []*declaration
}

type declaration struct {
	ast.Node
	file    *goFile
	reached bool
}

// parse adds a file to its package. It need not report errors, because the hash counts only after the server has compiled.
func (n *nodeSources) parse(name string, generated bool) {
	tree, _ := parser.ParseFile(token.NewFileSet(), name, n.module[name], parser.SkipObjectResolution)
	if tree.Name.Name == "main" {
		return
	}

	importPath := path.Join(modfile.ModulePath(n.module["go.mod"]), path.Dir(name))
	p := n.packages[importPath]
	if p == nil {
		p = &goPackage{byName: map[string][]*declaration{}}
		n.packages[importPath] = p
	}

	f := &goFile{File: tree, name: name, pkg: p, qualifiers: qualifiers(tree)}
	f.generated = generated && strings.HasPrefix(path.Base(name), "grain_gen.")
	p.files = append(p.files, f)
	p.hasGrains = p.hasGrains || f.generated

	for _, d := range tree.Decls {
		switch d := d.(type) {
		case *ast.FuncDecl:
			f.addFunction(d)
		case *ast.GenDecl:
			f.addGroup(d)
		}
	}
}

func (f *goFile) add(node ast.Node, isRoot bool, names ...string) {
	d := &declaration{Node: node, file: f}
	f.declarations = append(f.declarations, d)

	for _, name := range names {
		if name != "_" {
			f.pkg.byName[name] = append(f.pkg.byName[name], d)
		}
	}

	if isRoot {
		f.pkg.roots = append(f.pkg.roots, d)
	}
}

func (f *goFile) addFunction(d *ast.FuncDecl) {
	switch name := d.Name.Name; {
	case d.Recv.NumFields() > 0:
		f.add(d, false, typeName(d.Recv.List[0].Type))
	case f.generated && name == "GrainSchema":
		f.addSchema(d)
	default:
		f.add(d, name == "init" || f.generated && name == "Shared", name)
	}
}

func (f *goFile) addGroup(group *ast.GenDecl) {
	var constants []string
	for _, spec := range group.Specs {
		switch spec := spec.(type) {
		case *ast.TypeSpec:
			if i, ok := spec.Type.(*ast.InterfaceType); ok && embeds(i.Methods, "Keyed") {
				i.Methods.List = slices.DeleteFunc(i.Methods.List, func(m *ast.Field) bool { return m.Names != nil })
			}

			names := []string{spec.Name.Name}
			if spec.Assign.IsValid() { // Methods that are declared on an alias belong to its target.
				names = append(names, typeName(spec.Type))
			}

			f.add(spec, false, names...)
		case *ast.ValueSpec:
			var names []string
			for _, name := range spec.Names {
				names = append(names, name.Name)
			}

			if group.Tok == token.CONST {
				constants = append(constants, names...)
			} else { // An initializer may have effects, but those of grainc have none.
				f.add(spec, !f.generated, names...)
			}
		}
	}

	if constants != nil { // The value of one may depend on those before it.
		f.add(group, false, constants...)
	}
}

// addSchema adds GrainSchema without the states and the methods of grains. Each entry in its table of types becomes a declaration,
// whose name is the entry's key in quotes. So a type that only methods use is not reached.
func (f *goFile) addSchema(schema *ast.FuncDecl) {
	for node := range ast.Preorder(schema) {
		literal, ok := node.(*ast.CompositeLit)
		if !ok {
			continue
		}

		literal.Elts = slices.DeleteFunc(literal.Elts, func(element ast.Expr) bool {
			switch element := element.(type) {
			case *ast.KeyValueExpr:
				key, isType := element.Key.(*ast.BasicLit)
				if isType {
					f.add(element, false, key.Value)
				}
				return isType || types.ExprString(element.Key) == "Methods"
			case *ast.CompositeLit:
				return typeName(literal.Type) == "KindSchema" && slices.ContainsFunc(element.Elts, saysGrain)
			}

			return false
		})
	}

	f.add(schema, true, schema.Name.Name)
}

func saysGrain(element ast.Expr) bool {
	field, ok := element.(*ast.KeyValueExpr)
	return ok && types.ExprString(field.Key) == "Is" && types.ExprString(field.Value) == `"grain"`
}

// link reaches what runs when the node starts, in a package and in all that it imports.
func (n *nodeSources) link(p *goPackage) {
	if p.linked {
		return
	}

	p.linked = true
	for _, d := range p.roots {
		n.reach(d)
	}

	for _, f := range p.files {
		for _, imported := range n.imports(f) {
			n.link(imported)
		}
	}
}

// imports returns the packages of the module that a file imports.
func (n *nodeSources) imports(f *goFile) (packages []*goPackage) {
	for _, spec := range f.Imports {
		if importPath, _ := strconv.Unquote(spec.Path.Value); n.packages[importPath] != nil {
			packages = append(packages, n.packages[importPath])
		}
	}

	return packages
}

func (n *nodeSources) reach(d *declaration) {
	if d.reached || d.isGrainMethod() {
		return
	}

	d.reached = true
	scopes := append(n.imports(d.file), d.file.pkg)
	for node := range ast.Preorder(d.Node) {
		var name string
		switch node := node.(type) {
		case *ast.Ident:
			name = node.Name
		case *ast.BasicLit:
			name = node.Value
		}

		for _, p := range scopes {
			for _, named := range p.byName[name] {
				n.reach(named)
			}
		}
	}
}

// isGrainMethod says whether d is a method that takes a context, of a grain's implementation or of its generated stub.
func (d *declaration) isGrainMethod() bool {
	method, ok := d.Node.(*ast.FuncDecl)
	if !ok || method.Recv.NumFields() == 0 || method.Type.Params.NumFields() == 0 || typeName(method.Type.Params.List[0].Type) != "Context" {
		return false
	}

	return d.file.generated || slices.ContainsFunc(d.file.pkg.byName[typeName(method.Recv.List[0].Type)], func(receiver *declaration) bool {
		spec, ok := receiver.Node.(*ast.TypeSpec)
		if !ok {
			return false
		}

		s, ok := spec.Type.(*ast.StructType)
		return ok && embeds(s.Fields, "Implements")
	})
}

var directives = regexp.MustCompile(`(?m)^\s*//go:(build|embed) .*`)

// describe adds the reached declarations of a file to the result, with what gives them their meaning. It leaves out comments, and
// the imports that only other declarations use.
func (n *nodeSources) describe(f *goFile) {
	var text bytes.Buffer
	needed := map[string]bool{}
	for _, d := range f.declarations {
		if d.reached {
			maps.Copy(needed, qualifiers(d.Node))
			_ = printer.Fprint(&text, token.NewFileSet(), d.Node) // a buffer takes everything
			text.WriteByte('\n')
		}
	}

	for _, spec := range f.Imports {
		name := importName(spec)
		// An import that is not found by its name is there for its effects, or its package has an unusual name.
		if needed[name] || !f.qualifiers[name] {
			fmt.Fprintln(&text, "import", name, spec.Path.Value)
		}
	}

	if text.Len() == 0 {
		return
	}

	found := bytes.Join(directives.FindAll(n.module[f.name], -1), nil)
	n.used[f.name] = append(text.Bytes(), found...)
	if !bytes.Contains(found, []byte("//go:embed")) {
		return
	}

	dir, _ := path.Split(f.name)
	for name, content := range n.module {
		if strings.HasPrefix(name, dir) && path.Ext(name) != ".go" {
			n.used[name] = content
		}
	}
}

// qualifiers returns what stands before the dots in some code.
func qualifiers(code ast.Node) map[string]bool {
	names := map[string]bool{}
	for node := range ast.Preorder(code) {
		if selector, ok := node.(*ast.SelectorExpr); ok {
			names[types.ExprString(selector.X)] = true
		}
	}

	return names
}

var majorVersion = regexp.MustCompile(`[/.]v\d+$`)

// importName returns the name that an import most likely declares.
func importName(spec *ast.ImportSpec) string {
	if spec.Name != nil {
		return spec.Name.Name
	}
	importPath, _ := strconv.Unquote(spec.Path.Value)
	return path.Base(majorVersion.ReplaceAllString(importPath, ""))
}

func embeds(fields *ast.FieldList, name string) bool {
	return slices.ContainsFunc(fields.List, func(field *ast.Field) bool { return field.Names == nil && typeName(field.Type) == name })
}

// typeName returns T for such types as *T, []T and pkg.T[K].
func typeName(x ast.Expr) string {
	if x == nil {
		return ""
	}
	name, _, _ := strings.Cut(strings.Trim(types.ExprString(x), "()*[]"), "[")
	return name[strings.LastIndexByte(name, '.')+1:]
}
