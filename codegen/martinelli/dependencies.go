package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
)

// This file finds the packages of a build that readInputs does not reach: those in replaced, vendored or workspace modules,
// behind a symbolic link, or in a directory that "./..." skips. There may be hundreds, so dev compares only the sizes and
// modification times of their files.

// dependency is a package that the user can edit. That excludes the packages of the standard library and the module cache.
type dependency struct {
	dir        string
	extraFiles []string // its go.mod and its embedded files
}

// dependencyFormat makes go list print a line for each dependency, with tabs between its paths. A vendored module has no Dir.
const dependencyFormat = `{{$dir := .Dir}}{{with .Module}}{{if or .Main (not .Dir) (and .Replace (not .Replace.Version))}}` +
	"{{$dir}}\t{{.GoMod}}{{range $.EmbedFiles}}\t{{$dir}}/{{.}}{{end}}" + `{{end}}{{end}}`

// listDependencies asks the go command which packages the server is built from.
func (p project) listDependencies(ctx context.Context) ([]dependency, error) {
	p.out = io.Discard // The build reports the same errors.
	list, err := p.goOutput(ctx, "list", "-e", "-deps", "-f", dependencyFormat, ".")
	if err != nil {
		return nil, err
	}

	var all []dependency
	for line := range strings.Lines(list) {
		paths := strings.Split(strings.TrimRight(line, "\r\n"), "\t")
		all = append(all, dependency{dir: paths[0], extraFiles: paths[1:]})
	}
	return all, nil
}

// addDependency adds the size and the modification time of each file of a package.
func (in inputs) addDependency(d dependency) {
	stamp := func(path string) {
		if info, err := os.Stat(path); err == nil {
			in.dependencies[path] = fmt.Append(nil, info.Size(), info.ModTime().UnixNano())
		}
	}

	entries, _ := os.ReadDir(d.dir)
	for _, entry := range entries {
		if isSourceFile(entry.Name()) {
			stamp(filepath.Join(d.dir, entry.Name()))
		}
	}
	for _, path := range d.extraFiles {
		stamp(path)
	}
}

func isSourceFile(name string) bool {
	switch filepath.Ext(name) {
	case ".go", ".c", ".cc", ".cpp", ".h", ".s", ".syso":
		return !isSwapFile(name) && !strings.HasSuffix(name, "_test.go")
	}
	return false
}

// hasEditedDependency reports whether a dependency's file that is in both in and earlier has changed.
func (in inputs) hasEditedDependency(earlier inputs) bool {
	for path, stamp := range in.dependencies {
		if old, found := earlier.dependencies[path]; found && string(old) != string(stamp) {
			return true
		}
	}

	return false
}
