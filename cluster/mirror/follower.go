package mirror

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/mirror/exchange"
	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains/dataflow/follow"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// A follower synchronizes the copy of one view with the silo's copy, and keeps it in sync. Its goroutine opens the view,
// reconciles the old copy (compare) or else gets a snapshot (fetchSnapshot), and then asks the silo to send changes. The
// session's reader applies those changes (handleNotification). Each step must lead to the hash that the silo has sent. After any
// failure the follower backs off and opens the view again. "The lock" in this file is Copies.mu.
//
// The silo's answers, by request (package exchange):
//
//	Open     its Seed, the Version and hash (Whole) of its copy, and the maximum number of cells (Want)
//	Compare  the total number of cells that it needs (Want); or, with Want 0, a Batch to add and the ids to Drop
//	Piece    one Batch of a snapshot, and whether there is More
//	Since    the changes after a Version, as one Batch
//
// The flag Behind in any message means that the silo cannot continue from this copy. A cell is one entry of the invertible Bloom
// lookup table that set reconciliation uses. A batch is a list of added and removed elements.

const (
	// The range of the backoff between attempts to follow a view.
	minBackoff, maxBackoff = 50 * time.Millisecond, 30 * time.Second
	// maxPanicBackoff is the longest backoff after an operator has panicked, so that readers soon see when it has recovered.
	maxPanicBackoff = 2 * time.Second
)

var (
	errBehind  = errors.New("the copy has fallen behind its silo")
	errDiffers = errors.New("what the silo has sent does not lead to its copy")
)

// follower keeps one view up to date over one session. It has a goroutine until its context ends.
type follower struct {
	copies     *Copies
	view       *view
	attachment *attachment
	ctx        context.Context // ends, under Copies.mu, before the view gets another follower
	stop       context.CancelFunc

	// Only the follower's goroutine writes these fields, under Copies.mu.
	subscription uint64
	seed         exchange.Seed
	failure      chan error // capacity 1: receives the error that ended the subscription

	listening bool // whether notifications are applied; Copies.mu guards it
}

// restart ends the follower of a view, and starts another if the view is held and there is a session.
func (c *Copies) restart(v *view) {
	if v.follower != nil {
		v.follower.stop()
	}

	v.follower = nil
	v.lastErr = nil
	if v.releaseErr != nil || c.attachment == nil {
		return
	}

	f := &follower{copies: c, view: v, attachment: c.attachment}
	f.ctx, f.stop = context.WithCancel(c.attachment.ctx)
	v.follower = f
	c.work.Go(f.run)
}

func (f *follower) run() {
	defer f.leave()

	for delay := minBackoff; ; delay = backoff.Next(delay, maxBackoff) {
		start := time.Now()
		err := f.follow()
		if f.locked(func() error {
			f.handleFailure(err)
			return nil
		}) != nil {
			return
		}

		if errors.Is(err, errBehind) || time.Since(start) > maxBackoff {
			delay = minBackoff
		} else if errors.As(err, new(*wire.OperatorError)) {
			delay = min(delay, maxPanicBackoff)
		}

		if !backoff.Sleep(f.ctx, delay/2+rand.N(delay/2)) {
			return
		}
	}
}

// locked calls do under the lock, unless the follower has ended.
func (f *follower) locked(do func() error) error {
	f.copies.lock()
	defer f.copies.unlock()

	if err := f.ctx.Err(); err != nil {
		return err
	}

	return do()
}

// handleFailure handles the error that ended a subscription. Readers get an operator's panic or a permanent error instead of the
// copy. A denial deletes the copy. After any other error, readers continue to see the old copy.
func (f *follower) handleFailure(err error) {
	f.listening = false
	if errors.As(err, new(*wire.OperatorError)) || isPermanent(err) {
		f.copies.setFailure(f.view, err)
	} else if errors.Is(err, wire.ErrDenied) {
		f.copies.forget(f.view, err)
	} else {
		f.view.lastErr = err
		f.copies.wakeReaders()
	}
}

// leave tells the silo to stop sending changes. If that fails, the session has ended or soon will.
func (f *follower) leave() {
	if f.attachment.ctx.Err() == nil {
		_, _ = request(f.attachment.ctx, f.attachment, session.Changes,
			&exchange.Message{Type: exchange.Leave, View: f.view.name, Subscription: f.subscription})
	}
}

// request sends a message to the silo, and returns the reply. It retries after a refusal by a quota.
func request(ctx context.Context, l *attachment, class session.Class, m *exchange.Message) (*exchange.Message, error) {
	b, err := l.session.Insist(ctx, session.ServiceViews, class, m.Encode())
	if err != nil {
		return nil, err
	}
	return exchange.Decode(b)
}

// ask sends a request for the current subscription. It returns errBehind if the answer has Behind set.
func (f *follower) ask(class session.Class, m *exchange.Message) (*exchange.Message, error) {
	m.View = f.view.name
	m.Subscription = f.subscription
	answer, err := request(f.ctx, f.attachment, class, m)
	if err == nil && answer.Behind {
		return nil, errBehind
	}

	return answer, err
}

