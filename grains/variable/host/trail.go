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

// This is the replica's end of a handle's Watch. The replica keeps the last novelties of each watched variable, numbered:
// its trail. The committer adds to it by tell. The replica keeps nothing for a single watcher. A watcher sends its position,
// a wire.Tail with the trail's id and a number (opTail). It gets the novelties after that, or waits for the next one. If the
// position is not on the trail, it reads the whole state instead. advance is the watcher's side of one such step.

const (
	// tailTime is how long a request waits for a novelty.
	tailTime = 5 * time.Second
	// trailBytes bounds one trail, trailsBytes all together. A novelty counts noveltyBytes more than its length.
	trailBytes, trailsBytes, noveltyBytes = 1 << 20, 64 << 20, 32
	// maxTrails is how many trails a silo keeps. Beyond it a random one goes, and its watchers read the state.
	maxTrails = 1 << 17
	// maxWaiting bounds the requests of other nodes that wait: they count against the limit that calls of grains have too.
	// Further watchers are answered at once, and poll.
	maxWaiting = 1 << 12
	// smallTail bounds the novelties in the answer to a stranger's request that has waited. One write may end thousands of
	// waits, for which no memory is reserved. A larger answer says only that there is news. The stranger's silo reserves
	// room, and asks again.
	smallTail = 4 << 10
)

// trails keeps the trail of each watched variable, and answers the watchers. Its lock is a leaf, except in unlogged.keep.
type trails struct {
	cfg      *Config
	lifetime *lifetime
	table    *table

	// publishing is held from before the committer joins a batch until the trails have it. It is taken before mu.
	publishing sync.Mutex

	mu    sync.Mutex
	of    map[wire.ID]*trail
	bytes int
	swept time.Time

	waiting atomic.Int64 // requests of other nodes
}

type trail struct {
	id        uint64 // random, so that a position is valid for one trail
	first     uint64 // the number of the first novelty
	novelties [][]byte
	bytes     int
	asked     time.Time
	grown     chan struct{} // closed at the next novelty; nil while nobody waits
}

func (ts *trails) tell(changed []change) {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	for _, c := range changed {
		t := ts.of[c.id]
		if t == nil {
			continue
		}
		ts.bytes -= t.bytes
		t.add(c.novelty, min(trailBytes, trailsBytes-ts.bytes))
		ts.bytes += t.bytes
	}
}

func (t *trail) add(novelty []byte, room int) {
	t.novelties = append(t.novelties, novelty)
	for t.bytes += len(novelty) + noveltyBytes; t.bytes > room; t.first++ {
		t.bytes -= len(t.novelties[0]) + noveltyBytes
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
	if now.Sub(ts.swept) < trailTime/4 {
		return
	}
	ts.swept = now
	for id, t := range ts.of {
		if now.Sub(t.asked) > trailTime {
			ts.bytes -= t.bytes
			delete(ts.of, id)
		}
	}
}

// isCurrent is the body of a reply that reaches the end of the trail. It is sent only to a request with resumed (wire.Tail.Now).
// Earlier releases ignore that flag and send no body, so the reader then reads the state.
var isCurrent = []byte{1}

// after returns the novelties of a variable from number on, up to limit bytes. of is the id of the trail that the watcher
// knows. The reply has the next position in version and at; its more says that the watcher must read the state. If there is
// nothing new, after returns a channel that is closed at the next novelty. It begins a trail if there is none.
//
// If small is set and the novelties have more than smallTail bytes, it returns none of them, and sets answered.
func (ts *trails) after(id wire.ID, of, number uint64, limit int, small bool) (answer reply, novelties [][]byte, grown <-chan struct{}) {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	t := ts.of[id]
	if t == nil {
		for other, old := range ts.of {
			if len(ts.of) < maxTrails {
				break
			}
			ts.bytes -= old.bytes
			delete(ts.of, other)
		}
		t = &trail{id: rand.Uint64() | 1}
		ts.of[id] = t
	}
	t.asked = time.Now()
	end := t.first + uint64(len(t.novelties))
	answer = reply{version: t.id, at: number}
	if of == t.id && number == end {
		if t.grown == nil {
			t.grown = make(chan struct{})
		}
		answer.body = isCurrent
		return answer, nil, t.grown
	}
	for size := 0; of == t.id && t.first <= answer.at && answer.at < end; answer.at++ {
		if size += (item{delta: t.novelties[answer.at-t.first]}).size(); size > limit {
			break
		}
		if small && size > smallTail {
			return reply{version: t.id, at: number, answered: true}, nil, nil
		}
	}
	// The position is not on the trail, or its novelty is too large. The watcher reads the state, and goes on at the end.
	if answer.at == number {
		answer.at, answer.more = end, true
		return answer, nil, nil
	}
	if answer.at == end {
		answer.body = isCurrent
	}
	return answer, slices.Clone(t.novelties[number-t.first : answer.at-t.first]), nil
}

// serveTail answers opTail. The request has the trail's id in version, and the number of the next novelty in from. pages
// marks the second request after smallTail, which gets the whole answer and does not wait.
func (ts *trails) serveTail(ctx context.Context, id wire.ID, r request) (reply, error) {
	defer ts.waiting.Add(-1)
	if ts.waiting.Add(1) > maxWaiting || r.pages {
		return ts.tail(ctx, id, r, 0)
	}
	return ts.tail(ctx, id, r, tailTime)
}

// tail returns what follows a position, and waits for that long if nothing does.
func (ts *trails) tail(ctx context.Context, id wire.ID, r request, wait time.Duration) (reply, error) {
	if err := CheckID(id); err != nil {
		return reply{}, err
	}
	// A closed replica refuses to wait, so it must not give out positions either. Otherwise a watcher would alternate between
	// it and the next replica without a pause, and read the whole state each time.
	if ts.lifetime.over() {
		return reply{}, errClosed
	}
	limit, small := ts.cfg.Limit-overhead, r.stranger && !r.pages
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
	if err := ts.table.checkLives(id); err != nil {
		ts.end(id)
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

// tailAt answers opTail by serve. For a request with resumed, it first waits for all that a read would wait for. It then adds the
// novelties that a read shows and the trail still lacks. The position does not count those, so they come again later.
func (h *Host) tailAt(ctx context.Context, t target, r request, serve func() (reply, error)) (reply, error) {
	if !r.resumed {
		return serve()
	}
	if _, _, err := h.readAs(ctx, t, demands{required: r.required}, r.applied, h.table.err); err != nil {
		return reply{}, err
	}
	early := h.replicator.notDurable(t.id) // before serve, because they move from there to the trail
	answer, err := serve()
	for _, novelty := range early {
		if i := (item{delta: novelty}); len(answer.body) > 0 && len(answer.items)+i.size() <= h.cfg.Limit-overhead {
			answer.items = answer.items.with(i)
		} else {
			answer.body = nil // The reader reads the state.
		}
	}
	return answer, err
}

// advance moves a tail on by asking one replica. read reads the state at the same replica.
func advance(t *wire.Tail, id wire.ID, ask func(request) (reply, error), read func() error) error {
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
