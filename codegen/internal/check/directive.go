package check

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"slices"
	"strings"

	"github.com/martinelli-go/martinelli/codegen/internal/load"
)

// This file parses the //grain: and //crdt: comments of a package. Check first calls readDirectives, which attaches each one
// to the position of the name that it stands above. The rest of the checker then looks them up by that position, with has,
// argument and was, which mark a directive as used. At the end, unused reports each directive that nothing has used: it is
// unknown, has a wrong argument, or stands above the wrong thing.

// directiveSpec describes a directive that grainc knows.
type directiveSpec struct {
	prefix, name string
	// arg is an example of what stands after the name, "" for nothing.
	arg string
	// belongs says, for reports, what the directive must stand directly above.
	belongs string
}

const (
	aMethod  = "a method of a grain interface"
	anything = "what has a number: a method of a grain interface, a grain interface, an encoded struct, " +
		"a struct of lattices or a field of one, a state, a subscribed method, or an error"
	aHandler   = "a method with //grain:durable, //grain:reminder or //grain:subscribe"
	aGrainImpl = "a struct that embeds grains.Implements"
	aReceiver  = "a method of a struct that embeds grains.Implements"
)

var knownDirectives = []*directiveSpec{
	{"//grain:", "readonly", "", aMethod},
	{"//grain:", "reentrant", "", "a method of a grain interface, or, for all its methods, a grain interface"},
	{"//grain:", "oneway", "", aMethod},
	{"//grain:", "ordered", "", aMethod},
	{"//grain:", "idempotent", "", aMethod},
	{"//grain:", "reminder", "", aMethod},
	{"//grain:", "durable", "", aMethod},
	{"//grain:", "version", "2", "a grain interface"},
	{"//grain:", "kind", "billing.Account", "a grain interface"},
	{"//grain:", "idle", "5m", aGrainImpl},
	{"//grain:", "worker", "8", aGrainImpl},
	{"//grain:", "place", "label=gpu", aGrainImpl},
	{"//grain:", "group", "Tenant", aGrainImpl},
	{"//grain:", "subscribe", "Sales", aReceiver},
	{"//grain:", "timeout", "2h", aHandler},
	{"//grain:", "tries", "5", aHandler},
	{"//grain:", "indexed", "", "a txn.State or grains.State of a grain, or a field of its struct, in the package of the grain"},
	{"//grain:", "was", "Old", anything},
	{"//grain:", "migrate", "", "a function from the earlier version of a stored type to the present one"},
	{"//grain:", "dropped", "variable NAME", "any place"},
	{"//grain:", "expire", "30m", "a txn.State or grains.State of a grain"},
	{"//grain:", "grpc", "", "a grain interface"},
	{"//grain:", "protojson", "", "any place"},
	{"//grain:", "pipelined", "", "the implementation of a method of a grain interface"},
	{"//crdt:", "lattice", "", "a struct whose fields are lattices"},
}

func (w *directiveSpec) String() string { return w.prefix + w.name }

// example is the directive as it could be written.
func (w *directiveSpec) example() string { return strings.TrimSpace(w.prefix + w.name + " " + w.arg) }

// directives are the //grain: and //crdt: comments of a package.
type directives struct {
	fset *token.FileSet
	// at holds the directives of each declared name, by the name's position.
	at  map[token.Pos][]*directive
	all []*directive
	// exportedDecls are the exported methods of interfaces, and the exported structs and their fields. A directive above one
	// of them may be meant for grains of another package, so it may be unused here.
	exportedDecls map[token.Pos]exportedKind
	own           map[string]bool // files of the package
	// reported are the comments that were reported as misspelt.
	reported map[token.Pos]bool
	// others caches the directives in files of other packages, by file and by the line of the name.
	others map[string]map[int][]*directive
}

// exportedKind says what an entry of exportedDecls is. A field of a struct counts as exportedStruct.
type exportedKind int

const (
	exportedMethod exportedKind = iota + 1
	exportedStruct
)

// directive is one such comment in the source. In "//grain:idle 5m", prefix is "//grain:", text is "idle" and arg is "5m".
type directive struct {
	pos  token.Pos
	name token.Pos // of what it stands above
	// spec is nil for one that is not known.
	spec              *directiveSpec
	prefix, text, arg string
	used              bool
}

// directiveOf returns the directive of a comment, nil if it is none.
func directiveOf(line *ast.Comment) *directive {
	for _, prefix := range []string{"//grain:", "//crdt:"} {
		if text, ok := strings.CutPrefix(line.Text, prefix); ok {
			name, arg, _ := strings.Cut(strings.TrimSpace(text), " ")
			return &directive{pos: line.Pos(), prefix: prefix, text: name, spec: specOf(prefix, name), arg: strings.TrimSpace(arg)}
		}
	}

	return nil
}

func specOf(prefix, name string) *directiveSpec {
	for _, w := range knownDirectives {
		if w.prefix == prefix && w.name == name {
			return w
		}
	}

	return nil
}

