// Package docs tests the manual: its code compiles and runs, its commands do what they say, its links lead somewhere.
package docs

import (
	"bytes"
	"cmp"
	"context"
	"flag"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

const own = "github.com/martinelli-go/martinelli/"

// Most of the tests wait, for disks and silos: those that run programs do so at once, unless the command line says how
// many.
func TestMain(m *testing.M) {
	if err := flag.Set("test.parallel", "4"); err != nil {
		panic(err)
	}
	os.Exit(m.Run())
}

// The manual is README.md and docs/*.md. What it shows is tested here:
//
//	```go           a part of the page's package: declarations, or statements that may use ctx, c (a client) and s (a silo)
//	```go FILE      a file that the reader writes before the commands that follow; ```bash FILE likewise
//	```sh           commands: those of a page run one after the other, in an empty directory
//	# prints: TEXT  after a command: all that it prints, also if it fails; … stands for any text
//	<!--go … -->    the same, which the page needs and the reader does not; <!--sh … --> likewise
//	<!--lock … -->  the lock file of the page's package, as an earlier build left it
//
// Blocks in other languages are for reading alone.
type page struct {
	path   string // from the root of the repository
	text   string
	blocks []block
}

type block struct {
	line       int
	lang, file string
	text       string
}

var fence = regexp.MustCompile("(?ms)^(?:```([a-z]*)(?: ([^\n]+))?\n(.*?)^```$|<!--(go|sh|lock)\n(.*?)^-->$)")

func manual(t *testing.T) []page {
	t.Helper()

	paths, err := filepath.Glob("../../docs/*.md")
	require.NoError(t, err)
	require.NotEmpty(t, paths)

	var pages []page
	for _, path := range append([]string{"../../README.md"}, paths...) {
		text, err := os.ReadFile(path)
		require.NoError(t, err)
		p := page{path: strings.TrimPrefix(path, "../../"), text: string(text)}
		for _, at := range fence.FindAllSubmatchIndex(text, -1) {
			part := func(i int) string {
				if at[2*i] < 0 {
					return ""
				}
				return string(text[at[2*i]:at[2*i+1]])
			}

			b := block{line: 2 + bytes.Count(text[:at[0]], []byte("\n")), lang: part(1), file: part(2), text: part(3)}
			if hidden := part(4); hidden != "" {
				b.lang = hidden
				b.text = part(5)
			}

			p.blocks = append(p.blocks, b)
		}

		pages = append(pages, p)
	}

	return pages
}

// allPages is the manual with the other pages, whose code is not run.
func allPages(t *testing.T) []page {
	t.Helper()

	pages := manual(t)
	for _, path := range []string{
		"CHANGELOG.md", "CONTRIBUTING.md", "samples/wine/README.md",
		"integration/README.md", "integration/bench/README.md", "integration/bench/experiments/README.md", "cluster/web/README.md",
		"cluster/web/files.md",
	} {
		text, err := os.ReadFile("../../" + path)
		require.NoError(t, err)
		pages = append(pages, page{path: path, text: string(text)})
	}

	return pages
}

// imports are the packages that code of the manual uses without saying so.
var imports = func() map[string]string {
	all := map[string]string{"rand": "math/rand/v2"}
	for _, path := range strings.Fields(`cmp context errors fmt iter log log/slog maps net/http os os/signal slices strconv strings
		sync syscall testing testing/synctest time
		github.com/stretchr/testify/assert github.com/stretchr/testify/require
		go.opentelemetry.io/otel/metric go.opentelemetry.io/otel/trace`) {
		all[path[strings.LastIndex(path, "/")+1:]] = path
	}

	for _, path := range strings.Fields(
		`crdt crdt/crdttest crdt/flow grains grains/stream grains/stream/natsstream grains/stream/natsserver grains/variable grains/dataflow grains/query grains/rules grains/graintest
		grains/presence grains/files cluster/login cluster/login/logintest cluster/app grains/telemetry txn cluster cluster/edge cluster/edge/friends cluster/silo cluster/discovery
		cluster/mesh cluster/mesh/meshtest cluster/machine/sim cluster/overlay/overlaytest`) {
		all[path[strings.LastIndex(path, "/")+1:]] = own + path
	}

	return all
}()

// source makes a file of the page's package from a block: as it is, or inside of a function.
func source(t *testing.T, p page, b block, pkg string) []byte {
	t.Helper()

	if strings.HasPrefix(b.text, "package ") {
		return []byte(b.text)
	}

	where := fmt.Sprintf("%s:%d", p.path, b.line)
	parse := func(text string) (*ast.File, error) {
		return parser.ParseFile(token.NewFileSet(), where, text, 0) // resolves names, so that f.Unresolved has the packages
	}
	body := b.text
	f, err := parse("package " + pkg + "\n" + body)
	if err != nil {
		const begin = "func _(ctx context.Context, c *cluster.Client, s *silo.Silo) error { "
		f, err = parse("package " + pkg + "\n" + begin + b.text + "\n}")
		require.NoError(t, err, "neither declarations nor statements")

		body = begin + "if ctx != nil { " + b.text + "\n" // the statements may end with a return
		for _, name := range declared(f) {
			body += "_ = " + name + "\n"
		}

		body += "}; return nil }\n"
	}

	var head strings.Builder
	fmt.Fprintf(&head, "package %s;", pkg)
	var used []string
	for _, name := range f.Unresolved {
		isImported := slices.ContainsFunc(f.Imports, func(i *ast.ImportSpec) bool { return strings.HasSuffix(i.Path.Value, "/"+name.Name+`"`) })
		if path, ok := imports[name.Name]; ok && !isImported && !slices.Contains(used, path) {
			used = append(used, path)
			fmt.Fprintf(&head, " import %q;", path)
		}
	}

	return []byte(head.String() + strings.Repeat("\n", b.line-1) + body) // its lines are those of the page
}

// declared lists the variables that the statements of f's last function declare on its own level: nothing has to
// use them in the manual.
func declared(f *ast.File) (names []string) {
	for _, s := range f.Decls[len(f.Decls)-1].(*ast.FuncDecl).Body.List {
		if _, returns := s.(*ast.ReturnStmt); returns {
			return nil // no statement may follow
		}

		if a, ok := s.(*ast.AssignStmt); ok && a.Tok == token.DEFINE {
			for _, left := range a.Lhs {
				if name := left.(*ast.Ident).Name; name != "_" && !slices.Contains(names, name) {
					names = append(names, name)
				}
			}
		}
	}

	return names
}

// newModule makes an empty module of a user's in dir, which takes this one from the checkout.
func newModule(t *testing.T, dir string) {
	t.Helper()

	root, err := filepath.Abs("../..")
	require.NoError(t, err)
	mod, err := os.ReadFile("../../go.mod")
	require.NoError(t, err)
	path := strings.TrimSuffix(own, "/")
	text := strings.Replace(string(mod), "module "+path, "module example.com/manual", 1)
	text += fmt.Sprintf("\nrequire %s v0.0.0\nreplace %s => %s\n", path, path, root)
	require.NoError(t, os.WriteFile(filepath.Join(dir, "go.mod"), []byte(text), 0o600))

	sum, err := os.ReadFile("../../go.sum")
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(filepath.Join(dir, "go.sum"), sum, 0o600))
}

