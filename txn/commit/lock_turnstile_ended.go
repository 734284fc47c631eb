package commit

import "bytes"

// endedRingSize is how many released attempts a turnstile remembers, so that it can refuse their late calls. A late call of an
// attempt that is no longer remembered may take the lock. The host detects this by asking the coordinator about a lock that is
// held for a long time: see [Turnstile.Held].
const endedRingSize = 64

// endedAttempts is a ring buffer of the most recently released attempts. tags holds a one-byte hash of each attempt's id. A
// search scans these hashes, which fill one cache line, and rarely has to compare a whole attempt.
type endedAttempts struct {
	attempts         []Attempt
	tags             []byte // hashes of the ids in attempts
	next             uint8
	hasDroppedClient bool // Turnstile.Drop has been called at some time
}

func tagOf(id ID) byte { return byte(id.Seq + id.Client*151) }

func (e *endedAttempts) add(a Attempt) {
	if e.has(a) {
		return
	}

	e.hasDroppedClient = e.hasDroppedClient || a.ID.Seq == 0
	if len(e.attempts) < endedRingSize {
		e.attempts, e.tags = append(e.attempts, a), append(e.tags, tagOf(a.ID))
		return
	}

	e.attempts[e.next], e.tags[e.next] = a, tagOf(a.ID)
	e.next = (e.next + 1) % endedRingSize
}

// has reports whether an attempt has ended. This includes the attempts before a released attempt, because the attempts of a
// transaction run in order. It also includes all attempts of a client whose ids have ended ([Turnstile.Drop]), which is stored as
// an attempt with ID.Seq 0.
func (e *endedAttempts) has(a Attempt) bool {
	return e.hasAtOrAfter(a) || e.hasDroppedClient && e.hasAtOrAfter(Attempt{ID: ID{Client: a.ID.Client}})
}

// hasAtOrAfter reports whether the buffer contains a or a later attempt of the same transaction.
func (e *endedAttempts) hasAtOrAfter(a Attempt) bool {
	for index, tag := 0, tagOf(a.ID); ; index++ {
		i := bytes.IndexByte(e.tags[index:], tag)
		if i < 0 {
			return false
		}

		index += i
		if e.attempts[index].ID == a.ID && a.N <= e.attempts[index].N {
			return true
		}
	}
}
