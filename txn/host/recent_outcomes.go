package host

import (
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// maxRecentOutcomes is how many attempts a coordinator remembers.
const maxRecentOutcomes = 6144

// recentOutcomes remembers how the most recent attempts have ended. Every attempt is added, but few are looked up, and mostly a
// moment later. So it is a ring buffer and not a map. The zero value is ready to use.
type recentOutcomes struct {
	ring []attemptOutcome
	next int
}

type attemptOutcome struct {
	attempt commit.Attempt
	kind    link.NoticeKind
}

func (e *recentOutcomes) put(a commit.Attempt, kind link.NoticeKind) {
	if len(e.ring) < maxRecentOutcomes {
		e.ring = append(e.ring, attemptOutcome{})
	}
	e.ring[e.next] = attemptOutcome{a, kind}
	e.next = (e.next + 1) % maxRecentOutcomes
}

func (e *recentOutcomes) get(a commit.Attempt) (kind link.NoticeKind, ok bool) {
	for _, part := range [...][]attemptOutcome{e.ring[:e.next], e.ring[e.next:]} {
		for i := len(part) - 1; i >= 0; i-- {
			if part[i].attempt == a {
				return part[i].kind, true
			}
		}
	}

	return 0, false
}
