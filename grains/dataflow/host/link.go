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

// A link is the subscriber's end of a subscription. Follower.open starts one goroutine for it (run), which alternates between two
// steps. sync finds the instance, subscribes, and applies the answer: a snapshot, or the changes that the link has missed. await
// sends keepalives until there is a gap, a move or a long silence. Meanwhile the goroutine of the mailbox or the transport passes
// notifications to handleNotification. The receiver (receive.go) decides which of them are applied.
//
// The receiver, l.rx, holds the incarnation and the sequence number that the sink has reached. sync clears rx.synced before it
// sends its request, so that the receiver buffers the notifications that overtake the answer. If the sink cannot apply a change,
// rx.invalidate sets rx.invalid, and the next sync then requests a full snapshot.

// sink is the consumer that a link feeds: an input of an operator, or a copy for readers. The link holds its lock while it calls
// replace, change and setUpstreamFailure.
type sink interface {
	// replace replaces the sink's content with a snapshot. The flag restarted is true if the instance has restarted, so elements
	// may be missing although they were never removed.
	replace(batches [][]byte, f frontiers, restarted bool) error
	// change applies a change. After an error the link fetches a snapshot.
	change(c *change) error
	// wantsSnapshot reports whether the sink needs a new snapshot, although no change is missing.
	wantsSnapshot() bool
	// failed receives the result of each attempt to subscribe, which is nil for a success. After an error the link retries.
	failed(err error)
	// setUpstreamFailure informs the sink that the output has stopped following its inputs, because an operator has failed. Nil
	// means that the output follows its inputs again.
	setUpstreamFailure(cause *wire.OperatorError)
}

// link follows the output of one instance for one sink, wherever the instance is, until the context of run ends.
type link struct {
	node       string   // the name of an instance (instanceID.name)
	mailbox    *mailbox // the mailbox of the instance that the link feeds; if nil, messages are handled on the goroutine on which they arrive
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
	counts       linkCounts
	failing      wire.Failing // records since when the attempts to subscribe have failed, for health warnings

	gap atomic.Bool // a snapshot is needed

	upToDateAt atomic.Int64 // when the link was last known to be up to date, in Unix nanoseconds

	upstreamMu sync.Mutex         // guards the fields at and abort; nothing else is done under it
	at         location           // where the link last subscribed
	abort      context.CancelFunc // cancels the current sync
}

func (l *link) wake() {
	select {
	case l.wakeup <- struct{}{}:
	default:
	}
}

// resubscribeIfMoved makes the link subscribe again if its instance is now elsewhere. It is called at each membership change, and
// after a failed reachability check (link.probe).
func (l *link) resubscribeIfMoved() {
	owner, err := l.upstream()
	l.upstreamMu.Lock()
	defer l.upstreamMu.Unlock()

	// Stay if there is nowhere else to go, or if the instance has not moved.
	if errors.Is(err, errNoOwner) || err == nil && owner.same(l.at) {
		return
	}

	if l.abort != nil {
		l.abort()
	}

	l.gap.Store(true)
	l.wake()
}

// handleNotification handles a notification from the instance: a part of a change, a heartbeat, or a notice that the instance
// does not know this subscriber.
func (l *link) handleNotification(m *message) {
	l.mu.Lock()
	defer l.mu.Unlock()

	if m.Type == notifyUnknown {
		if m.Incarnation == 0 || m.Incarnation == l.rx.incarnation {
			l.gap.Store(true)
			l.wake()
		}
		return
	}

	if m.Incarnation == l.rx.incarnation {
		l.lastContact = l.messenger.now()
	}

	l.apply(l.rx.receive(m))
	if m.Incarnation == l.rx.incarnation {
		l.setUpstreamFailure(m.Failure)
	}

	l.markUpToDate()
}

// markUpToDate sets l.upToDateAt, if the link has the whole output and no operator upstream has failed. The caller holds l.mu.
func (l *link) markUpToDate() {
	if l.rx.synced && l.failure == nil {
		l.upToDateAt.Store(l.lastContact.UnixNano())
	}
}

// setUpstreamFailure passes a changed upstream failure, or nil after a recovery, to the sink. The caller holds l.mu.
func (l *link) setUpstreamFailure(failure *wire.OperatorError) {
	if failure == l.failure || failure != nil && l.failure != nil && *failure == *l.failure {
		return
	}
	l.failure = failure
	l.sink.setUpstreamFailure(failure)
}

// apply handles a result of the receiver: it passes c to the sink, and after a gap or an error wakes run to subscribe again. The
// caller holds l.mu.
func (l *link) apply(c *change, gap bool) {
	if c != nil {
		if err := l.sink.change(c); err != nil {
			l.log.Warn("cannot apply a change of a view; fetching a snapshot", "node", parseInstanceID(l.node).node, "error", err)
			l.rx.unsync()
			l.rx.invalidate()
			gap = true
		}
	}

	if gap {
		l.gap.Store(true)
		l.wake()
	}
}

