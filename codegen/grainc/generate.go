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

// This file passes the packages through all stages, and returns the text of their files in memory. run (main.go) calls generate
// once, and writes files only if no package has an error. For each package, result.add checks it, parses its lock file, assigns
// the numbers of methods and fields from that file, and generates the code. The model (check.Model) describes the declarations of
// one package. The TypeScript and the OpenAPI document cover all packages, so addClients generates them at the end.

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

	temp, err := os.CreateTemp(filepath.Dir(f.name), ".grainc-*")
	if err != nil {
		return fmt.Errorf("write %s: %w", f.name, err)
	}

	_, err = temp.Write(f.text)
	err = errors.Join(err, temp.Chmod(0o644), temp.Close())
	if err == nil {
		err = os.Rename(temp.Name(), f.name)
	}

	if err != nil {
		return fmt.Errorf("write %s: %w", f.name, errors.Join(err, os.Remove(temp.Name())))
	}

	return nil
}

// result collects the files and the messages of all packages.
type result struct {
	files    []file
	problems []string
	warnings []string
	// failsStrict reports whether one of the warnings fails -strict.
	failsStrict bool
	// proto is the path of the .proto file, "" for none.
	proto string
	// accepted lists the methods whose changed signatures the user has accepted.
	accepted []string
	// clientModels holds the models of the packages that have anything to describe to clients.
	clientModels []*check.Model
	// changes lists how the wire format and the stored data differ from what the lock files record.
	changes []string
	// transparencyHints holds the lock files whose users have not been told about location transparency, each with an added
	// comment that explains how to turn it on. They replace the corresponding entries in files. A lock file without the comment
	// is not stale.
	transparencyHints []file
	// protoNameUpdates holds the lock files that lacked the protobuf name of a message, each with the name added. They replace
	// the corresponding entries in files. A lock file from an earlier release has no such names, and is not stale.
	protoNameUpdates []file
	// isIgnored reports whether to ignore a problem. Tests set it to disable a check.
	isIgnored func(load.Problem) bool
}

// stale returns the files whose contents on disk are out of date.
func (r *result) stale() []file {
	var outdated []file
	for _, f := range r.files {
		current, err := os.ReadFile(f.name)
		missing := errors.Is(err, fs.ErrNotExist)
		if missing == (f.text == nil) && bytes.Equal(current, f.text) {
			continue
		}

		outdated = append(outdated, f)
	}

	return outdated
}

// generate reads the packages and generates their files, without writing any.
func generate(ctx context.Context, dir string, patterns []string, opts options) (*result, error) {
	program, err := load.Load(ctx, dir, patterns)
	if err != nil {
		return nil, err
	}
	if len(program.Targets) == 0 {
		return nil, fmt.Errorf("no packages match %s", strings.Join(patterns, " "))
	}

	r := &result{accepted: opts.accepted}
	if opts.proto != "" {
		if len(program.Targets) != 1 {
			return nil, fmt.Errorf("-proto describes one package, and %s are %d: name one", strings.Join(patterns, " "), len(program.Targets))
		}
		r.proto = resolvePath(dir, opts.proto)
	}

	for _, p := range program.Targets {
		if err := r.add(program, p, dir); err != nil {
			return nil, err
		}
	}

	if len(r.problems) > 0 || !opts.forClients() {
		return r, nil
	}

	return r, r.addClients(program, dir, opts)
}

// options holds the flags that affect generation. proto, ts and openAPI are the paths of the files to write for other languages,
// or "" for none. serve holds the patterns of -serve, and accepted holds the methods of -accept.
type options struct {
	proto, ts, openAPI string
	serve, accepted    []string
}

func (o options) forClients() bool { return o.ts != "" || o.openAPI != "" }

