package linked

import (
	"slices"
	"sync"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/model"
)

// membership is the log of views. It stands for package cluster/silo/internal/membership.
type membership struct {
	views    model.Log[*view.Table]
	first    uint64 // the number before that of the first view
	changing sync.Mutex
}

// bootstrapMembership logs a view in which all machines are active.
func (c *Cluster) bootstrapMembership() {
	number := c.membership.first + 1

	var initialMembers []view.Member
	for _, m := range c.allMachines() {
		m.isInitialMember = true

		member := m.member(1)
		member.State = view.Active
		member.Voter = true
		member.Since = number
		initialMembers = append(initialMembers, member)
	}

	c.membership.views.Add(view.Frozen(number, nil, initialMembers...))
}

func (c *Cluster) newestView() *view.Table {
	all := c.membership.views.All()

	return all[len(all)-1]
}

// changeMember logs a view in which one member differs, unless edit returns false. It returns the number of the newest view.
func (c *Cluster) changeMember(id view.SiloID, edit func(*view.Member) bool) uint64 {
	c.membership.changing.Lock()
	defer c.membership.changing.Unlock()

	before := c.newestView()
	member, _ := before.Member(id)
	state := member.State
	if !edit(&member) {
		return before.Number
	}

	number := before.Number + 1
	if member.State != state {
		member.Since = number
	}

	others := slices.DeleteFunc(slices.Clone(before.Members), func(m view.Member) bool { return m.ID == id })
	c.n.Note("* view %d: %v is %v; it votes: %v", number, member.Run, member.State, member.Voter)
	c.membership.views.Add(view.Frozen(number, nil, append(others, member)...))

	return number
}

// advance brings an incarnation to a later state, unless it has ended. It returns the number of the newest view.
func (c *Cluster) advance(run view.Run, state view.State) uint64 {
	return c.changeMember(run.ID, func(m *view.Member) bool {
		if m.Run != run || m.State >= state {
			return false
		}

		m.State = state
		m.Voter = m.Voter || state == view.Active
		return true
	})
}

// takeVote takes the vote of a dead store, so that other silos get its variables. Unless the store is lost, two active silos must
// remain. Then each write has two replicas, and survives the loss of a disk. It returns the number of the newest view.
func (c *Cluster) takeVote(id view.SiloID, lost bool) uint64 {
	return c.changeMember(id, func(m *view.Member) bool {
		active := slices.DeleteFunc(c.newestView().Keepers(), func(keeper view.Member) bool { return keeper.State != view.Active })
		if !m.Voter || !lost && len(active) < 2 {
			return false
		}

		m.Voter = false
		return true
	})
}
