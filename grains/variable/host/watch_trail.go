package host

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file is the replica's side of the Watch method of the handles in package variable. For each watched variable, the replica
// keeps a trail: a numbered buffer of the latest novelties. The committer adds to it through notify. The replica keeps no state
// per watcher. A watcher sends its position (opTail), which is a wire.Tail with the trail's id and a number. It gets the
// novelties after that position, or waits for the next one. If the position is not on the trail, it reads the whole state
// instead. advanceTail is the watcher's side of one such step.

const (
	// tailTimeout is how long a request waits for a novelty.
	tailTimeout = 5 * time.Second
	// maxTrailBytes limits one trail, and maxTotalTrailBytes all trails together. Each novelty counts as its length plus
	// noveltyOverhead.
	maxTrailBytes, maxTotalTrailBytes, noveltyOverhead = 1 << 20, 64 << 20, 32
	// maxTrails is how many trails a silo keeps. Beyond it, a random trail is evicted, and its watchers read the state.
	maxTrails = 1 << 17
	// maxWaiting limits the waiting requests of other nodes, because they count against the same limit as grain calls. Further
	// watchers are answered immediately, and poll.
	maxWaiting = 1 << 12
	// smallTail limits the size of the novelties in the reply to an untrusted user's request that has waited. One write may end
	// thousands of waits, for which no memory is reserved. A larger reply only signals that there are changes. The user's silo
	// then reserves memory, and asks again.
	smallTail = 4 << 10
)

// trails keeps the trail of each watched variable, and answers the watchers. Its lock is a leaf, except in unlogged.deferDeltas.
type trails struct {
	cfg      *Config
	lifetime *lifetime
	table    *table

	// publishing is held from before the committer joins a batch until the trails have it. It is taken before mu.
	publishing sync.Mutex

	mu        sync.Mutex
	byID      map[wire.ID]*trail
	bytes     int
	lastSweep time.Time

	waiting atomic.Int64 // the number of waiting requests of other nodes
}

type trail struct {
	id          uint64 // random, so that a position is valid for only one trail
	first       uint64 // the number of the first novelty
	novelties   [][]byte
	bytes       int
	lastRequest time.Time
	grown       chan struct{} // closed at the next novelty; nil while no watcher waits
}

func (ts *trails) notify(changed []change) {
	ts.mu.Lock()
	defer ts.mu.Unlock()

	for _, c := range changed {
		t := ts.byID[c.id]
		if t == nil {
			continue
		}

		ts.bytes -= t.bytes
		t.add(c.novelty, min(maxTrailBytes, maxTotalTrailBytes-ts.bytes))
		ts.bytes += t.bytes
	}
}

func (t *trail) add(novelty []byte, maxBytes int) {
	t.novelties = append(t.novelties, novelty)
	for t.bytes += len(novelty) + noveltyOverhead; t.bytes > maxBytes; t.first++ {
		t.bytes -= len(t.novelties[0]) + noveltyOverhead
		t.novelties[0] = nil
		t.novelties = t.novelties[1:]
	}

	if t.grown != nil {
		close(t.grown)
		t.grown = nil
	}
}

func (ts *trails) expire(now time.Time) {
	ts.mu.Lock()
	defer ts.mu.Unlock()

	trailTime := tuning.Get().TrailTime
	if now.Sub(ts.lastSweep) < trailTime/4 {
		return
	}

	ts.lastSweep = now
	for id, t := range ts.byID {
		if now.Sub(t.lastRequest) > trailTime {
			ts.bytes -= t.bytes
			delete(ts.byID, id)
		}
	}
}

// isCurrent is the body of a reply that reaches the end of the trail. It is sent only to a request with resumed set, which stands
// for wire.Tail.Now here: the reader does not wait for a change, and must end up as current as after a normal read. Earlier
// releases ignore that flag and send no body, so the reader then reads the state.
var isCurrent = []byte{1}

