package rig

import (
	"context"
	"errors"
	"os"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/integration/internal/child"
)

// Launch starts the process of a silo, and returns when it serves. It gets the silo's Listen, Join and DataDir.
type Launch func(ctx context.Context, addr, join, dir string) (*child.Process, error)

// Role launches this program in a role that calls [Serve]. More arguments follow those of the launch.
func Role(role string, more ...string) Launch {
	return func(ctx context.Context, addr, join, dir string) (*child.Process, error) {
		return child.SpawnRole(ctx, role, append([]string{addr, join, dir}, more...)...)
	}
}

// Program is [Role] for another program, such as a release. Command has the words before the role.
func Program(command []string, role string, more ...string) Launch {
	return func(ctx context.Context, addr, join, dir string) (*child.Process, error) {
		return child.SpawnCommand(ctx, command, append([]string{role, addr, join, dir}, more...)...)
	}
}

// Alone launches a cluster of one silo that keeps its data in memory.
func Alone(ctx context.Context, launch Launch) (*child.Process, error) {
	addrs, err := child.SiloAddrs(1)
	if err != nil {
		return nil, err
	}
	return launch(ctx, addrs[0], addrs[0], "")
}

// Processes is a cluster whose silos are children of this process, on loopback. One goroutine starts and ends them.
type Processes struct {
	child.Silos        // the latest process of each
	Join        string // their addresses, separated by commas
	Dir         string // has their data directories
	launch      Launch
}

// Spawn bootstraps a cluster of n silos in a new directory below parent, or below the system's temporary directory if parent is
// "". It leaves nothing behind if it fails.
func Spawn(ctx context.Context, n int, parent string, launch Launch) (_ *Processes, err error) {
	p := &Processes{launch: launch}
	p.Dir, err = os.MkdirTemp(parent, "data-")
	if err != nil {
		return nil, err
	}

	p.Silos, p.Join, err = child.SpawnSilos(n, func(i int, addr, join string) (*child.Process, error) {
		return launch(ctx, addr, join, dataDir(p.Dir, i))
	})
	if err != nil {
		return nil, errors.Join(err, os.RemoveAll(p.Dir))
	}

	return p, nil
}

// Addr is the address of the i-th silo.
func (p *Processes) Addr(i int) string { return strings.Split(p.Join, ",")[i] }

// DataDir is the data directory of the i-th silo.
func (p *Processes) DataDir(i int) string { return dataDir(p.Dir, i) }

// Restart starts a silo that has ended, with its address and its data.
func (p *Processes) Restart(ctx context.Context, i int) error { return p.RestartAs(ctx, i, p.launch) }

// RestartAs is [Processes.Restart] with another build.
func (p *Processes) RestartAs(ctx context.Context, i int, launch Launch) error {
	next, err := launch(ctx, p.Addr(i), p.Join, dataDir(p.Dir, i))
	if err == nil {
		p.Silos[i] = next
	}
	return err
}

// CPU is the processor time that the silos have used. Not every system tells.
func (p *Processes) CPU() (sum time.Duration, known bool) {
	for _, s := range p.Silos {
		used, ok := s.CPU()
		if !ok {
			return 0, false
		}
		sum += used
	}

	return sum, true
}

// Close stops the silos gracefully, and removes their data.
func (p *Processes) Close() error { return errors.Join(p.Stop(), os.RemoveAll(p.Dir)) }

// Discard kills the silos, and removes their data.
func (p *Processes) Discard() {
	p.Kill()
	_ = os.RemoveAll(p.Dir) // nothing of this cluster counts any more
}
