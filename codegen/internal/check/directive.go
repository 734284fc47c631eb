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

// This file parses the //grain: and //crdt: comments of a package. Check first calls readDirectives, which attaches each
// directive to the position of the name below it. The rest of the checker then looks directives up by that position, with has,
// withArgument and formerName, which mark a directive as used. At the end, reportUnused reports each directive that was never
// used: it is unknown, has an invalid argument, or is above the wrong kind of declaration.

// directiveSpec describes a directive that grainc knows.
type directiveSpec struct {
	prefix, name string
	// arg is an example of the directive's argument, or "" if it takes none.
	arg string
	// target describes, for error messages, the declarations that the directive may be placed above.
	target string
}

const (
	targetMethod   = "a method of a grain interface"
	targetNumbered = "what has a number: a method of a grain interface, a grain interface, an encoded struct, " +
		"a struct of lattices or a field of one, a state, a subscribed method, or an error"
	targetHandler    = "a method with //grain:durable, //grain:reminder or //grain:subscribe"
	targetImpl       = "a struct that embeds grains.Implements"
	targetImplMethod = "a method of a struct that embeds grains.Implements"
)

var knownDirectives = []*directiveSpec{
	{"//grain:", "readonly", "", targetMethod},
	{"//grain:", "reentrant", "", "a method of a grain interface, or, for all its methods, a grain interface"},
	{"//grain:", "oneway", "", targetMethod},
	{"//grain:", "ordered", "", targetMethod},
	{"//grain:", "idempotent", "", targetMethod},
	{"//grain:", "reminder", "", targetMethod},
	{"//grain:", "durable", "", targetMethod},
	{"//grain:", "version", "2", "a grain interface"},
	{"//grain:", "kind", "billing.Account", "a grain interface"},
	{"//grain:", "idle", "5m", targetImpl},
	{"//grain:", "worker", "8", targetImpl},
	{"//grain:", "place", "label=gpu", targetImpl},
	{"//grain:", "group", "Tenant", targetImpl},
	{"//grain:", "subscribe", "Sales", targetImplMethod},
	{"//grain:", "timeout", "2h", targetHandler},
	{"//grain:", "tries", "5", targetHandler},
	{"//grain:", "indexed", "", "a txn.State or grains.State of a grain, or a field of its struct, in the package of the grain"},
	{"//grain:", "was", "Old", targetNumbered},
	{"//grain:", "migrate", "", "a function from the earlier version of a stored type to the present one"},
	{"//grain:", "dropped", "variable NAME", "any place"},
	{"//grain:", "expire", "30m", "a txn.State or grains.State of a grain"},
	{"//grain:", "grpc", "", "a grain interface"},
	{"//grain:", "protojson", "", "any place"},
	{"//grain:", "pipelined", "", "the implementation of a method of a grain interface"},
	{"//crdt:", "lattice", "", "a struct whose fields are lattices"},
}

func (spec *directiveSpec) String() string { return spec.prefix + spec.name }

// example returns an example of the complete directive.
func (spec *directiveSpec) example() string {
	return strings.TrimSpace(spec.prefix + spec.name + " " + spec.arg)
}

// directives are the //grain: and //crdt: comments of a package.
type directives struct {
	fset *token.FileSet
	// byName holds the directives of each declared name, by the name's position.
	byName map[token.Pos][]*directive
	all    []*directive
	// exportedDecls are the exported methods of interfaces, and the exported structs and their fields. A directive above one
	// of them may be meant for grains of another package, so it may be unused here.
	exportedDecls map[token.Pos]exportedKind
	ownFiles      map[string]bool // the files of the checked package
	// reported are the comments that were reported as misspelt.
	reported map[token.Pos]bool
	// otherFiles caches the directives in files of other packages, by file and by the line of the name.
	otherFiles map[string]map[int][]*directive
}

// exportedKind says what an entry of exportedDecls is. A field of a struct counts as exportedStruct.
type exportedKind int

const (
	exportedMethod exportedKind = iota + 1
	exportedStruct
)

// directive is one //grain: or //crdt: comment. In "//grain:idle 5m", prefix is "//grain:", word is "idle" and arg is "5m".
type directive struct {
	pos     token.Pos
	namePos token.Pos // the position of the declared name below the directive
	// spec is nil for an unknown directive.
	spec              *directiveSpec
	prefix, word, arg string
	used              bool
}

