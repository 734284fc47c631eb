package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"go/token"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/martinelli-go/martinelli/codegen/internal/check"
	"github.com/martinelli-go/martinelli/codegen/internal/client"
	"github.com/martinelli-go/martinelli/codegen/internal/emit"
	"github.com/martinelli-go/martinelli/codegen/internal/load"
	"github.com/martinelli-go/martinelli/codegen/internal/lock"
)

// This file takes the packages through all stages, and returns the text of their files in memory. run (main.go) calls
// generate once, and writes files only if no package has an error. For each package, result.add checks it, parses its lock
// file, numbers the model by that file, and generates the code. The TypeScript and the OpenAPI document cover all packages,
// so addClients makes them at the end.

// file is a path and the text that it should hold. If text is nil, the file should not exist.
type file struct {
	name string
	text []byte
}

// write creates, replaces or removes the file. It renames a temporary file, so a reader sees the old text or the new one.
func (f file) write() error {
	if f.text == nil {
		return os.Remove(f.name)
	}
	if err := os.MkdirAll(filepath.Dir(f.name), 0o755); err != nil {
		return fmt.Errorf("write %s: %w", f.name, err)
	}

	part, err := os.CreateTemp(filepath.Dir(f.name), ".grainc-*")
	if err != nil {
		return fmt.Errorf("write %s: %w", f.name, err)
	}

	_, err = part.Write(f.text)
	err = errors.Join(err, part.Chmod(0o644), part.Close())
	if err == nil {
		err = os.Rename(part.Name(), f.name)
	}

	if err != nil {
		return fmt.Errorf("write %s: %w", f.name, errors.Join(err, os.Remove(part.Name())))
	}

	return nil
}

// result collects the files and the messages of all packages.
type result struct {
	files    []file
	problems []string
	warnings []string
	// failsStrict says that one of the warnings fails -strict.
	failsStrict bool
	// proto is the path of the .proto file, "" for none.
	proto string
	// accepted are the methods whose changed signatures the user has accepted.
	accepted []string
	// described are the packages that have anything for clients.
	described []*check.Model
	// changes say what is different on the wire, or stored, from what the lock files have.
	changes []string
	// offers are the lock files whose users have not been told of location transparency, each with a comment that offers it.
	// They replace those in files. A lock file without the comment is not stale.
	offers []file
	// records are the lock files that lack the protobuf name of a message, each with it. They replace those in files. A lock
	// file of an earlier release has no such names, and is not stale.
	records []file
	// ignores says which problems do not count. Tests set it, to switch a check off.
	ignores func(load.Problem) bool
}

// stale returns the files that are not what they should be.
func (r *result) stale() []file {
	var all []file
	for _, f := range r.files {
		have, err := os.ReadFile(f.name)
		missing := errors.Is(err, fs.ErrNotExist)
		if missing == (f.text == nil) && bytes.Equal(have, f.text) {
			continue
		}

		all = append(all, f)
	}

	return all
}

// generate reads the packages and makes their files, without writing any.
func generate(ctx context.Context, dir string, patterns []string, extra outputs) (*result, error) {
	program, err := load.Load(ctx, dir, patterns)
	if err != nil {
		return nil, err
	}
	if len(program.Targets) == 0 {
		return nil, fmt.Errorf("no packages match %s", strings.Join(patterns, " "))
	}

	r := &result{accepted: extra.accepted}
	if extra.proto != "" {
		if len(program.Targets) != 1 {
			return nil, fmt.Errorf("-proto describes one package, and %s are %d: name one", strings.Join(patterns, " "), len(program.Targets))
		}
		r.proto = seenFrom(dir, extra.proto)
	}

	for _, p := range program.Targets {
		if err := r.add(program, p, dir); err != nil {
			return nil, err
		}
	}

	if len(r.problems) > 0 || !extra.forClients() {
		return r, nil
	}

	return r, r.addClients(program, dir, extra)
}

// outputs are the paths of the files for other languages that the flags ask for; "" for none. serve has the patterns of
// -serve, and accepted the methods of -accept.
type outputs struct {
	proto, ts, openAPI string
	serve, accepted    []string
}

func (o outputs) forClients() bool { return o.ts != "" || o.openAPI != "" }

