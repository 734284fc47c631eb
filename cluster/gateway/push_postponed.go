package gateway

import (
	"maps"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// A change may be allowed only because of an earlier change of another variable: a user joins a board, and then writes to it. If
// the earlier change has to wait, the authorization hook does not see it, and would refuse the later change permanently. So the
// silo remembers for each device which variables have changes that wait: changes that a push has left out, and that the device will
// resend. Such a variable is called waiting, or postponed. pushAuth.decisionFor turns a refusal into a wait if the hook has read
// such a variable.

const (
	// maxPostponed bounds the waiting variables that the silo remembers for one device.
	maxPostponed = 4096
	// catchUpTime is how long a variable still counts as waiting after one of its changes has gone through. A device first
	// retries one change, and then sends the others.
	catchUpTime = 5 * time.Second
	// resendTimeout is how long a variable counts as waiting if the device does not resend its changes: a peer may have pushed
	// them. A hidden browser tab resends them once every four minutes.
	resendTimeout = 5 * time.Minute
	// maxDependencyWait is how long the changes of one variable wait for other changes that may still arrive.
	maxDependencyWait = time.Minute
)

// postponed tracks the variables of one device whose changes wait. The device resends those changes in a different order than it
// made them. Only the push in progress uses this type, so it has no lock.
type postponed struct {
	all  map[wire.ID]postponement
	last uint64 // the value of postponement.order in the newest entry
	// lastRelayed is when the device last pushed new relayed changes, which are changes that another device made.
	lastRelayed time.Time
}

// postponement is the entry of one variable. It is valid until expiresAt.
type postponement struct {
	order     uint64 // grows with the time at which the variable began to wait
	since     time.Time
	expiresAt time.Time
	dependent bool // the variable waits only for other variables
}

func (p postponement) expired() bool { return time.Now().After(p.expiresAt) }

// record records whether the latest change of a variable has to wait. After a change that does not have to wait, the entry lasts
// for catchUpTime.
func (p *postponed) record(id wire.ID, waits bool) {
	previous, known := p.all[id]
	known = known && !previous.expired()
	switch {
	case known && waits:
		p.all[id] = postponement{order: previous.order, since: previous.since, expiresAt: time.Now().Add(resendTimeout)}
	case known:
		p.all[id] = postponement{order: previous.order, since: previous.since, expiresAt: time.Now().Add(catchUpTime)}
	case !waits:
		delete(p.all, id)
	default:
		p.last++
		if p.all == nil {
			p.all = map[wire.ID]postponement{}
		} else if p.last%maxPostponed == 0 {
			maps.DeleteFunc(p.all, func(_ wire.ID, entry postponement) bool { return entry.expired() })
		}

		if len(p.all) < maxPostponed {
			p.all[id] = postponement{order: p.last, since: time.Now(), expiresAt: time.Now().Add(resendTimeout)}
		}
	}
}

func (p *postponed) recordAll(changes []commit.Change) {
	for _, c := range changes {
		p.record(c.Variable, true)
	}
}

// markDependent records that a variable waits only for other variables.
func (p *postponed) markDependent(id wire.ID) {
	if entry, known := p.all[id]; known {
		entry.dependent = true
		p.all[id] = entry
	}
}

// isBlocked reports whether the hook of id has read another variable whose changes wait. A variable that itself waits only for
// others counts only if it began to wait before id did. So no two variables wait for each other.
func (p *postponed) isBlocked(id wire.ID, reads []wire.ID) bool {
	own, waits := p.all[id]
	return slices.ContainsFunc(reads, func(read wire.ID) bool {
		other, known := p.all[read]
		return read != id && known && !other.expired() && (!other.dependent || !waits || own.expired() || other.order < own.order)
	})
}

// expectsDependency reports whether the refusal of a relayed change has to wait, because its hook has read another variable.
// Changes of peers, and changes that are resubmitted after a restore, arrive variable by variable instead of in the order in
// which they were made. So the change that allows this one may still follow, as long as such changes keep arriving.
func (p *postponed) expectsDependency(id wire.ID, reads []wire.ID) bool {
	if !slices.ContainsFunc(reads, func(read wire.ID) bool { return read != id }) {
		return false
	}

	own, waits := p.all[id]
	if !waits || own.expired() {
		p.lastRelayed = time.Now()
		return true
	}

	return time.Since(p.lastRelayed) < catchUpTime && time.Since(own.since) < maxDependencyWait
}
