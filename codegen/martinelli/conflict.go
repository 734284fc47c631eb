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
	"slices"
	"strings"
	"time"

	"golang.org/x/term"
)

// This file handles a change of the application that is incompatible with its stored data or its earlier builds. dev detects that
// from the output of go generate (a lock file, in which the generator grainc records the stored types, refuses the change) or from
// the server's exit code. It prints advice for the cause. The user can then accept changed signatures, or make a fresh start, which
// moves the data and the conflicting lock files aside. The flag --fresh makes one too.

// conflict is the error for a change that a lock file or the server refuses.
type conflict struct {
	error
	hasData       bool     // stored data is among the causes
	lockRecreated bool     // grainc recreated a deleted lock file before the server refused its data
	locks         []string // the lock files that refuse the change, as grainc names them; empty if the server refused it
	methods       []string // the methods whose changed signatures the user can accept
	dir           string   // the directory in which grainc ran
}

var (
	// refusingLock matches a lock file's refusal. Its second group matches only if the cause is not stored data.
	refusingLock  = regexp.MustCompile(`(?m)^(.*` + regexp.QuoteMeta(lockFile) + `): refuses this change(, because of earlier builds)?`)
	changedMethod = regexp.MustCompile(`(?m)` + regexp.QuoteMeta(lockFile) + `: needs -accept (\S+)$`)
	deletedLock   = regexp.MustCompile(regexp.QuoteMeta(lockFile) + `:1:1: warning: there is no such file`)
	// failedGenerator matches the last line of go generate, which stops at the first generator that fails.
	failedGenerator = regexp.MustCompile(`(?m)^(.*\.go):\d+: running "`)
)

// lockConflict returns a failure of go generate as a *conflict if lock files have caused it, and otherwise unchanged.
func lockConflict(failure error) error {
	c := &conflict{error: failure}
	for _, match := range refusingLock.FindAllStringSubmatch(failure.Error(), -1) {
		c.locks = append(c.locks, match[1])
		c.hasData = c.hasData || match[2] == ""
	}

	for _, match := range changedMethod.FindAllStringSubmatch(failure.Error(), -1) {
		c.methods = append(c.methods, match[1])
	}

	generator := failedGenerator.FindStringSubmatch(failure.Error())
	if c.locks == nil && c.methods == nil || generator == nil {
		return failure
	}

	c.dir = filepath.Dir(generator[1])
	return c
}

func (c *conflict) isOnlySignatures() bool { return !c.hasData && c.locks == nil }

// advice describes the cause, and the ways to proceed. grainc writes nothing while it refuses any change, so changed signatures
// are handled last.
func (c *conflict) advice(hasTerminal bool) string {
	switch {
	case c.hasData:
		return c.dataAdvice(hasTerminal)
	case c.locks != nil:
		return `Servers and clients of earlier builds could not work with this change. Stored data is not affected.
Undo it, or follow the advice above. If no such build is deployed, you can edit the lock file as it says.`
	}

	how := "run this in another terminal: go tool grainc -accept " + strings.Join(c.methods, ",") + " ./..."
	if hasTerminal {
		how = `type "accept" and Enter in the terminal of dev.`
	}

	return fmt.Sprintf(`The signature of %s has changed. Stored data is not affected, but callers of earlier builds are:
- Go clients, and silos during a rolling upgrade, get ErrNoSuchMethod.
- Pages that are still open, and other HTTP clients, get an error if their arguments no longer fit, and otherwise the new result.
To keep them working, undo the change and add another method. To accept it, %s`, strings.Join(c.methods, ", "), how)
}

func (c *conflict) dataAdvice(hasTerminal bool) string {
	how := "start dev again with --fresh"
	moved := "The old data moves"
	if hasTerminal {
		how = `type "fresh" and Enter in the terminal of dev`
	}
	if c.locks != nil {
		moved = "The old data and " + strings.Join(c.locks, ", ") + " move"
	}

	return fmt.Sprintf(`Stored data forbids this change. Undo it, or choose:
- Keep the data. %s
- If no deployed server has such data, begin with a fresh directory: %s.
  %s into %s/old-TIME. Nothing is deleted.`, c.howToKeepData(), how, moved, devDir)
}

