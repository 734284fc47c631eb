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
// after its batch. A position is the sequence number of an entry, in the order in which entries are applied.

const (
	// maxBatchBytes limits the size of a batch. A single entry may be larger.
	maxBatchBytes = 1 << 20
	// enqueueTimeout bounds how long raft may take to accept a batch. Few batches are in flight, so it expires only if raft is
	// not running.
	enqueueTimeout = 2 * time.Second
)

// Pending is a proposed entry. Its outcome arrives once; any number of goroutines may wait for it.
type Pending struct {
	entry    []byte
	read     bool // a ReadIndex: it adds no entry to the batch, and is never in doubt
	queue    *queue
	sent     bool    // guarded by queue.mu
	bundle   *Bundle // if set, the proposer waits for several entries together (propose_bundle.go), and done is nil
	queued   bool    // counted in bundle.queued
	resolved atomic.Bool
	done     chan struct{}
	result   []byte // read after done
	position uint64
	err      error
}

// Done is closed when the outcome is known.
func (p *Pending) Done() <-chan struct{} { return p.done }

// Wait returns the state machine's result for the entry. If ctx ends first, an entry that has not reached the log is withdrawn
// (ErrNotSubmitted). An entry that has reached it may still be applied (ErrInDoubt), and Wait may then be called again.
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
	case <-p.done: // if both are ready, prefer the outcome
		return p.result, p.err
	default:
		return nil, &InDoubt{Cause: ctx.Err()}
	}
}

// Position returns the position at which the entry was applied. It is valid once Done is closed without an error.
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
		p.bundle.onResolved(p)
		return
	}

	close(p.done)
}

// batch is a packed batch in flight.
type batch struct {
	data      []byte
	proposals []*Pending
}

// queue packs waiting entries into batches and submits them to raft.
//
// One goroutine (run) submits, so batches enter raft's log in queue order. There is no timer: all entries that are waiting when
// the previous batch returns form the next batch, so in an idle group an entry is submitted alone. With distant (high-latency)
// followers, a batch waits only if maxDistantBatches are in flight.
type queue struct {
	apply  func(data []byte, timeout time.Duration) raft.ApplyFuture
	ready  func() error // returns nil to submit, errNotEstablished to wait for a wake-up, or the error to fail waiting entries with
	leader func() Server

	amend       func(entries [][]byte, first int) bool // Config.Amend: may rewrite entries just before they are appended
	amendBuffer [][]byte                               // reused for the argument of amend; only run uses it

	commits *commitFeed  // announces commits to the followers at once; nil without Config.Prompt
	distant *atomic.Bool // points to transport.distant; nil if followers are never distant

	wake    chan struct{} // capacity 1: a pending wake-up covers all that came before it
	stopped chan struct{}
	busy    atomic.Bool // the last batch had several entries

	mu       sync.Mutex
	waiting  []*Pending
	inFlight []*batch
	closed   bool
	paused   bool           // a leadership transfer keeps entries waiting (leadership_transfer.go)
	runner   sync.WaitGroup // waits for run

	batches, packedEntries uint64 // for Stats
}

// errNotEstablished means that this replica is the leader, but has not yet applied the first batch of its term.
var errNotEstablished = errors.New("leader's first entry is not applied yet")

func (q *queue) add(p *Pending) error {
	q.mu.Lock()
	defer q.mu.Unlock()

	if q.closed {
		return ErrClosed
	}

	q.waiting = append(q.waiting, p)
	q.wakeIfSendable()
	return nil
}

// wakeIfSendable wakes run if the waiting entries can be submitted now. Otherwise the completion of a batch in flight wakes it.
// The caller holds mu.
func (q *queue) wakeIfSendable() {
	if len(q.waiting) > 0 && q.hasCapacity() {
		q.wakeUp()
	}
}

// hasCapacity reports whether another batch may be in flight. The caller holds mu.
func (q *queue) hasCapacity() bool {
	return len(q.inFlight) == 0 || len(q.inFlight) < maxDistantBatches && q.distant != nil && q.distant.Load()
}

func (q *queue) wakeUp() {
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

	if i := slices.Index(q.waiting, p); i >= 0 { // otherwise it belongs to a bundle, and is not queued yet
		q.waiting = slices.Delete(q.waiting, i, i+1)
	}

	p.resolve(nil, 0, &NotSubmitted{Cause: cause})
	return true
}

// run submits until the queue is closed.
func (q *queue) run() {
	defer q.runner.Done()

	for {
		select {
		case <-q.wake:
			q.yield()
			for q.submitBatch() {
			}
		case <-q.stopped:
			return
		}
	}
}

