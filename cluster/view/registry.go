package view

import (
	"cmp"
	"slices"
)

// The Registry is the state machine of the membership log, and every silo has one. Apply runs an entry's commands on a
// pendingView, which copies the members or pools when it first modifies them. If anything has changed, assignSlots (pools.go) updates
// the slots, and the result is the next Table. Renewals alone do not create a new view. snapshot.go saves and restores the state.
//
// A pool is a set of kinds that the same members host, and has one row for each slot. The row names the member that serves the
// slot now (its holder), the member that should (its target), and the holder's fencing token.

// Registry is the replicated state machine of the membership log, which derives views from the log's entries. One goroutine at a
// time drives it, in log order. The same entries produce the same views on every silo.
type Registry struct {
	table            *Table
	lastRenewals     map[SiloID]uint64 // the timestamp of each live member's last renewal, 0 before the first; so its length is the number of live members
	lastMemberNumber memberNumber      // the last member number that was assigned to an incarnation
	lastPoolID       uint64            // the number of pools created so far

	absences []Absence // see Absent; the slice is replaced, and never modified
}

// Applied is the result of applying one entry.
type Applied struct {
	// Table is the newest view. It is the previous view if the entry did not create one.
	Table *Table
	// Outcomes lists the outcome of each command, in order.
	Outcomes []Outcome
	// Renewed lists the renewals that took effect.
	Renewed []Renewal
}

// NewRegistry returns a Registry in its state before the first entry: view 0, without members.
func NewRegistry() *Registry {
	t := &Table{}
	t.index()
	return &Registry{table: t, lastRenewals: map[SiloID]uint64{}}
}

// NewRegistryAfter is like NewRegistry, but its views are numbered from number on. It is for a cluster that continues with the
// states of another cluster. Fencing tokens are view numbers, and providers refuse a token that is less than an earlier owner's,
// so the new cluster needs greater numbers.
func NewRegistryAfter(number uint64) *Registry {
	g := NewRegistry()
	g.table.Number = number
	return g
}

// Table returns the newest view.
func (g *Registry) Table() *Table { return g.table }

// Current returns the newest view together with every member's last renewal, as if a single entry had produced them all. A silo
// continues from this after it has restored a snapshot.
func (g *Registry) Current() Applied {
	a := Applied{Table: g.table}
	for _, m := range g.table.Members {
		if timestamp := g.lastRenewals[m.ID]; m.Alive() && timestamp > 0 {
			a.Renewed = append(a.Renewed, Renewal{m.Run, timestamp})
		}
	}

	return a
}

// Apply applies one entry. An entry that cannot be decoded changes nothing; the error matches
// [ErrMalformed]. A view costs O(Slots) for each pool; an entry of renewals alone costs O(renewals).
func (g *Registry) Apply(entry []byte) (Applied, error) {
	commands, err := DecodeCommands(entry)
	if err != nil {
		return Applied{Table: g.table}, err
	}

	next := &pendingView{registry: g, table: &Table{
		Number: g.table.Number + 1, Members: g.table.Members, pools: g.table.pools, ledgerPlacement: g.table.ledgerPlacement,
	}}
	next.table.relocations = g.table.relocations
	var a Applied
	for _, c := range commands {
		a.Outcomes = append(a.Outcomes, next.apply(c))
	}

	if next.membersChanged || next.rowsChanged {
		next.pruneDead()
		g.assignSlots(next.table, next.membersChanged, next.leader)
		next.table.index()
		g.table = next.table
	}

	a.Table = g.table
	a.Renewed = next.renewed
	return a, nil
}

// pendingView is the next view, while an entry's commands are being applied to it.
type pendingView struct {
	registry       *Registry
	table          *Table
	membersChanged bool // table.Members has been copied and modified
	rowsChanged    bool // table.pools has been copied and modified
	renewed        []Renewal
	leader         memberNumber // the silo to which a Relocate sends its kinds, or 0
}

func (c *pendingView) apply(command Command) Outcome {
	switch x := command.(type) {
	case Join:
		return c.join(x.Member)
	case Ready:
		return c.transition(x.Run, Joining, Active)
	case Leave:
		if m := c.liveMember(x.Run); m != nil && m.State == Joining {
			return c.transition(x.Run, Joining, Leaving)
		}
		return c.transition(x.Run, Active, Leaving)
	case Left:
		return c.left(x.Run)
	case Renew:
		return c.renew(x.Renewals)
	case Release:
		return c.release(x)
	case Remove:
		return c.remove(x)
	case Promote:
		return c.setVoter(x.ID, true)
	case Demote:
		return c.setVoter(x.ID, false)
	case Steer:
		return c.steer(x)
	case Gather:
		return c.gather()
	case Absent:
		return c.recordAbsences(x)
	case Relocate:
		return c.relocate(x)
	}

	return Unknown
}

// liveMember returns the member for an incarnation if it is alive, or nil. The member is read-only: editMembers returns a copy to
// modify.
func (c *pendingView) liveMember(r Run) *Member {
	if i, ok := c.table.find(r.ID); ok && c.table.Members[i].Run == r && c.table.Members[i].Alive() {
		return &c.table.Members[i]
	}
	return nil
}

