package copies

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file has the goroutine that runs one copy. Only that goroutine changes the decoded state and appends to the log.

const (
	// maxLogBytes bounds the changes that a copy keeps for slow readers. The newest change is kept whatever its size.
	maxLogBytes = 1 << 20
	// logEntryOverhead is the approximate memory that a change takes in the log, in addition to its own size.
	logEntryOverhead = 128
	// uncheckedBytes is the size up to which the first state is fetched before any reader has been charged for its memory.
	uncheckedBytes = 16 << 20
)

// sharedCopy is one copy of a variable, which several readers share.
type sharedCopy struct {
	set           *Set
	key           Key
	ctx           context.Context
	stop          context.CancelFunc
	catchUpWanted chan struct{} // capacity one; signals that there is a pending catch-up request
	done          chan struct{} // closed when the goroutine has ended, after endErr is set

	// position.Trail identifies a replica's list of recent changes, and position.Number is an offset in that list.
	position wire.Tail // how far the decoded state has caught up; only the goroutine uses it

	// Set.mu guards the following fields.
	users        int
	countedBytes int64       // the copy's contribution to Set.bytes
	expiry       *time.Timer // nil unless the copy is idle

	mu           sync.Mutex
	decoded      Form // nil once the copy has ended
	loaded       bool
	retired      bool // the copy has switched to another replica, so new readers must not use it
	endErr       error
	nextCatchUp  *catchUpRequest // the next catch-up request; nil if no reader is waiting for one
	readers      map[*Reader]struct{}
	accounts     map[string]*quotaAccount
	log          []logEntry // the changes that some reader has not received yet
	firstInLog   uint64     // the number of log[0]
	logBytes     int
	chargedBytes int // the size of the decoded state and the log when all readers were last charged
}

// chargedLog is the size of the log in whole KiB, so that a small change alters no charge. The caller holds mu.
func (c *sharedCopy) chargedLog() int { return c.logBytes &^ 1023 }

type logEntry struct {
	change any
	bytes  int
}

// catchUpRequest is one request that brings the copy up to date, for all readers that arrived before it began.
type catchUpRequest struct {
	done chan struct{} // closed when err is set
	err  error
}

// errNoReaders ends a copy when no reader is left whose quota can hold its state. No reader sees this error.
var errNoReaders = errors.New("no reader wants the state")

func newSharedCopy(s *Set, req Request) *sharedCopy {
	c := &sharedCopy{
		set: s, key: req.Key, decoded: req.New(), catchUpWanted: make(chan struct{}, 1), done: make(chan struct{}),
		readers: map[*Reader]struct{}{}, accounts: map[string]*quotaAccount{},
	}

	c.ctx, c.stop = context.WithCancel(s.ctx)
	return c
}

func signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// run follows the variable until the copy is dropped or fails. With retryFirstRead, a long poll (see poll) loads the copy, and so
// retries transient errors. Otherwise the first catch-up request loads it.
func (c *sharedCopy) run(retryFirstRead bool) {
	var err error
	defer func() { c.end(err) }()
	defer recoverPanic(c.key.Variable, &err)

	var pollResult <-chan Answer // nil while no poll is in progress
	cancelPoll := func() {}
	for err == nil {
		if pollResult == nil && (retryFirstRead || c.loaded) {
			pollResult, cancelPoll = c.poll()
		}

		before := c.position
		select {
		case a := <-pollResult:
			cancelPoll()
			pollResult = nil
			err = c.applyAnswer(a)
		case <-c.catchUpWanted:
			err = c.serveCatchUp()
			if c.position.Trail != before.Trail || c.position.Number != before.Number {
				cancelPoll() // Its answer would repeat what the catch-up request has fetched.
				pollResult = nil
			}
		case <-c.ctx.Done():
			err = context.Cause(c.ctx)
		}
	}
}

// poll starts a goroutine that waits for the next change. That goroutine ends with the copy at the latest.
func (c *sharedCopy) poll() (<-chan Answer, context.CancelFunc) {
	ctx, cancel := context.WithCancel(c.ctx)
	result, position := make(chan Answer, 1), c.position // capacity one, because there may be no receiver left
	go func() {
		var a Answer
		defer func() { result <- a }()
		defer recoverPanic(c.key.Variable, &a.Err)
		a = Await(ctx, c.set.read, c.key.Variable, position)
	}()

	return result, cancel
}

