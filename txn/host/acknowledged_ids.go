package host

import (
	"sync"
	"sync/atomic"
)

// acknowledgedIDs is the set of ids in a series (the ids under one client number) that are acknowledged, which means that their
// callers know the outcome. upTo is the sequence number up to which all ids are acknowledged. The coordinator sends upTo with its
// decisions, as a commit.Confirm, so that the ledger can forget those outcomes. An id stays unacknowledged if a caller was given
// it to ask for the outcome later.
type acknowledgedIDs struct {
	upTo atomic.Uint64

	mu   sync.Mutex
	bits [rememberedIDs / 64]uint64 // a ring buffer: for each id after upTo, whether it is acknowledged
}

// rememberedIDs is how many ids of a node the ledger remembers. Older ids need no acknowledgement.
const rememberedIDs = 1 << 16

func (a *acknowledgedIDs) add(seq uint64) {
	a.mu.Lock()
	defer a.mu.Unlock()

	upTo := a.upTo.Load()
	if seq <= upTo {
		return
	}

	for ; seq > upTo+rememberedIDs; upTo++ {
		a.testAndClear(upTo + 1)
	}

	a.bits[seq%rememberedIDs/64] |= 1 << (seq % 64)
	for a.testAndClear(upTo + 1) {
		upTo++
	}

	a.upTo.Store(upTo)
}

// testAndClear reports whether an id is acknowledged, and clears its bit. mu must be held.
func (a *acknowledgedIDs) testAndClear(seq uint64) bool {
	word := &a.bits[seq%rememberedIDs/64]
	bit := uint64(1) << (seq % 64)
	wasSet := *word&bit != 0
	*word &^= bit
	return wasSet
}

// has reports whether an id is acknowledged.
func (a *acknowledgedIDs) has(seq uint64) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	upTo := a.upTo.Load()
	return seq <= upTo || seq-upTo <= rememberedIDs && a.bits[seq%rememberedIDs/64]&(1<<(seq%64)) != 0
}
