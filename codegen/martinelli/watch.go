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
	"sync/atomic"
	"time"

	"github.com/fsnotify/fsnotify"
)

// This file tells dev when to rebuild. After any file system event, the watcher's goroutine waits for debounceDelay, reads all
// inputs of the module, and compares their hashes with the previous hashes. So only a change of contents counts, and lost events
// do no harm. It also polls, because network file systems send no events, and packages outside the module's directories
// (dependencies.go) are not watched. Generated files are not among the sources, or each go generate would start another build.
// session.serve receives the signals.

const (
	// debounceDelay is how long the steps of one save may take: many editors move the old file away, and then write the new one.
	debounceDelay = 40 * time.Millisecond
	// The watcher polls after pollInterval, or after pollFactor times the duration of its last read if that is longer.
	pollInterval = 2 * time.Second
	pollFactor   = 20
)

// lockFile is the name of the file in which the code generator, grainc, records the stored types of a package.
const lockFile = "grain_gen.lock"

// watcher signals when the inputs of a module have changed.
type watcher struct {
	dir          string
	add          func(dir string) error // subscribes to the events of a directory
	close        func() error           // stops the events, which ends the watcher's goroutines
	dependencies atomic.Pointer[[]dependency]
	// Each channel holds one signal, so a change during a build is not lost. derived signals a change of inputs.derivedHash.
	sources, derived chan struct{}
	failed           chan error
}

// watch watches a module until close is called.
func watch(dir string) (*watcher, error) {
	notifier, err := fsnotify.NewWatcher()
	if err != nil {
		return nil, fmt.Errorf("watch the files: %w", err)
	}

	w := &watcher{dir: dir, add: notifier.Add, close: notifier.Close}
	if err := w.start(notifier.Events, notifier.Errors); err != nil {
		return nil, errors.Join(err, w.close())
	}
	return w, nil
}

func (w *watcher) start(events <-chan fsnotify.Event, watchErrs <-chan error) error {
	w.sources = make(chan struct{}, 1)
	w.derived = make(chan struct{}, 1)
	w.failed = make(chan error, 1)
	w.dependencies.Store(new([]dependency))

	touched := make(chan struct{}, 1) // one signal represents any number of events
	go drain(events, watchErrs, touched)

	first, err := w.read()
	if err != nil {
		return err
	}
	go w.detectChanges(first, touched)
	return nil
}

// drain receives events until they end, and then closes touched. It must never wait for a read: on Windows, fsnotify's Add
// blocks while events are not received.
func drain(events <-chan fsnotify.Event, watchErrs <-chan error, touched chan<- struct{}) {
	defer close(touched)

	for open := true; open; {
		select {
		case _, open = <-events:
		case _, open = <-watchErrs:
		}
		notify(touched)
	}
}

func (w *watcher) detectChanges(last inputs, touched <-chan struct{}) {
	for interval := pollInterval; ; {
		select {
		case <-time.After(interval):
		case _, open := <-touched:
			if !open {
				return
			}
			time.Sleep(debounceDelay)
		}

		start := time.Now()
		current, err := w.read()
		if err != nil {
			w.failed <- err
			return
		}
		interval = max(pollInterval, pollFactor*time.Since(start))

		if !bytes.Equal(last.sources.hash(), current.sources.hash()) {
			notify(w.sources)
		}
		if !bytes.Equal(last.derivedHash(), current.derivedHash()) {
			notify(w.derived)
		}
		last = current
	}
}

func notify(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// read reads the module's inputs. It watches each directory before reading it, so that it misses no file in a new directory.
func (w *watcher) read() (inputs, error) {
	var failure error
	in := readInputs(w.dir, *w.dependencies.Load(), func(dir string) {
		if err := w.add(dir); err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, fs.ErrPermission) {
			failure = fmt.Errorf("watch %s: %w. Close other programs that watch files, or raise the system's limit", dir, err)
		}
	})

	return in, failure
}

// inputs is what a module is built from.
type inputs struct {
	sources      files // the hand-written files
	locks        files
	generated    files
	dependencies files // by absolute path, with the size and modification time in place of the contents
}

// derivedHash covers the inputs that go generate may write. A change there requires a build only if the latest go generate did not
// make it.
func (in inputs) derivedHash() []byte {
	return slices.Concat(in.locks.hash(), in.generated.hash(), in.dependencies.hash())
}

// readInputs reads a module, and calls enter for each directory. It skips files that cannot be read, which the compiler reports.
func readInputs(root string, dependencies []dependency, enter func(dir string)) inputs {
	in := inputs{sources: files{}, locks: files{}, generated: files{}, dependencies: files{}}
	module := os.DirFS(root)
	walked := map[string]bool{}
	_ = fs.WalkDir(module, ".", func(dir string, entry fs.DirEntry, err error) error {
		full := filepath.Join(root, dir)
		switch {
		case err != nil || !entry.IsDir():
			return nil
		case dir != "." && (isIgnored(dir) || exists(filepath.Join(full, "go.mod"))):
			return fs.SkipDir
		}

		enter(full)
		walked[full] = true
		pkg, _ := build.ImportDir(full, 0) // it skips tests, and the swap files of editors
		for _, name := range slices.Concat(pkg.GoFiles, pkg.CgoFiles, pkg.IgnoredGoFiles, pkg.InvalidGoFiles) {
			in.addGo(module, path.Join(dir, name))
		}

		// These count as generated, because go generate may write them without a "Code generated" comment, and with different
		// contents each time.
		for _, name := range slices.Concat(pkg.CFiles, pkg.CXXFiles, pkg.HFiles, pkg.SFiles, pkg.SysoFiles) {
			in.generated[path.Join(dir, name)], _ = fs.ReadFile(module, path.Join(dir, name))
		}

		for _, pattern := range pkg.EmbedPatterns {
			in.addEmbedded(module, path.Join(dir, strings.TrimPrefix(pattern, "all:")), func(dir string) { enter(filepath.Join(root, dir)) })
		}

		if text, err := fs.ReadFile(module, path.Join(dir, lockFile)); err == nil {
			in.locks[dir] = text
		}

		return nil
	})

	for _, name := range []string{"go.mod", "go.sum", "go.work"} {
		in.sources[name], _ = fs.ReadFile(module, name)
	}

	for _, d := range dependencies {
		if !walked[d.dir] {
			in.addDependency(d)
		}
	}

	return in
}

// isIgnored reports whether a directory is left out of the walk. A package there that the server imports is a dependency.
func isIgnored(dir string) bool {
	name := path.Base(dir)
	return name[0] == '.' || name[0] == '_' || name == "node_modules" || name == "testdata" || dir == "vendor" || dir == frontendDistDir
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

// addEmbedded adds the files that a go:embed pattern matches, but not the frontend, which Vite serves.
func (in inputs) addEmbedded(module fs.FS, pattern string, enter func(dir string)) {
	_, err := fs.Stat(module, "web/package.json")
	hasFrontend := err == nil

	matches, _ := fs.Glob(module, pattern)
	for _, match := range matches {
		if hasFrontend && strings.HasPrefix(match+"/", frontendDistDir+"/") {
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
