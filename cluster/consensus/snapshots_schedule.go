package consensus

import (
	"io"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/cluster/machine/faults"
)

// snapshotSchedule decides when the next snapshot is due: when the log since the last snapshot takes as long to read as that
// snapshot. So the directory and the time of a restart stay in proportion to the state, whatever the size of entries. And a
// large state is not written again and again for few changes.
//
// machine.Apply calls add for each batch, which wakes Group.takeSnapshots. Raft's own threshold is turned off.
type snapshotSchedule struct {
	least int64 // Config.SnapshotAfter

	mu     sync.Mutex
	logged int64   // cost of the log since the newest snapshot
	last   int64   // size of the newest snapshot, in bytes
	late   float64 // random share, below a half, that is added to the threshold, so that replicas do not all write at once
	wake   chan struct{}
}

// batchCost is what a batch costs at a restart beside its bytes: the time in which a kilobyte is read.
const batchCost = 1 << 10

func newSnapshotSchedule(least int64) *snapshotSchedule {
	return &snapshotSchedule{least: least, late: rand.Float64() / 2, wake: make(chan struct{}, 1)} // one pending wake is enough
}

// add counts a batch that was applied.
func (d *snapshotSchedule) add(size int) {
	d.mu.Lock()
	defer d.mu.Unlock()

	d.logged += int64(size) + batchCost
	if d.reached() {
		select {
		case d.wake <- struct{}{}:
		default:
		}
	}
}

// force makes a snapshot due with the next batch.
func (d *snapshotSchedule) force() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.logged += 2 * max(d.least, d.last)
}

// reached says whether a snapshot is due. d.mu is held.
func (d *snapshotSchedule) reached() bool {
	return float64(d.logged) >= float64(max(d.least, d.last))*(1+d.late)
}

// still says whether a snapshot is due now. A wake may be left over from before the last snapshot.
func (d *snapshotSchedule) still() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.reached()
}

// now returns the cost of the log that a snapshot captured now would cover. The caller later passes it to taken.
func (d *snapshotSchedule) now() int64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.logged
}

// taken notes a new snapshot of size bytes. covers is what now returned at its capture, or at its restore.
func (d *snapshotSchedule) taken(size, covers int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.logged, d.last, d.late = max(0, d.logged-covers), size, rand.Float64()/2
}

// counted counts what passes through a reader or a writer.
type counted struct {
	r io.Reader
	w io.Writer
	n int64
}

func (c *counted) Read(b []byte) (int, error) {
	n, err := c.r.Read(b)
	c.n += int64(n)
	return n, err
}

func (c *counted) Write(b []byte) (int, error) {
	n, err := c.w.Write(b)
	c.n += int64(n)
	return n, err
}

// takeSnapshots takes each snapshot that is due, until the group closes.
func (g *Group) takeSnapshots() {
	defer g.tasks.Done()

	for {
		select {
		case <-g.machine.due.wake:
		case <-g.closed:
			return
		}

		if !g.machine.due.still() {
			continue
		}

		faults.Pause("raft/snapshot-due")
		if err := g.Snapshot(); err != nil { // raft has logged it
			faults.Probe("raft/snapshot-failed")
			select {
			case <-time.After(snapshotAgain):
			case <-g.closed:
				return
			}
		}
	}
}

// snapshotAgain is when a snapshot that failed is tried again, at the earliest: raft refuses one while the members
// change.
const snapshotAgain = time.Second
