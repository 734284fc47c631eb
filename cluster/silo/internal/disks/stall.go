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

// A silo whose disk does not respond still answers heartbeats and probes, so the other silos do not replace it (hashicorp/raft
// issue 503). It has to detect the stall itself. Nothing can interrupt the blocked operation, and any lock may be held by a
// goroutine that waits for that operation. So the silo disconnects from the cluster, as if it had been killed, and leaves the
// closing of its files to a goroutine that nothing waits for. The directory stays locked until that goroutine has ended, so that
// no late write can interfere with another incarnation.
//
// The silo checks its disk 30 times within Config.DiskTimeout. It counts checks, not time, so a pause of the process does not
// count.
//
// Operations run on their callers' goroutines. Abandoning an operation would need a goroutine and a copy of its bytes each time,
// and the operation could still write later. A leader does not step down before the timeout, because it would also do so on disks
// that are only slow.

const (
	// checksPerTimeout is how often a silo checks its disks within Config.DiskTimeout.
	checksPerTimeout = 30
	// NotifyTime is how long a silo whose disk has stalled takes to notify the other silos, and to close its connections.
	NotifyTime = 500 * time.Millisecond
)

// Disks watches the disks of one incarnation.
type Disks struct {
	stalled   context.Context // ends with a *consensus.DiskFailed; nil for an incarnation without disks
	abandoned chan struct{}   // closed NotifyTime after a stall
	unwatch   func()
	mu        sync.Mutex // held by UnlessStalled while its function runs, even after the caller has stopped waiting
	oldestOp  atomic.Pointer[disk.Stalled]
}

// OwnDisk is a state provider with a directory on this machine: see package local.
type OwnDisk interface {
	// CheckDisk adds elapsed to the waiting time of the operations in progress. It fails if one of them has waited for limit.
	CheckDisk(elapsed, limit time.Duration) (dir string, err error)
}

// dataDisk is the disk of Config.DataDir.
type dataDisk struct {
	path     string
	watched  *disk.Watched
	oldestOp *atomic.Pointer[disk.Stalled]
}

// CheckDisk implements OwnDisk.
func (d dataDisk) CheckDisk(elapsed, limit time.Duration) (string, error) {
	oldest := d.watched.Pass(elapsed) // advances the waiting times, and returns the operation that has waited longest
	d.oldestOp.Store(&oldest)
	if oldest.For >= limit {
		return d.path, &oldest
	}

	return d.path, nil
}

// Config describes which disks an incarnation has.
type Config struct {
	Path      string        // of the data directory
	Watched   *disk.Watched // the file system of the data directory; nil if there is none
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
	d := &Disks{stalled: stalled, abandoned: make(chan struct{}), unwatch: unwatch}
	all := c.Providers
	if c.Watched != nil {
		all = append([]OwnDisk{dataDisk{c.Path, c.Watched, &d.oldestOp}}, all...)
	}

	go func() {
		if err := c.awaitStall(watching, all); err != nil {
			stall(err) // the Raft groups halt, so that other silos take over the leadership
			time.AfterFunc(NotifyTime, func() { close(d.abandoned) })
			c.CutOff(err)
		}
	}()

	return d
}

// Close ends the watch.
func (d *Disks) Close() { d.unwatch() }

// Context ends when a disk has stalled. It is nil for an incarnation without disks.
func (d *Disks) Context() context.Context { return d.stalled }

// awaitStall returns an error when a disk has stalled, or nil when ctx ends. It counts ticks, and not the time between them, so
// the time for which the process was paused does not count as waiting.
func (c Config) awaitStall(ctx context.Context, all []OwnDisk) error {
	limit := c.Timeout
	interval := max(limit/checksPerTimeout, time.Millisecond)
	tick := time.NewTicker(interval)
	defer tick.Stop()

	for {
		select {
		case <-c.IdleClock.Tick(tick):
			backoff.Align(tick, interval)
		case <-ctx.Done():
			return nil
		}

		for _, d := range all {
			if dir, err := d.CheckDisk(interval, limit); err != nil {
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

	done := make(chan error, 1) // buffered, because the caller may have stopped waiting
	go func() {
		d.mu.Lock()
		defer d.mu.Unlock()
		done <- f()
	}()

	select {
	case err := <-done:
		return err
	case <-d.abandoned:
		return unclosedError{d.Stall()}
	}
}

// Try is UnlessStalled for work that is skipped after a stall. Everything that silo.Silo.Stop waits for must go through one of
// the two.
func (d *Disks) Try(f func()) {
	if d.Stall() == nil {
		_ = d.UnlessStalled(func() error {
			f()
			return nil
		}) // the incarnation reports a stall when it is closed
	}
}

// unclosedError is the error of an incarnation that has stopped waiting for its stalled disk, and so may not have closed its
// files.
type unclosedError struct{ cause error }

func (unclosedError) Error() string {
	return "silo: it has not waited for its stalled disk: the directory stays locked until the disk answers or the process ends"
}

func (u unclosedError) Unwrap() error { return u.cause }

// Examine reports how long the disk of the data directory has kept the silo waiting, and a health warning if that is too long.
func (d *Disks) Examine(f *wire.Findings) {
	if oldest := d.oldestOp.Load(); oldest != nil {
		f.Figure("martinelli_disk_wait_seconds", "How long the oldest operation on the data directory has been waiting for the disk.", oldest.For.Seconds())
		if oldest.For >= health.TroubleAfter {
			f.Trouble(wire.Trouble{
				Area: wire.AreaSilo, Name: "disk", What: "the disk of the data directory does not answer",
				Next: "Check the disk: the silo stops after Config.DiskTimeout", Cause: oldest.Error(), Since: time.Now().Add(-oldest.For),
			})
		}
	}
}
