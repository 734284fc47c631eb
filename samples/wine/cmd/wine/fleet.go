package main

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"
)

const (
	silos = 3
	// startTimeout is how long the silos may take to bootstrap their cluster, or one silo to restart.
	startTimeout = 30 * time.Second
	// stopTimeout is how long a silo may take to stop.
	stopTimeout = 10 * time.Second
)

// fleet manages the silo processes.
type fleet struct {
	dir      string // contains a data directory and a log for each silo
	addrs    []string
	args     []string // arguments for every silo
	env      []string // environment for every silo, in addition to that of this process
	webAddrs []string // where each silo serves the page; nil if they do not
	procs    []*process
}

// process is one run of one silo.
type process struct {
	cmd    *exec.Cmd
	stdin  io.Closer // the silo stops when it is closed, or this process dies
	log    *os.File
	exited chan struct{} // closed when err is set
	err    error
}

// newFleet picks the ports and returns a fleet. It starts no silos.
func newFleet(dir string, port int, args ...string) (*fleet, error) {
	addrs, err := pickPorts(port)
	return &fleet{dir: dir, addrs: addrs, args: args, procs: make([]*process, silos)}, err
}

// pickWebPorts picks the ports at which the silos serve the page.
func (f *fleet) pickWebPorts() (err error) {
	port := func(addr string) int { return int(netip.MustParseAddrPort(addr).Port()) }
	for {
		f.webAddrs, err = pickPorts(0)
		if err != nil {
			return err
		}

		// The silos do not listen yet, so their ports seem free.
		if distance := port(f.webAddrs[0]) - port(f.addrs[0]); max(distance, -distance) >= 2*silos {
			return nil
		}
	}
}

func (f *fleet) list() string { return strings.Join(f.addrs, ",") }

func (f *fleet) logPath(i int) string { return filepath.Join(f.dir, fmt.Sprintf("silo-%d.log", i+1)) }

// startAll starts all silos, and returns when they are serving.
func (f *fleet) startAll(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	for i := range f.addrs {
		g.Go(func() error { return f.start(ctx, i) })
	}
	return g.Wait()
}

