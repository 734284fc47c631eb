package view

import (
	"cmp"
	"maps"
	"slices"
	"time"
)

// The Lead is the state machine that the leader of the membership log runs. The host makes one for each term, and steps it
// with the requests of the silos' Keepers and the votes of their Detectors. It only proposes entries: it learns what
// happened from Applied, like every silo.

type (
	// Asked is a command that a silo sent by an Ask. The host has checked that the incarnation in the command is the sender.
	// The Lead ignores commands that only a leader may decide, such as Remove.
	Asked struct{ Command Command }
	// Vote is what one member thinks of another: a Verdict of its Detector.
	//
	//pb:options 1=By 2=About 3=Dead
	Vote struct {
		By, About Run
		Dead      bool
	}
	// Expel says that an administrator wants an incarnation removed. It is granted no lease any more, and is removed when
	// its last lease has run out. (A silo that can be reached is better told to Stop.)
	Expel struct{ Run Run }
)

func (Asked) input() {}
func (Vote) input()  {}
func (Expel) input() {}

// Propose is one entry for the log. It may fail, or its outcome stay in doubt: the machine proposes again
// what is still missing. An entry that comes into the log late, even in a later term, does no harm.
type Propose struct{ Commands []Command }

func (Propose) effect() {}

// Reject says that an incarnation is not let in, and why: an administrator has to know.
type Reject struct {
	Run Run
	Err error
}

func (Reject) effect() {}

// LeadConfig says how a leader decides.
type LeadConfig struct {
	Times Times
	// Votes is how many of those that probe a member must have found it dead, where there are as many to
	// vote. Default 2.
	Votes int
	// Fresh is how long a vote counts. Default 2 s, four probes.
	Fresh time.Duration
	// Format is the newest form that the cluster may write, see [Table.FormatOf]. Nil: [Table.Format].
	Format func(*Table) int
	// Founders is how many silos have founded the cluster. They become active in one entry, if they are ready within two
	// Times.Retry. Otherwise the first gets all slots, and has to give most of them away.
	Founders int
}

// Lead is the leader's side of the membership log, during one term: it batches renewals into entries, counts votes, and
// removes dead members. It takes Tick, Asked, Vote, Expel and Applied, and returns Propose and Reject.
//
// If enough of a member's probers think it dead, it is granted no lease any more. It is removed 1.1 leases after its last
// renewal was applied here. So is a silent member whose probers are all silent too. A member that does not renew, although
// nobody thinks it dead, is removed after two leases. Time in which the leader itself stood still does not count.
//
// A removal names the last renewal that the leader knew of, and is void if the log has a later one. So a removal that a
// deposed leader left behind harms nobody.
type Lead struct {
	cfg   LeadConfig
	hooks hooks

	now, last  time.Duration // now is the leader's own time, without stalls; last is the host's clock at the last Step
	table      *Table
	records    map[Run]*memberRecord
	batched    time.Duration // last entry of renewals
	ready      []Command     // of founders that wait for the others
	firstReady time.Duration // when the first of them asked
	gatherAt   time.Duration // when Gather may be proposed again
}

// memberRecord is what a leader knows of a member.
type memberRecord struct {
	lease   time.Duration         // the leader's own, or a longer one that the member shows
	mark    uint64                // of its last applied renewal
	renewed time.Duration         // when its last renewal was applied, or its silence began to count
	asks    uint64                // the mark that it asks with; 0: none waits
	over    bool                  // a later incarnation of its store wants to join, or it is to be expelled
	votes   map[Run]time.Duration // who thinks it dead, and when each last said so
	removal time.Duration         // when its removal was proposed last; negative: never

	// inherited is the age of its last renewal at the election (renewal_ages.go). It is zero once the member has asked for another.
	inherited time.Duration
}

// NewLead returns the machine of a leader whose first barrier is complete at now: a is what its registry
// holds (see [Registry.Current]). Every member counts as renewed in this moment, because nobody could
// renew while there was no leader. [Lead.Inherit] makes an exception for condemned members.
func NewLead(cfg LeadConfig, now time.Duration, a Applied) *Lead {
	cfg.Times = cfg.Times.withDefaults()
	if cfg.Votes <= 0 {
		cfg.Votes = 2
	}
	if cfg.Fresh <= 0 {
		cfg.Fresh = 2 * time.Second
	}
	if cfg.Format == nil {
		cfg.Format = (*Table).Format
	}

	l := &Lead{cfg: cfg, hooks: switched(), last: now, records: map[Run]*memberRecord{}, batched: -cfg.Times.Batch}
	l.applied(a)
	return l
}