func command(t *testing.T, dir string, env []string, args ...string) string {
	t.Helper()

	ctx := t.Context()
	if end, ok := t.Deadline(); ok { // a command that hangs still shows its output
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, end.Add(-10*time.Second))
		defer cancel()
	}

	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Dir, cmd.Env = dir, append(os.Environ(), env...)
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s:\n%s", strings.Join(args, " "), out)
	return string(out)
}

// Each page's code is a package of a user's module: grainc takes it, it compiles, and its tests pass.
func TestCodeOfTheManual(t *testing.T) {
	t.Parallel()

	dir := t.TempDir()
	newModule(t, dir)
	var tests []string
	for _, p := range manual(t) {
		pkg := strings.ReplaceAll(strings.ToLower(strings.TrimSuffix(filepath.Base(p.path), ".md")), "-", "")
		for _, b := range p.blocks {
			if b.lang == "lock" {
				require.NoError(t, os.MkdirAll(filepath.Join(dir, pkg), 0o700))
				require.NoError(t, os.WriteFile(filepath.Join(dir, pkg, "grain_gen.lock"), []byte(b.text), 0o600))
			}

			if b.lang != "go" || b.file != "" {
				continue
			}

			name := fmt.Sprintf("line%d.go", b.line)
			if strings.Contains(b.text, "*testing.T) {") {
				name = fmt.Sprintf("line%d_test.go", b.line)
				tests = append(tests, "./"+pkg)
			}

			file := filepath.Join(dir, pkg, name)
			require.NoError(t, os.MkdirAll(filepath.Dir(file), 0o700))
			require.NoError(t, os.WriteFile(file, source(t, p, b, pkg), 0o600))
		}
	}

	command(t, dir, nil, "go", "tool", "grainc", "./...")
	command(t, dir, nil, "go", "vet", "./...") // with the flags of make lint, so that its results for the imports are used
	command(t, dir, nil, append([]string{"go", "test", "-vet=off"}, slices.Compact(tests)...)...)
}