// run subscribes, and resubscribes whenever a change is missing, until ctx ends.
func (l *link) run(ctx context.Context) {
	defer l.unsubscribe()

	delay := 5 * time.Millisecond
	failing := false
	for ctx.Err() == nil {
		err := l.sync(ctx)
		// The silo that was asked lacks the instance in its build, so the next attempt asks another silo (placement.go).
		if errors.Is(err, errOtherBuild) {
			continue
		}

		if l.feedsRelay() {
			err = errorForOlderRelease(err)
		}

		l.recordSyncResult(err)
		l.sink.failed(err)
		if err != nil {
			// A client then asks another silo for a local instance: see messenger.locateLocal.
			l.reachability.seedOffset.Add(1)
			if failure := (*wire.OperatorError)(nil); errors.As(err, &failure) {
				l.mu.Lock()
				l.setUpstreamFailure(failure)
				l.mu.Unlock()
			}

			if !failing && ctx.Err() == nil && delay > l.timing.backoff/4 {
				failing = true
				l.log.Warn("the output of an operator cannot be followed yet", "node", parseInstanceID(l.node).node, "error", err)
			}

			l.sleep(ctx, delay)
			delay = backoff.Next(delay, l.timing.backoff)
			continue
		}

		delay = 5 * time.Millisecond
		failing = false
		l.await(ctx)
	}
}

func (l *link) sleep(ctx context.Context, d time.Duration) {
	t := time.NewTimer(d)
	defer t.Stop()

	select {
	case <-ctx.Done():
	case <-l.wakeup:
	case <-t.C:
	}
}

// sync subscribes to the instance, and sends the link's sequence number. The instance answers that nothing is missing, or with
// one change, or with the first page of a snapshot. sync applies the answer, and then the notifications that arrived in the
// meantime.
func (l *link) sync(ctx context.Context) error {
	l.gap.Store(false) // clear before looking up the owner, so that a later change of the owner sets it again
	owner, err := l.upstream()
	if err != nil {
		return err
	}

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	force := l.sink.wantsSnapshot()
	l.upstreamMu.Lock()
	l.at = owner
	l.abort = cancel
	l.upstreamMu.Unlock()

	l.mu.Lock()
	l.rx.unsync()
	request := message{Type: requestSubscribe, Subscription: l.id, Sender: l.sender}

	// A request without an incarnation is always answered with a snapshot.
	if !force && !l.rx.invalid {
		request.Incarnation = l.rx.incarnation
		request.To = l.rx.seq
	}
	l.mu.Unlock()

	first, err := l.request(ctx, owner, request)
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
		batches, err = l.fetchPages(ctx, owner, first)
		if err != nil {
			return err
		}
	default:
		return first.refusalError(owner.Member)
	}

	l.mu.Lock()
	defer l.mu.Unlock()

	switch first.Type {
	case answerChange:
		if err := l.sink.change(&change{first.Incarnation, first.From, first.To, first.Batch, first.Frontier, first.Reset}); err != nil {
			l.rx.invalidate()
			return err
		}
	case answerPage:
		restarted := l.rx.incarnation != 0 && l.rx.incarnation != first.Incarnation
		if err := l.sink.replace(batches, first.Frontier, restarted); err != nil {
			return err
		}
	}

	l.rx.markSynced(first.Incarnation, first.To, first.Frontier)
	l.setUpstreamFailure(first.Failure)
	l.lastContact = l.messenger.now()

	for {
		c, gap := l.rx.nextBuffered()
		l.apply(c, gap)
		if c == nil || !l.rx.synced {
			l.markUpToDate()
			return nil
		}
	}
}

// fetchPages fetches the pages after the first.
func (l *link) fetchPages(ctx context.Context, owner location, first *message) ([][]byte, error) {
	var batches [][]byte
	for m := first; ; {
		if len(m.Batch) > 0 {
			batches = append(batches, m.Batch)
		}

		if m.Last {
			return batches, nil
		}

		request := message{
			Type: requestPage, Subscription: l.id, Sender: l.sender,
			Incarnation: first.Incarnation, From: first.To, To: first.To, Part: m.Part + 1,
		}

		next, err := l.request(ctx, owner, request)
		if err != nil {
			return nil, err
		}
		if next.Type != answerPage || next.Incarnation != first.Incarnation || next.To != first.To || next.Part != m.Part+1 {
			return nil, fmt.Errorf("page %d of a snapshot at silo %s: %s", request.Part, owner.Addr, next.Text)
		}

		m = next
	}
}

func (l *link) request(ctx context.Context, owner location, m message) (*message, error) {
	ctx, cancel := context.WithTimeout(ctx, l.timing.request)
	defer cancel()
	return l.messenger.call(ctx, owner, m)
}

// await returns when the link has to subscribe again. Until then it sends a keepalive to the instance at each heartbeat interval.
func (l *link) await(ctx context.Context) {
	ticker := time.NewTicker(l.timing.heartbeat)
	defer ticker.Stop()

	for {
		needsSnapshot := l.sink.wantsSnapshot()
		l.mu.Lock()
		due := needsSnapshot || l.gap.Load() || l.messenger.now().Sub(l.lastContact) > l.timing.silence
		l.mu.Unlock()

		if due {
			return
		}

		select {
		case <-ctx.Done():
			return
		case <-l.wakeup:
		case <-l.messenger.views.Lull.Tick(ticker):
			l.notify(notifyAlive)
		}
	}
}

// notify sends notifyAlive or notifyUnsubscribed to the instance.
func (l *link) notify(messageType uint64) {
	l.mu.Lock()
	m := message{Type: messageType, Subscription: l.id, Sender: l.sender, Incarnation: l.rx.incarnation}
	l.mu.Unlock()

	l.upstreamMu.Lock()
	upstream := l.at
	l.upstreamMu.Unlock()

	if upstream.ID != "" {
		m.Node = upstream.name
		l.messenger.notify(upstream.Addr, m.append(nil))
	}
}

func (l *link) unsubscribe() { l.notify(notifyUnsubscribed) }