// misspelt returns the right spelling of a comment that is meant as a directive, and "" for any other comment. It recognises
// capitals, spaces before the word, /* */ and "grains:". A comment with more or fewer words than the directive takes is
// prose.
func misspelt(text string) string {
	line, isLine := strings.CutPrefix(text, "//")
	if block, is := strings.CutPrefix(text, "/*"); is {
		line = strings.TrimSpace(strings.TrimSuffix(block, "*/"))
		isLine = !strings.Contains(block, "\n")
	}

	head, rest, _ := strings.Cut(strings.TrimLeft(line, " \t"), ":")
	fields := strings.Fields(rest)
	if !isLine || len(fields) == 0 {
		return ""
	}

	head = strings.ToLower(head)
	if head == "grains" {
		head = "grain"
	}

	w := specOf("//"+head+":", strings.ToLower(fields[0]))
	if w == nil || strings.HasPrefix(text, w.String()) {
		return ""
	}

	wants := 1
	if w.arg != "" {
		wants = 2
	}

	if len(fields) != wants {
		return ""
	}

	fields[0] = w.String()
	return strings.Join(fields, " ")
}

// readDirectives reads the directives of all files, and reports those that are misspelt or written twice.
func (c *checker) readDirectives() *directives {
	d := &directives{
		fset: c.program.Fset, at: map[token.Pos][]*directive{}, exportedDecls: map[token.Pos]exportedKind{},
		own: map[string]bool{}, reported: map[token.Pos]bool{},
		others: map[string]map[int][]*directive{},
	}

	for _, f := range c.p.Files {
		d.own[d.fset.Position(f.Pos()).Filename] = true
		for _, g := range f.Comments {
			for _, line := range g.List {
				if right := misspelt(line.Text); right != "" {
					d.reported[line.Pos()] = true
					c.report(line.Pos(), "%s is a plain comment to grainc: write %s", line.Text, right)
				}
			}
		}

		d.read(f)
		d.exported(f)
	}

	for _, at := range d.at {
		for n, one := range at {
			if one.text != "dropped" && slices.ContainsFunc(at[:n], func(o *directive) bool { return o.prefix == one.prefix && o.text == one.text }) {
				one.used = true
				c.report(one.pos, "%s%s is written twice: remove one", one.prefix, one.text)
			}
		}
	}

	return d
}

// read reads the directives of one file.
func (d *directives) read(f *ast.File) {
	byComment := map[token.Pos]*directive{}
	for _, g := range f.Comments {
		for _, line := range g.List {
			if one := directiveOf(line); one != nil {
				byComment[line.Pos()] = one
				d.all = append(d.all, one)
			}
		}
	}

	if len(byComment) == 0 {
		return
	}

	ast.Inspect(f, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.FuncDecl:
			d.attach(byComment, n.Name.Pos(), n.Doc)
		case *ast.Field:
			for _, name := range n.Names {
				d.attach(byComment, name.Pos(), n.Doc, n.Comment)
			}
		case *ast.GenDecl:
			for _, s := range n.Specs {
				var doc *ast.CommentGroup
				if len(n.Specs) == 1 {
					doc = n.Doc
				}

				switch s := s.(type) {
				case *ast.TypeSpec:
					d.attach(byComment, s.Name.Pos(), doc, s.Doc, s.Comment)
				case *ast.ValueSpec:
					for _, name := range s.Names {
						d.attach(byComment, name.Pos(), doc, s.Doc, s.Comment)
					}
				}
			}
		}

		return true
	})
}

// exported notes what grains of other packages may embed or send.
func (d *directives) exported(f *ast.File) {
	for _, decl := range f.Decls {
		g, ok := decl.(*ast.GenDecl)
		if !ok {
			continue
		}

		for _, s := range g.Specs {
			t, ok := s.(*ast.TypeSpec)
			if !ok || !t.Name.IsExported() {
				continue
			}

			var fields *ast.FieldList
			as := exportedMethod
			switch u := t.Type.(type) {
			case *ast.InterfaceType:
				fields = u.Methods
			case *ast.StructType:
				as = exportedStruct
				d.exportedDecls[t.Name.Pos()] = as
				fields = u.Fields
			default:
				continue
			}

			for _, field := range fields.List {
				for _, name := range field.Names {
					if name.IsExported() {
						d.exportedDecls[name.Pos()] = as
					}
				}
			}
		}
	}
}

// attach gives the directives in some comment groups to the name at that position.
func (d *directives) attach(byComment map[token.Pos]*directive, name token.Pos, groups ...*ast.CommentGroup) {
	for _, g := range groups {
		if g == nil {
			continue
		}

		for _, line := range g.List {
			if one := byComment[line.Pos()]; one != nil {
				one.name = name
				d.at[name] = append(d.at[name], one)
			}
		}
	}
}

