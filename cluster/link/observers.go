package link

import (
	"container/list"
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/internal/calling"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// An observer is an object on a silo or a client that grains call through a reference, without waiting. Observers implements both
// ends of such calls. Observe registers an observer of this node, and Serve receives the calls for it. Tell queues a call (a
// wire.Told) to an observer of any node. A reference has the node's address, its incarnation (Run), and a random number, because
// whoever knows the reference can call the observer.
//
// For each remote observer with queued calls, one goroutine (send) sends them in batches. It resends a batch only if it certainly
// has not arrived. Nothing tells a caller that an observer has gone, except the error of a later Tell:
//
//  1. send gives up on the observer (giveUp) if its node reports that it is gone, or after failures for observerGoneAfter.
//  2. The queue stays, empty and dormant, to remember that.
//  3. The next Tell returns wire.ErrObserverGone, and forgets the queue. But if the observer was only silent, once, and more than
//     observerGoneFor ago, that Tell tries to send again.

// Observers has the observers of one incarnation of a node, and the calls that the node makes to the observers of other nodes. No
// caller waits: each observer has a queue on its own node, and one on each node that calls it. Calls that do not fit are dropped
// and counted. Its methods may be called from any goroutine.
type Observers struct {
	Node *actor.Node
	// Limit is the maximum size of one call's arguments, in bytes.
	Limit  int
	Logger *slog.Logger
	// Known reports whether a node of the cluster is at an address. Anybody can write a reference, so no other address is
	// dialled. Nil allows all.
	Known func(ctx context.Context, addr string) bool

	mu          sync.Mutex
	local       map[uint64]*calling.Observer
	queues      map[wire.ObserverRef]*observerQueue // for observers on other nodes, while there are calls to send or an observer's end to report
	dormant     list.List                           // of wire.ObserverRef: the queues without a sender, the oldest first
	lifetimeCtx context.Context
	cancel      context.CancelFunc
	closed      bool
	sending     sync.WaitGroup
	counts      wire.ObserverCounts

	// The calls that wait for their transactions to end: see observers_held.go.
	held         map[wire.ObserverRef]*heldCalls
	heldFor      map[commit.Attempt][]wire.ObserverRef // the observer of each call that awaits the attempt
	hasHeldCalls atomic.Bool                           // false only if heldFor is empty; Settle reads it without mu
}

const (
	// observerBatchBytes is the size in bytes at which a message to an observer's node is full.
	observerBatchBytes = 64 << 10
	// observerGoneAfter is how long a node may fail to answer before its observers count as gone.
	observerGoneAfter = 10 * time.Second
	// observerTimeout bounds one attempt.
	observerTimeout = 3 * time.Second
	// unknownAddrDelay is the delay before the silos are asked again about an address that none of them knows.
	unknownAddrDelay = 500 * time.Millisecond
	// observerGoneFor is how long an observer counts as gone after its node has failed to answer for the first time. It is
	// limited because the observer's client may be back later.
	observerGoneFor = time.Minute
	// maxDormant is how many observers are remembered as gone or silent, for the next call.
	maxDormant = 16 << 10
)

// observerQueue has this node's calls to one observer of another node. It is dormant if no goroutine sends from it, and it
// is kept only to remember that the observer has not answered.
type observerQueue struct {
	calling.Backlog
	busy            bool          // a goroutine sends from it
	failingSince    time.Time     // when sending began to fail; that goroutine writes it without the lock
	gaveUpAt        time.Time     // when the observer was last given up on; zero while it answers
	isConfirmedGone bool          // its node has reported it as gone, or it was given up on twice
	dormantEntry    *list.Element // in Observers.dormant; nil unless the queue is dormant
}

// ensureStarted creates the maps on first use, and fails after Close. mu is held.
func (o *Observers) ensureStarted() error {
	if o.closed {
		return calling.ErrStopped
	}

	if o.lifetimeCtx == nil {
		o.lifetimeCtx, o.cancel = context.WithCancel(context.Background())
		o.local = map[uint64]*calling.Observer{}
		o.queues = map[wire.ObserverRef]*observerQueue{}
		o.held = map[wire.ObserverRef]*heldCalls{}
		o.heldFor = map[commit.Attempt][]wire.ObserverRef{}
	}

	return nil
}

// Observe implements wire.ObserverHost.
func (o *Observers) Observe(handler wire.Hear) (ref wire.ObserverRef, stop func(), err error) {
	o.mu.Lock()
	defer o.mu.Unlock()

	if err := o.ensureStarted(); err != nil {
		return ref, nil, err
	}

	var number uint64
	for number == 0 || o.local[number] != nil {
		var b [8]byte
		_, _ = rand.Read(b[:]) // it never fails
		number = binary.BigEndian.Uint64(b[:])
	}

	observer := calling.NewObserver(o.lifetimeCtx, handler, o.Logger)
	o.local[number] = observer

	return wire.ObserverRef{Node: o.Node.Addr(), Run: o.Node.Incarnation(), Number: number}, func() {
		observer.End()
		o.mu.Lock()
		defer o.mu.Unlock()
		delete(o.local, number)
	}, nil
}

// Tell implements wire.ObserverHost. Inside a transaction the call is held until Settle learns that the attempt has committed.
func (o *Observers) Tell(ctx context.Context, to wire.ObserverRef, t wire.Told) error {
	if o.Limit > 0 && len(t.Args) > o.Limit {
		return fmt.Errorf("arguments of %d bytes, of %d at most: %w", len(t.Args), o.Limit, errTooLarge)
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if err := o.ensureStarted(); err != nil {
		return err
	}

	if o.isGone(to) {
		// The observer is asked again next time, because a client that was cut off may be back.
		if queue := o.queues[to]; queue != nil {
			o.dormant.Remove(queue.dormantEntry)
			delete(o.queues, to)
		}
		return wire.ErrObserverGone
	}

	if branch := BranchOf(wire.BlockOf(ctx)); branch != nil || o.held[to] != nil {
		return o.hold(to, t, branch)
	}

	return o.enqueue(to, t)
}

// isOwn reports whether a reference names an observer of this incarnation.
func (o *Observers) isOwn(ref wire.ObserverRef) bool {
	return ref.Node == o.Node.Addr() && ref.Run == o.Node.Incarnation()
}

// isGone reports whether an observer is known to have ended. mu is held.
func (o *Observers) isGone(ref wire.ObserverRef) bool {
	if o.isOwn(ref) {
		return o.local[ref.Number] == nil
	}

	queue := o.queues[ref]
	if queue == nil || queue.dormantEntry == nil {
		return false
	}

	return queue.isConfirmedGone || !queue.gaveUpAt.IsZero() && time.Since(queue.gaveUpAt) < observerGoneFor
}

// enqueue starts to send a call to an observer that is not known to be gone. mu is held.
func (o *Observers) enqueue(to wire.ObserverRef, t wire.Told) error {
	if o.isOwn(to) {
		if !o.local[to.Number].Tell(t) {
			o.counts.Dropped++
			return wire.ErrOverloaded
		}
		o.counts.Delivered++
		return nil
	}

	queue := o.queues[to]
	if queue == nil {
		queue = &observerQueue{}
		o.queues[to] = queue
	}
	if queue.dormantEntry != nil {
		o.dormant.Remove(queue.dormantEntry)
		queue.dormantEntry = nil
	}

	if !queue.Put(t) {
		o.counts.Dropped++
		return wire.ErrOverloaded
	}
	if !queue.busy {
		queue.busy = true
		o.sending.Go(func() { o.send(to, queue) })
	}
	return nil
}

// send drains the queue for an observer of another node.
func (o *Observers) send(to wire.ObserverRef, queue *observerQueue) {
	for {
		o.mu.Lock()
		batch := queue.Take(observerBatchBytes)
		if len(batch) == 0 {
			o.endSender(to, queue)
		}
		o.mu.Unlock()

		if len(batch) == 0 {
			return
		}

		payload := putObserverCalls(nil, &observerCalls{to.Number, batch})
		for delay := minRetryDelay; ; delay = backoff.Next(delay, maxRetryDelay) {
			dropped, gone, err := o.request(to, payload)
			if err == nil && !gone {
				queue.failingSince = time.Time{}
				queue.gaveUpAt = time.Time{}
				o.count(len(batch)-dropped, dropped)
				break
			}

			if queue.failingSince.IsZero() {
				queue.failingSince = time.Now()
			}

			if o.lifetimeCtx.Err() != nil || gone || time.Since(queue.failingSince) > observerGoneAfter {
				o.giveUp(to, queue, len(batch), gone)
				return
			}

			if Fate(err) != wire.ErrNotExecuted { // the batch may have arrived, and must not be delivered twice
				o.count(0, len(batch))
				break
			}

			if err == errUnknownAddr { // a client may be reconnecting to another silo
				delay = unknownAddrDelay
			}

			backoff.Sleep(o.lifetimeCtx, delay)
		}
	}
}

var errUnknownAddr = fmt.Errorf("no silo knows a node at the address of the observer: %w", actor.ErrNotExecuted)

// request sends a batch once. The observer is gone if its node reports that, or if the node's handler fails.
func (o *Observers) request(to wire.ObserverRef, payload []byte) (dropped int, gone bool, err error) {
	ctx, cancel := context.WithTimeout(o.lifetimeCtx, observerTimeout)
	defer cancel()

	if o.Known != nil && !o.Known(ctx, to.Node) {
		return 0, false, errUnknownAddr
	}

	b, err := o.Node.RequestPeer(ctx, actor.Peer{Addr: to.Node, Incarnation: to.Run}, ServiceObservers, payload)
	if err != nil {
		return 0, errors.As(err, new(*actor.RemoteFailure)), err
	}

	n, size := protowire.ConsumeVarint(b)
	return int(n), size <= 0, nil
}

func (o *Observers) count(delivered, dropped int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.counts.Delivered += uint64(delivered)
	o.counts.Dropped += uint64(dropped)
}

// giveUp gives up on an observer, and drops its queued calls. batchLen is the number of calls in the batch that has failed.
// confirmed reports whether the observer's node has reported it as gone.
func (o *Observers) giveUp(to wire.ObserverRef, queue *observerQueue, batchLen int, confirmed bool) {
	o.mu.Lock()
	defer o.mu.Unlock()

	o.counts.Gone++
	o.counts.Dropped += uint64(batchLen + queue.Len())
	queue.Backlog, queue.gaveUpAt, queue.isConfirmedGone = calling.Backlog{}, time.Now(), confirmed || !queue.gaveUpAt.IsZero()
	o.endSender(to, queue)
}

// endSender records that the goroutine of a queue ends. If the observer has not answered, the queue stays dormant for the next
// call. mu is held.
func (o *Observers) endSender(to wire.ObserverRef, queue *observerQueue) {
	queue.busy = false
	if queue.failingSince.IsZero() {
		delete(o.queues, to)
		return
	}

	queue.dormantEntry = o.dormant.PushBack(to)
	if o.dormant.Len() > maxDormant {
		delete(o.queues, o.dormant.Remove(o.dormant.Front()).(wire.ObserverRef))
	}
}

// Serve receives calls for an observer of this node. It is the handler of ServiceObservers. Only silos may be allowed to call it.
func (o *Observers) Serve(_ context.Context, payload []byte) ([]byte, error) {
	var m observerCalls
	if err := consumeObserverCalls(payload, &m); err != nil {
		return nil, fmt.Errorf("calls of an observer: %w", err)
	}

	o.mu.Lock()
	defer o.mu.Unlock()

	dropped, gone := o.enqueueLocal(m.number, m.calls)
	if gone {
		return nil, nil
	}

	return protowire.AppendVarint(nil, uint64(dropped)), nil
}

// enqueueLocal puts calls into the queue of an observer of this node; mu is held.
func (o *Observers) enqueueLocal(number uint64, calls []wire.Told) (dropped int, gone bool) {
	observer := o.local[number]
	if observer == nil || o.closed {
		return 0, true
	}

	for _, t := range calls {
		if !observer.Tell(t) {
			dropped++
		}
	}

	return dropped, false
}

// Counts returns the outcomes of the calls that this node has made to observers.
func (o *Observers) Counts() wire.ObserverCounts {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.counts
}

// observerCloseTimeout is the longest that Close waits for calls that are still being sent.
const observerCloseTimeout = 2 * time.Second

// Close ends all observers of this node. Calls to other nodes that are still being sent get a short time to arrive.
func (o *Observers) Close(ctx context.Context) error {
	o.mu.Lock()
	idle := o.lifetimeCtx == nil
	o.closed = true
	o.mu.Unlock()

	if idle {
		return nil
	}

	ctx, cancel := context.WithTimeout(ctx, observerCloseTimeout)
	defer cancel()
	defer context.AfterFunc(ctx, o.cancel)()

	o.sending.Wait()
	o.cancel()
	return nil
}