// Step implements machine.Machine.
func (l *Lead) Step(now time.Duration, in Input, out []Effect) []Effect {
	passed := now - l.last
	if !l.hooks.stallsCount.On() {
		passed = min(passed, l.cfg.Times.Stall)
	}

	l.now += passed
	l.last = now

	switch in := in.(type) {
	case Applied:
		l.applied(in)
	case Asked:
		out = l.asked(in.Command, out)
	case Vote:
		l.vote(in)
	case Expel:
		if k := l.records[in.Run]; k != nil {
			k.over = true
		}
	case Unreachable:
		l.restartSilences()
	case Tick:
		out = l.remove(l.batch(l.activate(l.gather(out))))
	}

	return out
}

func (l *Lead) applied(a Applied) {
	if a.Table != l.table {
		l.table = a.Table
		for _, m := range a.Table.Members {
			if m.Alive() && l.records[m.Run] == nil {
				lease := max(l.cfg.Times.Lease, m.DistantLease())
				l.records[m.Run] = &memberRecord{lease: lease, renewed: l.now, removal: -1, votes: map[Run]time.Duration{}}
			}
		}

		maps.DeleteFunc(l.records, func(r Run, _ *memberRecord) bool {
			_, is := a.Table.Has(r)
			return !is
		})
	}

	for _, r := range a.Renewed {
		if k := l.records[r.Run]; k != nil {
			k.mark = r.Mark
			k.renewed = l.now
			k.inherited = 0
		}
	}
}

// asked handles a silo's command. Renewals are batched, and the Ready of founders waits for the others. A Join is checked
// first. Every other command that a silo may ask for is proposed as it is.
func (l *Lead) asked(c Command, out []Effect) []Effect {
	switch c := c.(type) {
	case Renew:
		for _, r := range c.Renewals {
			if k := l.records[r.Run]; k != nil && r.Mark > k.mark {
				k.asks = max(k.asks, r.Mark)
				k.inherited = 0
			}
		}

		return l.batch(out)
	case Ready:
		out = l.gather(out) // first, or the slots would move twice
		if slices.ContainsFunc(l.table.Members, func(m Member) bool { return m.State != Joining }) {
			break // the cluster is not new
		}

		if len(l.ready) == 0 {
			l.firstReady = l.now
		}
		if !slices.Contains(l.ready, Command(c)) {
			l.ready = append(l.ready, c)
		}

		return l.activate(out)
	case Join:
		m, known := l.table.Member(c.Member.ID)
		occupied := known && m.Alive() && m.Incarnation < c.Member.Incarnation
		if occupied {
			// The old incarnation gets no lease any more. It is removed at once only if the new one has proof of its
			// death (outlived.go).
			l.records[m.Run].over = true
			if !c.Member.Outlived(m.Run) {
				return out // the new incarnation asks again, until the old one is removed
			}
		}

		if err := l.table.AdmitsAt(l.cfg.Format(l.table), c.Member.ID, c.Member.Format()); err != nil {
			return append(out, Reject{c.Member.Run, err})
		}
		if occupied {
			return append(out, Propose{[]Command{Remove{m.Run, l.records[m.Run].mark}, c}})
		}
	}

	switch c := c.(type) {
	case Join, Ready, Leave, Left:
		out = append(out, Propose{[]Command{c}})
	case Release:
		if l.cfg.Format(l.table) < CausalFormat { // Older replicas would ignore the condition, and make other tables.
			c.targets = nil
		}
		// The entry has no other command, which could change the targets after they were compared.
		out = append(out, Propose{[]Command{c}})
	}

	return out
}

// gather proposes Gather, which places grains with their ledgers from then on (gather.go). It waits until a member has such
// kinds, and the builds of all know the command.
func (l *Lead) gather(out []Effect) []Effect {
	if l.now < l.gatherAt || !l.table.awaitsGather() || l.cfg.Format(l.table) < GatherFormat {
		return out
	}
	l.gatherAt = l.now + l.cfg.Times.Retry
	return append(out, Propose{[]Command{Gather{}}})
}

// activate proposes the founders that are ready, when all are or the first has waited long enough.
func (l *Lead) activate(out []Effect) []Effect {
	if len(l.ready) == 0 || len(l.ready) < l.cfg.Founders && l.now-l.firstReady < 2*l.cfg.Times.Retry {
		return out
	}

	out = append(out, Propose{l.ready})
	l.ready = nil
	return out
}

