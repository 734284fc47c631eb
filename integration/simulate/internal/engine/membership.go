package engine

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/model"
)

// membership is the log of views. The position of a view is its number.
type membership struct {
	model.Log[*view.Table]
	w        *world
	changing sync.Mutex
}

func newMembership(w *world, initialMembers []view.Member) *membership {
	ms := &membership{w: w}
	ms.Add(view.Frozen(1, nil, initialMembers...))

	return ms
}

func (ms *membership) newest() *view.Table {
	all := ms.All()

	return all[len(all)-1]
}

// change logs a view in which one member differs, unless edit returns false. It returns the number of the newest view.
func (ms *membership) change(id view.SiloID, edit func(*view.Member) bool) uint64 {
	ms.changing.Lock()
	defer ms.changing.Unlock()

	before := ms.newest()
	member, _ := before.Member(id)
	state := member.State
	if !edit(&member) {
		return before.Number
	}
	if member.State != state {
		member.Since = before.Number + 1
	}

	others := slices.DeleteFunc(slices.Clone(before.Members), func(m view.Member) bool { return m.ID == id })
	next := view.Frozen(before.Number+1, nil, append(others, member)...)
	ms.w.Note("* view %d: %s", next.Number, describe(next.Members))

	return ms.Add(next)
}

// advance brings an incarnation to a later state, unless it has ended. It returns the number of the newest view.
func (ms *membership) advance(run view.Run, state view.State) uint64 {
	return ms.change(run.ID, func(m *view.Member) bool {
		if m.Run != run || m.State >= state {
			return false
		}

		m.State = state
		return true
	})
}

// setVoter gives a store a vote or takes it. It returns the number of the newest view.
func (ms *membership) setVoter(id view.SiloID, votes bool) uint64 {
	return ms.change(id, func(m *view.Member) bool {
		changes := m.Voter != votes
		m.Voter = votes
		return changes
	})
}

// describe lists members for the history.
func describe(members []view.Member) string {
	var words []string
	for _, m := range members {
		word := fmt.Sprint(m.Run, " ", m.State)
		if m.Voter {
			word += " voter"
		}
		words = append(words, word)
	}

	return strings.Join(words, ", ")
}

// govern moves votes, as the leader of the membership does, until the simulation ends.
func (w *world) govern() {
	for {
		time.Sleep(model.UpTo(model.Pick(100*time.Millisecond, time.Second)))
		w.moveVote()
	}
}

// moveVote gives one active silo a vote, or takes one from a silo that is not active. A dead voter often keeps its vote.
func (w *world) moveVote() {
	members := w.membership.newest().Members
	m := model.Pick(members...)

	activeVoters := 0
	for _, other := range members {
		if other.Voter && other.State == view.Active {
			activeVoters++
		}
	}

	switch {
	case m.State == view.Active && activeVoters < w.wantedVoters():
		w.membership.setVoter(m.ID, true)
	case m.State != view.Active && activeVoters > 0 && w.faulty.Err() == nil:
		w.membership.setVoter(m.ID, false)
	}
}
