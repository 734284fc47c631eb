package host

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file implements the subscriber's end of a subscription. Follower.open starts one goroutine for each subscription (run),
// which alternates between two steps. sync finds the operator instance, subscribes, and applies the answer: a snapshot, or the
// changes that the subscription has missed. await sends keepalives until there is a gap, a move, or no message for
// timing.inactivityTimeout. Meanwhile the goroutine of the mailbox or the transport passes notifications to handleNotification. The
// receiver (receive.go) decides which of them are applied.
//
// The receiver, sub.rx, holds the incarnation (the ID of the instance's start) and the sequence number that the sink has reached. sync
// clears rx.synced before it sends its request, so that the receiver buffers the notifications that overtake the answer. If the
// sink cannot apply a change, rx.invalidate sets rx.invalid, and the next sync then requests a full snapshot.

// sink is the consumer that a subscription feeds: an input of an operator, or a copy for readers. The subscription holds its lock
// while it calls replace, change and setUpstreamFailure.
type sink interface {
	// replace replaces the sink's content with a snapshot. The flag restarted is true if the instance has restarted, so elements
	// may be missing although they were never removed.
	replace(batches [][]byte, f frontiers, restarted bool) error
	// change applies a change. After an error the subscription fetches a snapshot.
	change(c *change) error
	// wantsSnapshot reports whether the sink needs a new snapshot, although no change is missing.
	wantsSnapshot() bool
	// failed receives the result of each attempt to subscribe, which is nil for a success. After an error the subscription retries.
	failed(err error)
	// setUpstreamFailure informs the sink that the output has stopped following its inputs, because an operator has failed. Nil
	// means that the output follows its inputs again.
	setUpstreamFailure(cause *wire.OperatorError)
}

// subscription follows the output of one instance for one sink, wherever the instance is, until the context of run ends.
type subscription struct {
	node       string   // the name of an instance (instanceID.name)
	mailbox    *mailbox // the mailbox of the instance that the subscription feeds; if nil, messages are handled on the goroutine on which they arrive
	id, sender uint64   // together they identify the subscription; see Follower.sender
	build      wire.Build
	messenger  *messenger
	sink       sink
	timing     timing
	log        *slog.Logger
	wakeup     chan struct{} // capacity 1, because one pending wake-up is enough

	mu          sync.Mutex
	rx          receiver
	lastContact time.Time           // when the instance last sent something
	failure     *wire.OperatorError // the failure that was last passed to the sink

	reachability reachability
	counts       subscriptionCounts
	failing      wire.Failing // records since when the attempts to subscribe have failed, for health warnings

	gap atomic.Bool // a snapshot is needed

	upToDateAt atomic.Int64 // when the subscription was last known to be up to date, in Unix nanoseconds

	upstreamMu sync.Mutex         // guards the fields at and abort; nothing else is done under it
	at         location           // where it last subscribed
	abort      context.CancelFunc // cancels the current sync
}

func (sub *subscription) wake() {
	select {
	case sub.wakeup <- struct{}{}:
	default:
	}
}

// resubscribeIfMoved triggers a new request to subscribe if the instance is now elsewhere. It is called at each membership
// change, and after a failed reachability check (subscription.probe).
func (sub *subscription) resubscribeIfMoved() {
	owner, err := sub.upstream()
	sub.upstreamMu.Lock()
	defer sub.upstreamMu.Unlock()

	// Stay if there is nowhere else to go, or if the instance has not moved.
	if errors.Is(err, errNoOwner) || err == nil && owner.same(sub.at) {
		return
	}

	if sub.abort != nil {
		sub.abort()
	}

	sub.gap.Store(true)
	sub.wake()
}

// handleNotification handles a notification from the instance: a part of a change, a heartbeat, or a notice that the instance
// does not know this subscriber.
func (sub *subscription) handleNotification(m *message) {
	sub.mu.Lock()
	defer sub.mu.Unlock()

	if m.Type == notifyUnknown {
		if m.Incarnation == 0 || m.Incarnation == sub.rx.incarnation {
			sub.gap.Store(true)
			sub.wake()
		}
		return
	}

	if m.Incarnation == sub.rx.incarnation {
		sub.lastContact = sub.messenger.now()
	}

	sub.apply(sub.rx.receive(m))
	if m.Incarnation == sub.rx.incarnation {
		sub.setUpstreamFailure(m.Failure)
	}

	sub.markUpToDate()
}

