package consensus

import (
	"io"
	"math/rand/v2"
	"sync"
	"time"
)

// due tells when a snapshot is worth its cost: when the log since the last one takes as long to read as that. So the
// directory, and the time that a restart takes, stay in proportion to the state, whatever the size of entries; and a
// large state is not written again and again for few changes.
type due struct {
	least int64 // Config.SnapshotAfter

	mu     sync.Mutex
	logged int64   // cost of the log since the newest snapshot
	last   int64   // bytes of that
	late   float64 // a share of the cost; replicas apply the same entries, and should not all write at once
	wake   chan struct{}
}

// batchCost is what a batch costs at a restart beside its bytes: the time in which a kilobyte is read.
const batchCost = 1 << 10

func newDue(least int64) *due {
	return &due{least: least, late: rand.Float64() / 2, wake: make(chan struct{}, 1)} // one: nobody counts them
}

// add counts a batch that was applied.
func (d *due) add(size int) {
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
func (d *due) force() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.logged += 2 * max(d.least, d.last)
}

// reached says whether a snapshot is due. d.mu is held.
func (d *due) reached() bool {
	return float64(d.logged) >= float64(max(d.least, d.last))*(1+d.late)
}

// still says the same of now: wake may be of before the last snapshot.
func (d *due) still() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.reached()
}

// now is what a snapshot that is captured now covers.
func (d *due) now() int64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.logged
}

// taken notes that there is a snapshot of so many bytes, which covers what now said; all, if it came from elsewhere.
func (d *due) taken(size, covers int64) {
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

// takeSnapshots takes those that are due, until the group closes.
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
		if err := g.Snapshot(); err != nil { // raft has logged it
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