// of returns the directives above what is declared at that position, in this package or another.
func (d *directives) of(name token.Pos) []*directive {
	p := d.fset.Position(name)
	if !p.IsValid() || d.own[p.Filename] || !filepath.IsAbs(p.Filename) || load.IsGenerated(p.Filename) {
		return d.at[name]
	}

	lines, known := d.others[p.Filename]
	if !known {
		lines = directivesIn(p.Filename)
		d.others[p.Filename] = lines
	}

	return lines[p.Line]
}

// directivesIn parses a file of another package, and returns its directives by the line of the name that they stand above.
// Export data has no comments, and its positions have no columns.
func directivesIn(file string) map[int][]*directive {
	fset := token.NewFileSet()
	f, _ := parser.ParseFile(fset, file, nil, parser.ParseComments|parser.SkipObjectResolution)
	if f == nil {
		return nil
	}

	d := &directives{at: map[token.Pos][]*directive{}}
	d.read(f)
	lines := map[int][]*directive{}
	for name, at := range d.at {
		line := fset.Position(name).Line
		lines[line] = append(lines[line], at...)
	}

	return lines
}

// find returns the directive of that word above what is declared at that position, nil for none.
func (d *directives) find(name token.Pos, prefix, text string) *directive {
	for _, one := range d.of(name) {
		if one.spec != nil && one.prefix == prefix && one.text == text {
			return one
		}
	}

	return nil
}

// was returns the old name of what is declared at that position, "" for none.
func (d *directives) was(name token.Pos) string {
	one := d.find(name, "//grain:", "was")
	if one == nil || len(strings.Fields(one.arg)) != 1 {
		return ""
	}

	one.used = true
	return one.arg
}

// argument returns the directive of that word, if there is one with an argument.
func (d *directives) argument(name token.Pos, text string) *directive {
	one := d.find(name, "//grain:", text)
	if one == nil || one.arg == "" {
		return nil
	}

	one.used = true
	return one
}

// lattice says whether what is declared at that position is marked as a lattice.
func (d *directives) lattice(name token.Pos) bool { return d.has(name, "//crdt:", "lattice") }

// has says whether the directive stands above that name without an argument, and marks it as used if so.
func (d *directives) has(name token.Pos, prefix, text string) bool {
	one := d.find(name, prefix, text)
	if one == nil || one.arg != "" {
		return false
	}

	one.used = true
	return true
}

// unused reports directives that mean nothing where they are.
func (d *directives) unused(c *checker) {
	for _, one := range d.all {
		switch w := one.spec; {
		case one.used || d.reported[one.pos]: // in order, or reported as misspelt
		case w == nil:
			c.report(one.pos, "%s%s is not known: %s", one.prefix, one.text, nearest(one.prefix, one.text))
		case w.arg == "" && one.arg != "":
			c.report(one.pos, "%s takes nothing after it: remove %q", w, one.arg)
		case w.name == "was" && len(strings.Fields(one.arg)) != 1:
			c.report(one.pos, "%s needs the old name, and nothing else: %s", w, w.example())
		case w.arg != "" && one.arg == "":
			c.report(one.pos, "%s needs something after it: %s", w, w.example())
		case d.exportedDecls[one.name] == exportedMethod && (w.belongs == aMethod || w.belongs == aHandler || w.name == "reentrant" || w.name == "was"):
		case d.exportedDecls[one.name] == exportedStruct && w.name == "was":
			// In these two cases, grains of other packages may use the directive.
		default:
			c.report(one.pos, "%s belongs directly above %s", w, w.belongs)
		}
	}
}

// nearest returns the advice for an unknown directive: the known one with the fewest edits, or all of them if none is near.
func nearest(prefix, text string) string {
	var best *directiveSpec
	least := 1 << 30
	var all []string
	for _, w := range knownDirectives {
		if w.name == text {
			return fmt.Sprintf("did you mean %s?", w.example())
		}
		if w.prefix != prefix {
			continue
		}

		all = append(all, w.name)
		if n := distance(strings.ToLower(text), w.name); n < least {
			best = w
			least = n
		}
	}

	if 2*least > len(best.name) {
		return "the words are " + strings.Join(all, ", ")
	}

	return fmt.Sprintf("did you mean %s?", best.example())
}

// distance returns the Levenshtein distance of a and b.
func distance(a, b string) int {
	row := make([]int, len(b)+1)
	for j := range row {
		row[j] = j
	}

	for i := range len(a) {
		diagonal := row[0]
		row[0] = i + 1

		for j := range len(b) {
			cost := diagonal
			if a[i] != b[j] {
				cost++
			}

			diagonal = row[j+1]
			row[j+1] = min(cost, row[j]+1, row[j+1]+1)
		}
	}

	return row[len(b)]
}

// directiveList names directives for a sentence.
func directiveList(names ...string) string {
	for n, name := range names {
		names[n] = fmt.Sprintf("//grain:%s", name)
	}
	return strings.Join(names, " and ")
}
