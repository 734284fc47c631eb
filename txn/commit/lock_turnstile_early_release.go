package commit

import (
	"slices"

	mutations "github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
)

// This file implements early lock release, which the exported names call passing the lock on. An attempt that has changed a busy
// grain may free the lock when its call returns, before the attempt is submitted. The next attempt reads the tentative version,
// and fails if the first attempt fails (lock retiring in Bamboo; Guo et al., SIGMOD 2021). One version must stand for one value,
// so an attempt never reacquires a lock that it has released early.
//
// A failure then aborts all attempts that have built on the failed one. So Returned recommends early release only after a streak
// of attempts for which it would have worked. The required streak doubles when a failure comes too soon: see endStreak.
// grains/host asks Returned, and then calls Pass.

// maxStreak bounds the number of consecutive successful attempts that can be required.
const maxStreak = 1 << 16

// earlyRelease is a turnstile's state for early lock release.
type earlyRelease struct {
	released     []Holder // the attempts that have released the lock early, and for which Release has not been called yet
	lastReturned Attempt  // the last attempt whose call returned while holding the lock
	streak       uint32
	doublings    uint8 // how often the tuning parameter PassStreak has been doubled

	relock mutations.Switch // a fault for tests: an attempt may reacquire a lock
}

func (p *earlyRelease) required() uint32 { return tuning.Get().PassStreak << p.doublings }

// endStreak is called after a failure. The attempts beyond the required streak were advised to release early. If there were at
// least tuning.Values.WorthStreak of them, early release has paid off, and the required streak is halved. If there were fewer, it
// is doubled. A failure before the required streak was reached leaves the requirement unchanged.
func (p *earlyRelease) endStreak() {
	switch required := p.required(); {
	case p.streak >= required+tuning.Get().WorthStreak && p.doublings > 0:
		p.doublings--
	case p.streak >= required && p.streak < required+tuning.Get().WorthStreak && required < maxStreak:
		p.doublings++
	}

	p.streak = 0
}

// Returned records that a call of an attempt has left, and reports whether the attempt should release the lock early.
func (t *Turnstile) Returned(a Attempt) (shouldRelease bool) {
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
	if p.lastReturned == a {
		p.endStreak()
		return false
	}

	p.lastReturned = a

	// A streak grows only while calls are waiting here. Once it is long enough, it continues to grow without waiters.
	if len(t.queue) > 0 || p.streak >= p.required() {
		p.streak = min(p.streak+1, maxStreak+tuning.Get().WorthStreak)
	}

	return p.required() > 0 && p.streak > p.required() // a PassStreak of 0 disables early release
}

// Failed records that an attempt which has called this grain is aborted. Call it before Release. A wound at this grain does not
// count as a failure, because early release prevents such wounds.
func (t *Turnstile) Failed(a Attempt) {
	if t.earlyRelease != nil && !(t.lock.Attempt == a && t.lockWounded) {
		t.earlyRelease.endStreak()
	}
}

// Pass permanently releases the lock of an attempt that continues to run (early lock release). It returns false if the attempt
// does not hold the lock, has the turn or is wounded. If it returns true, the host must make the attempt's changes current before
// another call runs.
func (t *Turnstile) Pass(a Attempt) (ok bool, signals []Signal) {
	t.signals = t.signals[:0]
	if t.lock.Attempt != a || t.turn.holder.Attempt == a || t.lockWounded {
		return false, nil
	}

	if t.earlyRelease == nil {
		t.earlyRelease = &earlyRelease{}
	}

	if len(t.earlyRelease.released) >= tuning.Get().MaxPassed {
		return false, nil
	}

	t.earlyRelease.released = append(t.earlyRelease.released, t.lock)
	t.lock = Holder{}
	return true, t.grantOrWound()
}

// Passed reports whether an attempt has released the lock early, and Release has not been called for it yet. Lock refuses such an
// attempt.
func (t *Turnstile) Passed(a Attempt) bool {
	return t.earlyRelease.find(a) >= 0 && !t.earlyRelease.relock.On()
}

// WoundPassed wounds the attempts that have released the lock early and are younger than holder, which waits for their outcomes.
func (t *Turnstile) WoundPassed(holder Holder) []Signal {
	t.signals = t.signals[:0]
	for i := 0; t.earlyRelease != nil && i < len(t.earlyRelease.released); i++ {
		if p := t.earlyRelease.released[i]; holder.mayWound(p) {
			t.emit(Signal{Kind: Wound, Attempt: p.Attempt})
		}
	}

	return t.signals
}

func (p *earlyRelease) find(a Attempt) int {
	if p == nil {
		return -1
	}
	return slices.IndexFunc(p.released, func(h Holder) bool { return h.Attempt == a })
}

func (p *earlyRelease) release(a Attempt) {
	if i := p.find(a); i >= 0 {
		p.released = slices.Delete(p.released, i, i+1)
	}
}
