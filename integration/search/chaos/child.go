package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/martinelli-go/martinelli/integration/internal/child"
	"github.com/martinelli-go/martinelli/integration/internal/register"
)

// This file controls the silo processes from the parent: it starts, kills, stops and signals them. A member is one silo with
// its directory and log, and outlives its processes. Here a run is one start of such a process. The child's side, and the
// lines that the two exchange, are in serve.go.

const (
	// startWithin is how long a silo may take to serve.
	startWithin = 30 * time.Second
	// turnsWithin is how long a silo that stops lets turns end, stopWithin how long it may take in all.
	turnsWithin = 10 * time.Second
	stopWithin  = 15 * time.Second
	// stacksWithin is how long it may take to write its goroutines' stacks.
	stacksWithin = 5 * time.Second
	// turnWithin is how long a silo that is to stop in the middle of a turn waits for one.
	turnWithin = time.Second
)

// member is one of the silos: a process, one run after the other.
type member struct {
	number int
	args   []string
	log    string // the file that its runs write to
	dir    string // what it has stored

	fault sync.Mutex // held by the fault that ends, starts, stops or continues the process

	mu   sync.Mutex
	proc *process // nil while there is none
	runs int
	// damaged is the byte that was changed in what it has stored, until the silo refuses that: then it may end.
	damaged atomic.Pointer[flip]
	inLane  atomic.Int64 // attempts that ran serially, over all starts; only counted with placed grains
}

// process is one run.
type process struct {
	*child.Process
	stops chan struct{} // one for each time that it says to stop in the middle of a turn; one: nobody asks twice
	needs chan bool     // its answer about a zone
}

// misbehaved is the error of a silo that ended without having been told to, or did not although it was.
type misbehaved struct {
	silo    int
	what    string
	tail    string
	excused bool // by what was changed in its files
}

func (e *misbehaved) Error() string {
	return fmt.Sprintf("silo %d %s\n%s", e.silo, e.what, e.tail)
}

func (s *member) ended(p *process) error {
	return &misbehaved{s.number, "ended by itself: " + p.status(), s.tail(), s.damaged.Load() != nil}
}

func (s *member) current() *process {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.proc
}

// spawn starts this program again in another role, whose errors go to the end of a file. hear is given each line that
// it says beyond what every role does, from one goroutine.
func spawn(log string, hear func(line []byte), args ...string) (*process, error) {
	file, err := os.OpenFile(log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, err
	}
	defer file.Close()

	p := &process{stops: make(chan struct{}, 1), needs: make(chan bool, 1)}
	p.Process, err = child.Start(child.Options{Log: file, Take: func(line []byte) bool { return p.take(line, hear) }}, args...)
	return p, err
}

// start starts a run, and returns when it serves.
func (s *member) start(ctx context.Context) error {
	s.mu.Lock()
	s.runs++
	run := s.runs
	s.mu.Unlock()

	p, err := spawn(s.log, s.hear, append([]string{serveCommand}, append(s.args, "--journal", s.journal(run))...)...)
	if err != nil {
		return fmt.Errorf("start silo %d: %w", s.number, err)
	}

	s.mu.Lock()
	s.proc = p
	s.mu.Unlock()

	if _, err := p.Hear(ctx, startWithin); err != nil {
		return fmt.Errorf("silo %d does not serve: %w%s", s.number, err, s.tail())
	}

	return nil
}

// take deals with a line of the process. It leaves only the line by which the process says that it serves.
func (p *process) take(line []byte, hear func(line []byte)) bool {
	switch string(line) {
	case saysServing:
		return false
	case saysStopping:
		select {
		case p.stops <- struct{}{}:
		default:
		}
	case saysNeeds, saysSpares:
		select {
		case p.needs <- string(line) == saysNeeds:
		default:
		}
	default:
		hear(line)
	}

	return true
}

// status says how the process has ended.
func (p *process) status() string { return cmp.Or(p.Err(), errors.New("status 0")).Error() }

// journal is the file of a run.
func (s *member) journal(run int) string {
	return filepath.Join(filepath.Dir(s.log), fmt.Sprintf("journal-%d-%d.jsonl", s.number, run))
}

// journals lists the files of all runs.
func (s *member) journals() []string {
	s.mu.Lock()
	defer s.mu.Unlock()

	var all []string
	for run := 1; run <= s.runs; run++ {
		if _, err := os.Stat(s.journal(run)); err == nil { // a run that ended too early has made none
			all = append(all, s.journal(run))
		}
	}

	return all
}

