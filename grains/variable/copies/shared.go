package copies

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file is the goroutine of one copy. It is the only one that changes the form and appends to the log.

const (
	// maxLogBytes bounds the changes that a copy keeps for slow readers. The newest is kept whatever its size.
	maxLogBytes = 1 << 20
	// entryBytes is about what a change takes in the log, besides its own size.
	entryBytes = 128
	// uncheckedBytes is the size up to which the first state is fetched before any reader has paid for it.
	uncheckedBytes = 16 << 20
)

// shared is one copy.
type shared struct {
	set    *Set
	key    Key
	ctx    context.Context
	stop   context.CancelFunc
	wanted chan struct{} // one: there is a round
	over   chan struct{} // closed when the goroutine has ended, after ended is set

	at wire.Tail // of the goroutine: how far the form has come

	// Set.mu guards these.
	users   int
	counted int64       // its part of Set.bytes
	expiry  *time.Timer // nil unless it is idle

	mu       sync.Mutex
	form     Form // nil once it has ended
	loaded   bool
	retired  bool // it has followed another replica before
	ended    error
	round    *round // the next one; nil if no reader waits for it
	readers  map[*Reader]struct{}
	payers   map[string]*payer
	log      []entry // the changes that some reader has not taken yet
	first    uint64  // the number of log[0]
	logBytes int
	charged  int // the size of the form and the log when all readers were last charged
}

// chargedLog is the size of the log in whole KiB, so that a small change alters no charge. The caller holds mu.
func (c *shared) chargedLog() int { return c.logBytes &^ 1023 }

type entry struct {
	change any
	bytes  int
}

// round is one request that catches the copy up, for all readers that have come before it began.
type round struct {
	done chan struct{} // closed when err is set
	err  error
}

// errUnwanted ends a copy that has no reader for a state. No reader sees it.
var errUnwanted = errors.New("no reader wants the state")

func newShared(s *Set, req Request) *shared {
	c := &shared{
		set: s, key: req.Key, form: req.New(), wanted: make(chan struct{}, 1), over: make(chan struct{}),
		readers: map[*Reader]struct{}{}, payers: map[string]*payer{},
	}

	c.ctx, c.stop = context.WithCancel(s.life)
	return c
}

func signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// run follows the variable until the copy is dropped or fails. Unless it is patient, the first round loads the copy.
func (c *shared) run(patient bool) {
	var err error
	defer func() { c.end(err) }()
	defer recoverPanic(c.key.Variable, &err)

	var polled <-chan Answer // nil while no poll is under way
	cancelPoll := func() {}
	for err == nil {
		if polled == nil && (patient || c.loaded) {
			polled, cancelPoll = c.poll()
		}

		from := c.at
		select {
		case a := <-polled:
			cancelPoll()
			polled = nil
			err = c.take(a)
		case <-c.wanted:
			err = c.serveRound()
			if c.at.Trail != from.Trail || c.at.Number != from.Number {
				cancelPoll() // Its answer would repeat what the round has brought.
				polled = nil
			}
		case <-c.ctx.Done():
			err = context.Cause(c.ctx)
		}
	}
}

// poll starts a goroutine that waits for the next change. It ends when the copy does, at the latest.
func (c *shared) poll() (<-chan Answer, context.CancelFunc) {
	ctx, cancel := context.WithCancel(c.ctx)
	polled, at := make(chan Answer, 1), c.at // one: nobody may be left to receive
	go func() {
		var a Answer
		defer func() { polled <- a }()
		defer recoverPanic(c.key.Variable, &a.Err)
		a = Await(ctx, c.set.read, c.key.Variable, at)
	}()

	return polled, cancel
}

