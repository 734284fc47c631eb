package commit

import (
	"slices"

	mutations "github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
)

// An attempt that has changed a hot grain may pass its lock on when its call returns, before it is submitted. The next
// attempt reads the version that it would make, and fails if it fails (the retiring of locks in Bamboo; Guo et al., SIGMOD
// 2021). One name must stand for one value, so an attempt never gets a lock back that it has passed on.
//
// A failure then costs all successors. So a turnstile advises passing only after a streak of attempts for which it would
// have worked, and requires a longer streak after each failure.

// longestStreak bounds how many attempts in a row must have gone well.
const longestStreak = 1 << 16

// passing is what a turnstile knows about early lock release.
type passing struct {
	passed   []Holder // and not released
	returned Attempt  // whose call has returned last with the lock
	streak   uint32
	extra    uint8 // doublings of the tuning PassStreak

	relock mutations.Switch // a fault for tests: an attempt gets a lock back
}

func (p *passing) required() uint32 { return tuning.Get().PassStreak << p.extra }

// endStreak follows a failure. It requires a longer streak if passing has not paid off, and a shorter one if it has.
func (p *passing) endStreak() {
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
	if t.passing == nil {
		if len(t.queue) == 0 {
			return false
		}
		t.passing = &passing{}
	}
	p := t.passing
	if p.returned == a {
		p.endStreak()
		return false
	}
	p.returned = a
	if len(t.queue) > 0 || p.streak >= p.required() {
		p.streak = min(p.streak+1, longestStreak+tuning.Get().WorthStreak)
	}
	return p.required() > 0 && p.streak > p.required()
}

// Failed notes that an attempt which was here is aborted. It comes before Release. A wound at this grain does not count:
// passing prevents those.
func (t *Turnstile) Failed(a Attempt) {
	if t.passing != nil && !(t.lock.Attempt == a && t.lockWounded) {
		t.passing.endStreak()
	}
}

// Pass frees the lock of an attempt that goes on, for good. It returns false if the attempt lacks the lock, has the turn
// or is wounded. After true the host makes the attempt's changes current, before another call runs.
func (t *Turnstile) Pass(a Attempt) (ok bool, out []Signal) {
	t.out = t.out[:0]
	if t.lock.Attempt != a || t.turn.holder.Attempt == a || t.lockWounded {
		return false, nil
	}
	if t.passing == nil {
		t.passing = &passing{}
	}
	if len(t.passing.passed) >= tuning.Get().MaxPassed {
		return false, nil
	}
	t.passing.passed = append(t.passing.passed, t.lock)
	t.lock = Holder{}
	return true, t.settle()
}

// Passed says whether an attempt has passed the lock on, and is not released. Lock refuses it.
func (t *Turnstile) Passed(a Attempt) bool {
	return t.passing.find(a) >= 0 && !t.passing.relock.On()
}

// WoundPassed wounds the attempts that have passed the lock on and are younger than one that waits for their outcomes.
func (t *Turnstile) WoundPassed(by Holder) []Signal {
	t.out = t.out[:0]
	for i := 0; t.passing != nil && i < len(t.passing.passed); i++ {
		if p := t.passing.passed[i]; by.before(p) {
			t.emit(Signal{Kind: Wound, Attempt: p.Attempt})
		}
	}
	return t.out
}

func (p *passing) find(a Attempt) int {
	if p == nil {
		return -1
	}
	return slices.IndexFunc(p.passed, func(h Holder) bool { return h.Attempt == a })
}

func (p *passing) release(a Attempt) {
	if i := p.find(a); i >= 0 {
		p.passed = slices.Delete(p.passed, i, i+1)
	}
}
