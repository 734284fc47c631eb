package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/codegen/martinelli/internal/process"
)

// This file is the main loop of "martinelli dev". It opens the public address (proxy.go), starts Vite, and builds the server. It
// then waits for a changed file, the exit of a child process, or a line from the terminal. A failed build does not end dev:
// report shows the problem, and the last good build keeps running.

const (
	// devDir holds everything that dev stores.
	devDir          = ".martinelli"
	frontendDistDir = "web/dist"
)

// devCommand runs an application, and rebuilds it after each change.
type devCommand struct {
	addr  string
	fresh bool
	seed  string
}

// session is the state of one dev command, from its start to its end. All its methods run on one goroutine.
type session struct {
	project
	group  *process.Group // holds Vite, the server and the go commands, so that none outlives dev
	proxy  *proxy
	vite   *vite   // nil without a web frontend
	server *server // the last good build; nil while none runs
	// watcher knows the dependencies of the latest build. dependencyEdits counts the builds that have followed an edit of a
	// dependency.
	watcher         *watcher
	dependencyEdits int
	// seed is the command of --seed, with its arguments.
	seed []string
	// generated holds the module's files as they were after the latest go generate.
	generated inputs
	// data is the data directory of the last good build. resetDir is the directory that a fresh start (conflict.go) has moved
	// aside, until a server starts there.
	data, resetDir string
	// lockRecreated is set if grainc has recreated a deleted lock file (grain_gen.lock) since the last good build.
	lockRecreated bool
	// failed is set if the browser shows a problem of the server or its build.
	failed bool
	// conflict is the reason why a lock file or the server refuses the latest change, or nil.
	conflict *conflict
	// acceptedMethods are the methods whose changed signatures the next go generate accepts.
	acceptedMethods []string
	// typeChecks delivers the errors of the frontend's latest type check, and typeProblem is the message that dev shows for them
	// (typecheck.go).
	typeChecks     chan string
	typeCheckEnded <-chan struct{}
	typeProblem    string
	terminal       *terminal
	printedURLs    bool
}

func (c *devCommand) run(ctx context.Context, out io.Writer) error {
	p, err := findProject(&lockedWriter{dest: out})
	if err != nil {
		return err
	}

	lock, err := p.lock()
	if err != nil {
		return err
	}
	defer lock.Close()

	s := &session{project: p, terminal: openTerminal(), seed: strings.Fields(c.seed)}
	s.proxy, err = openProxy(c.addr, p)
	if err != nil {
		return err
	}
	defer s.proxy.close()

	s.group, err = process.NewGroup()
	if err != nil {
		return err
	}
	defer s.group.Close()
	defer s.stopServer()

	if err := s.serve(ctx, c.fresh); ctx.Err() == nil {
		return err
	}

	return nil
}

// lock prevents a second dev process from using the same data and builds.
func (p project) lock() (io.Closer, error) {
	if err := os.MkdirAll(p.path(devDir), 0o700); err != nil {
		return nil, err
	}

	f, err := os.Create(p.path(devDir, "lock"))
	if err != nil {
		return nil, err
	}
	if err := process.Lock(f); err != nil {
		return nil, errors.Join(fmt.Errorf("another martinelli dev runs in %s (%w). Stop that one first", p.dir, err), f.Close())
	}

	return f, nil
}

// serve builds the application, and rebuilds it after each change, until ctx ends or dev cannot continue. If fresh is set, it
// begins with a fresh start.
func (s *session) serve(ctx context.Context, fresh bool) error {
	if s.hasFrontend() {
		if err := s.startVite(ctx); err != nil {
			return err
		}
		if err := s.startTypeCheck(ctx); err != nil {
			return err
		}
	}

	w, err := watch(s.dir)
	if err != nil {
		return err
	}
	defer w.close()

	s.watcher = w

	s.logf("building. The first time, this takes some minutes")
	if fresh {
		s.conflict, _ = errors.AsType[*conflict](s.generate(ctx))
		err = s.startFresh(ctx)
	} else {
		err = s.rebuild(ctx)
	}

	for err == nil {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case err = <-w.failed:
		case <-s.vite.ended():
			return errors.New("the Vite development server has exited. Fix the error that it has printed, and start again")
		case <-s.server.ended():
			problem := s.server.failure("has ended")
			s.stopServer()
			err = s.report(problem)
		case <-w.sources:
			s.logf("building")
			err = s.rebuild(ctx)
		case <-w.derived:
			if s.hasOnlyDerivedChange() {
				s.logf("building")
				err = s.rebuild(ctx)
			}
		case typeErrors := <-s.typeChecks:
			err = s.showTypeCheck(typeErrors)
		case <-s.typeCheckEnded:
			s.typeCheckEnded = nil
			err = s.showTypeCheck("")
			if ctx.Err() == nil {
				s.logf("the TypeScript compiler has ended. Start dev again to see the page's type errors")
			}
		case line := <-s.terminal.lines:
			err = s.handleInput(ctx, line)
		}
	}

	return err
}

