package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"golang.org/x/term"
)

// This file handles a change of the application that does not fit its stored data. dev learns of that from the output of go
// generate (a lock file refuses the change) or from the server's exit code. It prints advice, and offers a fresh start.
// session.serve calls startFresh for --fresh, and when the user types "fresh".

// dataConflict is the error of a change that stored data forbids. It has no locks if the server has found that, and not
// grainc.
type dataConflict struct {
	error
	locks []string // the lock files that refuse, as grainc names them
	dir   string   // where grainc has run
}

var (
	refusingLock = regexp.MustCompile(`(?m)^(.*` + regexp.QuoteMeta(lockFile) + `): refuses this change`)
	// failedGenerator is the last line of go generate, which stops at the first generator that fails.
	failedGenerator = regexp.MustCompile(`(?m)^(.*\.go):\d+: running "`)
)

// lockConflict returns a failure of go generate as a *dataConflict if lock files have caused it, and otherwise as it is.
func lockConflict(failure error) error {
	r := &dataConflict{error: failure}
	for _, match := range refusingLock.FindAllStringSubmatch(failure.Error(), -1) {
		r.locks = append(r.locks, match[1])
	}
	generator := failedGenerator.FindStringSubmatch(failure.Error())
	if r.locks == nil || generator == nil {
		return failure
	}
	r.dir = filepath.Dir(generator[1])
	return r
}

func (r *dataConflict) advice(hasTerminal bool) string {
	how, moved := "start dev again with --fresh", "The old data moves"
	if hasTerminal {
		how = `type "fresh" and Enter in the terminal of dev`
	}
	if r.locks != nil {
		moved = "The old data and " + strings.Join(r.locks, ", ") + " move"
	}
	return fmt.Sprintf(`Stored data forbids this change. Undo it, or choose:
- Keep the data. Mark a renamed field with //grain:was, and a removed one with //grain:dropped. For another type, add a new
  field, or write a migration: see "Changing an application" (docs/changing.md) in Martinelli's manual.
- If no deployed server has such data, begin with a fresh directory: %s.
  %s into %s/old-TIME. Nothing is deleted.`, how, moved, devDir)
}

// startFresh moves the data aside, with the lock files that refuse the latest change, and builds again.
func (s *session) startFresh(ctx context.Context) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	s.stopServer()
	old, err := os.MkdirTemp(s.path(devDir), time.Now().Format("old-2006-01-02-150405-"))
	if err != nil {
		return err
	}
	if err := os.Rename(s.path(dataDir), filepath.Join(old, "data")); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	for _, lock := range s.refusingLocks() {
		kept := filepath.Join(old, lock)
		if err := errors.Join(os.MkdirAll(filepath.Dir(kept), 0o755), os.Rename(s.path(lock), kept)); err != nil {
			return err
		}
	}
	s.say("beginning with a fresh directory. The old one is in %s", old)
	return s.rebuild(ctx)
}

// refusingLocks returns the lock files that refuse the latest change, relative to the module. It leaves out those outside
// the module. grainc names them relative to the directory of its go:generate line.
func (s *session) refusingLocks() (paths []string) {
	if s.dataConflict == nil {
		return nil
	}
	for _, lock := range s.dataConflict.locks {
		if !filepath.IsAbs(lock) {
			lock = s.path(s.dataConflict.dir, lock)
		}
		if path, err := filepath.Rel(s.dir, lock); err == nil && filepath.IsLocal(path) {
			paths = append(paths, path)
		}
	}
	return paths
}

// terminal yields the lines that the user types.
type terminal struct {
	isOpen bool
	lines  chan string // nil until ask: a background job that reads the terminal is suspended
}

func openTerminal() *terminal { return &terminal{isOpen: term.IsTerminal(int(os.Stdin.Fd()))} }

// ask starts a goroutine that reads lines until the process ends. It returns false if there is no terminal to answer from.
func (t *terminal) ask() bool {
	if t.isOpen && t.lines == nil {
		t.lines = make(chan string)
		go func() {
			for typed := bufio.NewScanner(os.Stdin); typed.Scan(); {
				t.lines <- strings.TrimSpace(typed.Text())
			}
		}()
	}
	return t.isOpen
}
