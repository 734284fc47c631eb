package link

import "github.com/martinelli-go/martinelli/txn/commit"

// minEndedAttempts is the minimum number of attempts that an Ended remembers, until they age out. It may remember twice as many.
const minEndedAttempts = 3072

// Ended remembers a value for each of the most recently ended transaction attempts, in constant memory. The grain host and the
// transaction host use it. The zero value is ready for use. It is not safe for concurrent use.
//
// It rotates two maps: when the newer is full, the older is dropped. A single map that deletes its oldest entry for each new
// entry would need four times the memory after a few million attempts.
type Ended[V any] struct {
	newer, older map[commit.Attempt]V
	rotated      bool // older was filled after the last Age
}

// Put stores v for an attempt.
func (e *Ended[V]) Put(a commit.Attempt, v V) {
	if len(e.newer) == minEndedAttempts {
		e.newer, e.older, e.rotated = e.older, e.newer, true
		clear(e.newer)
	}

	if e.newer == nil {
		e.newer = map[commit.Attempt]V{}
	}

	e.newer[a] = v
}

// Get returns the last value that was put for an attempt, if it is still remembered.
func (e *Ended[V]) Get(a commit.Attempt) (v V, ok bool) {
	v, ok = e.newer[a]
	if !ok {
		v, ok = e.older[a]
	}
	return v, ok
}

// Age keeps what was put since its previous call. It may forget the rest, and releases its memory.
func (e *Ended[V]) Age() {
	if !e.rotated {
		e.newer, e.older = nil, e.newer
	}
	e.rotated = false
}
