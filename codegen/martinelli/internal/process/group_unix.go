//go:build unix

package process

import (
	"io"
	"os"
	"os/exec"
	"syscall"
)

const stopSignal = syscall.SIGTERM

// Group holds programs, and all their descendants. They are killed when this program ends.
//
// It is a process group whose leader waits for EOF on a pipe, and then kills the group. The operating system closes that pipe no
// matter how this program exits.
type Group struct {
	leader *exec.Cmd
	pipe   io.Closer
}

// NewGroup returns an empty group.
func NewGroup() (*Group, error) {
	// If a member is suspended when this program ends, the system sends SIGHUP to the group.
	leader := exec.Command("/bin/sh", "-c", `trap "" HUP INT TERM; read -r line; kill -s KILL 0`)
	leader.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	pipe, err := leader.StdinPipe()
	if err != nil {
		return nil, err
	}

	return &Group{leader: leader, pipe: pipe}, leader.Start()
}

func (g *Group) add(cmd *exec.Cmd) {
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pgid: g.leader.Process.Pid}
}

// Close kills the remaining members of the group.
func (g *Group) Close() {
	_ = g.pipe.Close()
	_ = g.leader.Wait() // it kills itself too
}

// Lock locks a file until it is closed, or this program ends. It fails if another program has the lock.
func Lock(f *os.File) error { return syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB) }