// markUpToDate sets sub.upToDateAt, if the subscription has the whole output and no operator upstream has failed. The caller holds
// sub.mu.
func (sub *subscription) markUpToDate() {
	if sub.rx.synced && sub.failure == nil {
		sub.upToDateAt.Store(sub.lastContact.UnixNano())
	}
}

// setUpstreamFailure passes a changed upstream failure, or nil after a recovery, to the sink. The caller holds sub.mu.
func (sub *subscription) setUpstreamFailure(failure *wire.OperatorError) {
	if failure == sub.failure || failure != nil && sub.failure != nil && *failure == *sub.failure {
		return
	}
	sub.failure = failure
	sub.sink.setUpstreamFailure(failure)
}

// apply handles a result of the receiver: it passes c to the sink, and after a gap or an error wakes run to subscribe again. The
// caller holds sub.mu.
func (sub *subscription) apply(c *change, gap bool) {
	if c != nil {
		if err := sub.sink.change(c); err != nil {
			sub.log.Warn("cannot apply a change of a view; fetching a snapshot", "node", parseInstanceID(sub.node).node, "error", err)
			sub.rx.unsync()
			sub.rx.invalidate()
			gap = true
		}
	}

	if gap {
		sub.gap.Store(true)
		sub.wake()
	}
}

// run subscribes, and resubscribes whenever a change is missing, until ctx ends.
func (sub *subscription) run(ctx context.Context) {
	defer sub.unsubscribe()

	delay := 5 * time.Millisecond
	failing := false
	for ctx.Err() == nil {
		err := sub.sync(ctx)
		// The silo that was asked lacks the instance in its build, so the next attempt asks another silo (placement.go).
		if errors.Is(err, errOtherBuild) {
			continue
		}

		if sub.feedsRelay() {
			err = errorForOlderRelease(err)
		}

		sub.recordSyncResult(err)
		sub.sink.failed(err)
		if err != nil {
			// A client then asks another silo for a local instance: see messenger.locateLocal.
			sub.reachability.seedOffset.Add(1)
			if failure := (*wire.OperatorError)(nil); errors.As(err, &failure) {
				sub.mu.Lock()
				sub.setUpstreamFailure(failure)
				sub.mu.Unlock()
			}

			if !failing && ctx.Err() == nil && delay > sub.timing.backoff/4 {
				failing = true
				sub.log.Warn("cannot subscribe to an operator's output yet", "node", parseInstanceID(sub.node).node, "error", err)
			}

			sub.sleep(ctx, delay)
			delay = backoff.Next(delay, sub.timing.backoff)
			continue
		}

		delay = 5 * time.Millisecond
		failing = false
		sub.await(ctx)
	}
}

func (sub *subscription) sleep(ctx context.Context, d time.Duration) {
	t := time.NewTimer(d)
	defer t.Stop()

	select {
	case <-ctx.Done():
	case <-sub.wakeup:
	case <-t.C:
	}
}

