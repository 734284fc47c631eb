package host

import (
	"sync"
	"sync/atomic"
)

// answered knows up to which of a node's ids all is answered, so that the ledger can forget those. An id that was given
// to somebody, who can ask by it what became of a call or a block, counts as unanswered.
type answered struct {
	upTo atomic.Uint64

	mu   sync.Mutex
	bits [remembered / 64]uint64 // of the ids after upTo: whether they are answered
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
	word, bit := &a.bits[seq%remembered/64], uint64(1)<<(seq%64)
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
