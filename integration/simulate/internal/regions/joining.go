package regions

import (
	"context"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/integration/simulate/internal/linked"
)

// This file checks that a new or restored region does not serve before it has the writes of those that answer it.

const (
	// answerTime is how long such a region waits for the first answer of another.
	answerTime = 5 * time.Second
	// storeTime is more than a leader needs to store an answer in its ledger.
	storeTime = 4 * time.Second
)

// joining has what the other regions had when a cluster began. world.mu guards it.
type joining []*predecessor

// predecessor is a cluster that ran when another began.
type predecessor struct {
	cluster *linked.Cluster
	writes  []*write // that it had then

	heardBy  *linked.Process // the leader that has got its answer in time, or nil
	heardAt  time.Time
	isStored bool // that leader has stayed for long enough to store the answer
}

func (w *world) newJoining(c *linked.Cluster, others []*linked.Cluster) (j joining) {
	for _, other := range others {
		if other.Region != c.Region {
			writes := slices.DeleteFunc(slices.Clone(w.histories[other].writes), func(wr *write) bool { return wr.isPin })
			j = append(j, &predecessor{cluster: other, writes: writes})
		}
	}

	return j
}

// stillLeads reports whether the process that has heard the answer has led ever since.
func (pre *predecessor) stillLeads() bool {
	return pre.heardBy != nil && pre.heardBy.Cluster.Leader() == pre.heardBy && !pre.heardBy.Cluster.LedSince().After(pre.heardAt)
}

// noteAnswer implements linked.Config.Answered.
func (w *world) noteAnswer(receiver *linked.Process, sender *linked.Cluster) {
	c := receiver.Cluster
	if time.Since(c.Began) > answerTime-time.Second || c.Leader() != receiver {
		return
	}

	w.mu.Lock()
	defer w.mu.Unlock()

	for _, pre := range w.histories[c].joining {
		if pre.cluster != sender || pre.stillLeads() {
			continue
		}

		pre.heardBy = receiver
		pre.heardAt = time.Now()
		time.AfterFunc(storeTime, func() {
			w.mu.Lock()
			defer w.mu.Unlock()

			pre.isStored = pre.isStored || pre.stillLeads() && time.Since(pre.heardAt) >= storeTime
		})
	}
}

// awaitedWrites returns the writes that a cluster must have if it begins to serve now.
func (w *world) awaitedWrites(c *linked.Cluster) (writes []*write) {
	h := w.histories[c]

	for _, pre := range h.joining {
		// A removal ends the wait, and a later relink does not resume it.
		r := pre.cluster.Region
		isLinked := r.Cluster() == pre.cluster && !h.hasRemovedSince(r, 0)
		isAwaited := time.Since(c.Began) < answerTime || pre.isStored || pre.stillLeads()

		if isLinked && isAwaited {
			writes = append(writes, pre.writes...)
		}
	}

	return writes
}

// checkJoined is called when a cluster has served an operation.
func (w *world) checkJoined(c *linked.Cluster) {
	w.mu.Lock()
	defer w.mu.Unlock()

	h := w.histories[c]
	if !h.servesSince.IsZero() {
		return
	}
	h.servesSince = time.Now()

	awaited := w.awaitedWrites(c)
	for _, wr := range awaited {
		if !h.has(wr) {
			w.Fail("new-regions", "%s serves %v after its start, but lacks %v", c.ID, time.Since(c.Began), wr)
		}
	}

	if len(awaited) > 0 {
		w.Count("a new or restored region has waited for earlier writes")
	}
}

// probeNewRegion implements linked.Config.Started. It reads at each silo of a cluster that has not served yet, until that
// succeeds. So it meets the first moment at which the silo serves.
func (w *world) probeNewRegion(p *linked.Process) {
	c := p.Cluster

	w.mu.Lock()
	awaited := w.awaitedWrites(c)
	hasServed := !w.histories[c].servesSince.IsZero()
	w.mu.Unlock()
	if hasServed || len(awaited) == 0 {
		return
	}

	go func() {
		wr := pickRecent(awaited)
		for p.Runs() && !w.readEarlierWrite(p, wr) {
			time.Sleep(100 * time.Millisecond)
		}
	}()
}

// readEarlierWrite reports whether a plain read has succeeded. Unless silos have come or gone, it must show an awaited write.
func (w *world) readEarlierWrite(p *linked.Process, wr *write) bool {
	var shown bool
	err := w.do(p, "read in a new region", wr, func(ctx context.Context) (err error) {
		shown, err = w.shows(ctx, p, wr, wr.notes[0])
		return err
	})
	if err != nil {
		return false
	}

	w.mu.Lock()
	defer w.mu.Unlock()

	if !shown && p.Cluster.CalmSince(p.Cluster.Began) && slices.Contains(w.awaitedWrites(p.Cluster), wr) {
		w.Fail("new-regions", "%v serves a read that lacks %v", p.Run, wr)
	}

	return true
}