// hasOnlyDerivedChange reports whether something other than the latest go generate has changed the files that go generate may write
// (see inputs.derivedHash). If sources have changed too, the watcher's signal for them starts the build.
func (s *session) hasOnlyDerivedChange() bool {
	return !bytes.Equal(s.readInputs().derivedHash(), s.generated.derivedHash()) && len(s.watcher.sources) == 0
}

// rebuild builds and restarts the server, or reports why it cannot. An error ends the session.
func (s *session) rebuild(ctx context.Context) error {
	start := time.Now()
	if err := s.vite.showEdit(); err != nil {
		return err
	}

	problem := s.update(ctx)
	s.conflict, _ = errors.AsType[*conflict](problem)

	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case problem != nil:
		return s.report(problem)
	}

	s.seedIfUnused(ctx)
	if err := s.showGoodBuild(); err != nil {
		return err
	}

	s.logf("ready after %.1f s", time.Since(start).Seconds())
	if !s.printedURLs {
		s.printedURLs = true
		s.printURLs()
	}

	return nil
}

// showGoodBuild reloads the page in the browser, which then shows no problem other than the frontend's type errors.
func (s *session) showGoodBuild() error {
	s.failed = false
	edgeNodeHash := s.generated.nodeHash()
	if s.dependencyEdits > 0 { // nodeHash skips dependencies, so any edit there may affect the edge node.
		edgeNodeHash = fmt.Append(edgeNodeHash, s.dependencyEdits)
	}

	if err := s.vite.showBuild(edgeNodeHash); err != nil || s.typeProblem == "" {
		return err
	}
	return s.vite.showProblem(s.typeProblem)
}

// update replaces the server with a build of the current files.
func (s *session) update(ctx context.Context) error {
	if err := s.generate(ctx); err != nil {
		return err
	}

	program := s.nextProgramPath()
	if _, err := s.runGo(ctx, slices.Concat([]string{"build", "-o", program}, s.fastLinkFlags(ctx), []string{"."})...); err != nil {
		return err
	}

	return s.replaceServer(ctx, program)
}

// generate runs go generate. The error is a *conflict if a lock file refuses the change.
func (s *session) generate(ctx context.Context) error {
	var listing sync.WaitGroup
	listing.Go(func() {
		if all, err := s.listDependencies(ctx); err == nil { // Otherwise the last list is the best guess.
			s.watcher.dependencies.Store(&all)
		}
	})
	output, err := s.runGo(ctx, "generate", "./...")
	listing.Wait()

	current := s.readInputs()
	if current.hasEditedDependency(s.generated) {
		s.dependencyEdits++
	}
	s.generated = current
	s.acceptedMethods = nil

	if err != nil {
		return lockConflict(err)
	}
	s.lockRecreated = s.lockRecreated || deletedLock.MatchString(output)
	fmt.Fprint(s.out, output)
	return nil
}

func (s *session) readInputs() inputs {
	return readInputs(s.dir, *s.watcher.dependencies.Load(), func(string) {})
}

// runGo runs a go command and returns its output. If the command fails, the output is in the error.
func (s *session) runGo(ctx context.Context, args ...string) (string, error) {
	var output bytes.Buffer
	cmd := s.command(ctx, ".", "go", args...)
	cmd.Env = append(cmd.Env, "GRAINC_ACCEPT="+strings.Join(s.acceptedMethods, ","))
	cmd.Stdout, cmd.Stderr = &output, &output
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
	p, err := s.group.Start(cmd)
	if err != nil {
		return "", err
	}
	if !p.State().Success() {
		return "", fmt.Errorf("go %s has failed:\n%s", args[0], strings.TrimSpace(output.String()))
	}

	return output.String(), nil
}

// report shows a problem in the terminal and in the browser.
func (s *session) report(problem error) error {
	s.failed = true
	text := problem.Error() + "\n\n"
	if s.conflict != nil && s.conflict.isOnlySignatures() { // The advice repeats all of grainc's output.
		text = "go generate has failed. "
	}
	if s.conflict != nil {
		text += s.conflict.advice(s.terminal.startReading()) + "\n\n"
	}

	if s.server != nil {
		text += "The last good build goes on."
	} else {
		text += "No server runs. The next change of a Go file starts one."
	}

	err := s.vite.showProblem(text)
	s.logf("%s", text)
	return err
}

func (s *session) printURLs() {
	fmt.Fprintln(s.out)
	if s.vite != nil {
		fmt.Fprintf(s.out, "  page       %s/  (sign in with any name)\n", s.proxy.url)
	} else {
		fmt.Fprintf(s.out, "  API        %s/api/\n", s.proxy.url)
		fmt.Fprintf(s.out, "  a token    %s%s?name=ada\n", s.proxy.url, tokenPath)
	}

	fmt.Fprintf(s.out, "  dashboard  %s%s  (data, calls, requests and background work)\n\n", s.proxy.url, dashboardPath)
}

func (s *session) logf(format string, args ...any) {
	fmt.Fprintf(s.out, "martinelli: "+format+"\n", args...)
}

// lockedWriter serializes the output of several programs.
type lockedWriter struct {
	mu   sync.Mutex
	dest io.Writer
}

func (w *lockedWriter) Write(text []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.dest.Write(text)
}
