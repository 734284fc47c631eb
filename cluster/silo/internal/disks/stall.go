package disks

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/consensus"
	"github.com/martinelli-go/martinelli/cluster/disk"
	"github.com/martinelli-go/martinelli/cluster/internal/idle"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/health"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// A silo whose disk does not answer still answers heartbeats and probes, so nobody replaces it (hashicorp/raft issue 503).
// It has to notice by itself. Nothing can interrupt the operation that waits, and any lock may be held by somebody who waits
// for it. So the silo cuts itself off, as if it had been killed, and leaves the closing of its files to a goroutine that
// nobody waits for. The directory stays locked until that has ended: no late write meets another incarnation.
//
// The silo looks at its disk 30 times within Config.DiskTimeout. It counts looks, not time, so a pause does not count.
//
// Operations run on their callers' goroutines. To abandon one would need a goroutine and a copy of its bytes each time, and
// it could still write later. A leader does not step down before the timeout, because it would also do so on disks that are
// only slow.

const (
	// looksPerTimeout is how often a silo looks at its disks within Config.DiskTimeout.
	looksPerTimeout = 30
	// NotifyTime is how long a silo whose disk has stalled takes to tell the others, and to close its connections.
	NotifyTime = 500 * time.Millisecond
)

// Disks is what an incarnation knows of its disks.
type Disks struct {
	stalled context.Context // ends with a *consensus.DiskFailed; nil for an incarnation without disks
	givenUp chan struct{}   // closed NotifyTime later
	unwatch func()
	busy    sync.Mutex // held by UnlessStalled, also when nobody waits for it any more
	longest atomic.Pointer[disk.Stalled]
}

// OwnDisk is a provider of states with a directory on this machine: see package local.
type OwnDisk interface {
	// CheckDisk adds passed to the waiting time of the operations under way. It fails if one has waited for limit.
	CheckDisk(passed, limit time.Duration) (dir string, err error)
}

// dataDisk is the disk of Config.DataDir.
type dataDisk struct {
	path    string
	watched *disk.Watched
	longest *atomic.Pointer[disk.Stalled]
}

// CheckDisk implements OwnDisk.
func (d dataDisk) CheckDisk(passed, limit time.Duration) (string, error) {
	longest := d.watched.Pass(passed)
	d.longest.Store(&longest)
	if longest.For >= limit {
		return d.path, &longest
	}

	return d.path, nil
}

// Config says which disks an incarnation has.
type Config struct {
	Path      string        // of the data directory
	Watched   *disk.Watched // what that is on; nil if there is none
	Providers []OwnDisk
	Timeout   time.Duration // silo.Config.DiskTimeout
	IdleClock *idle.Clock
	CutOff    func(error) // is called once, when a disk has stalled
}

// Watch watches the disks until Close. Call it before the incarnation opens anything.
func Watch(c Config) *Disks {
	if c.Watched == nil && len(c.Providers) == 0 {
		return &Disks{unwatch: func() {}}
	}

	stalled, stall := context.WithCancelCause(context.Background())
	watching, unwatch := context.WithCancel(context.Background())
	d := &Disks{stalled: stalled, givenUp: make(chan struct{}), unwatch: unwatch}
	all := c.Providers
	if c.Watched != nil {
		all = append([]OwnDisk{dataDisk{c.Path, c.Watched, &d.longest}}, all...)
	}

	go func() {
		if err := c.awaitStall(watching, all); err != nil {
			stall(err) // the Raft groups halt, so that other silos take the lead
			time.AfterFunc(NotifyTime, func() { close(d.givenUp) })
			c.CutOff(err)
		}
	}()

	return d
}

// Close ends the watch.
func (d *Disks) Close() { d.unwatch() }

// Context ends when a disk has stalled. It is nil for an incarnation without disks.
func (d *Disks) Context() context.Context { return d.stalled }

// awaitStall returns nil when ctx ends. It counts ticks, and not the time between them, so a process that was paused has not
// waited meanwhile.
func (c Config) awaitStall(ctx context.Context, all []OwnDisk) error {
	limit := c.Timeout
	every := max(limit/looksPerTimeout, time.Millisecond)
	tick := time.NewTicker(every)
	defer tick.Stop()

	for {
		select {
		case <-c.IdleClock.Tick(tick):
			backoff.Align(tick, every)
		case <-ctx.Done():
			return nil
		}

		for _, d := range all {
			if dir, err := d.CheckDisk(every, limit); err != nil {
				return &consensus.DiskFailed{Dir: dir, Cause: err}
			}
		}
	}
}

// Stall returns the error of the disk that has stalled, or nil.
func (d *Disks) Stall() error {
	if d.stalled == nil {
		return nil
	}
	return context.Cause(d.stalled)
}

// UnlessStalled calls f when all functions of earlier calls have returned. It waits for f, but only until NotifyTime after a
// stall.
func (d *Disks) UnlessStalled(f func() error) error {
	if d.stalled == nil {
		return f()
	}

	done := make(chan error, 1) // one: the caller may have stopped waiting
	go func() {
		d.busy.Lock()
		defer d.busy.Unlock()
		done <- f()
	}()

	select {
	case err := <-done:
		return err
	case <-d.givenUp:
		return unclosed{d.Stall()}
	}
}

// Try is UnlessStalled for work that is left out after a stall. All that Stop waits for must go through one of the two.
func (d *Disks) Try(f func()) {
	if d.Stall() == nil {
		_ = d.UnlessStalled(func() error {
			f()
			return nil
		}) // close tells of a stall
	}
}

// unclosed is the error of an incarnation that has not waited for its disk.
type unclosed struct{ cause error }

func (unclosed) Error() string {
	return "silo: it has not waited for its stalled disk: the directory stays locked until the disk answers or the process ends"
}

func (u unclosed) Unwrap() error { return u.cause }

// Examine tells of the disk of the data directory while that keeps the silo waiting.
func (d *Disks) Examine(f *wire.Findings) {
	if longest := d.longest.Load(); longest != nil {
		f.Figure("martinelli_disk_wait_seconds", "How long the oldest operation on the data directory has been waiting for the disk.", longest.For.Seconds())
		if longest.For >= health.TroubleAfter {
			f.Trouble(wire.Trouble{
				Area: wire.AreaSilo, Name: "disk", What: "the disk of the data directory does not answer",
				Next: "See to the disk: the silo ends after Config.DiskTimeout", Cause: longest.Error(), Since: time.Now().Add(-longest.For),
			})
		}
	}
}