// addClients generates the files that describe all packages to clients of the API.
func (r *result) addClients(program *load.Program, dir string, opts options) error {
	if len(r.clientModels) == 0 {
		return errors.New("the packages have nothing for -ts or -openapi: name those with grains or variables")
	}

	app, err := client.New(program, r.clientModels, opts.serve)
	if err != nil {
		return err
	}

	if opts.ts != "" {
		name := resolvePath(dir, opts.ts)
		r.files = append(r.files, file{name, app.TypeScript(previousText(name))})
	}

	if opts.openAPI == "" {
		return nil
	}

	name := resolvePath(dir, opts.openAPI)
	text, err := app.OpenAPI(previousText(name))
	r.files = append(r.files, file{name, text})

	return err
}

// previousText returns what a file holds before it is generated again, or "" if it cannot be read.
func previousText(name string) string {
	text, _ := os.ReadFile(name)
	return string(text)
}

// resolvePath resolves a relative path against dir.
func resolvePath(dir, name string) string {
	if filepath.IsAbs(name) {
		return name
	}
	return filepath.Join(dir, name)
}

// add generates the files of one package, or records its problems.
func (r *result) add(program *load.Program, p *load.Package, dir string) error {
	m, problems := check.Check(program, p)
	if !r.report(dir, problems) {
		return nil
	}
	if p.Dir == "" { // the package has no files in this build
		return nil
	}
	name := filepath.Join(p.Dir, lock.Name)
	text, err := os.ReadFile(name)
	missing := errors.Is(err, fs.ErrNotExist)
	if err != nil && !missing {
		return err
	}
	previous := readGeneratedFiles(p.Dir)
	previousCode := previous[filepath.Join(p.Dir, load.GeneratedFile)]
	if missing && !m.Empty() {
		r.report(dir, warnMissingLock(name, previousCode))
	}
	lockFile, err := lock.Parse(string(text))
	if lockErr := (*lock.Error)(nil); errors.As(err, &lockErr) {
		r.report(dir, []load.Problem{{Pos: token.Position{Filename: name, Line: lockErr.Line, Column: 1}, Text: lockErr.Reason}})
		return nil
	}
	if err != nil {
		return err
	}

	// A new package gets location transparency, with which local calls behave like remote calls. Offered means that the lock file
	// has that setting as a comment, so the user has already been told about it.
	if lockFile.IsNew() && !lockFile.Offered && !lacksTransparency(previousCode) {
		lockFile.Transparent = true
	}

	// A Lenient warning fails -strict only in a package with location transparency.
	if lockFile.Transparent && slices.ContainsFunc(problems, func(p load.Problem) bool { return p.Lenient }) {
		r.failsStrict = true
	}

	m.Accepted = r.accepted
	m.HasProto = r.proto != ""
	problems = m.Number(lockFile, previousCode)
	for _, line := range lockFile.Diff() {
		r.changes = append(r.changes, relative(dir, name)+": "+line)
	}
	if !r.report(dir, problems) {
		if !lockFile.IsNew() {
			r.addRefusalSummary(relative(dir, name), problems)
		}
		return nil
	}
	files, problems, err := generateGoFiles(m, lockFile)
	if err != nil || !r.report(dir, problems) {
		return err
	}
	for _, old := range slices.Sorted(maps.Keys(previous)) {
		if !slices.ContainsFunc(files, func(f file) bool { return f.name == old }) {
			files = append(files, file{old, nil})
		}
	}
	r.files = append(r.files, files...)
	if m.Described() { // the package has a schema, so there is something to describe to clients
		r.clientModels = append(r.clientModels, m)
	}
	if r.proto != "" && !m.Empty() {
		if len(m.Interfaces) == 0 {
			return fmt.Errorf("-proto: package %s has no grain interface to describe", p.Path)
		}
		r.files = append(r.files, file{r.proto, emit.Proto(m, lockFile)})
	}
	if !lockFile.Empty() || !lockFile.IsNew() {
		required := lockFile.String()
		r.files = append(r.files, file{name, []byte(required)})

		m.RecordMessages(lockFile)
		if recorded := lockFile.String(); recorded != required {
			r.protoNameUpdates = append(r.protoNameUpdates, file{name, []byte(recorded)})
		}
	}

	if len(m.Interfaces) > 0 && !lockFile.Transparent && !lockFile.Offered {
		lockFile.Offered = true
		r.transparencyHints = append(r.transparencyHints, file{name, []byte(lockFile.String())})
	}
	return nil
}