// buildRequest returns m with the view's name and build filled in.
func (v *view) buildRequest(m exchange.Message) *exchange.Message {
	m.View = v.name
	m.Fingerprint = v.build.Fingerprint
	m.Code = v.build.Code
	m.Builds = true
	return &m
}

// follow opens one subscription, and waits until it ends. It returns the reason.
func (f *follower) follow() error {
	var old *contents
	err := f.locked(func() error {
		f.copies.lastSubscription++
		f.subscription = f.copies.lastSubscription
		f.failure = make(chan error, 1)
		old = f.view.contents
		return nil
	})
	if err != nil {
		return err
	}

	opened, err := f.ask(session.Changes, f.view.buildRequest(exchange.Message{Type: exchange.Open}))
	if err != nil {
		return refusalError(f.view.name, err)
	}
	if opened.Failure != nil {
		return opened.Failure
	}

	if err := f.locked(func() error {
		f.seed = opened.Seed
		return nil
	}); err != nil {
		return err
	}

	version, err := f.compare(old, opened)
	if errors.Is(err, errBehind) || errors.Is(err, errDiffers) {
		version, err = f.fetchSnapshot(opened)
	}

	if err != nil {
		return err
	}
	if _, err := f.ask(session.Changes, &exchange.Message{Type: exchange.Listen, State: exchange.State{Version: version}}); err != nil {
		return err
	}

	select {
	case err := <-f.failure:
		return err
	case <-f.ctx.Done():
		return f.ctx.Err()
	}
}

// compare brings an old copy up to date by set reconciliation, and returns its new version.
func (f *follower) compare(old *contents, opened *exchange.Message) (version uint64, err error) {
	if old == nil {
		return 0, errBehind
	}

	var same bool
	_ = f.locked(func() error {
		same = old.hashed && old.seed == f.seed && old.setHash == opened.Whole
		return nil
	})

	if same {
		return opened.Version, f.locked(func() error { return f.apply(opened) })
	}

	var setHash exchange.Whole
	var table exchange.Encoder
	elems := old.encoded(f.view.kind)
	for elem := range elems {
		elemID, contribution := f.seed.Hash(elem)
		table.Add(elemID)
		setHash.Add(contribution, +1)
	}

	answer := opened
	if setHash != opened.Whole {
		answer, err = f.sendCells(&table, setHash, opened)
		if err != nil {
			return 0, err
		}
	}

	// The silo knows only the ids of the elements that it lacks. Find them, and remove them in the same batch.
	if len(answer.Drop) > 0 {
		drop := make(map[uint64]bool, len(answer.Drop))
		for _, elemID := range answer.Drop {
			drop[elemID] = true
		}

		var removed []flow.Weighted[string]
		for elem := range elems {
			if elemID, _ := f.seed.Hash(elem); drop[elemID] {
				removed = append(removed, flow.Weighted[string]{Elem: elem, Weight: -1})
			}
		}

		answer.Batch, err = follow.Sum([][]byte{answer.Batch, flow.AppendBatch(nil, removed, follow.Opaque)})
		if err != nil {
			return 0, err
		}
	}

	return answer.Version, f.locked(func() error {
		old.setHash, old.seed, old.hashed = setHash, f.seed, true
		return f.apply(answer)
	})
}

// sendCells sends as many cells as the silo wants, and returns its last answer.
func (f *follower) sendCells(table *exchange.Encoder, setHash exchange.Whole, opened *exchange.Message) (answer *exchange.Message, err error) {
	// At least this many elements differ.
	minDiffering := max(setHash.Count, opened.Whole.Count) - min(setHash.Count, opened.Whole.Count)
	if minDiffering > opened.Want {
		return nil, errBehind
	}

	// About 1.4 cells are needed for each element that differs.
	for want := min(exchange.FirstCells+minDiffering*3/2, opened.Want); want > 0; want = answer.Want {
		if want > exchange.MaxCells || int(want) <= table.Made() {
			return nil, errDiffers
		}

		answer, err = f.ask(session.Changes, &exchange.Message{Type: exchange.Compare, Cells: table.Upto(int(want))})
		if err != nil {
			return nil, err
		}
	}

	if answer == nil {
		return nil, errBehind
	}

	return answer, nil
}

// fetchSnapshot replaces the copy with a snapshot, and returns its new version.
func (f *follower) fetchSnapshot(opened *exchange.Message) (version uint64, err error) {
	var batches [][]byte
	var setHash exchange.Whole
	last := &exchange.Message{}
	fetchBatch := func(m *exchange.Message) (err error) {
		m.Version = last.Version
		last, err = f.ask(session.Bulk, m)
		if err == nil {
			batches = append(batches, last.Batch)
			setHash, err = setHash.After(f.seed, last.Batch)
		}

		return err
	}

	for part := uint64(0); err == nil && (part == 0 || last.More); part++ {
		err = fetchBatch(&exchange.Message{Type: exchange.Piece, Part: part})
	}

	// The silo shares snapshots among sessions, so this one may be older than the copy that readers have seen.
	for err == nil && last.Version < opened.Version {
		from := last.Version
		err = fetchBatch(&exchange.Message{Type: exchange.Since})
		if err == nil && last.Version <= from {
			err = errDiffers
		}
	}

	if err != nil {
		return 0, err
	}
	if setHash != last.Whole {
		return 0, errDiffers
	}

	return last.Version, f.locked(func() error { return f.replace(batches, last) })
}

