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

// A follower brings the copy of one view up to the silo's, and keeps it there. Its goroutine opens the view, compares the
// old copy (compare) or else gets a snapshot (fetch), and then asks the silo to send changes. The session's reader applies
// those (notified). Each step must lead to the hash that the silo has sent. After any failure the follower pauses and opens
// the view again. "The lock" is Copies.mu.
//
// The silo's answers, by request (package exchange):
//
//	Open     its Seed, the Version and Whole of its copy, and the most cells that it Wants
//	Compare  how many cells it Wants in all; or, with Want 0, a Batch to add and the names to Drop
//	Piece    one Batch of a snapshot, and whether there is More
//	Since    the changes after a Version, as one Batch
//
// Behind in any message says that the silo cannot go on from this copy.

const (
	// The pauses between tries to follow a view.
	firstPause, longestPause = 50 * time.Millisecond, 30 * time.Second
	// failurePause is the longest while an operator has panicked: readers should soon see that it is well again.
	failurePause = 2 * time.Second
)

var (
	errBehind  = errors.New("the copy has fallen behind its silo")
	errDiffers = errors.New("what the silo has sent does not lead to its copy")
)

// follower keeps one view up to date over one session. It has a goroutine until its context ends.
type follower struct {
	copies *Copies
	view   *view
	link   *link
	ctx    context.Context // ends, under Copies.mu, before the view gets another follower
	stop   context.CancelFunc

	// Only its goroutine writes these, under Copies.mu.
	subscription uint64
	seed         exchange.Seed
	lost         chan error // one: why the subscription has ended

	listening bool // notifications are applied; Copies.mu guards it
}

// restart ends the follower of a view, and starts another if the view is held and there is a session.
func (c *Copies) restart(v *view) {
	if v.follower != nil {
		v.follower.stop()
	}

	v.follower = nil
	v.lastErr = nil
	if v.gone != nil || c.link == nil {
		return
	}

	f := &follower{copies: c, view: v, link: c.link}
	f.ctx, f.stop = context.WithCancel(c.link.ctx)
	v.follower = f
	c.work.Go(f.run)
}

