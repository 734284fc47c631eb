package copies

import (
	"cmp"
	"context"
)

// Reader is a position in the changes of a copy. One goroutine at a time may use it.
type Reader struct {
	of    *shared
	hold  func(bytes int) (release func(), err error)
	woken chan struct{} // one: Next may have something new

	// The lock of the copy guards these.
	payer   *payer
	begun   bool
	next    uint64 // the number of the first change that it has not taken
	fetched int    // the bytes of the states that have come since it was opened
	err     error  // why this reader is refused
}

// payer is the charge for one copy that all readers of one principal share.
type payer struct {
	name    string
	readers int
	bytes   int // that Request.Hold has granted, until release
	release func()
	// allotted is its part of Set.used. It includes the log, which a reader that stalls can fill.
	allotted int
}

func (c *shared) add(r *Reader, name string) {
	c.mu.Lock()
	defer c.mu.Unlock()

	r.payer = c.payers[name]
	if r.payer == nil {
		r.payer = &payer{name: name, release: func() {}}
		c.payers[name] = r.payer
	}

	r.payer.readers++
	c.readers[r] = struct{}{}
}

func isClose(charged, bytes int) bool { return max(bytes-charged, charged-bytes) <= charged/64 }

// charge counts a form of that size towards the payer's half of the set, and towards its quota. The caller holds the lock of the copy.
func (r *Reader) charge(bytes int) error {
	if c := r.of; r.hold != nil {
		if err := c.set.allot(r.payer, c.key.Variable, bytes+c.chargedLog()); err != nil {
			return err
		}
	}

	return r.pay(bytes)
}

// pay adjusts the charge of the reader's payer, unless that is within a 64th of bytes. The caller holds the lock of the copy.
func (r *Reader) pay(bytes int) error {
	p := r.payer
	if r.hold == nil || isClose(p.bytes, bytes) {
		return nil
	}

	p.release()
	p.bytes = 0
	p.release = func() {}
	release, err := r.hold(bytes)
	if err == nil {
		p.bytes = bytes
		p.release = release
	}

	return err
}

// Woken receives a value when Next may have a change or an error.
func (r *Reader) Woken() <-chan struct{} { return r.woken }

// CatchUp returns when the copy has all that a read at the replica would show now.
func (r *Reader) CatchUp(ctx context.Context) error {
	_, err := r.catchUp(ctx)
	return err
}

// catchUp also says whether an error answers this call. Otherwise the copy has ended for an earlier reason, and a new one may work.
func (r *Reader) catchUp(ctx context.Context) (asked bool, err error) {
	c := r.of
	c.mu.Lock()
	if c.round == nil {
		c.round = &round{done: make(chan struct{})}
	}
	mine := c.round
	c.mu.Unlock()

	signal(c.wanted)
	select {
	case <-mine.done:
	case <-c.over:
	case <-ctx.Done():
		return true, ctx.Err()
	}

	c.mu.Lock()
	defer c.mu.Unlock()

	switch {
	case r.err != nil:
		return true, r.err
	case c.round == mine: // It has never begun.
		return false, c.ended
	}

	return true, mine.err
}

// Next charges the payer for the copy's present size, and calls use with the form and with the changes since the last call.
// Complete is false in the first call, and if the log no longer has all changes. The reader must then start again from the form.
//
// Next does not call use before the copy is loaded. The copy is locked meanwhile, so use must not wait, and must not keep the form.
func (r *Reader) Next(use func(f Form, changes []any, complete bool)) error {
	c := r.of
	c.mu.Lock()
	defer c.mu.Unlock()

	if err := cmp.Or(r.err, c.ended); err != nil || !c.loaded {
		return err
	}

	r.err = r.charge(c.form.Bytes())
	if r.err != nil {
		return r.err
	}

	var changes []any
	complete := r.begun && r.next >= c.first
	if complete {
		for _, e := range c.log[r.next-c.first:] {
			changes = append(changes, e.change)
		}
	}

	r.begun = true
	r.next = c.first + uint64(len(c.log))
	use(c.form, changes, complete)

	return nil
}

// Close ends the reader. Call it once.
func (r *Reader) Close() {
	c := r.of
	c.mu.Lock()
	delete(c.readers, r)
	r.payer.readers--
	if r.payer.readers == 0 {
		r.payer.release()
		_ = c.set.allot(r.payer, c.key.Variable, 0) // Only growth is refused.
		delete(c.payers, r.payer.name)
	}
	c.mu.Unlock()

	c.set.detach(c)
}
