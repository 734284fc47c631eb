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

// An observer is an object on a silo or a client that grains call through a reference, without waiting. Observers is both
// ends of that. Observe registers an observer of this node, and Serve receives the calls for it. Tell queues a call (a
// wire.Told) to an observer of any node. A reference has the node's address, its incarnation (Run), and a random number,
// because whoever knows the reference can call the observer.
//
// For each remote observer with queued calls, one goroutine (send) sends them in batches. It repeats a batch only if that
// surely has not arrived. Nothing tells a caller that an observer has gone, except the error of a later Tell:
//
//  1. send gives the observer up (lost) if its node says that it is gone, or after failures for observerGoneAfter.
//  2. The queue stays, empty and dormant, to remember that.
//  3. The next Tell returns wire.ErrObserverGone, and forgets the queue. But if the observer was only silent, once, and more
//     than observerGoneFor ago, that Tell tries to send again.

// Observers has the observers of one incarnation of a node, and the calls that the node makes to those of other nodes. No
// caller waits: each observer has a queue on its own node, and one on each node that calls it. What does not fit is dropped
// and counted. Its methods may be called from any goroutine.
type Observers struct {
	Node *actor.Node
	// Limit is the most that the arguments of one call may measure.
	Limit  int
	Logger *slog.Logger
	// Known says whether a node of the cluster is at an address. Anybody can write a reference, so no other address is
	// dialled. Nil allows all.
	Known func(ctx context.Context, addr string) bool

	mu      sync.Mutex
	own     map[uint64]*calling.Observer
	queues  map[wire.ObserverRef]*observerQueue // to observers of other nodes, while there is something to send or their end to report
	dormant list.List                           // of wire.ObserverRef: the queues without a sender, the oldest first
	life    context.Context
	end     context.CancelFunc
	closed  bool
	sending sync.WaitGroup
	counts  wire.ObserverCounts

	// See observers_held.go.
	held    map[wire.ObserverRef]*heldCalls
	heldFor map[commit.Attempt][]wire.ObserverRef // the observer of each call that awaits the attempt
	holding atomic.Bool                           // false only if heldFor is empty; Settle reads it without mu
}

const (
	// observerBatch is after how many bytes a message to an observer's node is full.
	observerBatch = 64 << 10
	// observerGoneAfter is for how long a node may not answer before its observers count as gone.
	observerGoneAfter = 10 * time.Second
	// observerTimeout bounds one try.
	observerTimeout = 3 * time.Second
	// unknownAddrPause is the pause before the silos are asked again about an address that none of them knows.
	unknownAddrPause = 500 * time.Millisecond
	// observerGoneFor is how long a single silence counts as the end of an observer: its client may be back later.
	observerGoneFor = time.Minute
	// maxDormant is how many observers are remembered as gone or silent, for the next call.
	maxDormant = 16 << 10
)

// observerQueue has this node's calls to one observer of another node. It is dormant if no goroutine sends from it, and it
// is kept only to remember that the observer has not answered.
type observerQueue struct {
	calling.Backlog
	busy         bool          // a goroutine sends from it
	since        time.Time     // since when sending has failed; that goroutine writes it without the lock
	gone         time.Time     // when it was given up last; zero while it answers
	sure         bool          // its node says that it is gone, or it was given up twice
	dormantEntry *list.Element // in Observers.dormant; nil unless the queue is dormant
}

// begin makes the maps on first use, and fails after Close. mu is held.
func (o *Observers) begin() error {
	if o.closed {
		return calling.ErrStopped
	}

	if o.life == nil {
		o.life, o.end = context.WithCancel(context.Background())
		o.own = map[uint64]*calling.Observer{}
		o.queues = map[wire.ObserverRef]*observerQueue{}
		o.held = map[wire.ObserverRef]*heldCalls{}
		o.heldFor = map[commit.Attempt][]wire.ObserverRef{}
	}

	return nil
}

// Observe implements wire.ObserverHost.
func (o *Observers) Observe(hear wire.Hear) (ref wire.ObserverRef, stop func(), err error) {
	o.mu.Lock()
	defer o.mu.Unlock()

	if err := o.begin(); err != nil {
		return ref, nil, err
	}

	var number uint64
	for number == 0 || o.own[number] != nil {
		var b [8]byte
		_, _ = rand.Read(b[:]) // it never fails
		number = binary.BigEndian.Uint64(b[:])
	}

	one := calling.NewObserver(o.life, hear, o.Logger)
	o.own[number] = one

	return wire.ObserverRef{Node: o.Node.Addr(), Run: o.Node.Incarnation(), Number: number}, func() {
		one.End()
		o.mu.Lock()
		defer o.mu.Unlock()
		delete(o.own, number)
	}, nil
}

