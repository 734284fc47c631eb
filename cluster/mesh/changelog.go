package mesh

import (
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/cluster/mesh/internal/spread"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Watches and views follow a variable by its changes, so that they need not read its whole state each time. A change log keeps
// the recent novelties (new parts of deltas) of one variable, numbered. A reader's position is a wire.Tail: a change log's id and
// a number. The first pull creates the change log, Node.applyEffects adds to it, and each tick calls expire.

// The limits of a change log. A reader that is further behind gets the whole state.
const (
	maxChangeLogBytes  = 1 << 20
	changeLogRetention = time.Minute
)

// changeLogs keeps the last novelties of the variables that watches and views follow. Node.mu guards it.
type changeLogs struct {
	byID      map[wire.ID]*changeLog
	lastID    uint64 // the id of the newest change log. Ids start at a random number, so that a cursor from another node or start matches none
	lastSweep time.Time
}

type changeLog struct {
	id             uint64
	first, end     uint64 // novelties holds the numbers first to end-1
	endAtLastSweep uint64 // the value of end at the last sweep
	novelties      [][]byte
	bytes          int
	pulled         bool // whether the change log was pulled since the last sweep
	changed        signal
}

// pull puts the novelties since a reader's position into tail, and advances tail to the change log's end. It returns false if the
// change log does not have that position: the reader then needs the whole state.
func (ts *changeLogs) pull(id wire.ID, tail *wire.Tail) (known bool) {
	t := ts.byID[id]
	if t == nil {
		if ts.byID == nil {
			ts.byID = map[wire.ID]*changeLog{}
		}

		ts.lastID++
		t = &changeLog{id: ts.lastID}
		ts.byID[id] = t
	}

	tail.Novelties = nil
	t.pulled = true
	known = tail.Trail == t.id && t.first <= tail.Number && tail.Number <= t.end
	if known {
		tail.Novelties = slices.Clone(t.novelties[tail.Number-t.first:])
	}

	tail.Trail = t.id
	tail.Number = t.end
	return known
}

func (ts *changeLogs) add(id wire.ID, novelty []byte) {
	t := ts.byID[id]
	if t == nil {
		return
	}

	t.novelties = append(t.novelties, novelty)
	t.bytes = t.bytes + cap(novelty)
	t.end = t.end + 1

	for t.bytes > maxChangeLogBytes {
		t.dropFirst()
	}

	t.changed.broadcast()
}

func (t *changeLog) dropFirst() {
	t.bytes -= cap(t.novelties[0])
	t.novelties[0], t.novelties, t.first = nil, t.novelties[1:], t.first+1
}

// expire sweeps once per changeLogRetention. It drops the novelties that were there at the previous sweep, and the change logs
// that nobody has pulled since then.
func (ts *changeLogs) expire(now time.Time) {
	if now.Sub(ts.lastSweep) < changeLogRetention {
		return
	}

	ts.lastSweep = now
	for id, t := range ts.byID {
		for t.first < t.endAtLastSweep {
			t.dropFirst()
		}

		if !t.pulled {
			delete(ts.byID, id)
		}

		t.endAtLastSweep = t.end
		t.pulled = false
		t.changed.broadcast() // readers that are still waiting pull again
	}
}

// dropOutside drops the change logs outside a scope, and wakes their readers.
func (ts *changeLogs) dropOutside(s spread.Scope) {
	for id, t := range ts.byID {
		if !s.Has(id) {
			delete(ts.byID, id)
			t.changed.broadcast()
		}
	}
}
