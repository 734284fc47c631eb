package consensus

import (
	"context"
	"errors"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
)

// This file is the leader's queue of proposals. Group.Submit and Group.Queue add a Pending from any goroutine. The goroutine
// run packs the waiting entries into a batch (batch.go) and hands it to raft. One goroutine for each batch waits for raft's
// answer, and resolves the batch's entries. A ReadIndex may wait in the same queue: it adds no entry, and gets the position
// after its batch.

const (
	// batchLimit ends a batch; one entry alone may be larger.
	batchLimit = 1 << 20
	// enqueueTimeout bounds how long raft may take to accept a batch. Few are in flight,
	// so it expires only on a raft that does not run.
	enqueueTimeout = 2 * time.Second
)

// Pending is an entry on its way. Its outcome arrives once; any number of
// goroutines may wait for it.
type Pending struct {
	entry    []byte
	read     bool // a ReadIndex: it adds no entry to the batch, and is never in doubt
	queue    *queue
	sent     bool    // guarded by queue.mu
	bundle   *Bundle // if set, the bundle is waited for, and done is nil
	queued   bool    // counted in bundle.queued
	resolved atomic.Bool
	done     chan struct{}
	result   []byte // read after done
	position uint64
	err      error
}

// Done is closed when the outcome is known.
func (p *Pending) Done() <-chan struct{} { return p.done }

// Wait returns the state machine's answer to the entry. When ctx ends first,
// an entry that has not reached the log is withdrawn (ErrNotSubmitted) and one
// that has is left to its fate (ErrInDoubt); Wait may then be called again.
func (p *Pending) Wait(ctx context.Context) ([]byte, error) {
	select {
	case <-p.done:
		return p.result, p.err
	case <-ctx.Done():
	}

	if p.queue.withdraw(p, ctx.Err()) {
		return nil, p.err
	}

	select {
	case <-p.done: // both ended at once: the outcome is worth more
		return p.result, p.err
	default:
		return nil, &InDoubt{Cause: ctx.Err()}
	}
}

// Position is where the entry was applied, once Done is closed without error.
func (p *Pending) Position() uint64 {
	<-p.done
	return p.position
}

func (p *Pending) resolve(result []byte, position uint64, err error) {
	p.result = result
	p.position = position
	p.err = err
	p.resolved.Store(true)

	if p.bundle != nil {
		p.bundle.resolved(p)
		return
	}

	close(p.done)
}

// batch is a packed batch in flight.
type batch struct {
	data    []byte
	members []*Pending
}

// queue packs entries that wait into batches and hands them to raft.
//
// One goroutine (run) submits, so batches enter raft's log in the order of the
// queue. There is no timer: whatever waits when the previous batch returns goes
// together, which is nothing more than itself when the group is idle. With
// distant followers, a batch waits only if distantBatches are in flight.
type queue struct {
	apply  func(data []byte, timeout time.Duration) raft.ApplyFuture
	ready  func() error // nil: submit; errUnconfirmed: wait for a wake; else fail what waits
	leader func() Server

	amend   func(entries [][]byte, first int) bool // Config.Amend
	entries [][]byte                               // memory for its argument; only run uses it

	commits *commits     // nil without Config.Prompt
	distant *atomic.Bool // the transport's; nil: never

	wake    chan struct{} // capacity 1: a pending wake covers all that came before it
	stopped chan struct{}
	busy    atomic.Bool // the last batch had several entries

	mu       sync.Mutex
	waiting  []*Pending
	inFlight []*batch
	closed   bool
	held     bool           // a hand-over keeps entries waiting (handover.go)
	idle     sync.WaitGroup // run

	batches, packed uint64 // for Stats
}

// errUnconfirmed says that leadership is held but not confirmed yet.
var errUnconfirmed = errors.New("leader's first entry is not applied yet")

func (q *queue) add(p *Pending) error {
	q.mu.Lock()
	defer q.mu.Unlock()

	if q.closed {
		return ErrClosed
	}

	q.waiting = append(q.waiting, p)
	q.offer()
	return nil
}

// offer wakes run if what waits may leave. Otherwise the end of a batch in flight does. Called under mu.
func (q *queue) offer() {
	if len(q.waiting) > 0 && q.hasRoom() {
		q.poke()
	}
}

// hasRoom says that another batch may be in flight. Called under mu.
func (q *queue) hasRoom() bool {
	return len(q.inFlight) == 0 || len(q.inFlight) < distantBatches && q.distant != nil && q.distant.Load()
}

func (q *queue) poke() {
	select {
	case q.wake <- struct{}{}:
	default:
	}
}

// withdraw takes p out of the queue, unless it has been sent.
func (q *queue) withdraw(p *Pending, cause error) bool {
	q.mu.Lock()
	defer q.mu.Unlock()

	if p.sent || p.resolved.Load() {
		return false
	}

	if i := slices.Index(q.waiting, p); i >= 0 { // else it is of a bundle, and not queued yet
		q.waiting = slices.Delete(q.waiting, i, i+1)
	}

	p.resolve(nil, 0, &NotSubmitted{Cause: cause})
	return true
}

// run submits until the queue is closed.
func (q *queue) run() {
	defer q.idle.Done()

	for {
		select {
		case <-q.wake:
			q.yield()
			for q.step() {
			}
		case <-q.stopped:
			return
		}
	}
}

