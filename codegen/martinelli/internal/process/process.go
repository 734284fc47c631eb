package process

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"
)

// Process is a program that [Group.Start] has started.
type Process struct {
	cmd   *exec.Cmd
	ended chan struct{}
}

// Start starts cmd in the group. It cannot read from the terminal, and receives no signals from it.
func (g *Group) Start(cmd *exec.Cmd) (*Process, error) {
	g.add(cmd)
	cmd.WaitDelay = time.Second // a child of the program may keep its output open
	if err := cmd.Start(); err != nil {
		return nil, err
	}

	p := &Process{cmd: cmd, ended: make(chan struct{})}
	go func() {
		defer close(p.ended)
		_ = cmd.Wait() // State reports how it exited
	}()

	return p, nil
}

// Ended returns a channel that is closed when the program has exited, and all its output has been written.
func (p *Process) Ended() <-chan struct{} { return p.ended }

// State waits until the program has exited, and returns its exit state.
func (p *Process) State() *os.ProcessState {
	<-p.ended
	return p.cmd.ProcessState
}

// Stop asks the program to exit, kills it if that takes longer than timeout, and waits for it.
func (p *Process) Stop(timeout time.Duration) {
	_ = p.cmd.Process.Signal(stopSignal) // it may have exited already
	select {
	case <-p.ended:
	case <-time.After(timeout):
		_ = p.cmd.Process.Kill()
		<-p.ended
	}
}

// WhenGoEnds calls f when the "go tool" or "go run" that has started this program exits before this program. The go command
// cannot pass SIGKILL on to its child. WhenGoEnds does nothing if the program was started in another way.
func WhenGoEnds(f func()) {
	// The go command runs a program from its cache, or from a temporary directory.
	self, _ := os.Executable()
	if dir := filepath.Base(filepath.Dir(self)); dir != "exe" && !strings.HasSuffix(dir, "-d") {
		return
	}

	parent := os.Getppid()
	go func() {
		for os.Getppid() == parent {
			time.Sleep(250 * time.Millisecond)
		}
		f()
	}()
}
