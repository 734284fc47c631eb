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
	// offerTime is for how long it counts so if the device does not offer it again: a peer may have handed it in. A hidden tab offers
	// it once in four minutes.
	offerTime = 5 * time.Minute
	// maxExpecting is for how long the changes of one variable wait for others that may come.
	maxExpecting = time.Minute
)

// postponed is the variables whose changes wait. A device sends those again in another order than it has made them. So a change
// is not refused while its hook reads one of them. Only the hand-in under way uses it.
type postponed struct {
	all  map[wire.ID]postponement
	last uint64
	// carried is when the device has last brought news of changes that it has not made under its present name.
	carried time.Time
}

type postponement struct {
	order   uint64
	since   time.Time
	until   time.Time
	follows bool // it waits only for other variables
}

func (p postponement) over() bool { return time.Now().After(p.until) }

// note says whether a change of a variable has to wait.
func (p *postponed) note(id wire.ID, waits bool) {
	had, known := p.all[id]
	switch known = known && !had.over(); {
	case known && waits:
		p.all[id] = postponement{order: had.order, since: had.since, until: time.Now().Add(offerTime)}
	case known:
		p.all[id] = postponement{order: had.order, since: had.since, until: time.Now().Add(catchUpTime)}
	case !waits:
		delete(p.all, id)
	default:
		if p.last++; p.all == nil {
			p.all = map[wire.ID]postponement{}
		} else if p.last%maxPostponed == 0 {
			maps.DeleteFunc(p.all, func(_ wire.ID, one postponement) bool { return one.over() })
		}
		if len(p.all) < maxPostponed {
			p.all[id] = postponement{order: p.last, since: time.Now(), until: time.Now().Add(offerTime)}
		}
	}
}

func (p *postponed) noteAll(changes []commit.Change) {
	for _, c := range changes {
		p.note(c.Variable, true)
	}
}

// follows notes that a variable waits only for others.
func (p *postponed) follows(id wire.ID) {
	if one, known := p.all[id]; known {
		one.follows = true
		p.all[id] = one
	}
}

// holdsUp says whether another variable waits that the hook of id has read. One that only follows others counts if it began to
// wait before id did. So no two wait for each other.
func (p *postponed) holdsUp(id wire.ID, reads []wire.ID) bool {
	own, waits := p.all[id]
	return slices.ContainsFunc(reads, func(read wire.ID) bool {
		other, known := p.all[read]
		return read != id && known && !other.over() && (!other.follows || !waits || own.over() || other.order < own.order)
	})
}

// expects says whether the refusal of a carried change has to wait, because its hook has read another variable. Changes of peers,
// and those that are handed back after a restore, come variable by variable, and not in the order in which they were made. So the
// change that allows this one may follow, for as long as such changes keep coming.
func (p *postponed) expects(id wire.ID, reads []wire.ID) bool {
	if !slices.ContainsFunc(reads, func(read wire.ID) bool { return read != id }) {
		return false
	}
	own, waits := p.all[id]
	if !waits || own.over() {
		p.carried = time.Now()
		return true
	}
	return time.Since(p.carried) < catchUpTime && time.Since(own.since) < maxExpecting
}
