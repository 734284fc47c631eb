package copies

import (
	"cmp"
	"context"
)

// Reader is a position in the changes of a copy. One goroutine at a time may use it.
type Reader struct {
	copy          *sharedCopy
	reserveMemory func(bytes int) (release func(), err error)
	wakeup        chan struct{} // capacity one; signals that Next may have something new

	// The lock of the copy guards the following fields.
	account *quotaAccount
	started bool
	next    uint64 // the number of the first change that the reader has not received
	fetched int    // the total size of the states that were fetched since the reader was opened
	err     error  // why this reader is refused
}

// quotaAccount tracks the memory charged for one copy to one principal. All readers of that principal share it.
type quotaAccount struct {
	name    string
	readers int
	bytes   int // the amount that Request.Hold has granted, until release is called
	release func()
	// usage is the account's contribution to Set.used for this copy. It includes the copy's log of changes, which a stalled
	// reader can fill.
	usage int
}

func (c *sharedCopy) addReader(r *Reader, name string) {
	c.mu.Lock()
	defer c.mu.Unlock()

	r.account = c.accounts[name]
	if r.account == nil {
		r.account = &quotaAccount{name: name, release: func() {}}
		c.accounts[name] = r.account
	}

	r.account.readers++
	c.readers[r] = struct{}{}
}

// withinTolerance reports whether bytes is within 1/64 of charged.
func withinTolerance(charged, bytes int) bool { return max(bytes-charged, charged-bytes) <= charged/64 }

// charge counts a decoded state of the given size towards the principal's limit in the Set, which is half of the Set's capacity,
// and towards its memory quota (Request.Hold). The caller holds the lock of the copy.
func (r *Reader) charge(bytes int) error {
	if c := r.copy; r.reserveMemory != nil {
		if err := c.set.setAccountUsage(r.account, c.key.Variable, bytes+c.chargedLog()); err != nil {
			return err
		}
	}

	return r.chargeQuota(bytes)
}

// chargeQuota adjusts the charge of the reader's quota account to bytes, unless it is already within 1/64 of that. The caller
// holds the lock of the copy.
func (r *Reader) chargeQuota(bytes int) error {
	account := r.account
	if r.reserveMemory == nil || withinTolerance(account.bytes, bytes) {
		return nil
	}

	account.release()
	account.bytes = 0
	account.release = func() {}
	release, err := r.reserveMemory(bytes)
	if err == nil {
		account.bytes = bytes
		account.release = release
	}

	return err
}

// Woken returns a channel that receives a value when Next may have a change or an error.
func (r *Reader) Woken() <-chan struct{} { return r.wakeup }

// CatchUp returns when the copy contains everything that a read at the replica would show now.
func (r *Reader) CatchUp(ctx context.Context) error {
	_, err := r.catchUp(ctx)
	return err
}

// catchUp implements CatchUp. requested reports whether an error is the result of this call's own request. Otherwise the copy had
// already ended for another reason, and a new copy may work.
func (r *Reader) catchUp(ctx context.Context) (requested bool, err error) {
	c := r.copy
	c.mu.Lock()
	if c.nextCatchUp == nil {
		c.nextCatchUp = &catchUpRequest{done: make(chan struct{})}
	}
	request := c.nextCatchUp
	c.mu.Unlock()

	signal(c.catchUpWanted)
	select {
	case <-request.done:
	case <-c.done:
	case <-ctx.Done():
		return true, ctx.Err()
	}

	c.mu.Lock()
	defer c.mu.Unlock()

	switch {
	case r.err != nil:
		return true, r.err
	case c.nextCatchUp == request: // The request never started.
		return false, c.endErr
	}

	return true, request.err
}

// Next charges the quota for the copy's current size, and calls use with the decoded state and with the changes since the last
// call. complete is false in the first call, and if the log no longer has all changes. The reader must then start again from the
// decoded state.
//
// Next does not call use before the copy is loaded. The copy is locked meanwhile, so use must not wait, and must not keep the
// decoded state.
func (r *Reader) Next(use func(f Form, changes []any, complete bool)) error {
	c := r.copy
	c.mu.Lock()
	defer c.mu.Unlock()

	if err := cmp.Or(r.err, c.endErr); err != nil || !c.loaded {
		return err
	}

	r.err = r.charge(c.decoded.Bytes())
	if r.err != nil {
		return r.err
	}

	var changes []any
	complete := r.started && r.next >= c.firstInLog
	if complete {
		for _, e := range c.log[r.next-c.firstInLog:] {
			changes = append(changes, e.change)
		}
	}

	r.started = true
	r.next = c.firstInLog + uint64(len(c.log))
	use(c.decoded, changes, complete)

	return nil
}

// Close releases the reader. Call it once.
func (r *Reader) Close() {
	c := r.copy
	c.mu.Lock()
	delete(c.readers, r)
	r.account.readers--
	if r.account.readers == 0 {
		r.account.release()
		_ = c.set.setAccountUsage(r.account, c.key.Variable, 0) // Only growth is refused.
		delete(c.accounts, r.account.name)
	}
	c.mu.Unlock()

	c.set.detach(c)
}
