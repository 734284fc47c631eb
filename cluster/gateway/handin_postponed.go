package gateway

import (
	"maps"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

const (
	// maxPostponed is of how many variables of one device the silo remembers that their changes wait.
	maxPostponed = 4096
	// catchUpTime is for how long a variable still counts as waiting after one of its changes has gone. A device tries one
	// change first, and sends the others then.
	catchUpTime = 5 * time.Second
)

// postponed is the variables whose changes wait. A device sends those again in another order than it has made them. So a change
// is not refused while its hook reads one of them. Only the hand-in under way uses it.
type postponed struct {
	all  map[wire.ID]postponement
	last uint64
}

type postponement struct {
	order uint64
	until time.Time // zero until a change has gone
}

func (p postponement) over() bool { return !p.until.IsZero() && time.Now().After(p.until) }

// note says whether a change of a variable has to wait.
func (p *postponed) note(id wire.ID, waits bool) {
	had, known := p.all[id]
	switch known = known && !had.over(); {
	case known && waits:
		p.all[id] = postponement{order: had.order}
	case known:
		p.all[id] = postponement{had.order, time.Now().Add(catchUpTime)}
	case !waits:
		delete(p.all, id)
	default:
		if p.last++; p.all == nil {
			p.all = map[wire.ID]postponement{}
		} else if p.last%maxPostponed == 0 {
			maps.DeleteFunc(p.all, func(_ wire.ID, one postponement) bool { return one.over() })
		}
		if len(p.all) < maxPostponed {
			p.all[id] = postponement{order: p.last}
		}
	}
}

func (p *postponed) noteAll(changes []commit.Change) {
	for _, c := range changes {
		p.note(c.Variable, true)
	}
}

// holdsUp says whether one of the variables that the hook of id has read began to wait before id did. So no two wait for each other.
func (p *postponed) holdsUp(id wire.ID, reads []wire.ID) bool {
	own, waits := p.all[id]
	return slices.ContainsFunc(reads, func(read wire.ID) bool {
		other, known := p.all[read]
		return known && !other.over() && (!waits || own.over() || other.order < own.order)
	})
}