// start starts the i-th silo and returns when it is serving.
func (f *fleet) start(ctx context.Context, i int) error {
	exe, err := os.Executable()
	if err != nil {
		return err
	}

	p := &process{exited: make(chan struct{})}
	p.log, err = os.OpenFile(f.logPath(i), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}

	args := append([]string{
		"silo", "--child", "--listen", f.addrs[i], "--join", f.list(),
		"--dir", filepath.Join(f.dir, fmt.Sprintf("silo-%d", i+1)),
	}, f.args...)

	if f.webAddrs != nil {
		args = append(args, "--web", f.webAddrs[i])
	}

	p.cmd = exec.Command(exe, args...)
	p.cmd.Env = append(os.Environ(), f.env...)
	p.cmd.Stderr = p.log
	stdin, err := p.cmd.StdinPipe()
	if err != nil {
		return err
	}

	p.stdin = stdin
	stdout, err := p.cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := p.cmd.Start(); err != nil {
		return fmt.Errorf("start silo %d: %w", i+1, err)
	}

	f.procs[i] = p
	ready := make(chan struct{})
	go p.watch(stdout, ready)
	timer := time.NewTimer(startTimeout)
	defer timer.Stop()

	select {
	case <-ready:
		return nil
	case <-p.exited:
		f.procs[i] = nil
		return fmt.Errorf("silo %d (%s) did not start: %w\n%s", i+1, f.addrs[i], p.err, tail(f.logPath(i)))
	case <-timer.C:
		return fmt.Errorf("silo %d (%s) did not serve within %v\n%s", i+1, f.addrs[i], startTimeout, tail(f.logPath(i)))
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// watch closes ready when the process prints that it is serving, and p.exited when the process exits.
func (p *process) watch(stdout io.Reader, ready chan<- struct{}) {
	lines := bufio.NewScanner(stdout)
	if lines.Scan() && strings.HasPrefix(lines.Text(), serving) {
		close(ready)
	}

	_, _ = io.Copy(io.Discard, stdout)
	p.err = p.cmd.Wait()
	if p.err == nil {
		p.err = errors.New("it stopped by itself")
	}

	p.log.Close()
	close(p.exited)
}

// kill kills the i-th silo with SIGKILL, and returns when it has exited.
func (f *fleet) kill(i int) error {
	p := f.procs[i]
	f.procs[i] = nil
	if err := p.cmd.Process.Kill(); err != nil {
		return fmt.Errorf("kill silo %d: %w", i+1, err)
	}

	<-p.exited
	p.stdin.Close()
	return nil
}

// stop shuts down all running silos. A silo that does not stop in time is killed, and reported as an error.
func (f *fleet) stop() error {
	var errs []error
	for _, p := range f.procs {
		if p != nil {
			p.stdin.Close()
		}
	}

	timer := time.NewTimer(stopTimeout + time.Second)
	defer timer.Stop()

	for i, p := range f.procs {
		if p == nil {
			continue
		}

		select {
		case <-p.exited:
		case <-timer.C:
			errs = append(errs, fmt.Errorf("silo %d did not stop within %v; its log is %s", i+1, stopTimeout, f.logPath(i)))
			_ = p.cmd.Process.Kill() // fails only if the process has already exited
			<-p.exited
			timer.Reset(0) // do not wait for the others either
		}

		f.procs[i] = nil
	}

	return errors.Join(errs...)
}

// checkAlive returns an error that names the silos which have exited unexpectedly.
func (f *fleet) checkAlive() error {
	var errs []error
	for i, p := range f.procs {
		if p == nil {
			continue
		}

		select {
		case <-p.exited:
			errs = append(errs, fmt.Errorf("silo %d died: %w\n%s", i+1, p.err, tail(f.logPath(i))))
		default:
		}
	}

	return errors.Join(errs...)
}

// tail returns the end of a log, for error messages.
func tail(file string) string {
	b, err := os.ReadFile(file)
	if err != nil {
		return err.Error()
	}

	lines := bytes.Split(bytes.TrimSpace(b), []byte("\n"))
	return fmt.Sprintf("the end of %s:\n%s", file, bytes.Join(lines[max(0, len(lines)-10):], []byte("\n")))
}

// PortTaken is the error for a port that a silo needs because of --port, but that is already in use.
type PortTaken struct {
	Port, Silo, Base int
	Cause            error
}

func (e *PortTaken) Error() string {
	return fmt.Sprintf("port %d, which silo %d would use because of --port %d, is in use: give --port another, or leave it out: %v",
		e.Port, e.Silo, e.Base, e.Cause)
}

func (e *PortTaken) Unwrap() error { return e.Cause }

// pickPorts returns an address for each silo, such that its port and the next one are free. It uses the six ports starting at
// base, or random ones if base is 0.
func pickPorts(base int) ([]string, error) {
	if base > 0 {
		return portsFrom(base)
	}

	// Stay below the ephemeral ports, which the system assigns to outgoing connections and to listeners on port 0. An ephemeral
	// port could be taken while a killed silo is down.
	const lowest, highest = 20000, 32000
	for attempts := 1; ; attempts++ {
		addrs, err := portsFrom(lowest + rand.IntN(highest-lowest))
		if err == nil {
			return addrs, nil
		} else if attempts == 100 {
			return nil, fmt.Errorf("no %d free ports in a row between %d and %d on 127.0.0.1: give --port", 2*silos, lowest, highest)
		}
	}
}

func portsFrom(base int) (addrs []string, err error) {
	for port := base; port < base+2*silos; port++ {
		l, err := net.Listen("tcp", loopbackAddr(port))
		if err != nil {
			return nil, &PortTaken{Port: port, Silo: (port-base)/2 + 1, Base: base, Cause: err}
		}
		defer l.Close()

		if (port-base)%2 == 0 {
			addrs = append(addrs, loopbackAddr(port))
		}
	}

	return addrs, nil
}

func loopbackAddr(port int) string { return net.JoinHostPort("127.0.0.1", strconv.Itoa(port)) }