// batch makes one entry of all renewals that wait, if it is time for one.
func (l *Lead) batch(out []Effect) []Effect {
	if l.now-l.batched < l.cfg.Times.Batch {
		return out
	}

	var renew Renew
	for _, r := range l.order() {
		k := l.records[r]
		if k.asks > k.mark && !l.condemned(r) {
			renew.Renewals = append(renew.Renewals, Renewal{r, k.asks})
		}
		k.asks = 0 // what gets lost is asked for again
	}

	if len(renew.Renewals) == 0 {
		return out
	}

	l.batched = l.now
	return append(out, Propose{[]Command{renew}})
}

func (l *Lead) order() []Run { return slices.SortedFunc(maps.Keys(l.records), Run.compare) }

func (l *Lead) vote(v Vote) {
	k := l.records[v.About]
	if k == nil || l.records[v.By] == nil || v.By == v.About {
		return
	}

	if v.Dead {
		k.votes[v.By] = l.now
	} else {
		delete(k.votes, v.By)
	}
}

// condemned says whether a member is granted no lease any more: it is over, or enough of those that probe it
// have found it dead.
func (l *Lead) condemned(r Run) bool {
	k := l.records[r]
	if k.over {
		return true
	}

	votes := 0
	for by, at := range k.votes {
		if l.records[by] != nil && l.now-at < l.cfg.Fresh {
			votes++
		}
	}

	if votes == 0 {
		return false
	}

	return votes >= min(l.cfg.Votes, l.voters(r))
}

// voters counts who could vote on a member: those that probe it and are not silent themselves.
func (l *Lead) voters(r Run) (n int) {
	for _, by := range Probers(l.table, r) {
		if l.heard(by) {
			n++
		}
	}

	return n
}

// heard says whether a member has renewed within half a lease.
func (l *Lead) heard(r Run) bool {
	k := l.records[r]
	return k != nil && l.now-k.renewed < l.cfg.Times.Lease/2
}

// probersSilent says that nobody can vote on a member, because all its probers are silent. It also requires that most
// members renew: otherwise the leader may be the one that is cut off.
func (l *Lead) probersSilent(r Run) bool {
	heard := 0
	for other := range l.records {
		if l.heard(other) {
			heard++
		}
	}

	return heard > len(l.records)/2 && l.voters(r) == 0
}

// remove proposes the removal of those whose time is over.
func (l *Lead) remove(out []Effect) []Effect {
	t := l.cfg.Times
	for _, r := range l.order() {
		k := l.records[r]
		t.Lease = k.lease
		if k.removal >= 0 && l.now-k.removal < t.Retry {
			continue
		}

		// Safety: before Wait, 1.1 leases, the member's lease may still run. The second bound lets it renew after an election.
		if !l.hooks.noWait.On() && l.leaseAge(r) < t.Wait() || l.now-k.renewed < 2*t.Renew {
			continue
		}

		// Without a sign of death, wait for two leases.
		if l.now-k.renewed < 2*t.Lease && !l.condemned(r) && !l.probersSilent(r) && !l.hooks.noWait.On() {
			continue
		}

		k.removal = l.now
		mark := k.mark
		out = append(out, Propose{[]Command{Remove{r, mark}}})
	}

	return out
}

// Suspect is a member that somebody thinks dead, for people and tools.
type Suspect struct {
	Run   Run
	Votes int
	// Silent is how long ago its last renewal was applied, by the leader's own time.
	Silent time.Duration
	// Condemned says that it is granted no lease any more.
	Condemned bool
}

// Suspects lists who has votes against it or is silent for longer than half a lease, the most silent first.
func (l *Lead) Suspects() (all []Suspect) {
	for _, r := range l.order() {
		k := l.records[r]
		s := Suspect{Run: r, Silent: l.now - k.renewed, Condemned: l.condemned(r)}
		for _, at := range k.votes {
			if l.now-at < l.cfg.Fresh {
				s.Votes++
			}
		}

		if s.Votes > 0 || s.Condemned || s.Silent > l.cfg.Times.Lease/2 {
			all = append(all, s)
		}
	}

	slices.SortStableFunc(all, func(a, b Suspect) int { return cmp.Compare(b.Silent, a.Silent) })
	return all
}