// lacksTransparency reports whether generated code has grain interfaces without location transparency. Such a package is not
// new, even if its lock file has been emptied, and its program may rely on how local calls behave.
func lacksTransparency(generated string) bool {
	return strings.Contains(generated, "Lineage: 0x") && !strings.Contains(generated, emit.TransparentField)
}

// addRefusalSummary adds lines to r.changes that state why a change is incompatible with the lock file, and which changes the
// user can allow with -accept. The command "martinelli dev" looks for these lines.
func (r *result) addRefusalSummary(lockPath string, problems []load.Problem) {
	worst := load.BreaksNothing
	for _, p := range problems {
		if p.Accept != "" {
			r.changes = append(r.changes, lockPath+": needs -accept "+p.Accept)
		} else {
			worst = max(worst, p.Breaks)
		}
	}

	switch worst {
	case load.BreaksData:
		r.changes = append(r.changes, lockPath+": refuses this change")
	case load.BreaksBuilds:
		r.changes = append(r.changes, lockPath+": refuses this change, because of earlier builds")
	}
}

// generateGoFiles returns the Go files of a package: a single file, or one for each combination of the build constraints of its
// declarations.
func generateGoFiles(m *check.Model, lockFile *lock.File) (files []file, problems []load.Problem, err error) {
	variants, problems := m.Variants()
	schema := m.Schema(lockFile)
	for n, v := range variants {
		text, names, err := emit.File(v, schema, lockFile.Transparent)
		if err != nil {
			return nil, nil, err
		}

		problems = append(problems, nameConflicts(m, names)...)
		files = append(files, file{filepath.Join(m.Package.Dir, load.VariantFile(n+1)), text})
	}

	return files, problems, nil
}

// readGeneratedFiles returns the Go files that grainc has written into a directory, by path. It omits files that cannot be read.
func readGeneratedFiles(dir string) map[string]string {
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

// warnMissingLock returns a warning that the lock file at name is missing, if the generated code shows that numbers were assigned
// before.
func warnMissingLock(name, generated string) []load.Problem {
	if !strings.Contains(generated, "Lineage: 0x") && !strings.Contains(generated, ".WithSchema(") {
		return nil
	}

	return []load.Problem{{Pos: token.Position{Filename: name, Line: 1, Column: 1}, Warning: true, Text: "there is no such file, but a " + load.GeneratedFile +
		" with numbers: all numbers are assigned again, and running silos and callers will refuse what is built from it; " +
		"restore the file from version control, unless none are running and nothing is stored"}}
}

// nameConflicts returns a problem for each name that both the package and its generated file declare.
func nameConflicts(m *check.Model, names []string) []load.Problem {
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

// report records problems, and reports whether all of them are only warnings.
func (r *result) report(dir string, problems []load.Problem) (onlyWarnings bool) {
	if r.isIgnored != nil {
		problems = slices.DeleteFunc(problems, r.isIgnored)
	}

	for _, p := range problems {
		p.Pos.Filename = relative(dir, p.Pos.Filename)
		dest := &r.problems
		if p.Warning {
			dest = &r.warnings
			r.failsStrict = r.failsStrict || !p.Lenient
		}

		if text := p.String(); !slices.Contains(*dest, text) {
			*dest = append(*dest, text)
		}
	}

	return !slices.ContainsFunc(problems, func(p load.Problem) bool { return !p.Warning })
}

// relative shortens a path for messages, if it lies inside dir.
func relative(dir, name string) string {
	abs, err := filepath.Abs(dir)
	if err != nil || name == "" {
		return name
	}

	if resolved, err := filepath.EvalSymlinks(abs); err == nil {
		abs = resolved
	}

	rel, err := filepath.Rel(abs, name)
	if err != nil || strings.HasPrefix(rel, "..") {
		return name
	}

	return rel
}