var code = regexp.MustCompile("(?ms)^```.*?^```$|^<!--.*?^-->$|`[^`\n]*`")

var link = regexp.MustCompile(`\]\(([^)\s]+)\)`)

// anchor is what GitHub makes of a heading.
func anchor(heading string) string {
	return strings.Map(func(r rune) rune {
		switch {
		case r == ' ':
			return '-'
		case r == '-' || r == '_' || r >= '0' && r <= '9' || r >= 'a' && r <= 'z' || r > 127 && r != '·' && r != '…' && r != '“' && r != '”' && r != '’':
			return r
		}

		return -1
	}, strings.ToLower(strings.TrimSpace(heading)))
}

// Links lead to a file, and to a heading in it; prose comes in lines that can be read; pages are short.
func TestFormOfTheManual(t *testing.T) {
	t.Parallel()
	headings := func(path string) (all []string) {
		text, err := os.ReadFile(path)
		require.NoError(t, err)

		for line := range strings.Lines(string(text)) {
			if strings.HasPrefix(line, "#") {
				all = append(all, anchor(strings.TrimLeft(line, "#")))
			}
		}

		return all
	}

	for _, p := range allPages(t) {
		bound := 400
		if p.path == "README.md" {
			bound = 150
		}

		require.LessOrEqual(t, strings.Count(p.text, "\n"), bound, "%s is too long", p.path)
		for i, line := range strings.Split(p.text, "\n") {
			require.LessOrEqual(t, len(line), 1000, "%s:%d is too long a line", p.path, i+1)
		}

		for _, found := range link.FindAllStringSubmatch(code.ReplaceAllString(p.text, ""), -1) {
			if strings.Contains(found[1], "://") {
				continue
			}

			file, heading, _ := strings.Cut(found[1], "#")
			target := filepath.Join("../..", cmp.Or(filepath.Join(filepath.Dir(p.path), file), p.path))
			if file == "" {
				target = filepath.Join("../..", p.path)
			}

			require.FileExists(t, cmp.Or(asFile(target), target), "%s links to %s", p.path, found[1])
			if heading != "" {
				require.Contains(t, headings(target), heading, "%s links to %s", p.path, found[1])
			}
		}
	}
}

// The manual stays short enough to be read.
func TestSizeOfTheManual(t *testing.T) {
	t.Parallel()

	pages, terms := 0, 0
	for _, p := range manual(t) {
		if p.path == "README.md" {
			continue
		}

		pages++
		if p.path == "docs/glossary.md" {
			terms = strings.Count(p.text, "**") / 2
		}
	}

	require.LessOrEqual(t, pages, 40)
	require.NotZero(t, terms)
	require.LessOrEqual(t, terms, 45)
}

// asFile returns a file that stands for a directory, if path is one.
func asFile(path string) string {
	if info, err := os.Stat(path); err == nil && info.IsDir() {
		if entries, err := os.ReadDir(path); err == nil && len(entries) > 0 {
			for _, e := range entries {
				if !e.IsDir() {
					return filepath.Join(path, e.Name())
				}
			}
		}
	}

	return ""
}

// The tests that the manual names exist.
func TestNamedTestsExist(t *testing.T) {
	t.Parallel()

	there := map[string]bool{}
	declared := regexp.MustCompile(`(?m)^func (Test\w+)\(`)
	require.NoError(t, filepath.WalkDir("../..", func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.IsDir() && changesMeanwhile(d.Name()) {
			return fs.SkipDir
		}
		if err != nil || !strings.HasSuffix(path, "_test.go") {
			return err
		}

		text, err := os.ReadFile(path)
		for _, found := range declared.FindAllSubmatch(text, -1) {
			there[string(found[1])] = true
		}

		return err
	}))

	for _, p := range allPages(t) {
		for _, found := range regexp.MustCompile("`(Test\\w+)`").FindAllStringSubmatch(p.text, -1) {
			require.True(t, there[found[1]], "%s names %s", p.path, found[1])
		}
	}
}

// changesMeanwhile reports whether other tests make and remove directories of that name, or in one.
func changesMeanwhile(dir string) bool {
	return strings.HasPrefix(dir, "scratch-") || dir == "node_modules" || dir == "bin" || dir == ".git"
}
