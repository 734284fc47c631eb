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

// A link is the subscriber's end of a subscription. Follower.open starts one goroutine for it (run), which alternates
// between two steps. sync finds the instance, subscribes, and applies the answer: a snapshot, or the changes that the link
// has missed. await sends signs of life until there is a gap, a move or a long silence. Meanwhile notifications come to
// take, on the goroutine of the mailbox or the transport. The receiver (receive.go) decides which of them are applied.
//
// The receiver, l.rx, has the incarnation and the sequence number that the sink is at. sync turns rx.synced off before it
// asks, so the receiver keeps the notifications that overtake the answer. rx.forget is for a change that the sink could not
// apply. It sets rx.spoiled, and the next sync then asks for a whole snapshot.

// sink is what a link feeds: an input of an operator, or a copy for readers. The link calls replace, change and stalled
// under its lock.
type sink interface {
	// replace takes a snapshot in place of all that came before. began says that the instance has started again, so elements
	// may be missing that nobody has removed.
	replace(batches [][]byte, f frontiers, began bool) error
	// change joins a change. After an error the link fetches a snapshot.
	change(c *change) error
	// wanted says that the sink needs a new snapshot, although no change is missing.
	wanted() bool
	// failed takes the result of each try to subscribe, which is nil for a success. After an error the link tries again.
	failed(err error)
	// stalled says that the output has stopped following its inputs, because an operator has failed. Nil says that it
	// follows again.
	stalled(why *wire.OperatorError)
}

// link follows the output of one site for one sink, wherever the instance is, until the context of run ends.
type link struct {
	node       string   // the name of a site
	mailbox    *mailbox // of the instance that it feeds; nil: messages are taken where they arrive
	id, sender uint64   // together they name the subscription; see Follower.sender
	build      wire.Build
	peers      *peers
	sink       sink
	timing     timing
	log        *slog.Logger
	kick       chan struct{} // one: that there is a reason to look is enough

	mu      sync.Mutex
	rx      receiver
	heard   time.Time           // when the instance last sent something
	failure *wire.OperatorError // what the sink was told last

	reach   reach
	counts  linkCounts
	failing wire.Failing // while its tries to subscribe fail

	gap atomic.Bool // a snapshot is needed

	current atomic.Int64 // when it had all that the upstream had, in nanoseconds since 1970

	upstreamMu sync.Mutex         // guards at and abort; nothing else is done under it
	at         location           // the upstream
	abort      context.CancelFunc // cancels the present sync
}

func (l *link) wake() {
	select {
	case l.kick <- struct{}{}:
	default:
	}
}