// addClients makes the files that describe all packages to clients of the API.
func (r *result) addClients(program *load.Program, dir string, extra outputs) error {
	if len(r.described) == 0 {
		return errors.New("the packages have nothing for -ts or -openapi: name those with grains or variables")
	}

	app, err := client.New(program, r.described, extra.serve)
	if err != nil {
		return err
	}

	if extra.ts != "" {
		name := seenFrom(dir, extra.ts)
		r.files = append(r.files, file{name, app.TypeScript(previousText(name))})
	}

	if extra.openAPI == "" {
		return nil
	}

	name := seenFrom(dir, extra.openAPI)
	text, err := app.OpenAPI(previousText(name))
	r.files = append(r.files, file{name, text})

	return err
}

// previousText returns what a file holds before it is generated again, or "" if it cannot be read.
func previousText(name string) string {
	text, _ := os.ReadFile(name)
	return string(text)
}

// seenFrom resolves a relative path against dir.
func seenFrom(dir, name string) string {
	if filepath.IsAbs(name) {
		return name
	}
	return filepath.Join(dir, name)
}

// add makes the files of one package, or notes what is wrong with it.
func (r *result) add(program *load.Program, p *load.Package, dir string) error {
	m, problems := check.Check(program, p)
	if !r.report(dir, problems) {
		return nil
	}
	if p.Dir == "" { // it has no file in this build
		return nil
	}
	name := filepath.Join(p.Dir, lock.Name)
	text, err := os.ReadFile(name)
	missing := errors.Is(err, fs.ErrNotExist)
	if err != nil && !missing {
		return err
	}
	previous := generatedIn(p.Dir)
	whole := previous[filepath.Join(p.Dir, load.GeneratedFile)]
	if missing && !m.Empty() {
		r.report(dir, deleted(name, whole))
	}
	numbers, err := lock.Parse(string(text))
	if bad := (*lock.Error)(nil); errors.As(err, &bad) {
		r.report(dir, []load.Problem{{Pos: token.Position{Filename: name, Line: bad.Line, Column: 1}, Text: bad.Reason}})
		return nil
	}
	if err != nil {
		return err
	}

	if numbers.IsNew() && !numbers.Offered && !lacksTransparency(whole) {
		numbers.Transparent = true
	}

	if numbers.Transparent && slices.ContainsFunc(problems, func(p load.Problem) bool { return p.Lenient }) {
		r.failsStrict = true
	}

	m.Accepted = r.accepted
	m.HasProto = r.proto != ""
	problems = m.Number(numbers, whole)
	for _, line := range numbers.Diff() {
		r.changes = append(r.changes, relative(dir, name)+": "+line)
	}
	if !r.report(dir, problems) {
		if !numbers.IsNew() {
			r.addVerdict(relative(dir, name), problems)
		}
		return nil
	}
	files, problems, err := code(m, numbers)
	if err != nil || !r.report(dir, problems) {
		return err
	}
	for _, old := range slices.Sorted(maps.Keys(previous)) {
		if !slices.ContainsFunc(files, func(f file) bool { return f.name == old }) {
			files = append(files, file{old, nil})
		}
	}
	r.files = append(r.files, files...)
	if m.Described() {
		r.described = append(r.described, m)
	}
	if r.proto != "" && !m.Empty() {
		if len(m.Interfaces) == 0 {
			return fmt.Errorf("-proto: package %s has no grain interface to describe", p.Path)
		}
		r.files = append(r.files, file{r.proto, emit.Proto(m, numbers)})
	}
	if !numbers.Empty() || !numbers.IsNew() {
		required := numbers.String()
		r.files = append(r.files, file{name, []byte(required)})

		m.RecordMessages(numbers)
		if recorded := numbers.String(); recorded != required {
			r.records = append(r.records, file{name, []byte(recorded)})
		}
	}

	if len(m.Interfaces) > 0 && !numbers.Transparent && !numbers.Offered {
		numbers.Offered = true
		r.offers = append(r.offers, file{name, []byte(numbers.String())})
	}
	return nil
}

// lacksTransparency reports whether generated code has grain interfaces without location transparency. Such a package is not
// new, even if its lock file has been emptied, and its program may rely on how local calls behave.
func lacksTransparency(generated string) bool {
	return strings.Contains(generated, "Lineage: 0x") && !strings.Contains(generated, emit.TransparentField)
}

