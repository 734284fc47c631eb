package consensus

import (
	"io"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/cluster/machine/faults"
)

// snapshotSchedule decides when the next snapshot is due: when the log since the last snapshot takes as long to read as that
// snapshot. This keeps the size of the directory and the duration of a restart proportional to the state, whatever the size of
// entries. It also avoids rewriting a large state repeatedly for a few changes.
//
// fsmAdapter.Apply calls add for each batch, which wakes Group.takeSnapshots. Raft's own threshold is turned off.
type snapshotSchedule struct {
	minCost int64 // Config.SnapshotAfter

	mu       sync.Mutex
	logCost  int64   // cost of the log since the newest snapshot
	lastSize int64   // size of the newest snapshot, in bytes
	jitter   float64 // random fraction, below a half, that is added to the threshold, so that replicas do not all write at once
	wake     chan struct{}
}

// batchCost is the fixed cost of replaying a batch at a restart, in addition to its bytes: the time it takes to read a kilobyte.
const batchCost = 1 << 10

func newSnapshotSchedule(minCost int64) *snapshotSchedule {
	return &snapshotSchedule{minCost: minCost, jitter: rand.Float64() / 2, wake: make(chan struct{}, 1)} // one pending wake-up is enough
}

// add counts a batch that was applied.
func (d *snapshotSchedule) add(size int) {
	d.mu.Lock()
	defer d.mu.Unlock()

	d.logCost += int64(size) + batchCost
	if d.isDueLocked() {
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
	d.logCost += 2 * max(d.minCost, d.lastSize)
}

// isDueLocked reports whether a snapshot is due. d.mu is held.
func (d *snapshotSchedule) isDueLocked() bool {
	return float64(d.logCost) >= float64(max(d.minCost, d.lastSize))*(1+d.jitter)
}

// isDue reports whether a snapshot is due now. A wake-up may be left over from before the last snapshot.
func (d *snapshotSchedule) isDue() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.isDueLocked()
}

// currentCost returns the cost of the log that a snapshot captured now would cover. The caller later passes it to recordSnapshot.
func (d *snapshotSchedule) currentCost() int64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.logCost
}

// recordSnapshot records a new snapshot of size bytes. coveredCost is what currentCost returned when the snapshot was captured or
// restored.
func (d *snapshotSchedule) recordSnapshot(size, coveredCost int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.logCost, d.lastSize, d.jitter = max(0, d.logCost-coveredCost), size, rand.Float64()/2
}

// byteCounter counts the bytes that pass through a reader or a writer.
type byteCounter struct {
	r io.Reader
	w io.Writer
	n int64
}

func (c *byteCounter) Read(b []byte) (int, error) {
	n, err := c.r.Read(b)
	c.n += int64(n)
	return n, err
}

func (c *byteCounter) Write(b []byte) (int, error) {
	n, err := c.w.Write(b)
	c.n += int64(n)
	return n, err
}

// takeSnapshots takes each snapshot that is due, until the group closes.
func (g *Group) takeSnapshots() {
	defer g.tasks.Done()

	for {
		select {
		case <-g.fsmAdapter.schedule.wake:
		case <-g.closed:
			return
		}

		if !g.fsmAdapter.schedule.isDue() {
			continue
		}

		faults.Pause("raft/snapshot-due")    // the simulator may inject a delay here
		if err := g.Snapshot(); err != nil { // raft has logged it
			faults.Probe("raft/snapshot-failed") // a coverage point for the simulator
			select {
			case <-time.After(snapshotRetryDelay):
			case <-g.closed:
				return
			}
		}
	}
}

// snapshotRetryDelay is the minimum delay before a failed snapshot is retried. Raft refuses to take a snapshot during a
// membership change.
const snapshotRetryDelay = time.Second