func (f *follower) run() {
	defer f.leave()

	for wait := firstPause; ; wait = backoff.Next(wait, longestPause) {
		began := time.Now()
		err := f.follow()
		if f.locked(func() error {
			f.failed(err)
			return nil
		}) != nil {
			return
		}

		if errors.Is(err, errBehind) || time.Since(began) > longestPause {
			wait = firstPause
		} else if errors.As(err, new(*wire.OperatorError)) {
			wait = min(wait, failurePause)
		}

		if !backoff.Sleep(f.ctx, wait/2+rand.N(wait/2)) {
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

// failed takes the error with which a subscription has ended. Readers get a panic of an operator, or a lasting error, in
// place of the copy. A denial deletes the copy. After any other error, readers go on seeing the old copy.
func (f *follower) failed(err error) {
	f.listening = false
	if errors.As(err, new(*wire.OperatorError)) || isLasting(err) {
		f.copies.fail(f.view, err)
	} else if errors.Is(err, wire.ErrDenied) {
		f.copies.forget(f.view, err)
	} else {
		f.view.lastErr = err
		f.copies.announce()
	}
}

// leave tells the silo to send no more. If that fails, the session has ended or soon will.
func (f *follower) leave() {
	if f.link.ctx.Err() == nil {
		_, _ = request(f.link.ctx, f.link, session.Changes, &exchange.Message{Type: exchange.Leave, View: f.view.name, Subscription: f.subscription})
	}
}

func request(ctx context.Context, l *link, class session.Class, m *exchange.Message) (*exchange.Message, error) {
	b, err := l.session.Insist(ctx, session.ServiceViews, class, m.Encode())
	if err != nil {
		return nil, err
	}
	return exchange.Decode(b)
}

// ask makes a request of the present subscription. An answer that says Behind is errBehind.
func (f *follower) ask(class session.Class, m *exchange.Message) (*exchange.Message, error) {
	m.View = f.view.name
	m.Subscription = f.subscription
	answer, err := request(f.ctx, f.link, class, m)
	if err == nil && answer.Behind {
		return nil, errBehind
	}

	return answer, err
}

// named makes m a request that says which build of the view is meant.
func (v *view) named(m exchange.Message) *exchange.Message {
	m.View = v.name
	m.Fingerprint = v.build.Fingerprint
	m.Code = v.build.Code
	m.Builds = true
	return &m
}

// follow opens one subscription, and waits until it ends. It returns why.
func (f *follower) follow() error {
	var old *contents
	err := f.locked(func() error {
		f.copies.subscription++
		f.subscription = f.copies.subscription
		f.lost = make(chan error, 1)
		old = f.view.contents
		return nil
	})
	if err != nil {
		return err
	}

	opened, err := f.ask(session.Changes, f.view.named(exchange.Message{Type: exchange.Open}))
	if err != nil {
		return refused(f.view.name, err)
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
		version, err = f.fetch(opened)
	}

	if err != nil {
		return err
	}
	if _, err := f.ask(session.Changes, &exchange.Message{Type: exchange.Listen, State: exchange.State{Version: version}}); err != nil {
		return err
	}

	select {
	case err := <-f.lost:
		return err
	case <-f.ctx.Done():
		return f.ctx.Err()
	}
}

// compare brings an old copy up to date by set reconciliation, and returns the version that it has then.
func (f *follower) compare(old *contents, opened *exchange.Message) (version uint64, err error) {
	if old == nil {
		return 0, errBehind
	}

	var same bool
	_ = f.locked(func() error {
		same = old.hashed && old.seed == f.seed && old.whole == opened.Whole
		return nil
	})

	if same {
		return opened.Version, f.locked(func() error { return f.apply(opened) })
	}

	var whole exchange.Whole
	var table exchange.Encoder
	elems := old.encoded(f.view.kind)
	for elem := range elems {
		name, part := f.seed.Hash(elem)
		table.Add(name)
		whole.Add(part, +1)
	}

	answer := opened
	if whole != opened.Whole {
		answer, err = f.sendCells(&table, whole, opened)
		if err != nil {
			return 0, err
		}
	}

	// The silo knows only the names of the elements that it lacks. Find them, and remove them in the same batch.
	if len(answer.Drop) > 0 {
		drop := make(map[uint64]bool, len(answer.Drop))
		for _, name := range answer.Drop {
			drop[name] = true
		}

		var died []flow.Weighted[string]
		for elem := range elems {
			if name, _ := f.seed.Hash(elem); drop[name] {
				died = append(died, flow.Weighted[string]{Elem: elem, Weight: -1})
			}
		}

		answer.Batch, err = follow.Sum([][]byte{answer.Batch, flow.AppendBatch(nil, died, follow.Opaque)})
		if err != nil {
			return 0, err
		}
	}

	return answer.Version, f.locked(func() error {
		old.whole, old.seed, old.hashed = whole, f.seed, true
		return f.apply(answer)
	})
}

// sendCells sends as many cells as the silo wants, and returns its last answer.
func (f *follower) sendCells(table *exchange.Encoder, whole exchange.Whole, opened *exchange.Message) (answer *exchange.Message, err error) {
	// At least so many elements differ.
	least := max(whole.Count, opened.Whole.Count) - min(whole.Count, opened.Whole.Count)
	if least > opened.Want {
		return nil, errBehind
	}

	// About 1.4 cells are needed for each element that differs.
	for want := min(exchange.FirstCells+least*3/2, opened.Want); want > 0; want = answer.Want {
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

// fetch replaces the copy by a snapshot, and returns the version that it has then.
func (f *follower) fetch(opened *exchange.Message) (version uint64, err error) {
	var batches [][]byte
	var whole exchange.Whole
	last := &exchange.Message{}
	take := func(m *exchange.Message) (err error) {
		m.Version = last.Version
		last, err = f.ask(session.Bulk, m)
		if err == nil {
			batches = append(batches, last.Batch)
			whole, err = whole.After(f.seed, last.Batch)
		}

		return err
	}

	for part := uint64(0); err == nil && (part == 0 || last.More); part++ {
		err = take(&exchange.Message{Type: exchange.Piece, Part: part})
	}

	// The silo shares snapshots among sessions, so this one may be older than the copy that readers have seen.
	for err == nil && last.Version < opened.Version {
		from := last.Version
		err = take(&exchange.Message{Type: exchange.Since})
		if err == nil && last.Version <= from {
			err = errDiffers
		}
	}

	if err != nil {
		return 0, err
	}
	if whole != last.Whole {
		return 0, errDiffers
	}

	return last.Version, f.locked(func() error { return f.replace(batches, last) })
}

// replace makes the copy what the batches say. The caller holds the lock.
func (f *follower) replace(batches [][]byte, last *exchange.Message) error {
	v := f.view
	changed := true
	var err error
	if v.contents != nil {
		changed, err = v.contents.change(last.Frontier, false, func(m wire.Materialized) (any, any, error) { return m.Replace(batches) })
	} else {
		// Replace would sort a difference that nobody is told.
		first := newContents(v.kind, last.Frontier)
		for i := 0; i < len(batches) && err == nil; i++ {
			_, _, err = first.elements.Apply(batches[i])
		}

		if err == nil {
			v.contents = first
		}
	}

	if err != nil {
		return undecodable(err)
	}

	v.contents.whole, v.contents.seed, v.contents.hashed = last.Whole, f.seed, true
	f.copies.saveSnapshot(v, batches)
	f.confirm(last, changed)

	return nil
}

// apply applies the change of a message, if it leads to the silo's copy. The caller holds the lock.
func (f *follower) apply(m *exchange.Message) error {
	v := f.view
	whole, err := v.contents.whole.After(f.seed, m.Batch)
	if err != nil || whole != m.Whole {
		return errDiffers
	}

	changed, err := v.contents.change(m.Frontier, m.Reset, func(to wire.Materialized) (any, any, error) { return to.Apply(m.Batch) })
	if err != nil {
		return undecodable(err)
	}

	v.contents.whole = whole
	f.copies.saveChange(v, m.Batch)
	f.confirm(m, changed)

	return nil
}

func undecodable(err error) error {
	return fmt.Errorf("%w: this node cannot read the elements that the silo has sent. Upgrade the older side: %w", wire.ErrIncompatible, err)
}

// confirm notes that the copy is the silo's now. The caller holds the lock.
func (f *follower) confirm(m *exchange.Message, changed bool) {
	c := f.copies
	v := f.view

	// A copy that was too old to show appears again, which is a change for readers.
	if changed || !c.shows(v) {
		c.changed = append(c.changed, v.name)
	}

	v.confirmed = c.config.Now()
	v.lastErr = nil
	c.saveConfirmed(v)

	if m.Failure != nil {
		c.fail(v, m.Failure)
	} else {
		c.fail(v, nil)
	}

	f.listening = true
	c.announce()
}

// notified takes a notification of the silo.
func (c *Copies) notified(l *link, b []byte) error {
	m, err := exchange.Decode(b)
	if err != nil {
		return err
	}

	c.lock()
	defer c.unlock()

	v := c.views[m.View]
	if v == nil || v.follower == nil || v.follower.link != l || v.follower.subscription != m.Subscription {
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
		case f.lost <- err:
		default:
		}
	}

	return nil
}

// page has a silo answer a query.
func (c *Copies) page(ctx context.Context, node string, q *wire.Query) error {
	v, err := c.newView(node)
	if err != nil {
		return err
	}

	l, err := c.online(ctx, node)
	if err != nil {
		return err
	}

	answer, err := request(ctx, l, session.Calls, v.named(exchange.Message{Type: exchange.Page, Batch: q.From, More: q.After, Want: uint64(q.Size)}))
	if err == nil && answer.Failure != nil {
		err = answer.Failure
	}

	if err != nil {
		return fmt.Errorf("a page of view %s: %w", node, refused(node, err))
	}

	q.Entries = answer.Entries
	q.Total = int(answer.Want)
	q.More = answer.More

	return nil
}

// online waits for a session.
func (c *Copies) online(ctx context.Context, node string) (*link, error) {
	c.lock()
	defer c.unlock()

	for c.link == nil {
		if c.closed {
			return nil, ErrClosed
		}
		if err := c.wait(ctx, node); err != nil {
			return nil, err
		}
	}

	return c.link, nil
}