// editMembers returns the members for modification. Its first call copies them, because the previous table shares them.
func (c *pendingView) editMembers() []Member {
	if !c.membersChanged {
		c.membersChanged, c.table.Members = true, slices.Clone(c.table.Members)
	}
	return c.table.Members
}

func (c *pendingView) setState(i int, s State) {
	m := &c.editMembers()[i]
	m.State = s
	m.Since = c.table.Number

	if s == Dead {
		delete(c.registry.lastRenewals, m.ID)
	}
}

func (c *pendingView) join(m Member) Outcome {
	i, known := c.table.find(m.ID)
	if known {
		previous := &c.table.Members[i]
		switch {
		case previous.Run == m.Run && previous.Alive():
			return Already
		case previous.Incarnation >= m.Incarnation:
			return Outdated
		case previous.Alive():
			return Occupied
		}

		m.Voter = previous.Voter // the vote belongs to the store, and outlasts the incarnation
	} else {
		m.Voter = false
		if len(c.registry.lastRenewals) >= maxMembers {
			return Full
		}
		c.table.Members = slices.Insert(c.editMembers(), i, Member{})
	}

	c.registry.endAbsence(m.ID)
	c.registry.lastMemberNumber++
	m.memberNumber = c.registry.lastMemberNumber
	c.registry.lastRenewals[m.ID] = 0
	c.editMembers()[i] = m
	c.setState(i, Joining)

	return Done
}

// transition moves a member from one state to the next.
func (c *pendingView) transition(r Run, from, to State) Outcome {
	m := c.liveMember(r)
	switch {
	case m == nil:
		return Unknown
	case m.State == to:
		return Already
	case m.State != from:
		return Outdated
	}

	i, _ := c.table.find(r.ID)
	c.setState(i, to)
	return Done
}

func (c *pendingView) left(r Run) Outcome {
	m := c.liveMember(r)
	if m == nil {
		return Unknown
	}

	for _, p := range c.table.pools {
		for slot := range p.rows {
			if p.rows[slot].holder == m.memberNumber {
				return Holding
			}
		}
	}

	i, _ := c.table.find(r.ID)
	c.setState(i, Dead)
	return Done
}

func (c *pendingView) remove(command Remove) Outcome {
	if c.liveMember(command.Run) == nil {
		return Unknown
	}

	// The leader has waited only for the lease of the renewal with the timestamp command.Mark to expire. A later renewal means
	// that a lease may still be valid.
	if c.registry.lastRenewals[command.Run.ID] != command.Mark {
		return Renewed
	}

	i, _ := c.table.find(command.Run.ID)
	c.setState(i, Dead)
	return Done
}

func (c *pendingView) renew(renewals []Renewal) Outcome {
	outcome := Already
	for _, r := range renewals {
		if c.liveMember(r.Run) != nil && c.registry.lastRenewals[r.Run.ID] < r.Mark {
			c.registry.lastRenewals[r.Run.ID] = r.Mark
			c.renewed = append(c.renewed, r)
			outcome = Done
		}
	}

	return outcome
}

func (c *pendingView) release(command Release) Outcome {
	m := c.liveMember(command.Run)
	if m == nil {
		return Unknown
	}

	i := slices.IndexFunc(c.table.pools, func(p *pool) bool { return p.id == command.Pool })
	if i < 0 {
		return Outdated
	}

	p := *c.table.pools[i]
	rows := *p.rows
	released := 0
	for n, h := range command.Held {
		r := &rows[h.Slot]
		isRedirected := n < len(command.targets) && r.target != command.targets[n]
		if r.holder == m.memberNumber && r.token == h.Token && !isRedirected {
			r.holder = 0 // assignSlots gives the slot to its target, in this same view
			released++
		}
	}

	if released == 0 {
		return Outdated
	}

	if !c.rowsChanged {
		c.rowsChanged, c.table.pools = true, slices.Clone(c.table.pools)
	}

	p.rows = &rows
	c.table.pools[i] = &p
	return Done
}

func (c *pendingView) setVoter(id SiloID, isVoter bool) Outcome {
	i, ok := c.table.find(id)
	switch {
	case !ok:
		return Unknown
	case c.table.Members[i].Voter == isVoter:
		return Already
	}

	c.editMembers()[i].Voter = isVoter
	return Done
}

// pruneDead drops the members that died first if more than maxDead dead members are listed. A voter stays listed as long as it
// votes, because variables are stored on it.
func (c *pendingView) pruneDead() {
	var dead []uint64
	for i := range c.table.Members {
		if m := &c.table.Members[i]; !m.Alive() && !m.Voter {
			dead = append(dead, m.Since)
		}
	}

	for excess := len(dead) - maxDead; excess > 0; excess-- {
		oldest := -1
		for i, m := range c.editMembers() {
			if !m.Alive() && !m.Voter && (oldest < 0 || cmp.Less(m.Since, c.table.Members[oldest].Since)) {
				oldest = i
			}
		}

		c.table.Members = slices.Delete(c.table.Members, oldest, oldest+1)
	}
}
