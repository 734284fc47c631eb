package commit

import "bytes"

// endedRing is how many released attempts a turnstile remembers, to refuse calls of theirs that arrive late. A late call of
// an older attempt may take the lock. The host finds that by asking the coordinator of a lock that is held for long: see
// [Turnstile.Held].
const endedRing = 64

// ended is a ring buffer of the attempts that were released last. Each has a one-byte hash of its id in tags. A search scans
// those, which fill one cache line, and seldom compares a whole attempt.
type ended struct {
	attempts []Attempt
	tags     []byte // of their ids
	next     uint8
	drops    bool // a client was dropped at some time
}

func tagOf(id ID) byte { return byte(id.Seq + id.Client*151) }

func (e *ended) add(a Attempt) {
	if e.has(a) {
		return
	}

	e.drops = e.drops || a.ID.Seq == 0
	if len(e.attempts) < endedRing {
		e.attempts, e.tags = append(e.attempts, a), append(e.tags, tagOf(a.ID))
		return
	}

	e.attempts[e.next], e.tags[e.next] = a, tagOf(a.ID)
	e.next = (e.next + 1) % endedRing
}

// has also covers the attempts before one that was released, because a block's attempts come in
// order, and all of a client that was dropped, which is kept with sequence 0.
func (e *ended) has(a Attempt) bool {
	return e.upTo(a) || e.drops && e.upTo(Attempt{ID: ID{Client: a.ID.Client}})
}

// upTo says whether a or a later attempt of its block is there.
func (e *ended) upTo(a Attempt) bool {
	for at, tag := 0, tagOf(a.ID); ; at++ {
		i := bytes.IndexByte(e.tags[at:], tag)
		if i < 0 {
			return false
		}

		at += i
		if e.attempts[at].ID == a.ID && a.N <= e.attempts[at].N {
			return true
		}
	}
}
