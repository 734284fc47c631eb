package device

// pace says when a hand-in may go. A hand-in costs the device and the silos much more than a change. So a device that writes in a
// loop collects its changes, for a tick at most. One that writes now and then hands in at once.
type pace struct {
	used     int    // hand-ins in this tick
	turns    uint64 // changeLogs.turns when the tick began
	hurried  uint64 // somebody waits for the changes up to this turn
	givesWay bool   // see [Machine.GiveWay]
}

const (
	// promptHandIns is how many hand-ins of one tick go at once.
	promptHandIns = 4
	// burstChanges is how many changes in one tick are a burst.
	burstChanges = 16
	// enoughChanges is how many waiting changes are handed in without further delay, unless GiveWay is on. The answer to
	// many more keeps a browser busy for longer.
	enoughChanges = 32
)

// Hurry has all changes so far handed in without a pause. It returns the turn of the last one, for Waits.
func (m *Machine) Hurry() (mark uint64) { return m.handIns.hurry() }

// GiveWay holds back hand-ins, or lets them go on. Changes that were made before a session began, or before a call of Hurry,
// are not held back.
func (m *Machine) GiveWay(on bool) { m.handIns.giveWay(on) }

func (hi *handIns) hurry() (mark uint64) {
	hi.pace.hurried = hi.logs.turns
	return hi.pace.hurried
}

func (hi *handIns) giveWay(on bool) { hi.pace.givesWay = on }

// due says whether the changes from a turn on may be handed in now.
func (hi *handIns) due(first uint64) bool {
	p := &hi.pace
	return p.allows(first, hi.logs.turns) && (!p.givesWay || first <= p.hurried)
}

// allows says whether the changes from a turn on may be handed in now. last is the turn of the last of them.
func (p *pace) allows(first, last uint64) bool {
	return p.used < promptHandIns || first <= p.hurried || last-first+1 >= enoughChanges
}

// tick begins the next tick.
func (p *pace) tick(turns uint64) {
	p.used = 0
	if turns-p.turns >= burstChanges {
		p.used = promptHandIns - 1
	}
	p.turns = turns
}
