package main

import (
	"bytes"
	"errors"
	"fmt"
	"go/ast"
	"go/build"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/fsnotify/fsnotify"
)

// This file tells dev when to build again. After any event of the file system, the watcher's goroutine waits for saveTime,
// reads all inputs of the module, and compares their hashes with the last ones. So only a change of contents counts, and
// lost events do no harm. Generated files are not among the sources, or each go generate would start another build.
// session.serve receives the signals.

// saveTime is how long the steps of one save may take: many editors move the old file away, and then write the new one.
const saveTime = 40 * time.Millisecond

const lockFile = "grain_gen.lock"

// watcher signals when the sources or the lock files of a module have changed.
type watcher struct {
	dir    string
	events *fsnotify.Watcher
	// Each channel holds one signal, so a change during a build is not lost.
	sources, locks chan struct{}
	failed         chan error
}

// watch watches a module until close is called.
func watch(dir string) (*watcher, error) {
	events, err := fsnotify.NewWatcher()
	if err != nil {
		return nil, fmt.Errorf("watch the files: %w", err)
	}
	w := &watcher{dir: dir, events: events, sources: make(chan struct{}, 1), locks: make(chan struct{}, 1), failed: make(chan error, 1)}
	first, err := w.read()
	if err != nil {
		w.close()
		return nil, err
	}
	go w.follow(first)
	return w, nil
}

func (w *watcher) close() { _ = w.events.Close() }

func (w *watcher) follow(last inputs) {
	var due <-chan time.Time
	for open := true; open; {
		select {
		case _, open = <-w.events.Events:
		case _, open = <-w.events.Errors: // events were lost
		case <-due:
			now, err := w.read()
			if err != nil {
				w.failed <- err
				return
			}
			signalChange(w.sources, last.sources, now.sources)
			signalChange(w.locks, last.locks, now.locks)
			last, due = now, nil
			continue
		}
		if due == nil {
			due = time.After(saveTime)
		}
	}
}

func signalChange(c chan<- struct{}, before, after files) {
	if bytes.Equal(before.hash(), after.hash()) {
		return
	}
	select {
	case c <- struct{}{}:
	default:
	}
}

// read watches each directory before it reads there, so it misses no file of a new one.
func (w *watcher) read() (inputs, error) {
	var failure error
	in := readInputs(w.dir, func(dir string) {
		if err := w.events.Add(dir); err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, fs.ErrPermission) {
			failure = fmt.Errorf("watch %s: %w. Close other programs that watch files, or raise the system's limit", dir, err)
		}
	})
	return in, failure
}

// inputs is what a module is built from.
type inputs struct {
	sources   files // what people write
	locks     files
	generated files
}

// readInputs reads a module, and calls enter for each directory. It leaves out what cannot be read: the compiler reports that.
func readInputs(root string, enter func(dir string)) inputs {
	in := inputs{sources: files{}, locks: files{}, generated: files{}}
	module := os.DirFS(root)
	_ = fs.WalkDir(module, ".", func(dir string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil || !entry.IsDir():
			return nil
		case dir != "." && (isIgnored(dir) || exists(filepath.Join(root, dir, "go.mod"))):
			return fs.SkipDir
		}
		enter(filepath.Join(root, dir))
		pkg, _ := build.ImportDir(filepath.Join(root, dir), 0) // it skips tests, and the swap files of editors
		for _, name := range slices.Concat(pkg.GoFiles, pkg.CgoFiles, pkg.IgnoredGoFiles, pkg.InvalidGoFiles) {
			in.addGo(module, path.Join(dir, name))
		}
		for _, pattern := range pkg.EmbedPatterns {
			in.addEmbedded(module, path.Join(dir, strings.TrimPrefix(pattern, "all:")), func(dir string) { enter(filepath.Join(root, dir)) })
		}
		if text, err := fs.ReadFile(module, path.Join(dir, lockFile)); err == nil {
			in.locks[dir] = text
		}
		return nil
	})
	for _, name := range []string{"go.mod", "go.sum"} {
		in.sources[name], _ = fs.ReadFile(module, name)
	}
	return in
}

func isIgnored(dir string) bool {
	name := path.Base(dir)
	return name[0] == '.' || name[0] == '_' || name == "node_modules" || name == "testdata" || dir == "vendor" || dir == "web"
}

// addGo adds a Go file to generated or to sources.
func (in inputs) addGo(module fs.FS, name string) {
	text, err := fs.ReadFile(module, name)
	if err != nil || strings.HasSuffix(name, "_test.go") {
		return
	}
	if head, _ := parser.ParseFile(token.NewFileSet(), name, text, parser.ParseComments|parser.PackageClauseOnly); ast.IsGenerated(head) {
		in.generated[name] = text
	} else {
		in.sources[name] = text
	}
}

// addEmbedded adds the files of a pattern of go:embed, but not the page, which Vite serves.
func (in inputs) addEmbedded(module fs.FS, pattern string, enter func(dir string)) {
	matches, _ := fs.Glob(module, pattern)
	for _, match := range matches {
		if strings.HasPrefix(match+"/", builtPage+"/") {
			continue
		}
		enter(path.Dir(match))
		_ = fs.WalkDir(module, match, func(name string, entry fs.DirEntry, err error) error {
			if err == nil && entry.IsDir() {
				enter(name)
			} else if err == nil && !isSwapFile(entry.Name()) {
				in.sources[name], _ = fs.ReadFile(module, name)
			}
			return nil
		})
	}
}

func isSwapFile(name string) bool {
	return name[0] == '.' || name[0] == '#' || strings.HasSuffix(name, "~")
}
