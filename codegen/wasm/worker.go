package wasm

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"text/template"
)

// This file builds the edge node that the TypeScript client runs in a web worker, for "wasmc -worker". It is also called the
// worker. The application has no main package for it. So findApplication reads the generated code of its
// packages, to learn which have a function Shared and which types of variables those use. buildWorker fills the template
// workerMain with that information, and builds it through an overlay. Unused types are not linked.

// Auto selects the packages of the current module that declare variables or views, except those named main. Pass it to
// BuildWorker as the only package.
const Auto = "auto"

// BuildWorker is Build for the edge node of the TypeScript client. It generates the main package, which hosts the
// Shared() kinds of the given packages. They are named as for go build, and those for which grainc has generated nothing are left
// out. The build tag martinelli_worker is set, which leaves out the code for peers.
func BuildWorker(ctx context.Context, packages []string, dir string, tags ...string) error {
	return buildWorker(ctx, packages, dir, append([]string{"martinelli_worker"}, tags...), false)
}

// BuildWorkerWithFriends is BuildWorker for a node that also exchanges changes directly with peers and with friends, which are
// the browsers of other users.
func BuildWorkerWithFriends(ctx context.Context, packages []string, dir string, tags ...string) error {
	return buildWorker(ctx, packages, dir, tags, true)
}

func buildWorker(ctx context.Context, packages []string, dir string, tags []string, friends bool) error {
	app, err := findApplication(ctx, packages, tags)
	if err != nil {
		return err
	}

	app.Friends = friends
	var source bytes.Buffer
	if err := workerMain.Execute(&source, app); err != nil {
		return err
	}

	// The overlay puts the main package below the application's directory, so it may import internal packages. Nothing is written
	// there.
	mainFile := filepath.Join(app.baseDir, "martinelli-worker", "main.go")

	// With the commit stamped into it, the program would change with each deployment, and browsers would fetch it again.
	return build(ctx, filepath.Dir(mainFile), dir, tags, map[string][]byte{mainFile: source.Bytes()}, "-buildvcs=false")
}

var workerMain = template.Must(template.New("").Parse(`package main

import (
	"github.com/martinelli-go/martinelli/cluster/edge/worker"
{{- if .Friends}}
	"github.com/martinelli-go/martinelli/cluster/edge/friends"
{{- end}}
{{- range $i, $path := .Packages}}
	app{{$i}} "{{$path}}"
{{- end}}
)

func main() {
	c := worker.Config{Types: []worker.Type{ {{- range .Types}}worker.{{.}}(), {{end -}} }}
{{- range $i, $path := .Packages}}
	c.Grains, c.Schemas = append(c.Grains, app{{$i}}.Shared()...), append(c.Schemas, app{{$i}}.GrainSchema())
{{- end}}
{{- if .Friends}}
	c.Friends = friends.Enable(friends.Config{})
{{- end}}
	worker.Run(c)
}
`))

// workerTypes are the types of variables that package worker supports.
var workerTypes = strings.Fields("Set RWSet GSet Map MergingMap Counter GCounter BoundedCounter Register MVRegister EWFlag DWFlag Text List MovableList")

// application describes what a worker hosts.
type application struct {
	Packages []string // import paths
	Types    []string // the types of their variables
	Friends  bool
	baseDir  string // a directory of the main module
	auto     bool   // the packages were selected automatically: see Auto
}

func findApplication(ctx context.Context, patterns, tags []string) (*application, error) {
	app := &application{auto: slices.Equal(patterns, []string{Auto})}
	if app.auto {
		goMod, err := exec.CommandContext(ctx, "go", "env", "GOMOD").Output()
		if err != nil {
			return nil, fmt.Errorf("go env GOMOD: %w", err)
		}

		root, name := filepath.Split(strings.TrimSpace(string(goMod)))
		if name != "go.mod" {
			return nil, errors.New("there is no go.mod here or above: name the packages that declare variables")
		}

		app.baseDir = filepath.Clean(root)
		patterns = []string{root + "..."}
	}

	var stderr bytes.Buffer
	list := goCommand(ctx, "list", tags, append([]string{"-find", "-json=Name,ImportPath,Dir,Module"}, patterns...))
	list.Stderr = &stderr
	out, err := list.Output()
	if err != nil {
		return nil, fmt.Errorf("find %s: %w\n%s", strings.Join(patterns, " "), err, bytes.TrimSpace(stderr.Bytes()))
	}

	for packages := json.NewDecoder(bytes.NewReader(out)); packages.More(); {
		var p listedPackage
		if err := packages.Decode(&p); err != nil {
			return nil, err
		}
		if err := app.add(p); err != nil {
			return nil, fmt.Errorf("%s: %w", p.ImportPath, err)
		}
	}

	if len(app.Packages) == 0 && !app.auto {
		return nil, fmt.Errorf("%s has no generated Shared(): name the packages that declare variables, and run go generate", strings.Join(patterns, " "))
	}

	app.baseDir, err = filepath.Abs(app.baseDir)
	return app, err
}

// listedPackage is the output of go list for a package.
type listedPackage struct {
	Name, ImportPath, Dir string
	Module                struct{ Main bool }
}

// add adds a package and the types of its variables, if its generated code has a function Shared.
func (app *application) add(p listedPackage) error {
	file, err := parser.ParseFile(token.NewFileSet(), filepath.Join(p.Dir, "grain_gen.go"), nil, parser.SkipObjectResolution)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}

	shared := findFunc(file, "Shared")
	schema := findFunc(file, "GrainSchema")
	switch {
	case shared == nil, app.auto && (p.Name == "main" || schema != nil && !hasOfflineData(schema)):
		return nil
	case p.Name == "main":
		return errors.New("a worker cannot import a package main: move the variables and views into a package of their own")
	case schema == nil:
		return errors.New("its generated code is of an earlier release: run go generate")
	}

	app.Packages = append(app.Packages, p.ImportPath)
	if p.Module.Main && len(p.Dir) > len(app.baseDir) { // The deepest directory can import the most internal packages.
		app.baseDir = p.Dir
	}

	for node := range ast.Preorder(shared) {
		if call, ok := node.(*ast.SelectorExpr); ok { // such as variable.SetKindBy
			name, isKind := strings.CutSuffix(strings.TrimSuffix(call.Sel.Name, "By"), "Kind")
			if isKind && slices.Contains(workerTypes, name) && !slices.Contains(app.Types, name) {
				app.Types = append(app.Types, name)
			}
		}
	}

	return nil
}

// hasOfflineData reports whether a generated GrainSchema lists a variable or a view. The client asks silos for everything else.
func hasOfflineData(schema *ast.FuncDecl) bool {
	for node := range ast.Preorder(schema) {
		if field, ok := node.(*ast.KeyValueExpr); ok && types.ExprString(field.Key) == "Is" {
			if kind := types.ExprString(field.Value); kind == `"variable"` || kind == `"view"` {
				return true
			}
		}
	}

	return false
}

func findFunc(file *ast.File, name string) *ast.FuncDecl {
	for _, d := range file.Decls {
		if f, ok := d.(*ast.FuncDecl); ok && f.Recv == nil && f.Name.Name == name {
			return f
		}
	}

	return nil
}

// goCommand returns a subcommand of go that targets browsers.
func goCommand(ctx context.Context, name string, tags, args []string) *exec.Cmd {
	allTags := "-tags=" + strings.Join(append([]string{"martinelli_page"}, tags...), ",")
	cmd := exec.CommandContext(ctx, "go", append([]string{name, allTags}, args...)...)
	cmd.Env = append(os.Environ(), "GOOS=js", "GOARCH=wasm")
	return cmd
}