// moved makes the link subscribe again if its instance is now elsewhere. It is called at each change of the membership, and
// after a failed probe.
func (l *link) moved() {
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

// take handles a notification from the instance: a part of a change, a heartbeat, or the news that the instance does not
// know this subscriber.
func (l *link) take(m *message) {
	l.mu.Lock()
	defer l.mu.Unlock()

	if m.Type == tellUnknown {
		if m.Incarnation == 0 || m.Incarnation == l.rx.incarnation {
			l.gap.Store(true)
			l.wake()
		}
		return
	}

	if m.Incarnation == l.rx.incarnation {
		l.heard = l.peers.now()
	}

	l.applied(l.rx.take(m))
	if m.Incarnation == l.rx.incarnation {
		l.stalled(m.Failure)
	}

	l.follows()
}

// follows sets l.current, if the link has the whole output and no operator upstream has failed. l.mu is held.
func (l *link) follows() {
	if l.rx.synced && l.failure == nil {
		l.current.Store(l.heard.UnixNano())
	}
}

// stalled tells the sink whether the output follows its inputs; l.mu is held.
func (l *link) stalled(why *wire.OperatorError) {
	if why == l.failure || why != nil && l.failure != nil && *why == *l.failure {
		return
	}
	l.failure = why
	l.sink.stalled(why)
}

// applied takes a result of the receiver: it gives c to the sink, and after a gap or an error wakes run to subscribe again.
// l.mu is held.
func (l *link) applied(c *change, gap bool) {
	if c != nil {
		if err := l.sink.change(c); err != nil {
			l.log.Warn("a change of a view cannot be applied; its snapshot is fetched", "node", siteOf(l.node).node, "error", err)
			l.rx.unsync()
			l.rx.forget()
			gap = true
		}
	}

	if gap {
		l.gap.Store(true)
		l.wake()
	}
}

// run subscribes, and does so again when something is missing, until ctx ends.
func (l *link) run(ctx context.Context) {
	defer l.leave()

	pause := 5 * time.Millisecond
	failing := false
	for ctx.Err() == nil {
		err := l.sync(ctx)
		// That silo's build lacks the instance, and the next try asks another (placement.go).
		if errors.Is(err, errElsewhere) {
			continue
		}

		if l.relays() {
			err = forOlder(err)
		}

		l.noteSync(err)
		l.sink.failed(err)
		if err != nil {
			// A client then asks another silo for a local instance: see peers.nearby.
			l.reach.choice.Add(1)
			if why := (*wire.OperatorError)(nil); errors.As(err, &why) {
				l.mu.Lock()
				l.stalled(why)
				l.mu.Unlock()
			}

			if !failing && ctx.Err() == nil && pause > l.timing.backoff/4 {
				failing = true
				l.log.Warn("the output of an operator cannot be followed yet", "node", siteOf(l.node).node, "error", err)
			}

			l.sleep(ctx, pause)
			pause = backoff.Next(pause, l.timing.backoff)
			continue
		}

		pause = 5 * time.Millisecond
		failing = false
		l.await(ctx)
	}
}

func (l *link) sleep(ctx context.Context, d time.Duration) {
	t := time.NewTimer(d)
	defer t.Stop()

	select {
	case <-ctx.Done():
	case <-l.kick:
	case <-t.C:
	}
}

// sync subscribes at the instance, and says which sequence number the link has. The instance answers that nothing is
// missing, or with one change, or with the first page of a snapshot. sync applies that, and then the notifications that came
// meanwhile.
func (l *link) sync(ctx context.Context) error {
	l.gap.Store(false) // before the owner is looked up: one that changes then sets it again
	owner, err := l.upstream()
	if err != nil {
		return err
	}

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	force := l.sink.wanted()
	l.upstreamMu.Lock()
	l.at = owner
	l.abort = cancel
	l.upstreamMu.Unlock()

	l.mu.Lock()
	l.rx.unsync()
	ask := message{Type: askSubscribe, Subscription: l.id, Sender: l.sender}

	// A request without an incarnation is always answered with a snapshot.
	if !force && !l.rx.spoiled {
		ask.Incarnation = l.rx.incarnation
		ask.To = l.rx.seq
	}
	l.mu.Unlock()

	first, err := l.request(ctx, owner, ask)
	if err != nil {
		return err
	}

	var batches [][]byte
	switch first.Type {
	case answerCurrent:
	case answerChange:
		if first.Incarnation != ask.Incarnation || first.From != ask.To {
			return fmt.Errorf("silo %s answers with a change from %d, not %d", owner.Addr, first.From, ask.To)
		}
	case answerPage:
		batches, err = l.pages(ctx, owner, first)
		if err != nil {
			return err
		}
	default:
		return first.refusalBy(owner.Member)
	}

	l.mu.Lock()
	defer l.mu.Unlock()

	switch first.Type {
	case answerChange:
		if err := l.sink.change(&change{first.Incarnation, first.From, first.To, first.Batch, first.Frontier, first.Reset}); err != nil {
			l.rx.forget()
			return err
		}
	case answerPage:
		began := l.rx.incarnation != 0 && l.rx.incarnation != first.Incarnation
		if err := l.sink.replace(batches, first.Frontier, began); err != nil {
			return err
		}
	}

	l.rx.snapshot(first.Incarnation, first.To, first.Frontier)
	l.stalled(first.Failure)
	l.heard = l.peers.now()

	for {
		c, gap := l.rx.kept()
		l.applied(c, gap)
		if c == nil || !l.rx.synced {
			l.follows()
			return nil
		}
	}
}

// pages fetches the pages after the first.
func (l *link) pages(ctx context.Context, owner location, first *message) ([][]byte, error) {
	var batches [][]byte
	for m := first; ; {
		if len(m.Batch) > 0 {
			batches = append(batches, m.Batch)
		}

		if m.Last {
			return batches, nil
		}

		ask := message{
			Type: askPage, Subscription: l.id, Sender: l.sender,
			Incarnation: first.Incarnation, From: first.To, To: first.To, Part: m.Part + 1,
		}

		next, err := l.request(ctx, owner, ask)
		if err != nil {
			return nil, err
		}
		if next.Type != answerPage || next.Incarnation != first.Incarnation || next.To != first.To || next.Part != m.Part+1 {
			return nil, fmt.Errorf("page %d of a snapshot at silo %s: %s", ask.Part, owner.Addr, next.Text)
		}

		m = next
	}
}

func (l *link) request(ctx context.Context, owner location, m message) (*message, error) {
	ctx, cancel := context.WithTimeout(ctx, l.timing.request)
	defer cancel()
	return l.peers.ask(ctx, owner, m)
}

// await returns when the link has to subscribe again. Until then it tells the instance at each heartbeat that the subscriber
// is alive.
func (l *link) await(ctx context.Context) {
	beat := time.NewTicker(l.timing.beat)
	defer beat.Stop()

	for {
		wanted := l.sink.wanted()
		l.mu.Lock()
		due := wanted || l.gap.Load() || l.peers.now().Sub(l.heard) > l.timing.silence
		l.mu.Unlock()

		if due {
			return
		}

		select {
		case <-ctx.Done():
			return
		case <-l.kick:
		case <-l.peers.views.Lull.Tick(beat):
			l.tell(tellAlive)
		}
	}
}

// tell sends tellAlive or tellGone to the instance.
func (l *link) tell(what uint64) {
	l.mu.Lock()
	m := message{Type: what, Subscription: l.id, Sender: l.sender, Incarnation: l.rx.incarnation}
	l.mu.Unlock()

	l.upstreamMu.Lock()
	at := l.at
	l.upstreamMu.Unlock()

	if at.ID != "" {
		m.Node = at.name
		l.peers.notify(at.Addr, m.append(nil))
	}
}

func (l *link) leave() { l.tell(tellGone) }