// replace replaces the copy with the elements in the batches. The caller holds the lock.
func (f *follower) replace(batches [][]byte, last *exchange.Message) error {
	v := f.view
	changed := true
	var err error
	if v.contents != nil {
		changed, err = v.contents.change(last.Frontier, false, func(m wire.Materialized) (any, any, error) { return m.Replace(batches) })
	} else {
		// Replace would sort a difference that no watcher receives.
		first := newContents(v.kind, last.Frontier)
		for i := 0; i < len(batches) && err == nil; i++ {
			_, _, err = first.elements.Apply(batches[i])
		}

		if err == nil {
			v.contents = first
		}
	}

	if err != nil {
		return undecodableError(err)
	}

	v.contents.setHash, v.contents.seed, v.contents.hashed = last.Whole, f.seed, true
	f.copies.saveSnapshot(v, batches)
	f.confirm(last, changed)

	return nil
}

// apply applies the change of a message, if it leads to the silo's copy. The caller holds the lock.
func (f *follower) apply(m *exchange.Message) error {
	v := f.view
	setHash, err := v.contents.setHash.After(f.seed, m.Batch)
	if err != nil || setHash != m.Whole {
		return errDiffers
	}

	changed, err := v.contents.change(m.Frontier, m.Reset, func(elements wire.Materialized) (any, any, error) { return elements.Apply(m.Batch) })
	if err != nil {
		return undecodableError(err)
	}

	v.contents.setHash = setHash
	f.copies.saveChange(v, m.Batch)
	f.confirm(m, changed)

	return nil
}

func undecodableError(err error) error {
	return fmt.Errorf("%w: this node cannot read the elements that the silo has sent. Upgrade the older side: %w", wire.ErrIncompatible, err)
}

// confirm records that the copy now equals the silo's. The caller holds the lock.
func (f *follower) confirm(m *exchange.Message, changed bool) {
	c := f.copies
	v := f.view

	// A copy that was too old to show appears again, which is a change for readers.
	if changed || !c.isVisible(v) {
		c.changed = append(c.changed, v.name)
	}

	v.confirmedAt = c.config.Now()
	v.lastErr = nil
	c.saveConfirmed(v)

	if m.Failure != nil {
		c.setFailure(v, m.Failure)
	} else {
		c.setFailure(v, nil)
	}

	f.listening = true
	c.wakeReaders()
}

// handleNotification handles a notification from the silo.
func (c *Copies) handleNotification(l *attachment, b []byte) error {
	m, err := exchange.Decode(b)
	if err != nil {
		return err
	}

	c.lock()
	defer c.unlock()

	v := c.views[m.View]
	if v == nil || v.follower == nil || v.follower.attachment != l || v.follower.subscription != m.Subscription {
		return nil
	}

	f := v.follower
	switch {
	case m.Denied != "":
		c.forget(v, fmt.Errorf("%w: %s", wire.ErrDenied, m.Denied))
	case !f.listening: // An earlier message has failed, and the follower will open the view again.
	case m.Behind:
		err = errBehind
	default:
		err = f.apply(m)
	}

	if err != nil {
		f.listening = false
		select {
		case f.failure <- err:
		default:
		}
	}

	return nil
}

// queryPage asks a silo to answer a query.
func (c *Copies) queryPage(ctx context.Context, viewName string, q *wire.Query) error {
	v, err := c.newView(viewName)
	if err != nil {
		return err
	}

	l, err := c.awaitSession(ctx, viewName)
	if err != nil {
		return err
	}

	answer, err := request(ctx, l, session.Calls, v.buildRequest(exchange.Message{Type: exchange.Page, Batch: q.From, More: q.After, Want: uint64(q.Size)}))
	if err == nil && answer.Failure != nil {
		err = answer.Failure
	}

	if err != nil {
		return fmt.Errorf("a page of view %s: %w", viewName, refusalError(viewName, err))
	}

	q.Entries = answer.Entries
	q.Total = int(answer.Want)
	q.More = answer.More

	return nil
}

// awaitSession waits for a session.
func (c *Copies) awaitSession(ctx context.Context, viewName string) (*attachment, error) {
	c.lock()
	defer c.unlock()

	for c.attachment == nil {
		if c.closed {
			return nil, ErrClosed
		}
		if err := c.wait(ctx, viewName); err != nil {
			return nil, err
		}
	}

	return c.attachment, nil
}
