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
// keeps a watch buffer, which holds the latest novelties (the parts of deltas that were new to the state) with their sequence
// numbers. The committer adds to it through notify. The replica keeps no state per watcher. A watcher sends its position
// (opPollChanges), which is a cursor (wire.Tail) with the buffer's id (Tail.Trail) and a number. It gets the novelties after that
// position, or waits for the next one. If the position is not in the buffer, it reads the whole state instead. advanceCursor is the
// watcher's side of one such step.

const (
	// longPollTimeout is how long a request waits for a novelty.
	longPollTimeout = 5 * time.Second
	// maxWatchBufferBytes limits one buffer, and maxTotalWatchBufferBytes all buffers together. Each novelty counts as its length
	// plus noveltyOverhead.
	maxWatchBufferBytes, maxTotalWatchBufferBytes, noveltyOverhead = 1 << 20, 64 << 20, 32
	// maxWatchBuffers is how many buffers a silo keeps. Beyond it, a random buffer is evicted, and its watchers read the state.
	maxWatchBuffers = 1 << 17
	// maxWaiting limits the waiting requests of other nodes, because they count against the same limit as grain calls. Further
	// watchers are answered immediately, and poll.
	maxWaiting = 1 << 12
	// maxUntrustedReplyBytes limits the size of the novelties in the reply to an untrusted user's request that has waited. One
	// write may end thousands of waits, for which no memory is reserved. A larger reply only signals that there are changes. The
	// user's silo then reserves memory, and asks again.
	maxUntrustedReplyBytes = 4 << 10
)

// watchBuffers keeps the buffer of each watched variable, and answers the watchers. Its lock is a leaf, except in
// unlogged.deferDeltas.
type watchBuffers struct {
	cfg      *Config
	lifetime *lifetime
	table    *table

	// publishing is held from before the committer joins a batch until the buffers have it. It is taken before mu.
	publishing sync.Mutex

	mu        sync.Mutex
	byID      map[wire.ID]*watchBuffer
	bytes     int
	lastSweep time.Time

	waiting atomic.Int64 // the number of waiting requests of other nodes
}

type watchBuffer struct {
	id          uint64 // random, so that a position is valid for only one buffer
	first       uint64 // the number of the first novelty
	novelties   [][]byte
	bytes       int
	lastRequest time.Time
	grown       chan struct{} // closed at the next novelty; nil while no watcher waits
}

func (wb *watchBuffers) notify(changed []change) {
	wb.mu.Lock()
	defer wb.mu.Unlock()

	for _, c := range changed {
		t := wb.byID[c.id]
		if t == nil {
			continue
		}

		wb.bytes -= t.bytes
		t.add(c.novelty, min(maxWatchBufferBytes, maxTotalWatchBufferBytes-wb.bytes))
		wb.bytes += t.bytes
	}
}

