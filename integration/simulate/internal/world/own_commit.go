package world

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/variable"
)

// A node reads its own commits, unless it can reach no replica that has them. To judge a read that misses one, the checker
// reads at each replica meanwhile, and looks at the link from the reader to that replica.

const (
	// replicaWait is how long a read waits for a replica that lacks the commit, before it asks the others.
	replicaWait = 500 * time.Millisecond
	// reconnectTime is for how long after a fault a link may still be unusable.
	reconnectTime = 3 * time.Second
)

// readOwnCommit reads an element that the place has just added to a set in a transaction. set returns the set, which has the
// default number of replicas.
func (w *world) readOwnCommit(at *place, commit *operation, set func(grains.Caller) *variable.SetHandle[int64]) {
	began := time.Now()
	membership := w.main.client.Membership()

	var asking sync.WaitGroup
	var witnesses list[*process] // the replicas that show the commit in time
	for _, p := range w.replicasOf(membership, set(at.Caller).ID()) {
		if p.name == at.name {
			continue
		}

		asking.Go(func() {
			time.Sleep(replicaWait / 2)
			ctx, cancel := context.WithTimeout(context.Background(), replicaWait/2)
			defer cancel()

			// A replica reads its own copy. If it passed the read on, that would take time on a network with latency.
			asked := time.Now()
			shown, err := set(p.Caller).Contains(ctx, commit.id)
			if err == nil && shown && time.Since(asked) == 0 {
				witnesses.add(p)
			}
		})
	}

	var shown bool
	read := w.begin("read-own %d", commit.id)
	isServed := w.doAt(at, read, func(ctx context.Context, c grains.Caller) (err error) {
		shown, err = set(c).Contains(ctx, commit.id)
		return err
	})
	if !isServed || shown {
		return
	}

	if time.Since(began) < replicaWait {
		w.fail("variable-reads", "%v, but it lacks %v, and has not waited for it", read, commit)
	}

	asking.Wait()
	addr := at.name
	if at.Caller == grains.Caller(w.main.client) {
		addr = clientAddr
	}
	for _, p := range witnesses.all() {
		isUp := slices.Contains(w.main.serving(), p) && membership.SameKeepers(w.main.client.Membership())
		if isUp && w.main.network.isQuietSince(began.Add(-reconnectTime), addr, p.name) {
			w.fail("variable-reads", "%v, but it lacks %v, although it could reach the replica %s, which had that", read, commit, p.name)
		}
	}

	w.count("a read reaches no replica with its own commit")
}

// replicasOf returns the serving processes that keep a variable.
func (w *world) replicasOf(membership *view.Table, id grains.ID) []*process {
	if membership == nil {
		return nil
	}

	replicas := membership.Replicas(id, 0)

	return slices.DeleteFunc(w.main.serving(), func(p *process) bool {
		return !slices.ContainsFunc(replicas, func(m view.Member) bool { return m.Addr == p.name && m.Alive() })
	})
}

// disturb notes that a fault begins or ends at a link or a node. name is as in network.lasting. The caller holds mu.
func (n *network) disturb(name string) {
	if n.disturbedAt == nil {
		n.disturbedAt = map[string]time.Time{}
	}

	n.disturbedAt[name] = time.Now()
}

// noteBreak notes that the connections of a link or a node break.
func (n *network) noteBreak(name string) {
	n.mu.Lock()
	defer n.mu.Unlock()

	n.disturb(name)
}

// pairName names both directions between two addresses.
func pairName(a, b string) string { return min(a, b) + " " + max(a, b) }

// isQuietSince reports whether no fault has affected the messages between two addresses since a time.
func (n *network) isQuietSince(since time.Time, a, b string) bool {
	n.mu.Lock()
	defer n.mu.Unlock()

	for _, l := range []link{{a, b}, {b, a}} {
		if n.extra[l] > 0 || n.heldUntil[l].After(since) {
			return false
		}
	}

	for _, name := range []string{a, b, pairName(a, b), link{a, b}.name(), link{b, a}.name()} {
		if n.lasting[name] > 0 || n.disturbedAt[name].After(since) {
			return false
		}
	}

	return true
}