const (
	changingDocs = `"Changing an application" (docs/changing.md)`
	sagasDocs    = `"Change a saga" (docs/sagas.md)`
)

// adviceByError has advice for the common refusals of grainc and the server, which it recognizes by their messages.
var adviceByError = []struct {
	refusal         *regexp.Regexp
	advice, docLink string
}{
	{regexp.MustCompile(`: saga .*: version\d+ was `),
		"Give the saga's new steps the next .Version, and keep the old steps for unfinished runs with .Finishes or .Moves.", sagasDocs},
	{regexp.MustCompile(`: field \S+ is gone`),
		"Mark a renamed field with //grain:was, and a removed one with //grain:dropped.", changingDocs},
	{regexp.MustCompile(`: field \S+ (was .* and is now|had an integer)`),
		"For another type, add a new field, or write a migration.", changingDocs},
	{regexp.MustCompile(`the migration from .* is gone|has no migration from it`),
		"Put the migration back: stored values still need it.", changingDocs},
}

// howToKeepData returns the advice for each kind of refusal in c. Every refusal also names its own remedy, so the rare
// ones need no more than the first line.
func (c *conflict) howToKeepData() string {
	lines := []string{"Each error above says how."}
	if c.lockRecreated {
		lines = append(lines, "Restore a deleted lock file from version control.")
	}

	var docLinks []string
	for _, r := range adviceByError {
		if !r.refusal.MatchString(c.Error()) {
			continue
		}
		lines = append(lines, r.advice)
		if !slices.Contains(docLinks, r.docLink) {
			docLinks = append(docLinks, r.docLink)
		}
	}

	if docLinks == nil {
		docLinks = []string{changingDocs}
	}
	lines = append(lines, "See "+strings.Join(docLinks, " and ")+" in Martinelli's manual.")
	return strings.Join(lines, "\n  ")
}

// handleInput acts on a line from the terminal, if the advice has offered it as a command.
func (s *session) handleInput(ctx context.Context, line string) error {
	switch c := s.conflict; {
	case c == nil:
	case line == "fresh" && c.hasData:
		return s.startFresh(ctx)
	case line == "accept" && c.isOnlySignatures():
		s.acceptedMethods = c.methods
		return s.rebuild(ctx)
	}

	return nil
}

// startFresh moves the data aside, with the lock files that refuse the latest change, and rebuilds.
func (s *session) startFresh(ctx context.Context) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}

	s.stopServer()
	old, err := os.MkdirTemp(s.path(devDir), time.Now().Format("old-2006-01-02-150405-"))
	if err != nil {
		return err
	}

	s.resetDir = s.dataDirs()[0]
	if err := os.Rename(s.path(s.resetDir), filepath.Join(old, "data")); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}

	for _, lock := range s.conflictingLockFiles() {
		backup := filepath.Join(old, lock)
		if err := errors.Join(os.MkdirAll(filepath.Dir(backup), 0o755), os.Rename(s.path(lock), backup)); err != nil {
			return err
		}
	}

	s.logf("beginning with a fresh directory. The old one is in %s", old)
	return s.rebuild(ctx)
}

// conflictingLockFiles returns the lock files that refuse the latest change, relative to the module. It leaves out those outside
// the module. grainc names them relative to the directory of its go:generate line.
func (s *session) conflictingLockFiles() (paths []string) {
	if s.conflict == nil {
		return nil
	}

	for _, lock := range s.conflict.locks {
		if !filepath.IsAbs(lock) {
			lock = s.path(s.conflict.dir, lock)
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
	lines  chan string // nil until startReading, because a background job that reads the terminal is suspended
}

func openTerminal() *terminal { return &terminal{isOpen: term.IsTerminal(int(os.Stdin.Fd()))} }

// startReading starts a goroutine that reads lines until the process ends. It returns false if there is no terminal to read from.
func (t *terminal) startReading() bool {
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
