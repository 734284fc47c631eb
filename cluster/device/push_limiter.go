package device

// See doc.go for the terms that this file uses.

// pushLimiter batches a device's pushes. A push costs the device and the silos much more than a change. So a device that writes
// in a loop collects its changes for at most one tick, while a device that writes occasionally pushes at once.
type pushLimiter struct {
	pushes     int    // pushes in the current tick
	ordinals   uint64 // changeLogs.ordinals when the tick began
	urgentUpTo uint64 // a caller is waiting for the changes up to this ordinal
	suspended  bool   // see [Machine.GiveWay]
}

const (
	// immediatePushes is how many pushes per tick are sent without delay.
	immediatePushes = 4
	// burstChanges is how many changes in one tick count as a burst.
	burstChanges = 16
	// fullBatchChanges is the number of pending changes that are pushed without further delay, unless GiveWay is on. The answer
	// to a much larger push would keep a browser busy for longer.
	fullBatchChanges = 32
)

// Hurry makes the device push all changes made so far without delay. It returns the ordinal of the last change, for use with Waits.
func (m *Machine) Hurry() (ordinal uint64) { return m.pusher.markUrgent() }

// GiveWay suspends pushes, or resumes them. Changes that were made before the session began, or before a call to Hurry, are
// pushed even while pushes are suspended.
func (m *Machine) GiveWay(on bool) { m.pusher.setSuspended(on) }

func (pu *pusher) markUrgent() (ordinal uint64) {
	pu.limiter.urgentUpTo = pu.logs.ordinals
	return pu.limiter.urgentUpTo
}

func (pu *pusher) setSuspended(on bool) { pu.limiter.suspended = on }

// isDue reports whether the changes from the ordinal first onwards may be pushed now.
func (pu *pusher) isDue(first uint64) bool {
	p := &pu.limiter
	return p.allows(first, pu.logs.ordinals) && (!p.suspended || first <= p.urgentUpTo)
}

// allows reports whether the changes with the ordinals first to last may be pushed now.
func (p *pushLimiter) allows(first, last uint64) bool {
	return p.pushes < immediatePushes || first <= p.urgentUpTo || last-first+1 >= fullBatchChanges
}

// tick begins the next tick.
func (p *pushLimiter) tick(ordinals uint64) {
	p.pushes = 0
	if ordinals-p.ordinals >= burstChanges {
		p.pushes = immediatePushes - 1
	}
	p.ordinals = ordinals
}