// sync subscribes to the instance, and sends the subscription's sequence number. The instance answers that nothing is missing, or
// with one change, or with the first page of a snapshot. sync applies the answer, and then the notifications that arrived in the
// meantime.
func (sub *subscription) sync(ctx context.Context) error {
	sub.gap.Store(false) // clear before looking up the owner, so that a later change of the owner sets it again
	owner, err := sub.upstream()
	if err != nil {
		return err
	}

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	force := sub.sink.wantsSnapshot()
	sub.upstreamMu.Lock()
	sub.at = owner
	sub.abort = cancel
	sub.upstreamMu.Unlock()

	sub.mu.Lock()
	sub.rx.unsync()
	request := message{Type: requestSubscribe, Subscription: sub.id, Sender: sub.sender}

	// A request without an incarnation is always answered with a snapshot.
	if !force && !sub.rx.invalid {
		request.Incarnation = sub.rx.incarnation
		request.To = sub.rx.seq
	}
	sub.mu.Unlock()

	first, err := sub.request(ctx, owner, request)
	if err != nil {
		return err
	}

	var batches [][]byte
	switch first.Type {
	case answerCurrent:
	case answerChange:
		if first.Incarnation != request.Incarnation || first.From != request.To {
			return fmt.Errorf("silo %s answers with a change from %d, not %d", owner.Addr, first.From, request.To)
		}
	case answerPage:
		batches, err = sub.fetchPages(ctx, owner, first)
		if err != nil {
			return err
		}
	default:
		return first.refusalError(owner.Member)
	}

	sub.mu.Lock()
	defer sub.mu.Unlock()

	switch first.Type {
	case answerChange:
		if err := sub.sink.change(&change{first.Incarnation, first.From, first.To, first.Batch, first.Frontier, first.Reset}); err != nil {
			sub.rx.invalidate()
			return err
		}
	case answerPage:
		restarted := sub.rx.incarnation != 0 && sub.rx.incarnation != first.Incarnation
		if err := sub.sink.replace(batches, first.Frontier, restarted); err != nil {
			return err
		}
	}

	sub.rx.markSynced(first.Incarnation, first.To, first.Frontier)
	sub.setUpstreamFailure(first.Failure)
	sub.lastContact = sub.messenger.now()

	for {
		c, gap := sub.rx.nextBuffered()
		sub.apply(c, gap)
		if c == nil || !sub.rx.synced {
			sub.markUpToDate()
			return nil
		}
	}
}

// fetchPages fetches the pages after the first.
func (sub *subscription) fetchPages(ctx context.Context, owner location, first *message) ([][]byte, error) {
	var batches [][]byte
	for m := first; ; {
		if len(m.Batch) > 0 {
			batches = append(batches, m.Batch)
		}

		if m.Last {
			return batches, nil
		}

		request := message{
			Type: requestPage, Subscription: sub.id, Sender: sub.sender,
			Incarnation: first.Incarnation, From: first.To, To: first.To, Part: m.Part + 1,
		}

		next, err := sub.request(ctx, owner, request)
		if err != nil {
			return nil, err
		}
		if next.Type != answerPage || next.Incarnation != first.Incarnation || next.To != first.To || next.Part != m.Part+1 {
			return nil, fmt.Errorf("page %d of a snapshot at silo %s: %s", request.Part, owner.Addr, next.Text)
		}

		m = next
	}
}

func (sub *subscription) request(ctx context.Context, owner location, m message) (*message, error) {
	ctx, cancel := context.WithTimeout(ctx, sub.timing.request)
	defer cancel()
	return sub.messenger.call(ctx, owner, m)
}

// await returns when it is necessary to subscribe again. Until then it sends a keepalive to the instance at each heartbeat
// interval.
func (sub *subscription) await(ctx context.Context) {
	ticker := time.NewTicker(sub.timing.heartbeat)
	defer ticker.Stop()

	for {
		needsSnapshot := sub.sink.wantsSnapshot()
		sub.mu.Lock()
		due := needsSnapshot || sub.gap.Load() || sub.messenger.now().Sub(sub.lastContact) > sub.timing.inactivityTimeout
		sub.mu.Unlock()

		if due {
			return
		}

		select {
		case <-ctx.Done():
			return
		case <-sub.wakeup:
		case <-sub.messenger.views.Lull.Tick(ticker): // ticker.C, but silent while a test skips idle time
			sub.notify(notifyAlive)
		}
	}
}

// notify sends notifyAlive or notifyUnsubscribed to the instance.
func (sub *subscription) notify(messageType uint64) {
	sub.mu.Lock()
	m := message{Type: messageType, Subscription: sub.id, Sender: sub.sender, Incarnation: sub.rx.incarnation}
	sub.mu.Unlock()

	sub.upstreamMu.Lock()
	upstream := sub.at
	sub.upstreamMu.Unlock()

	if upstream.ID != "" {
		m.Node = upstream.name
		sub.messenger.notify(upstream.Addr, m.append(nil))
	}
}

func (sub *subscription) unsubscribe() { sub.notify(notifyUnsubscribed) }