// Tell implements wire.ObserverHost. Inside a transaction the call is held until Settle learns that the attempt has committed.
func (o *Observers) Tell(ctx context.Context, to wire.ObserverRef, t wire.Told) error {
	if o.Limit > 0 && len(t.Args) > o.Limit {
		return fmt.Errorf("arguments of %d bytes, of %d at most: %w", len(t.Args), o.Limit, errTooLarge)
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if err := o.begin(); err != nil {
		return err
	}

	if o.isGone(to) {
		// The observer is asked again next time, because a client that was cut off may be back.
		if l := o.queues[to]; l != nil {
			o.dormant.Remove(l.dormantEntry)
			delete(o.queues, to)
		}
		return wire.ErrObserverGone
	}

	if in := BranchOf(wire.BlockOf(ctx)); in != nil || o.held[to] != nil {
		return o.hold(to, t, in)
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
		return o.own[ref.Number] == nil
	}

	l := o.queues[ref]
	if l == nil || l.dormantEntry == nil {
		return false
	}

	return l.sure || !l.gone.IsZero() && time.Since(l.gone) < observerGoneFor
}

// enqueue starts to send a call to an observer that is not known to be gone. mu is held.
func (o *Observers) enqueue(to wire.ObserverRef, t wire.Told) error {
	if o.isOwn(to) {
		if !o.own[to.Number].Tell(t) {
			o.counts.Dropped++
			return wire.ErrOverloaded
		}
		o.counts.Delivered++
		return nil
	}

	l := o.queues[to]
	if l == nil {
		l = &observerQueue{}
		o.queues[to] = l
	}
	if l.dormantEntry != nil {
		o.dormant.Remove(l.dormantEntry)
		l.dormantEntry = nil
	}

	if !l.Put(t) {
		o.counts.Dropped++
		return wire.ErrOverloaded
	}
	if !l.busy {
		l.busy = true
		o.sending.Go(func() { o.send(to, l) })
	}
	return nil
}

// send works off what waits for an observer of another node.
func (o *Observers) send(to wire.ObserverRef, l *observerQueue) {
	for {
		o.mu.Lock()
		batch := l.Take(observerBatch)
		if len(batch) == 0 {
			o.endSender(to, l)
		}
		o.mu.Unlock()

		if len(batch) == 0 {
			return
		}

		payload := putObserverCalls(nil, &observerCalls{to.Number, batch})
		for pause := firstPause; ; pause = backoff.Next(pause, lastPause) {
			dropped, gone, err := o.request(to, payload)
			if err == nil && !gone {
				l.since = time.Time{}
				l.gone = time.Time{}
				o.count(len(batch)-dropped, dropped)
				break
			}

			if l.since.IsZero() {
				l.since = time.Now()
			}

			if o.life.Err() != nil || gone || time.Since(l.since) > observerGoneAfter {
				o.lost(to, l, len(batch), gone)
				return
			}

			if Fate(err) != wire.ErrNotExecuted { // it may have arrived, and does not come twice
				o.count(0, len(batch))
				break
			}

			if err == errUnknownAddr { // a client may be on its way to another silo
				pause = unknownAddrPause
			}

			backoff.Sleep(o.life, pause)
		}
	}
}

var errUnknownAddr = fmt.Errorf("no silo knows a node at the address of the observer: %w", actor.ErrNotExecuted)

// request sends a batch once. The observer is gone if its node says so, or if the node's handler fails.
func (o *Observers) request(to wire.ObserverRef, payload []byte) (dropped int, gone bool, err error) {
	ctx, cancel := context.WithTimeout(o.life, observerTimeout)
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

// lost gives an observer up, and drops its queue. with is the number of calls in the batch that has failed. sure says that
// its node has reported it as gone.
func (o *Observers) lost(to wire.ObserverRef, l *observerQueue, with int, sure bool) {
	o.mu.Lock()
	defer o.mu.Unlock()

	o.counts.Gone++
	o.counts.Dropped += uint64(with + l.Len())
	l.Backlog, l.gone, l.sure = calling.Backlog{}, time.Now(), sure || !l.gone.IsZero()
	o.endSender(to, l)
}

// endSender notes that the goroutine of a queue ends. If the observer has not answered, the queue stays dormant for the next
// call. mu is held.
func (o *Observers) endSender(to wire.ObserverRef, l *observerQueue) {
	l.busy = false
	if l.since.IsZero() {
		delete(o.queues, to)
		return
	}

	l.dormantEntry = o.dormant.PushBack(to)
	if o.dormant.Len() > maxDormant {
		delete(o.queues, o.dormant.Remove(o.dormant.Front()).(wire.ObserverRef))
	}
}

// Serve takes calls of an observer of this node. It is the handler of ServiceObservers; only silos are to be let in.
func (o *Observers) Serve(_ context.Context, payload []byte) ([]byte, error) {
	var m observerCalls
	if err := takeObserverCalls(payload, &m); err != nil {
		return nil, fmt.Errorf("calls of an observer: %w", err)
	}

	o.mu.Lock()
	defer o.mu.Unlock()

	dropped, gone := o.take(m.number, m.calls)
	if gone {
		return nil, nil
	}

	return protowire.AppendVarint(nil, uint64(dropped)), nil
}

// take puts calls into the queue of an observer of this node; mu is held.
func (o *Observers) take(number uint64, all []wire.Told) (dropped int, gone bool) {
	one := o.own[number]
	if one == nil || o.closed {
		return 0, true
	}

	for _, t := range all {
		if !one.Tell(t) {
			dropped++
		}
	}

	return dropped, false
}

// Counts says what became of the calls that this node has made to observers.
func (o *Observers) Counts() wire.ObserverCounts {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.counts
}

// observerCloseTime is how long Close waits at the most for what is on its way.
const observerCloseTime = 2 * time.Second

// Close ends all observers of this node. What is on its way to others has a moment to get there.
func (o *Observers) Close(ctx context.Context) error {
	o.mu.Lock()
	idle := o.life == nil
	o.closed = true
	o.mu.Unlock()

	if idle {
		return nil
	}

	ctx, cancel := context.WithTimeout(ctx, observerCloseTime)
	defer cancel()
	defer context.AfterFunc(ctx, o.end)()

	o.sending.Wait()
	o.end()
	return nil
}
