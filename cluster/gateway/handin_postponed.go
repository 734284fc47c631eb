package gateway

import (
	"maps"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// A change may be allowed only because of an earlier change of another variable: a user joins a board, and then writes to
// it. If the earlier change has to wait, the hook does not see it, and would refuse the later one for good. So the silo
// remembers for each device which variables have changes that wait. handInAuth.of turns a refusal into a wait if the hook
// has read one.

const (
	// maxPostponed bounds the waiting variables that the silo remembers for one device.
	maxPostponed = 4096
	// catchUpTime is for how long a variable still counts as waiting after one of its changes has gone. A device tries one
	// change first, and sends the others then.
	catchUpTime = 5 * time.Second
	// offerTime is for how long a variable counts as waiting if the device does not send its changes again: a peer may have
	// handed them in. A hidden tab sends them once in four minutes.
	offerTime = 5 * time.Minute
	// maxExpecting is for how long the changes of one variable wait for others that may come.
	maxExpecting = time.Minute
)

// postponed has the variables of one device whose changes wait. The device sends those changes again in another order than
// it has made them. Only the hand-in under way uses it, so it has no lock.
type postponed struct {
	all  map[wire.ID]postponement
	last uint64 // the order of the newest entry
	// carried is when the device has last brought new carried changes: those that another device has made.
	carried time.Time
}

// postponement is the entry of one variable. It counts until the time until.
type postponement struct {
	order   uint64 // grows with the time at which the variable began to wait
	since   time.Time
	until   time.Time
	follows bool // it waits only for other variables
}

func (p postponement) over() bool { return time.Now().After(p.until) }

// note records whether the latest change of a variable has to wait. After a change that need not, the entry lasts for
// catchUpTime.
func (p *postponed) note(id wire.ID, waits bool) {
	had, known := p.all[id]
	known = known && !had.over()
	switch {
	case known && waits:
		p.all[id] = postponement{order: had.order, since: had.since, until: time.Now().Add(offerTime)}
	case known:
		p.all[id] = postponement{order: had.order, since: had.since, until: time.Now().Add(catchUpTime)}
	case !waits:
		delete(p.all, id)
	default:
		p.last++
		if p.all == nil {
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

// holdsUp says whether the hook of id has read another variable whose changes wait. A variable that itself waits only for
// others counts only if it began to wait before id did. So no two variables wait for each other.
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
