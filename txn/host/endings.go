package host

import (
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// keptEndings is how many attempts a coordinator remembers.
const keptEndings = 6144

// endings remembers how the last attempts have ended. Each attempt is put, and few are asked about, mostly a moment later. So
// it is a ring and no map. The zero value is ready.
type endings struct {
	ring []ending
	next int
}

type ending struct {
	attempt commit.Attempt
	kind    link.NoticeKind
}

func (e *endings) put(a commit.Attempt, kind link.NoticeKind) {
	if len(e.ring) < keptEndings {
		e.ring = append(e.ring, ending{})
	}
	e.ring[e.next] = ending{a, kind}
	e.next = (e.next + 1) % keptEndings
}

func (e *endings) get(a commit.Attempt) (kind link.NoticeKind, ok bool) {
	for _, part := range [...][]ending{e.ring[:e.next], e.ring[e.next:]} {
		for i := len(part) - 1; i >= 0; i-- {
			if part[i].attempt == a {
				return part[i].kind, true
			}
		}
	}

	return 0, false
}