// submitBatch submits one batch, and reports whether another may follow at once.
func (q *queue) submitBatch() bool {
	err := q.ready()
	q.mu.Lock()
	switch {
	case len(q.waiting) == 0 || q.closed:
		q.mu.Unlock()
		return false
	case err != nil && !errors.Is(err, errNotEstablished):
		q.failWaiting(err)
		q.mu.Unlock()
		return false
	// The leader has not applied the first batch of its term, is transferring leadership, or has too many batches in flight. run
	// is woken when each of these conditions ends.
	case err != nil, q.paused, !q.hasCapacity():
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
	go q.awaitBatch(b, future) // ends when raft shuts down, at the latest: see withShutdown
	return true
}

// pack takes as many entries off the queue as one batch holds. Called under mu.
func (q *queue) pack() *batch {
	n, size := 0, 1
	for n < len(q.waiting) && (n == 0 || size+encodedEntrySize(q.waiting[n].entry) <= maxBatchBytes) {
		size += encodedEntrySize(q.waiting[n].entry)
		n++
	}

	b := &batch{data: make([]byte, 1, size), proposals: q.waiting[:n:n]}
	b.data[0] = batchVersion

	for _, p := range b.proposals {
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
	q.packedEntries += uint64(n)

	return b
}

// amendBatch passes the entries of b to Config.Amend, after those of the batches that are in flight ahead of it.
func (q *queue) amendBatch(b *batch, ahead []*batch) {
	entries := q.amendBuffer[:0]
	for _, earlier := range ahead {
		entries, _ = appendSplit(entries, earlier.data) // pack created the batch, so it is valid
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
	q.amendBuffer = entries
}

// awaitBatch waits for raft's response, and resolves the batch with it. The response is the batchOutcome that fsmAdapter.Apply
// returned (fsm.go): the results of the entries, and the position of the first.
func (q *queue) awaitBatch(b *batch, future raft.ApplyFuture) {
	err := classify(future.Error(), q.leader())
	var out batchOutcome
	if err == nil {
		out, _ = future.Response().(batchOutcome)
		if out.err != nil {
			err = &InDoubt{Cause: out.err}
		} else if out.term == 0 {
			err = &InDoubt{Cause: errors.New("raft returned no answer")}
		}
	}

	q.resolveBatch(b, out, err)
	q.yield()
	q.wakeUp()
}

// yield lets runnable goroutines add their entries to the next batch, because even a small batch costs every replica a sync. A
// lone proposer does not wait for that.
func (q *queue) yield() {
	if q.busy.Load() {
		runtime.Gosched()
	}
}

// resolveBatch removes a batch from inFlight, and gives each of its entries its outcome. Only the first call for a batch has an
// effect.
func (q *queue) resolveBatch(b *batch, out batchOutcome, err error) {
	q.mu.Lock()
	i := slices.Index(q.inFlight, b)
	if i < 0 { // already resolved
		q.mu.Unlock()
		return
	}
	q.inFlight = slices.Delete(q.inFlight, i, i+1)

	// No further batch will carry this commit to the followers, so tell them now (transport_commits.go). Tests can turn this off
	// with tuning.Values.TellCommits.
	if err == nil && len(q.waiting) == 0 && q.commits != nil && !q.commits.isBatchExpected() && tuning.Get().TellCommits {
		q.commits.announce(out.term, out.index)
	}
	q.mu.Unlock()

	next := 0
	for _, p := range b.proposals {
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
	var inDoubtErr *InDoubt
	if !errors.As(err, &inDoubtErr) {
		return err
	}

	switch {
	case errors.Is(inDoubtErr.Cause, raft.ErrLeadershipLost):
		return &NotLeader{Leader: q.leader()}
	case errors.Is(inDoubtErr.Cause, raft.ErrRaftShutdown):
		return ErrClosed
	}

	return &NotSubmitted{Cause: inDoubtErr.Cause}
}

// failWaiting fails every entry that has not been sent. The caller holds mu.
func (q *queue) failWaiting(err error) {
	for _, p := range q.waiting {
		p.resolve(nil, 0, err)
	}
	q.waiting = nil
}

// stop rejects the waiting entries and all later ones. Batches in flight continue.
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
	q.runner.Wait()
}

// abandon resolves the batches in flight as in doubt, when raft has shut down or no longer responds.
func (q *queue) abandon(cause error) {
	q.mu.Lock()
	batches := slices.Clone(q.inFlight)
	q.mu.Unlock()

	for _, b := range batches {
		q.resolveBatch(b, batchOutcome{}, &InDoubt{Cause: cause})
	}
}
