package mesh

import (
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/cluster/mesh/internal/spread"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Watches and views follow a variable by its changes, so that they need not read its whole state each time. A change log keeps
// the recent novelties (new parts of deltas) of one variable, numbered. A reader's position is a wire.Tail: a change log's id
// (Trail) and a number. The first pull creates the change log, Node.applyEffects adds to it, and each tick calls expire.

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
func (logs *changeLogs) pull(id wire.ID, tail *wire.Tail) (known bool) {
	log := logs.byID[id]
	if log == nil {
		if logs.byID == nil {
			logs.byID = map[wire.ID]*changeLog{}
		}

		logs.lastID++
		log = &changeLog{id: logs.lastID}
		logs.byID[id] = log
	}

	tail.Novelties = nil
	log.pulled = true
	known = tail.Trail == log.id && log.first <= tail.Number && tail.Number <= log.end
	if known {
		tail.Novelties = slices.Clone(log.novelties[tail.Number-log.first:])
	}

	tail.Trail = log.id
	tail.Number = log.end
	return known
}

func (logs *changeLogs) add(id wire.ID, novelty []byte) {
	log := logs.byID[id]
	if log == nil {
		return
	}

	log.novelties = append(log.novelties, novelty)
	log.bytes = log.bytes + cap(novelty)
	log.end = log.end + 1

	for log.bytes > maxChangeLogBytes {
		log.dropFirst()
	}

	log.changed.broadcast()
}

func (log *changeLog) dropFirst() {
	log.bytes -= cap(log.novelties[0])
	log.novelties[0], log.novelties, log.first = nil, log.novelties[1:], log.first+1
}

// expire sweeps once per changeLogRetention. It drops the novelties that were there at the previous sweep, and the change logs
// that nobody has pulled since then.
func (logs *changeLogs) expire(now time.Time) {
	if now.Sub(logs.lastSweep) < changeLogRetention {
		return
	}

	logs.lastSweep = now
	for id, log := range logs.byID {
		for log.first < log.endAtLastSweep {
			log.dropFirst()
		}

		if !log.pulled {
			delete(logs.byID, id)
		}

		log.endAtLastSweep = log.end
		log.pulled = false
		log.changed.broadcast() // readers that are still waiting pull again
	}
}

// dropOutside drops the change logs outside a scope, and wakes their readers.
func (logs *changeLogs) dropOutside(s spread.Scope) {
	for id, log := range logs.byID {
		if !s.Has(id) {
			delete(logs.byID, id)
			log.changed.broadcast()
		}
	}
}
