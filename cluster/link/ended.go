package link

import "github.com/martinelli-go/martinelli/txn/commit"

// keptEnded is how many attempts an Ended remembers at least, until they age. It may remember twice as many.
const keptEnded = 3072

// Ended remembers a value for each of the last attempts of atomic blocks that have ended, in constant memory. The hosts of
// grains and of blocks use it. The zero value is ready for use. It is not safe for concurrent use.
//
// Two maps take turns: when the newer is full, the older is dropped. A single map that deletes its oldest entry for each new
// one would need four times the memory after a few million attempts.
type Ended[V any] struct {
	newer, older map[commit.Attempt]V
	turned       bool // older was filled after the last Age
}

// Put notes v of an attempt.
func (e *Ended[V]) Put(a commit.Attempt, v V) {
	if len(e.newer) == keptEnded {
		e.newer, e.older, e.turned = e.older, e.newer, true
		clear(e.newer)
	}

	if e.newer == nil {
		e.newer = map[commit.Attempt]V{}
	}

	e.newer[a] = v
}

// Get returns what was put last of an attempt, if that is remembered.
func (e *Ended[V]) Get(a commit.Attempt) (v V, ok bool) {
	v, ok = e.newer[a]
	if !ok {
		v, ok = e.older[a]
	}
	return v, ok
}

// Age keeps what was put since its previous call. It may forget the rest, and releases its memory.
func (e *Ended[V]) Age() {
	if !e.turned {
		e.newer, e.older = nil, e.newer
	}
	e.turned = false
}
