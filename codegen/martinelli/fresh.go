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

// refusal says that stored data forbids a change. Either grainc or the server has found that.
type refusal struct {
	error
	locks []string // the lock files that refuse, as grainc names them
	dir   string   // where grainc has run
}

var (
	refusingLock = regexp.MustCompile(`(?m)^(.*` + regexp.QuoteMeta(lockFile) + `): refuses this change`)
	// failedGenerator is the last line of go generate, which stops at the first generator that fails.
	failedGenerator = regexp.MustCompile(`(?m)^(.*\.go):\d+: running "`)
)

// refusalOfLocks returns a failure of go generate as a refusal, if it is one.
func refusalOfLocks(failure error) error {
	r := &refusal{error: failure}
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

func (r *refusal) advice(hasTerminal bool) string {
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

// refusingLocks returns the paths of those lock files in the module. grainc names them from the directory of its go:generate line.
func (s *session) refusingLocks() (paths []string) {
	if s.refusal == nil {
		return nil
	}
	for _, lock := range s.refusal.locks {
		if !filepath.IsAbs(lock) {
			lock = s.path(s.refusal.dir, lock)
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
	lines  chan string // nil until the first question: a job in the background is suspended when it reads
}

func openTerminal() *terminal { return &terminal{isOpen: term.IsTerminal(int(os.Stdin.Fd()))} }

// ask begins to read, until the process ends. It says whether anybody can answer.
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
