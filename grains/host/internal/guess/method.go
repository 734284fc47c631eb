package guess

import (
	"time"

	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
	"github.com/martinelli-go/martinelli/grains/wire"
)

const (
	// lossWeight is how many smooth blocks make up for one that had to run again.
	lossWeight = 4
	// proof is how many guesses in a row must be right before blocks follow them.
	proof = 4
	// round is after how many blocks the guesses are judged.
	round = 128
	// A method whose guesses do not help rests for a second, and twice as long each time, up to longestRest.
	longestRest = 256 * time.Second
)

// Method is what a silo knows of the blocks that one method begins. When they often undo each other, it studies their calls.
// When it can foresee those, the blocks get plans. That ends when they no longer meet, or fail in spite of their plans.
//
// The zero value is ready. It is not safe for concurrent use.
type Method struct {
	losses int    // lossWeight for each block that ran again, less one for each other
	study  *study // nil while nothing is guessed
	rest   time.Duration
	until  time.Time // the end of that rest
}

type study struct {
	rules
	right int // guesses in a row, up to proof. There it stays

	blocks, crowded, vain int // of this round
}

// Block is how a block went.
type Block struct {
	Tries int
	// Call is nil unless the method was studied when the call began.
	Call *Call
	// Called has the other grains of its last try, each once. It counts only if the block has committed.
	Called    []wire.ID
	Committed bool
	// Planned says that it has asked for places. Busy is in how many of its lines it has found others.
	Planned bool
	Busy    int
}

// Studied says whether the arguments of calls are wanted.
func (m *Method) Studied() bool { return m.study != nil }

// Plan returns the plan for a block of a call, or nil.
func (m *Method) Plan(c Call) []wire.ID {
	if m.study == nil || m.study.right < proof {
		return nil
	}
	if plan := m.study.plan(c); len(plan) <= wire.MaxPlan {
		return plan
	}
	return nil
}

// Ended notes a block. It seldom asks for the time.
func (m *Method) Ended(b Block, now func() time.Time) {
	switch {
	case m.study != nil:
		if m.study.note(b); m.study.blocks == round {
			m.judge(now())
		}
	case b.Tries <= 1:
		m.losses = max(m.losses-1, 0)
	case now().Before(m.until):
	default:
		if m.losses += lossWeight; m.losses >= lossWeight*tuning.Get().GuessAfter {
			m.losses, m.study = 0, &study{}
		}
	}
}

func (s *study) note(b Block) {
	if b.Call == nil || s.right == proof && !b.Planned { // it began too early to tell anything
		return
	}
	s.blocks++
	if s.right < proof {
		s.vain++
		s.practise(b)
		return
	}
	if b.Tries > 1 || b.Committed && !s.foresee(*b.Call, b.Called) {
		s.vain++
	}
	if b.Busy > 1 { // one busy grain passes its lock on without a plan
		s.crowded++
	}
}

// practise tries the rules on a block that has not followed them.
func (s *study) practise(b Block) {
	switch {
	case !b.Committed || len(b.Called) > wire.MaxPlan:
	case !s.foresee(*b.Call, b.Called):
		s.rules, s.right = learn(*b.Call, b.Called), 0
	case crosses(b.Call.own, b.Called):
		if s.right++; s.right == proof {
			s.blocks, s.vain = 0, 0
		}
	}
}

func (m *Method) judge(now time.Time) {
	s := m.study
	switch {
	case s.vain > round/4:
		// A plan helps only if all silos follow it. So rests end at round times, when the others' do.
		m.rest = min(max(2*m.rest, time.Second), longestRest)
		m.study, m.until = nil, now.Truncate(m.rest).Add(m.rest)
	case s.crowded < round/8:
		m.study = nil
	default:
		m.rest, s.blocks, s.crowded, s.vain = 0, 0, 0, 0
	}
}
