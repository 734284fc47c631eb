package mesh

import (
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/cluster/mesh/internal/spread"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Watches and views follow a variable by its changes, so that they need not read its whole state each time. A trail keeps
// the recent novelties (new parts of deltas) of one variable, numbered. A reader's position is a wire.Tail: a trail's name
// and a number. The first pull makes the trail, Node.applyEffects adds to it, and each tick calls expire.

// A reader that is further behind than this gets the whole state.
const (
	trailBytes = 1 << 20
	trailTime  = time.Minute
)

// trails keeps the last novelties of the variables that watches and views follow. Node.mu guards it.
type trails struct {
	byID  map[wire.ID]*trail
	last  uint64 // the name of the last trail. It begins at random, so that a cursor from elsewhere fits none
	swept time.Time
}

type trail struct {
	name       uint64
	first, end uint64 // novelties holds the numbers first to end-1
	old        uint64 // end at the last sweep
	novelties  [][]byte
	bytes      int
	pulled     bool // since the last sweep
	changed    signal
}

// pull puts the novelties since a reader's position into at, and moves at to the trail's end. It returns false if the trail
// does not have that position: the reader then needs the whole state.
func (ts *trails) pull(id wire.ID, at *wire.Tail) (known bool) {
	t := ts.byID[id]
	if t == nil {
		if ts.byID == nil {
			ts.byID = map[wire.ID]*trail{}
		}

		ts.last++
		t = &trail{name: ts.last}
		ts.byID[id] = t
	}

	at.Novelties = nil
	t.pulled = true
	known = at.Trail == t.name && t.first <= at.Number && at.Number <= t.end
	if known {
		at.Novelties = slices.Clone(t.novelties[at.Number-t.first:])
	}

	at.Trail = t.name
	at.Number = t.end
	return known
}

func (ts *trails) add(id wire.ID, novelty []byte) {
	t := ts.byID[id]
	if t == nil {
		return
	}

	t.novelties = append(t.novelties, novelty)
	t.bytes = t.bytes + cap(novelty)
	t.end = t.end + 1

	for t.bytes > trailBytes {
		t.dropFirst()
	}

	t.changed.raise()
}

func (t *trail) dropFirst() {
	t.bytes -= cap(t.novelties[0])
	t.novelties[0], t.novelties, t.first = nil, t.novelties[1:], t.first+1
}

// expire sweeps once in trailTime. It drops the novelties that were there at the sweep before, and the trails that nobody
// has pulled since then.
func (ts *trails) expire(now time.Time) {
	if now.Sub(ts.swept) < trailTime {
		return
	}

	ts.swept = now
	for id, t := range ts.byID {
		for t.first < t.old {
			t.dropFirst()
		}

		if !t.pulled {
			delete(ts.byID, id)
		}

		t.old = t.end
		t.pulled = false
		t.changed.raise() // whoever still waits pulls again
	}
}

// keep drops the trails outside a scope, and wakes their readers.
func (ts *trails) keep(s spread.Scope) {
	for id, t := range ts.byID {
		if !s.Has(id) {
			delete(ts.byID, id)
			t.changed.raise()
		}
	}
}
