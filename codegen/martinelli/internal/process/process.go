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

// Start starts cmd in the group. It cannot read from the terminal, and gets no signal from there.
func (g *Group) Start(cmd *exec.Cmd) (*Process, error) {
	g.add(cmd)
	cmd.WaitDelay = time.Second // a program that it has started may keep its output open
	if err := cmd.Start(); err != nil {
		return nil, err
	}

	p := &Process{cmd: cmd, ended: make(chan struct{})}
	go func() {
		defer close(p.ended)
		_ = cmd.Wait() // State tells how it has ended
	}()

	return p, nil
}

// Ended is closed when the program has ended, and all its output is written.
func (p *Process) Ended() <-chan struct{} { return p.ended }

// State waits until the program has ended, and says how.
func (p *Process) State() *os.ProcessState {
	<-p.ended
	return p.cmd.ProcessState
}

// Stop asks the program to end, kills it if it takes longer than patience, and waits for it.
func (p *Process) Stop(patience time.Duration) {
	_ = p.cmd.Process.Signal(stopSignal) // it may have ended
	select {
	case <-p.ended:
	case <-time.After(patience):
		_ = p.cmd.Process.Kill()
		<-p.ended
	}
}

// WhenGoEnds calls f when the "go tool" or "go run" that has started this program ends first. The go command cannot pass
// SIGKILL on to its child. WhenGoEnds does nothing if the program was started in another way.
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