func (t *watchBuffer) add(novelty []byte, maxBytes int) {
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

func (wb *watchBuffers) expire(now time.Time) {
	wb.mu.Lock()
	defer wb.mu.Unlock()

	bufferTTL := tuning.Get().TrailTime
	if now.Sub(wb.lastSweep) < bufferTTL/4 {
		return
	}

	wb.lastSweep = now
	for id, t := range wb.byID {
		if now.Sub(t.lastRequest) > bufferTTL {
			wb.bytes -= t.bytes
			delete(wb.byID, id)
		}
	}
}

// endOfBufferBody is the body of a reply that reaches the end of the buffer. It is sent only to a request with resumed set, which
// stands for wire.Tail.Now here: the reader does not wait for a change, and must end up as current as after a normal read. Earlier
// releases ignore that flag and send no body, so the reader then reads the state.
var endOfBufferBody = []byte{1}

// after returns the novelties of a variable starting at number, up to limit bytes. bufferID is the id of the buffer that the
// watcher knows. reply.version and reply.at hold the next position, and reply.more means that the watcher must read the state. If
// there is nothing new, after returns a channel that is closed at the next novelty. It creates a buffer if there is none.
//
// If keepReplySmall is set and the novelties have more than maxUntrustedReplyBytes bytes, it returns none of them, and sets
// reply.answered.
func (wb *watchBuffers) after(id wire.ID, bufferID, number uint64, limit int, keepReplySmall bool) (answer reply, novelties [][]byte, grown <-chan struct{}) {
	wb.mu.Lock()
	defer wb.mu.Unlock()

	t := wb.byID[id]
	if t == nil {
		for other, old := range wb.byID {
			if len(wb.byID) < maxWatchBuffers {
				break
			}
			wb.bytes -= old.bytes
			delete(wb.byID, other)
		}

		t = &watchBuffer{id: rand.Uint64() | 1}
		wb.byID[id] = t
	}

	t.lastRequest = time.Now()
	end := t.first + uint64(len(t.novelties))
	answer = reply{version: t.id, at: number}
	if bufferID == t.id && number == end {
		if t.grown == nil {
			t.grown = make(chan struct{})
		}
		answer.body = endOfBufferBody
		return answer, nil, t.grown
	}

	for size := 0; bufferID == t.id && t.first <= answer.at && answer.at < end; answer.at++ {
		size += (item{delta: t.novelties[answer.at-t.first]}).size()
		if size > limit {
			break
		}
		if keepReplySmall && size > maxUntrustedReplyBytes {
			return reply{version: t.id, at: number, answered: true}, nil, nil
		}
	}

	// The position is not in the buffer, or its novelty is too large. The watcher reads the state, and continues at the end of the
	// buffer.
	if answer.at == number {
		answer.at = end
		answer.more = true
		return answer, nil, nil
	}

	if answer.at == end {
		answer.body = endOfBufferBody
	}

	return answer, slices.Clone(t.novelties[number-t.first : answer.at-t.first]), nil
}

// servePollChanges answers opPollChanges. request.version is the buffer's id, and request.from is the number of the next novelty.
// request.pages marks the second request after maxUntrustedReplyBytes was exceeded, which gets the whole answer and does not wait.
func (wb *watchBuffers) servePollChanges(ctx context.Context, id wire.ID, r request) (reply, error) {
	defer wb.waiting.Add(-1)
	if wb.waiting.Add(1) > maxWaiting || r.pages {
		return wb.poll(ctx, id, r, 0)
	}
	return wb.poll(ctx, id, r, longPollTimeout)
}

// poll returns the novelties after a position. If there are none, it waits for at most the duration wait.
func (wb *watchBuffers) poll(ctx context.Context, id wire.ID, r request, wait time.Duration) (reply, error) {
	if err := CheckID(id); err != nil {
		return reply{}, err
	}

	// A closed replica refuses to wait, so it must not hand out positions either. Otherwise a watcher would alternate between it
	// and the next replica in a busy loop, and read the whole state each time.
	if wb.lifetime.hasEnded() {
		return reply{}, errClosed
	}

	limit := wb.cfg.Limit - messageOverhead
	keepReplySmall := r.isUntrusted && !r.pages
	if r.resumed {
		wb.publishing.Lock()
	}

	answer, novelties, grown := wb.after(id, r.version, r.from, limit, keepReplySmall)
	if r.resumed {
		wb.publishing.Unlock()
	} else if grown != nil && !wb.table.deleted.has(id) {
		select {
		case <-grown:
			answer, novelties, _ = wb.after(id, r.version, r.from, limit, keepReplySmall)
		case <-time.After(wait):
		case <-ctx.Done():
		case <-wb.lifetime.ended:
			return reply{}, errClosed
		}
	}

	if err := wb.table.checkNotDeleted(id); err != nil {
		wb.remove(id)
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

// pollWithPending answers opPollChanges by calling serve. For a request with resumed, it first waits for everything that a read
// would wait for. It then adds the novelties that are visible to reads but not in the buffer yet. The position does not count
// those novelties, so they are delivered again later.
func (h *Host) pollWithPending(ctx context.Context, t target, r request, serve func() (reply, error)) (reply, error) {
	if !r.resumed {
		return serve()
	}
	if _, _, err := h.readWithGuarantees(ctx, t, guarantees{required: r.required}, r.applied, h.table.err); err != nil {
		return reply{}, err
	}

	pending := h.replicator.notDurable(t.id) // called before serve, because the novelties move from there to the buffer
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

// advanceCursor moves a watcher's position t forward by asking one replica, and stores the novelties in t. read reads the whole
// state at the same replica, if the novelties do not suffice.
func advanceCursor(t *wire.Tail, id wire.ID, ask func(request) (reply, error), read func() error) error {
	r := request{op: opPollChanges, kind: id.Kind(), key: id.Key(), version: t.Trail, from: t.Number, pages: t.Now, resumed: t.Now}
	answer, err := ask(r)
	if err == nil && answer.answered { // see maxUntrustedReplyBytes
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