// serveRound fetches what the copy lacks now. It returns an error only if that ends the copy. A replica that does not answer
// fails the round alone, because watchers have more patience.
func (c *shared) serveRound() (err error) {
	c.mu.Lock()
	r := c.round
	c.round = nil
	c.mu.Unlock()

	if r == nil {
		return nil
	}

	defer func() {
		if err != nil {
			c.set.retire(c) // before a reader can come back
		}
		r.err = cmp.Or(err, r.err)
		close(r.done)
	}()
	defer recoverPanic(c.key.Variable, &err)

	at := c.at
	most := 0
	at.Now = true

	if !c.loaded {
		most = uncheckedBytes
	}

	a := Ask(c.ctx, c.set.read, c.key.Variable, &at, most)
	if a.Err == nil && a.Withheld > 0 {
		c.mu.Lock()
		err = c.admit(a.Withheld, nil)
		c.mu.Unlock()

		if err != nil {
			return err
		}

		a = Ask(c.ctx, c.set.read, c.key.Variable, &at, 0)
	}

	if c.loaded && IsTransient(a.Err) && c.ctx.Err() == nil {
		r.err = a.Err
		return nil
	}

	return c.take(a)
}

// admit charges a state before it is decoded. Readers that cannot pay are refused. It returns an error if none is left. The caller
// holds mu.
func (c *shared) admit(size int, state []byte) error {
	bytes, refusal := c.form.Weigh(size, state)
	bytes = max(bytes, c.form.Bytes())

	for r := range c.readers {
		r.fetched, r.err = r.fetched+size, cmp.Or(r.err, refusal)
	}

	if err := c.chargeAll(bytes); err != nil {
		return err
	}

	return c.set.count(c, bytes)
}

// chargeAll charges each reader for a form of that size, and refuses those that cannot pay. It returns an error if none is left. The
// caller holds mu.
func (c *shared) chargeAll(bytes int) error {
	err := errUnwanted
	for r := range c.readers {
		if r.err == nil {
			r.err = r.charge(bytes)
		}

		if r.err == nil {
			err = nil
		} else {
			signal(r.woken)
		}
	}

	return err
}

// take joins an answer into the form, and wakes the readers if that has changed.
func (c *shared) take(a Answer) (err error) {
	if err := cmp.Or(context.Cause(c.ctx), a.Err); err != nil {
		return err
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	defer func() { c.ended = err }() // at once, because the form may have a part of the answer
	defer recoverPanic(c.key.Variable, &err)

	if a.State != nil {
		// A device's state replaces the copy. That of another replica is joined, and may lack a write that the last one had.
		if c.loaded && !a.At.Reset && a.At.Trail != c.at.Trail {
			c.retired = true
			c.set.retire(c)
		}

		if err := c.admit(len(a.State), a.State); err != nil {
			return err
		}
		if err := c.form.Join(a.State, a.At.Reset && c.loaded); err != nil {
			return err
		}
	}

	for _, delta := range a.At.Novelties {
		if err := c.form.Join(delta, false); err != nil {
			return err
		}
	}

	c.at = wire.Tail{Trail: a.At.Trail, Number: a.At.Number}
	change, bytes := c.form.Flush()
	if change != nil && c.loaded {
		c.log = append(c.log, entry{change, entryBytes + bytes})
		c.logBytes = c.logBytes + entryBytes + bytes
	}

	if change != nil || !c.loaded {
		c.announce()
	}

	c.loaded, bytes = true, c.form.Bytes()
	if size := bytes + c.chargedLog(); len(c.readers) > 0 && !isClose(c.charged, size) { // A reader that has stalled pays too.
		c.charged = size
		if err := c.chargeAll(bytes); err != nil {
			return err
		}
	}

	return c.set.count(c, bytes+c.logBytes)
}

// announce wakes the readers, and drops the changes that none needs or that exceed the bound. The caller holds mu.
func (c *shared) announce() {
	needed := c.first + uint64(len(c.log))
	for r := range c.readers {
		signal(r.woken)
		if r.begun && r.next >= c.first {
			needed = min(needed, r.next)
		}
	}

	for ; c.first < needed || c.logBytes > maxLogBytes && len(c.log) > 1; c.first++ {
		c.logBytes -= c.log[0].bytes
		c.log[0], c.log = entry{}, c.log[1:]
	}
}

// end releases the form, and tells the readers why.
func (c *shared) end(why error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.set.mu.Lock()
	c.set.drop(c)
	c.set.mu.Unlock()

	c.ended = why
	c.form = nil
	c.log = nil
	close(c.over)
	c.announce()
}
