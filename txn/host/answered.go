package host

import (
	"sync"
	"sync/atomic"
)

// answered is the set of ids in a series whose callers know the outcome. upTo is the sequence up to which all are answered.
// The coordinator sends it with its decisions, as a commit.Confirm, so that the ledger can forget those outcomes. An id
// stays unanswered if a caller was given it to ask for the outcome later.
type answered struct {
	upTo atomic.Uint64

	mu   sync.Mutex
	bits [remembered / 64]uint64 // a ring: for each id after upTo, whether it is answered
}

// remembered is how many ids of a node the ledger remembers: those before them need no answer.
const remembered = 1 << 16

func (a *answered) add(seq uint64) {
	a.mu.Lock()
	defer a.mu.Unlock()

	upTo := a.upTo.Load()
	if seq <= upTo {
		return
	}

	for ; seq > upTo+remembered; upTo++ {
		a.take(upTo + 1)
	}

	a.bits[seq%remembered/64] |= 1 << (seq % 64)
	for a.take(upTo + 1) {
		upTo++
	}

	a.upTo.Store(upTo)
}

// take says whether an id is answered, and forgets that. mu is held.
func (a *answered) take(seq uint64) bool {
	word := &a.bits[seq%remembered/64]
	bit := uint64(1) << (seq % 64)
	was := *word&bit != 0
	*word &^= bit
	return was
}

// has says whether an id is answered.
func (a *answered) has(seq uint64) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	upTo := a.upTo.Load()
	return seq <= upTo || seq-upTo <= remembered && a.bits[seq%remembered/64]&(1<<(seq%64)) != 0
}