// after returns the novelties of a variable starting at number, up to limit bytes. trailID is the id of the trail that the
// watcher knows. reply.version and reply.at hold the next position, and reply.more means that the watcher must read the state. If
// there is nothing new, after returns a channel that is closed at the next novelty. It creates a trail if there is none.
//
// If small is set and the novelties have more than smallTail bytes, it returns none of them, and sets reply.answered.
func (ts *trails) after(id wire.ID, trailID, number uint64, limit int, small bool) (answer reply, novelties [][]byte, grown <-chan struct{}) {
	ts.mu.Lock()
	defer ts.mu.Unlock()

	t := ts.byID[id]
	if t == nil {
		for other, old := range ts.byID {
			if len(ts.byID) < maxTrails {
				break
			}
			ts.bytes -= old.bytes
			delete(ts.byID, other)
		}

		t = &trail{id: rand.Uint64() | 1}
		ts.byID[id] = t
	}

	t.lastRequest = time.Now()
	end := t.first + uint64(len(t.novelties))
	answer = reply{version: t.id, at: number}
	if trailID == t.id && number == end {
		if t.grown == nil {
			t.grown = make(chan struct{})
		}
		answer.body = isCurrent
		return answer, nil, t.grown
	}

	for size := 0; trailID == t.id && t.first <= answer.at && answer.at < end; answer.at++ {
		size += (item{delta: t.novelties[answer.at-t.first]}).size()
		if size > limit {
			break
		}
		if small && size > smallTail {
			return reply{version: t.id, at: number, answered: true}, nil, nil
		}
	}

	// The position is not on the trail, or its novelty is too large. The watcher reads the state, and continues at the end of the
	// trail.
	if answer.at == number {
		answer.at = end
		answer.more = true
		return answer, nil, nil
	}

	if answer.at == end {
		answer.body = isCurrent
	}

	return answer, slices.Clone(t.novelties[number-t.first : answer.at-t.first]), nil
}

// serveTail answers opTail. request.version is the trail's id, and request.from is the number of the next novelty. request.pages
// marks the second request after smallTail was exceeded, which gets the whole answer and does not wait.
func (ts *trails) serveTail(ctx context.Context, id wire.ID, r request) (reply, error) {
	defer ts.waiting.Add(-1)
	if ts.waiting.Add(1) > maxWaiting || r.pages {
		return ts.tail(ctx, id, r, 0)
	}
	return ts.tail(ctx, id, r, tailTimeout)
}

// tail returns the novelties after a position. If there are none, it waits for at most the duration wait.
func (ts *trails) tail(ctx context.Context, id wire.ID, r request, wait time.Duration) (reply, error) {
	if err := CheckID(id); err != nil {
		return reply{}, err
	}

	// A closed replica refuses to wait, so it must not hand out positions either. Otherwise a watcher would alternate between it
	// and the next replica in a busy loop, and read the whole state each time.
	if ts.lifetime.hasEnded() {
		return reply{}, errClosed
	}

	limit := ts.cfg.Limit - messageOverhead
	small := r.isUntrusted && !r.pages
	if r.resumed {
		ts.publishing.Lock()
	}

	answer, novelties, grown := ts.after(id, r.version, r.from, limit, small)
	if r.resumed {
		ts.publishing.Unlock()
	} else if grown != nil && !ts.table.deleted.has(id) {
		select {
		case <-grown:
			answer, novelties, _ = ts.after(id, r.version, r.from, limit, small)
		case <-time.After(wait):
		case <-ctx.Done():
		case <-ts.lifetime.ended:
			return reply{}, errClosed
		}
	}

	if err := ts.table.checkNotDeleted(id); err != nil {
		ts.remove(id)
		return reply{}, err
	}

	if !r.resumed {
		answer.body = nil
	}

	for _, n := range novelties { // not under the lock, which all writers need
		answer.items = answer.items.with(item{delta: n})
	}

	return answer, nil
}

// tailAt answers opTail by calling serve. For a request with resumed, it first waits for everything that a read would wait for.
// It then adds the novelties that are visible to reads but not on the trail yet. The position does not count those novelties, so
// they are delivered again later.
func (h *Host) tailAt(ctx context.Context, t target, r request, serve func() (reply, error)) (reply, error) {
	if !r.resumed {
		return serve()
	}
	if _, _, err := h.readWithGuarantees(ctx, t, guarantees{required: r.required}, r.applied, h.table.err); err != nil {
		return reply{}, err
	}

	pending := h.replicator.notDurable(t.id) // called before serve, because the novelties move from there to the trail
	answer, err := serve()
	for _, novelty := range pending {
		if i := (item{delta: novelty}); len(answer.body) > 0 && len(answer.items)+i.size() <= h.cfg.Limit-messageOverhead {
			answer.items = answer.items.with(i)
		} else {
			answer.body = nil // The reader reads the state.
		}
	}

	return answer, err
}

// advanceTail moves a watcher's position t forward by asking one replica, and stores the novelties in t. read reads the whole
// state at the same replica, if the novelties do not suffice.
func advanceTail(t *wire.Tail, id wire.ID, ask func(request) (reply, error), read func() error) error {
	r := request{op: opTail, kind: id.Kind(), key: id.Key(), version: t.Trail, from: t.Number, pages: t.Now, resumed: t.Now}
	answer, err := ask(r)
	if err == nil && answer.answered { // see smallTail
		r.pages = true
		answer, err = ask(r)
	}

	if err == nil && (answer.more || t.Now && len(answer.body) == 0) {
		err = read()
	}

	next := wire.Tail{Trail: answer.version, Number: answer.at}
	if err == nil {
		err = answer.items.each(func(i item) { next.Novelties = append(next.Novelties, i.delta) })
	}
	if err == nil {
		*t = next
	}

	return err
}