// addVerdict says why a lock file refuses a change, and what the user can accept. martinelli dev looks for these lines.
func (r *result) addVerdict(lockFile string, problems []load.Problem) {
	worst := load.BreaksNothing
	for _, p := range problems {
		if p.Accept != "" {
			r.changes = append(r.changes, lockFile+": needs -accept "+p.Accept)
		} else {
			worst = max(worst, p.Breaks)
		}
	}

	switch worst {
	case load.BreaksData:
		r.changes = append(r.changes, lockFile+": refuses this change")
	case load.BreaksBuilds:
		r.changes = append(r.changes, lockFile+": refuses this change, because of earlier builds")
	}
}

// code returns the Go files of a package: one, or one for each way in which the build constraints of its declarations can hold.
func code(m *check.Model, numbers *lock.File) (files []file, problems []load.Problem, err error) {
	variants, problems := m.Variants()
	schema := m.Schema(numbers)
	for n, v := range variants {
		text, names, err := emit.File(v, schema, numbers.Transparent)
		if err != nil {
			return nil, nil, err
		}

		problems = append(problems, clashes(m, names)...)
		files = append(files, file{filepath.Join(m.Package.Dir, load.VariantFile(n+1)), text})
	}

	return files, problems, nil
}

// generatedIn returns the Go files that grainc has written into a directory, by path. What cannot be read is not among them.
func generatedIn(dir string) map[string]string {
	all := map[string]string{}
	entries, _ := os.ReadDir(dir)
	for _, e := range entries {
		if !load.IsGenerated(e.Name()) || filepath.Ext(e.Name()) != ".go" {
			continue
		}

		name := filepath.Join(dir, e.Name())
		if text, err := os.ReadFile(name); err == nil && bytes.HasPrefix(text, []byte(strings.TrimSpace(emit.Header))) {
			all[name] = strings.ReplaceAll(string(text), "\r\n", "\n")
		}
	}

	return all
}

// deleted warns that the lock file name is missing, if the generated code shows that numbers were given before.
func deleted(name, generated string) []load.Problem {
	if !strings.Contains(generated, "Lineage: 0x") && !strings.Contains(generated, ".WithSchema(") {
		return nil
	}

	return []load.Problem{{Pos: token.Position{Filename: name, Line: 1, Column: 1}, Warning: true, Text: "there is no such file, but a " + load.GeneratedFile +
		" with numbers: all are given anew, and silos and callers that run will refuse what is built from it; " +
		"restore the file from version control, unless none run and nothing is stored"}}
}

// clashes reports names that both the package and its generated file declare.
func clashes(m *check.Model, names []string) []load.Problem {
	var problems []load.Problem
	for _, name := range names {
		o := m.Package.Types.Scope().Lookup(name)
		if o == nil || load.IsGenerated(m.Fset.Position(o.Pos()).Filename) {
			continue
		}

		problems = append(problems, load.Problem{
			Pos:  m.Fset.Position(o.Pos()),
			Text: name + " is a name that grainc declares in " + load.GeneratedFile + ": rename this one",
		})
	}

	return problems
}

// report notes problems, and says whether all are warnings.
func (r *result) report(dir string, problems []load.Problem) (goOn bool) {
	if r.ignores != nil {
		problems = slices.DeleteFunc(problems, r.ignores)
	}

	for _, p := range problems {
		p.Pos.Filename = relative(dir, p.Pos.Filename)
		to := &r.problems
		if p.Warning {
			to = &r.warnings
			r.failsStrict = r.failsStrict || !p.Lenient
		}

		if text := p.String(); !slices.Contains(*to, text) {
			*to = append(*to, text)
		}
	}

	return !slices.ContainsFunc(problems, func(p load.Problem) bool { return !p.Warning })
}

// relative shortens a path for messages, if it lies inside of dir.
func relative(dir, name string) string {
	abs, err := filepath.Abs(dir)
	if err != nil || name == "" {
		return name
	}

	if real, err := filepath.EvalSymlinks(abs); err == nil {
		abs = real
	}

	rel, err := filepath.Rel(abs, name)
	if err != nil || strings.HasPrefix(rel, "..") {
		return name
	}

	return rel
}