// step submits one batch, and reports whether another may follow at once.
func (q *queue) step() bool {
	err := q.ready()
	q.mu.Lock()
	switch {
	case len(q.waiting) == 0 || q.closed:
		q.mu.Unlock()
		return false
	case err != nil && !errors.Is(err, errUnconfirmed):
		q.failWaiting(err)
		q.mu.Unlock()
		return false
	// The leader is not confirmed yet, it is handing over, or enough batches are in flight. The end of each wakes run.
	case err != nil, q.held, !q.hasRoom():
		q.mu.Unlock()
		return false
	}

	var ahead []*batch
	if q.amend != nil {
		ahead = slices.Clone(q.inFlight)
	}

	b := q.pack()
	q.mu.Unlock()
	if q.amend != nil {
		q.amendBatch(b, ahead)
	}

	future := q.apply(b.data, enqueueTimeout)
	go q.finish(b, future) // ends with raft at the latest, see endWith
	return true
}

// pack takes as many entries off the queue as one batch holds. Called under mu.
func (q *queue) pack() *batch {
	n, size := 0, 1
	for n < len(q.waiting) && (n == 0 || size+batchSize(q.waiting[n].entry) <= batchLimit) {
		size += batchSize(q.waiting[n].entry)
		n++
	}

	b := &batch{data: make([]byte, 1, size), members: q.waiting[:n:n]}
	b.data[0] = batchVersion

	for _, p := range b.members {
		p.sent = true
		if !p.read {
			b.data = appendEntry(b.data, p.entry)
		}
		p.entry = nil
	}

	q.waiting = q.waiting[n:]
	if len(q.waiting) == 0 {
		q.waiting = nil
	}

	q.inFlight = append(q.inFlight, b)
	q.busy.Store(n > 1)
	q.batches++
	q.packed += uint64(n)

	return b
}

// amendBatch passes the entries of b to Config.Amend, after those of the batches that are in flight ahead of it.
func (q *queue) amendBatch(b *batch, ahead []*batch) {
	entries := q.entries[:0]
	for _, earlier := range ahead {
		entries, _ = appendSplit(entries, earlier.data) // pack has made the batch, so it is valid
	}

	first := len(entries)
	entries, _ = appendSplit(entries, b.data)
	if q.amend(entries, first) {
		b.data = append(make([]byte, 0, len(b.data)), batchVersion)
		for _, entry := range entries[first:] {
			b.data = appendEntry(b.data, entry)
		}
	}

	clear(entries)
	q.entries = entries
}

// finish settles a batch by raft's answer. That is the outcome which machine.Apply has returned (fsm.go): the results of the
// entries, and the position of the first.
func (q *queue) finish(b *batch, future raft.ApplyFuture) {
	err := classify(future.Error(), q.leader())
	var out outcome
	if err == nil {
		out, _ = future.Response().(outcome)
		if out.err != nil {
			err = &InDoubt{Cause: out.err}
		} else if out.term == 0 {
			err = &InDoubt{Cause: errors.New("raft returned no answer")}
		}
	}

	q.settle(b, out, err)
	q.yield()
	q.poke()
}

// yield lets runnable goroutines add their entries to the next batch, which costs every replica a sync however small it is.
// A lone proposer does not wait for that.
func (q *queue) yield() {
	if q.busy.Load() {
		runtime.Gosched()
	}
}

// settle takes a batch out of flight, and gives each of its entries the outcome. Only the first call for a batch counts.
func (q *queue) settle(b *batch, out outcome, err error) {
	q.mu.Lock()
	at := slices.Index(q.inFlight, b)
	if at < 0 { // it is settled already
		q.mu.Unlock()
		return
	}
	q.inFlight = slices.Delete(q.inFlight, at, at+1)

	// No further batch will carry this commit to the followers, so tell them now (prompt.go).
	if err == nil && len(q.waiting) == 0 && q.commits != nil && !q.commits.isBatchComing() && tuning.Get().TellCommits {
		q.commits.announce(out.term, out.index)
	}
	q.mu.Unlock()

	next := 0
	for _, p := range b.members {
		switch {
		case err != nil && p.read:
			p.resolve(nil, 0, q.readError(err))
		case err != nil:
			p.resolve(nil, 0, err)
		// A read gets the position of the batch's last entry. For an empty batch, out.first is the last position applied.
		case p.read:
			last := out.first
			if n := len(out.results); n > 0 {
				last += uint64(n - 1)
			}
			p.resolve(nil, last, nil)
		default:
			p.resolve(out.results[next], out.first+uint64(next), nil)
			next++
		}
	}
}

// readError converts a batch's error for a ReadIndex in the batch. A read has no effect, so it is never in doubt.
func (q *queue) readError(err error) error {
	var doubt *InDoubt
	if !errors.As(err, &doubt) {
		return err
	}

	switch {
	case errors.Is(doubt.Cause, raft.ErrLeadershipLost):
		return &NotLeader{Leader: q.leader()}
	case errors.Is(doubt.Cause, raft.ErrRaftShutdown):
		return ErrClosed
	}

	return &NotSubmitted{Cause: doubt.Cause}
}

// failWaiting resolves everything that has not been sent. Called under mu.
func (q *queue) failWaiting(err error) {
	for _, p := range q.waiting {
		p.resolve(nil, 0, err)
	}
	q.waiting = nil
}

// stop refuses what waits and what comes; a batch in flight goes on.
func (q *queue) stop() {
	q.mu.Lock()
	if q.closed {
		q.mu.Unlock()
		return
	}
	q.closed = true
	q.failWaiting(ErrClosed)
	q.mu.Unlock()

	close(q.stopped)
	q.idle.Wait()
}

// abandon settles what is still in flight, when raft has ended or answers no more.
func (q *queue) abandon(cause error) {
	q.mu.Lock()
	batches := slices.Clone(q.inFlight)
	q.mu.Unlock()

	for _, b := range batches {
		q.settle(b, outcome{}, &InDoubt{Cause: cause})
	}
}