// directiveOf parses a comment as a directive. It returns nil for any other comment.
func directiveOf(line *ast.Comment) *directive {
	for _, prefix := range []string{"//grain:", "//crdt:"} {
		if text, ok := strings.CutPrefix(line.Text, prefix); ok {
			name, arg, _ := strings.Cut(strings.TrimSpace(text), " ")
			return &directive{pos: line.Pos(), prefix: prefix, word: name, spec: specOf(prefix, name), arg: strings.TrimSpace(arg)}
		}
	}

	return nil
}

func specOf(prefix, name string) *directiveSpec {
	for _, spec := range knownDirectives {
		if spec.prefix == prefix && spec.name == name {
			return spec
		}
	}

	return nil
}

// correctSpelling returns the correct spelling of a misspelt directive, and "" for any other comment. It recognises capital
// letters, spaces before the prefix, /* */ and "grains:". A comment with more or fewer words than the directive takes is treated
// as prose.
func correctSpelling(text string) string {
	line, isLine := strings.CutPrefix(text, "//")
	if block, isBlock := strings.CutPrefix(text, "/*"); isBlock {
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

	spec := specOf("//"+head+":", strings.ToLower(fields[0]))
	if spec == nil || strings.HasPrefix(text, spec.String()) {
		return ""
	}

	wantFields := 1
	if spec.arg != "" {
		wantFields = 2
	}

	if len(fields) != wantFields {
		return ""
	}

	fields[0] = spec.String()
	return strings.Join(fields, " ")
}

// readDirectives reads the directives of all files, and reports those that are misspelt or written twice.
func (c *checker) readDirectives() *directives {
	d := &directives{
		fset: c.program.Fset, byName: map[token.Pos][]*directive{}, exportedDecls: map[token.Pos]exportedKind{},
		ownFiles: map[string]bool{}, reported: map[token.Pos]bool{},
		otherFiles: map[string]map[int][]*directive{},
	}

	for _, f := range c.p.Files {
		d.ownFiles[d.fset.Position(f.Pos()).Filename] = true
		for _, g := range f.Comments {
			for _, line := range g.List {
				if corrected := correctSpelling(line.Text); corrected != "" {
					d.reported[line.Pos()] = true
					c.report(line.Pos(), "%s is a plain comment to grainc: write %s", line.Text, corrected)
				}
			}
		}

		d.read(f)
		d.recordExported(f)
	}

	for _, attached := range d.byName {
		for n, current := range attached {
			if current.word != "dropped" && slices.ContainsFunc(attached[:n], func(o *directive) bool {
				return o.prefix == current.prefix && o.word == current.word
			}) {
				current.used = true
				c.report(current.pos, "%s%s is written twice: remove one", current.prefix, current.word)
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
			if parsed := directiveOf(line); parsed != nil {
				byComment[line.Pos()] = parsed
				d.all = append(d.all, parsed)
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

// recordExported records in d.exportedDecls the declarations of f that grains of other packages may embed or send.
func (d *directives) recordExported(f *ast.File) {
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
			kind := exportedMethod
			switch u := t.Type.(type) {
			case *ast.InterfaceType:
				fields = u.Methods
			case *ast.StructType:
				kind = exportedStruct
				d.exportedDecls[t.Name.Pos()] = kind
				fields = u.Fields
			default:
				continue
			}

			for _, field := range fields.List {
				for _, name := range field.Names {
					if name.IsExported() {
						d.exportedDecls[name.Pos()] = kind
					}
				}
			}
		}
	}
}

// attach attaches the directives in the comment groups to the name that is declared at the position name.
func (d *directives) attach(byComment map[token.Pos]*directive, name token.Pos, groups ...*ast.CommentGroup) {
	for _, g := range groups {
		if g == nil {
			continue
		}

		for _, line := range g.List {
			if found := byComment[line.Pos()]; found != nil {
				found.namePos = name
				d.byName[name] = append(d.byName[name], found)
			}
		}
	}
}

// above returns the directives above the name that is declared at the given position, in this package or another.
func (d *directives) above(name token.Pos) []*directive {
	p := d.fset.Position(name)
	if !p.IsValid() || d.ownFiles[p.Filename] || !filepath.IsAbs(p.Filename) || load.IsGenerated(p.Filename) {
		return d.byName[name]
	}

	lines, known := d.otherFiles[p.Filename]
	if !known {
		lines = directivesIn(p.Filename)
		d.otherFiles[p.Filename] = lines
	}

	return lines[p.Line]
}

// directivesIn parses a file of another package, and returns its directives by the line of the name below them. The compiler's
// export data, from which other modules are imported, has no comments, and its positions have no columns.
func directivesIn(file string) map[int][]*directive {
	fset := token.NewFileSet()
	f, _ := parser.ParseFile(fset, file, nil, parser.ParseComments|parser.SkipObjectResolution)
	if f == nil {
		return nil
	}

	d := &directives{byName: map[token.Pos][]*directive{}}
	d.read(f)
	lines := map[int][]*directive{}
	for name, attached := range d.byName {
		line := fset.Position(name).Line
		lines[line] = append(lines[line], attached...)
	}

	return lines
}

// find returns the directive with the given prefix and word above the name at the given position, or nil.
func (d *directives) find(name token.Pos, prefix, word string) *directive {
	for _, candidate := range d.above(name) {
		if candidate.spec != nil && candidate.prefix == prefix && candidate.word == word {
			return candidate
		}
	}

	return nil
}

// formerName returns the argument of the //grain:was above the name at the given position, or "" if there is none.
func (d *directives) formerName(name token.Pos) string {
	found := d.find(name, "//grain:", "was")
	if found == nil || len(strings.Fields(found.arg)) != 1 {
		return ""
	}

	found.used = true
	return found.arg
}

// withArgument returns the //grain: directive with the given word and marks it as used. It returns nil if the directive is absent
// or has no argument.
func (d *directives) withArgument(name token.Pos, word string) *directive {
	found := d.find(name, "//grain:", word)
	if found == nil || found.arg == "" {
		return nil
	}

	found.used = true
	return found
}

// isLattice reports whether the name at the given position is marked //crdt:lattice.
func (d *directives) isLattice(name token.Pos) bool { return d.has(name, "//crdt:", "lattice") }

// has reports whether the directive is above the given name without an argument, and marks it as used if so.
func (d *directives) has(name token.Pos, prefix, word string) bool {
	found := d.find(name, prefix, word)
	if found == nil || found.arg != "" {
		return false
	}

	found.used = true
	return true
}

// reportUnused reports the directives that have no effect where they are.
func (d *directives) reportUnused(c *checker) {
	for _, current := range d.all {
		switch spec := current.spec; {
		case current.used || d.reported[current.pos]: // valid, or already reported as misspelt
		case spec == nil:
			c.report(current.pos, "%s%s is not known: %s", current.prefix, current.word, suggestDirective(current.prefix, current.word))
		case spec.arg == "" && current.arg != "":
			c.report(current.pos, "%s takes nothing after it: remove %q", spec, current.arg)
		case spec.name == "was" && len(strings.Fields(current.arg)) != 1:
			c.report(current.pos, "%s needs the old name, and nothing else: %s", spec, spec.example())
		case spec.arg != "" && current.arg == "":
			c.report(current.pos, "%s needs something after it: %s", spec, spec.example())
		case d.exportedDecls[current.namePos] == exportedMethod &&
			(spec.target == targetMethod || spec.target == targetHandler || spec.name == "reentrant" || spec.name == "was"):
		case d.exportedDecls[current.namePos] == exportedStruct && spec.name == "was":
			// In these two cases, grains of other packages may use the directive.
		default:
			c.report(current.pos, "%s belongs directly above %s", spec, spec.target)
		}
	}
}

// suggestDirective returns the advice for an unknown directive. It suggests the known directive with the smallest edit distance,
// or lists all directives if none is close.
func suggestDirective(prefix, word string) string {
	var best *directiveSpec
	minDistance := 1 << 30
	var words []string
	for _, spec := range knownDirectives {
		if spec.name == word {
			return fmt.Sprintf("did you mean %s?", spec.example())
		}
		if spec.prefix != prefix {
			continue
		}

		words = append(words, spec.name)
		if n := editDistance(strings.ToLower(word), spec.name); n < minDistance {
			best = spec
			minDistance = n
		}
	}

	if 2*minDistance > len(best.name) {
		return "the words are " + strings.Join(words, ", ")
	}

	return fmt.Sprintf("did you mean %s?", best.example())
}

// editDistance returns the Levenshtein distance of a and b.
func editDistance(a, b string) int {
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

// directiveList joins directive names for an error message, as in "//grain:oneway and //grain:readonly".
func directiveList(names ...string) string {
	for n, name := range names {
		names[n] = fmt.Sprintf("//grain:%s", name)
	}
	return strings.Join(names, " and ")
}