// take detaches the process from the member and returns it. The caller must end it. The error is *misbehaved if the process
// has ended by itself.
func (s *member) take() (*process, error) {
	s.mu.Lock()
	defer s.mu.Unlock()

	p := s.proc
	if p == nil {
		return nil, fmt.Errorf("silo %d does not run", s.number)
	}

	s.proc = nil
	select {
	case <-p.Exited():
		return nil, s.ended(p)
	default:
		return p, nil
	}
}

// kill ends the run as a power cut would, and returns when it is gone.
func (s *member) kill() error {
	p, err := s.take()
	if err != nil {
		return err
	}

	p.Kill()
	return nil
}

// crash kills the process, and reports whether it was still running.
func (s *member) crash() bool { return s.kill() == nil }

// excused reports whether the silo may end by itself: something was changed in what it has stored.
func (s *member) excused() bool { return s.damaged.Load() != nil }

// stop asks the run to end, by SIGTERM, and returns when it has. Errors: *misbehaved.
func (s *member) stop() error {
	p, err := s.take()
	if err != nil {
		return err
	}

	if p.Signal(syscall.SIGTERM) != nil {
		_ = p.Stop() // which says the same, where there are no signals. Its error is looked at below
	}

	limit := time.NewTimer(stopWithin)
	defer limit.Stop()

	select {
	case <-p.Exited():
		if exit := (*exec.ExitError)(nil); errors.As(p.Err(), &exit) {
			return s.ended(p)
		}
		return nil
	case <-limit.C:
		// What its goroutines do goes into its log. Whether it is still there to be told does not matter.
		_ = p.Signal(syscall.SIGQUIT)
		select {
		case <-p.Exited():
		case <-time.After(stacksWithin):
			p.Kill()
		}

		return &misbehaved{s.number, fmt.Sprintf("did not stop within %v and was killed", stopWithin), s.tail(), false}
	}
}

// signal sends a signal to the run.
func (s *member) signal(sig syscall.Signal) error {
	p := s.current()
	if p == nil {
		return fmt.Errorf("silo %d does not run", s.number)
	}
	if err := p.Signal(sig); err != nil {
		return fmt.Errorf("signal %v to silo %d: %w", sig, s.number, err)
	}

	return nil
}

// stopInTurn lets the silo stop itself in the middle of its next turn of a kind. It returns when it does, or
// says that none came.
func (s *member) stopInTurn(kind register.Kind) error {
	p := s.current()
	if p == nil {
		return fmt.Errorf("silo %d does not run", s.number)
	}
	if err := p.Tell(tellStop + string(kind)); err != nil {
		return fmt.Errorf("silo %d: %w", s.number, err)
	}

	limit := time.NewTimer(2 * turnWithin)
	defer limit.Stop()

	select {
	case <-p.stops:
		return nil
	case <-p.Exited():
		return fmt.Errorf("silo %d has ended", s.number)
	case <-limit.C:
		return errNoTurn
	}
}

var errNoTurn = errors.New("no turn began to stop in")

// alive returns *misbehaved if the process has ended by itself, and else nil.
func (s *member) alive() error {
	p := s.current()
	if p == nil {
		return nil
	}

	select {
	case <-p.Exited():
		return s.ended(p)
	default:
		return nil
	}
}

// reason returns why the silo has ended, from its log: the first line of a panic or a fatal error, or else the last line.
func (s *member) reason() string {
	b, err := os.ReadFile(s.log)
	if err != nil {
		return err.Error()
	}

	lines := strings.Split(strings.TrimSpace(string(b)), "\n")
	last := lines[max(0, len(lines)-300):] // a panic comes with stacks
	for _, line := range last {
		for _, sign := range []string{"panic: ", "fatal error: ", "SIGSEGV", "SIGBUS"} {
			if strings.HasPrefix(line, sign) {
				return line
			}
		}
	}

	words := lines[len(lines)-1]
	if _, rest, ok := strings.Cut(words, "] "); ok { // behind the arguments of the process
		return rest
	}

	return words
}

// tail is the end of the log.
func (s *member) tail() string {
	b, err := os.ReadFile(s.log)
	if err != nil {
		return err.Error()
	}

	lines := strings.Split(strings.TrimSpace(string(b)), "\n")
	return fmt.Sprintf("the end of %s:\n%s", s.log, strings.Join(lines[max(0, len(lines)-15):], "\n"))
}
