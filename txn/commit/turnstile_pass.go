package commit

import (
	"slices"

	mutations "github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
)

// This file has early lock release, which the exported names call passing the lock on. An attempt that has changed a busy
// grain may free the lock when its call returns, before it is submitted. The next attempt reads the tentative version, and
// fails if the first attempt fails (the retiring of locks in Bamboo; Guo et al., SIGMOD 2021). One version must stand for
// one value, so an attempt never gets back a lock that it has released early.
//
// A failure then aborts all successors. So Returned advises early release only after a streak of attempts for which it would
// have worked. The required streak doubles when a failure comes too soon: see endStreak. grains/host asks Returned, and then
// calls Pass.

// longestStreak bounds how many attempts in a row must have gone well.
const longestStreak = 1 << 16

// earlyRelease is what a turnstile knows about early lock release.
type earlyRelease struct {
	passed   []Holder // have released the lock early, and Release has not been called for them yet
	returned Attempt  // whose call has returned last with the lock
	streak   uint32
	extra    uint8 // doublings of the tuning PassStreak

	relock mutations.Switch // a fault for tests: an attempt gets a lock back
}

func (p *earlyRelease) required() uint32 { return tuning.Get().PassStreak << p.extra }

// endStreak follows a failure. The attempts beyond the required streak were advised to release early. If there were
// WorthStreak of them, that has paid off, and the required streak halves. If there were fewer, it doubles. A failure before
// the required streak was reached changes neither.
func (p *earlyRelease) endStreak() {
	switch required := p.required(); {
	case p.streak >= required+tuning.Get().WorthStreak && p.extra > 0:
		p.extra--
	case p.streak >= required && p.streak < required+tuning.Get().WorthStreak && required < longestStreak:
		p.extra++
	}

	p.streak = 0
}

// Returned notes that a call of an attempt has left, and says whether the attempt should pass the lock on.
func (t *Turnstile) Returned(a Attempt) (pass bool) {
	if t.lock.Attempt != a {
		return false
	}

	if t.earlyRelease == nil {
		if len(t.queue) == 0 {
			return false
		}
		t.earlyRelease = &earlyRelease{}
	}

	p := t.earlyRelease
	// The attempt has called this grain again. It would have failed if it had released the lock after its first call.
	if p.returned == a {
		p.endStreak()
		return false
	}

	p.returned = a

	// A streak grows only while calls wait here. Once it is long enough, it goes on growing without them.
	if len(t.queue) > 0 || p.streak >= p.required() {
		p.streak = min(p.streak+1, longestStreak+tuning.Get().WorthStreak)
	}

	return p.required() > 0 && p.streak > p.required() // PassStreak 0: never advise it
}

// Failed notes that an attempt which was here is aborted. It comes before Release. A wound at this grain does not count:
// passing prevents those.
func (t *Turnstile) Failed(a Attempt) {
	if t.earlyRelease != nil && !(t.lock.Attempt == a && t.lockWounded) {
		t.earlyRelease.endStreak()
	}
}

// Pass frees the lock of an attempt that goes on, for good. It returns false if the attempt lacks the lock, has the turn
// or is wounded. After true the host makes the attempt's changes current, before another call runs.
func (t *Turnstile) Pass(a Attempt) (ok bool, out []Signal) {
	t.out = t.out[:0]
	if t.lock.Attempt != a || t.turn.holder.Attempt == a || t.lockWounded {
		return false, nil
	}

	if t.earlyRelease == nil {
		t.earlyRelease = &earlyRelease{}
	}

	if len(t.earlyRelease.passed) >= tuning.Get().MaxPassed {
		return false, nil
	}

	t.earlyRelease.passed = append(t.earlyRelease.passed, t.lock)
	t.lock = Holder{}
	return true, t.settle()
}

// Passed says whether an attempt has passed the lock on, and is not released. Lock refuses it.
func (t *Turnstile) Passed(a Attempt) bool {
	return t.earlyRelease.find(a) >= 0 && !t.earlyRelease.relock.On()
}

// WoundPassed wounds the attempts that have passed the lock on and are younger than one that waits for their outcomes.
func (t *Turnstile) WoundPassed(by Holder) []Signal {
	t.out = t.out[:0]
	for i := 0; t.earlyRelease != nil && i < len(t.earlyRelease.passed); i++ {
		if p := t.earlyRelease.passed[i]; by.before(p) {
			t.emit(Signal{Kind: Wound, Attempt: p.Attempt})
		}
	}

	return t.out
}

func (p *earlyRelease) find(a Attempt) int {
	if p == nil {
		return -1
	}
	return slices.IndexFunc(p.passed, func(h Holder) bool { return h.Attempt == a })
}

func (p *earlyRelease) release(a Attempt) {
	if i := p.find(a); i >= 0 {
		p.passed = slices.Delete(p.passed, i, i+1)
	}
}