// serveCatchUp fetches the changes that the copy currently lacks. It returns an error only if that error ends the copy. If a
// replica does not answer, only the catch-up request fails, because watchers keep retrying for longer.
func (c *sharedCopy) serveCatchUp() (err error) {
	c.mu.Lock()
	request := c.nextCatchUp
	c.nextCatchUp = nil
	c.mu.Unlock()

	if request == nil {
		return nil
	}

	defer func() {
		if err != nil {
			c.set.retire(c) // before a reader can retry
		}
		request.err = cmp.Or(err, request.err)
		close(request.done)
	}()
	defer recoverPanic(c.key.Variable, &err)

	position := c.position
	maxBytes := 0

	// With Now, the read returns at once instead of waiting for a change.
	position.Now = true

	if !c.loaded {
		maxBytes = uncheckedBytes
	}

	a := Ask(c.ctx, c.set.read, c.key.Variable, &position, maxBytes)
	if a.Err == nil && a.Withheld > 0 {
		c.mu.Lock()
		err = c.admit(a.Withheld, nil)
		c.mu.Unlock()

		if err != nil {
			return err
		}

		a = Ask(c.ctx, c.set.read, c.key.Variable, &position, 0)
	}

	if c.loaded && IsTransient(a.Err) && c.ctx.Err() == nil {
		request.err = a.Err
		return nil
	}

	return c.applyAnswer(a)
}

// admit charges the readers for the memory of a state before it is decoded. Readers over their quota are refused. It returns an
// error if no reader is left. The caller holds mu.
func (c *sharedCopy) admit(size int, state []byte) error {
	// Weigh estimates the memory that decoding the state takes.
	bytes, refusal := c.decoded.Weigh(size, state)
	bytes = max(bytes, c.decoded.Bytes())

	for r := range c.readers {
		r.fetched, r.err = r.fetched+size, cmp.Or(r.err, refusal)
	}

	if err := c.chargeAll(bytes); err != nil {
		return err
	}

	return c.set.resize(c, bytes)
}

// chargeAll charges each reader for a decoded state of that size, and refuses those over their quota. It returns an error if no
// reader is left. The caller holds mu.
func (c *sharedCopy) chargeAll(bytes int) error {
	err := errNoReaders
	for r := range c.readers {
		if r.err == nil {
			r.err = r.charge(bytes)
		}

		if r.err == nil {
			err = nil
		} else {
			signal(r.wakeup)
		}
	}

	return err
}

// applyAnswer joins an answer into the decoded state, and wakes the readers if that has changed.
func (c *sharedCopy) applyAnswer(a Answer) (err error) {
	if err := cmp.Or(context.Cause(c.ctx), a.Err); err != nil {
		return err
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	defer func() { c.endErr = err }() // set before unlocking, because the decoded state may contain only a part of the answer
	defer recoverPanic(c.key.Variable, &err)

	if a.State != nil {
		// A device's state replaces the copy. The state of another replica is joined, and may lack a write that the previous
		// replica had.
		if c.loaded && !a.At.Reset && a.At.Trail != c.position.Trail {
			c.retired = true
			c.set.retire(c)
		}

		if err := c.admit(len(a.State), a.State); err != nil {
			return err
		}
		if err := c.decoded.Join(a.State, a.At.Reset && c.loaded); err != nil {
			return err
		}
	}

	// Novelties are the new parts of the deltas since the previous position.
	for _, delta := range a.At.Novelties {
		if err := c.decoded.Join(delta, false); err != nil {
			return err
		}
	}

	c.position = wire.Tail{Trail: a.At.Trail, Number: a.At.Number}
	change, bytes := c.decoded.Flush()
	if change != nil && c.loaded {
		c.log = append(c.log, logEntry{change, logEntryOverhead + bytes})
		c.logBytes = c.logBytes + logEntryOverhead + bytes
	}

	if change != nil || !c.loaded {
		c.wakeReaders()
	}

	c.loaded, bytes = true, c.decoded.Bytes()
	if size := bytes + c.chargedLog(); len(c.readers) > 0 && !withinTolerance(c.chargedBytes, size) { // A reader that has stalled is charged too.
		c.chargedBytes = size
		if err := c.chargeAll(bytes); err != nil {
			return err
		}
	}

	return c.set.resize(c, bytes+c.logBytes)
}

// wakeReaders wakes the readers, and drops the changes that no reader needs or that exceed maxLogBytes. The caller holds mu.
func (c *sharedCopy) wakeReaders() {
	needed := c.firstInLog + uint64(len(c.log))
	for r := range c.readers {
		signal(r.wakeup)
		if r.started && r.next >= c.firstInLog {
			needed = min(needed, r.next)
		}
	}

	for ; c.firstInLog < needed || c.logBytes > maxLogBytes && len(c.log) > 1; c.firstInLog++ {
		c.logBytes -= c.log[0].bytes
		c.log[0], c.log = logEntry{}, c.log[1:]
	}
}

// end releases the decoded state, and reports the cause to the readers.
func (c *sharedCopy) end(cause error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.set.mu.Lock()
	c.set.drop(c)
	c.set.mu.Unlock()

	c.endErr = cause
	c.decoded = nil
	c.log = nil
	close(c.done)
	c.wakeReaders()
}
