package view

import (
	"cmp"
	"maps"
	"slices"
	"time"
)

// The Lead is the state machine that the leader of the membership log runs. The host, which is the code that does the I/O,
// creates one per term. It steps the Lead with the requests of the silos' own membership state machines (Keeper), and the votes
// of their failure detectors (Detector). It only proposes entries: it learns what happened from Applied, like every silo.

type (
	// Asked is a command that a silo sent by an Ask. The host has checked that the incarnation in the command is the sender.
	// The Lead ignores commands that only a leader may decide, such as Remove.
	Asked struct{ Command Command }
	// Vote is one member's report on whether another member is dead. It comes from a Verdict of the member's Detector.
	//
	//pb:options 1=By 2=About 3=Dead
	Vote struct {
		By, About Run
		Dead      bool
	}
	// Expel reports that an administrator wants an incarnation removed. The incarnation gets no more lease renewals, and is
	// removed when its last lease has expired. If the silo can be reached, it is better to send it a Stop.
	Expel struct{ Run Run }
)

func (Asked) input() {}
func (Vote) input()  {}
func (Expel) input() {}

// Propose is one entry to submit to the log. The proposal may fail, or its outcome may remain unknown, and the Lead then proposes
// again whatever has not taken effect. An entry that reaches the log late, even in a later term, does no harm.
type Propose struct{ Commands []Command }

func (Propose) effect() {}

// Reject reports that an incarnation is not admitted, and why. An administrator needs to see this.
type Reject struct {
	Run Run
	Err error
}

func (Reject) effect() {}

// LeadConfig configures a Lead.
type LeadConfig struct {
	Times Times
	// Votes is how many of a member's probers must report it dead, if that many are able to vote. Default 2.
	Votes int
	// Fresh is how long a vote stays valid. Default 2 s, the time of four probes.
	Fresh time.Duration
	// Format returns the newest format that the cluster may write: see [Table.FormatOf]. If it is nil, [Table.Format] is used.
	Format func(*Table) int
	// Founders is the number of silos that bootstrapped the cluster. These initial members become active in a single entry if
	// they are all ready within twice Times.Retry. Otherwise the first one gets all slots, and has to give most of them away.
	Founders int
}

// Lead is the leader's side of the membership log, during one term: it batches renewals into entries, counts votes, and
// removes dead members. It takes Tick, Asked, Vote, Expel and Applied, and returns Propose and Reject.
//
// If enough of a member's probers report it dead, it gets no more lease renewals. It is removed 1.1 lease periods after its last
// renewal was applied on the leader. The same applies to a silent member whose probers are all silent too. A member that does not
// renew, although no prober reports it dead, is removed after two lease periods. Time during which the leader itself was stalled
// does not count.
//
// A removal names the last renewal that the leader knew of, and has no effect if the log contains a later one. So a removal left
// behind by a deposed leader does no harm.
type Lead struct {
	cfg   LeadConfig
	hooks hooks

	now, lastStep time.Duration // now is the leader's own time, without stalls; lastStep is the host's clock at the last Step
	table         *Table
	records       map[Run]*memberRecord
	lastBatch     time.Duration // when renewals were last proposed
	pendingReady  []Command     // the Ready commands of initial members that are waiting for the others
	firstReadyAt  time.Duration // when the first of those commands arrived
	gatherAt      time.Duration // when Gather may be proposed again
}

// memberRecord is the leader's state for one member.
type memberRecord struct {
	lease              time.Duration         // the leader's own lease duration, or a longer one that the member advertises
	timestamp          uint64                // the timestamp of its last applied renewal
	renewedAt          time.Duration         // when its last renewal was applied, or its silence began to count
	requestedTimestamp uint64                // the timestamp of its pending renewal request; 0 if there is none
	evicted            bool                  // a later incarnation of its store wants to join, or it is being expelled
	votes              map[Run]time.Duration // the members that report it dead, with the time of their last report
	removalProposedAt  time.Duration         // when its removal was last proposed; negative if never

	// inheritedAge is the age of its last renewal at the election (lead_renewal_ages.go). It is zero once the member has requested
	// another renewal.
	inheritedAge time.Duration
}

// NewLead returns the Lead for a leader that had applied all entries of earlier terms at the time now. The argument a is the
// state of its registry (see [Registry.Current]). Every member counts as renewed at that moment, because no member could renew
// while there was no leader. [Lead.Inherit] makes an exception for members whose renewals are denied.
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

	l := &Lead{cfg: cfg, hooks: globalHooks(), lastStep: now, records: map[Run]*memberRecord{}, lastBatch: -cfg.Times.Batch}
	l.handleApplied(a)
	return l
}

// Step implements machine.Machine.
func (l *Lead) Step(now time.Duration, in Input, out []Effect) []Effect {
	elapsed := now - l.lastStep
	if !l.hooks.countLeaderStalls.On() {
		elapsed = min(elapsed, l.cfg.Times.Stall)
	}

	l.now += elapsed
	l.lastStep = now

	switch in := in.(type) {
	case Applied:
		l.handleApplied(in)
	case Asked:
		out = l.handleAsked(in.Command, out)
	case Vote:
		l.recordVote(in)
	case Expel:
		if record := l.records[in.Run]; record != nil {
			record.evicted = true
		}
	case Unreachable:
		l.restartSilenceTimers()
	case Tick:
		out = l.proposeRemovals(l.proposeRenewals(l.activateInitial(l.proposeGather(out))))
	}

	return out
}

func (l *Lead) handleApplied(a Applied) {
	if a.Table != l.table {
		l.table = a.Table
		for _, m := range a.Table.Members {
			if m.Alive() && l.records[m.Run] == nil {
				lease := max(l.cfg.Times.Lease, m.DistantLease())
				l.records[m.Run] = &memberRecord{lease: lease, renewedAt: l.now, removalProposedAt: -1, votes: map[Run]time.Duration{}}
			}
		}

		maps.DeleteFunc(l.records, func(r Run, _ *memberRecord) bool {
			_, isMember := a.Table.Has(r)
			return !isMember
		})
	}

	for _, r := range a.Renewed {
		if record := l.records[r.Run]; record != nil {
			record.timestamp = r.Mark
			record.renewedAt = l.now
			record.inheritedAge = 0
		}
	}
}

// handleAsked handles a silo's command. Renewals are batched, and the Ready of an initial member waits for the other initial
// members. A Join is checked first. Every other command that a silo may send is proposed unchanged.
func (l *Lead) handleAsked(c Command, out []Effect) []Effect {
	switch c := c.(type) {
	case Renew:
		for _, r := range c.Renewals {
			if record := l.records[r.Run]; record != nil && r.Mark > record.timestamp {
				record.requestedTimestamp = max(record.requestedTimestamp, r.Mark)
				record.inheritedAge = 0
			}
		}

		return l.proposeRenewals(out)
	case Ready:
		out = l.proposeGather(out) // before the Ready, or the slots would move twice
		if slices.ContainsFunc(l.table.Members, func(m Member) bool { return m.State != Joining }) {
			break // the cluster is not new
		}

		if len(l.pendingReady) == 0 {
			l.firstReadyAt = l.now
		}
		if !slices.Contains(l.pendingReady, Command(c)) {
			l.pendingReady = append(l.pendingReady, c)
		}

		return l.activateInitial(out)
	case Join:
		m, known := l.table.Member(c.Member.ID)
		occupied := known && m.Alive() && m.Incarnation < c.Member.Incarnation
		if occupied {
			// The old incarnation gets no more lease renewals. It is removed immediately only if the new incarnation has proof of
			// its death (crash_restart.go).
			l.records[m.Run].evicted = true
			if !c.Member.Outlived(m.Run) {
				return out // the new incarnation asks again, until the old one is removed
			}
		}

		if err := l.table.AdmitsAt(l.cfg.Format(l.table), c.Member.ID, c.Member.Format()); err != nil {
			return append(out, Reject{c.Member.Run, err})
		}
		if occupied {
			return append(out, Propose{[]Command{Remove{m.Run, l.records[m.Run].timestamp}, c}})
		}
	}

	switch c := c.(type) {
	case Join, Ready, Leave, Left:
		out = append(out, Propose{[]Command{c}})
	case Release:
		if l.cfg.Format(l.table) < CausalFormat { // Older replicas would ignore the condition, and compute different tables.
			c.targets = nil
		}
		// The entry must contain no other command, because that could change the targets after they were compared.
		out = append(out, Propose{[]Command{c}})
	}

	return out
}

// proposeGather proposes Gather, which places grains with their ledgers from then on (placement_with_ledger.go). It waits until a member has
// such kinds, and the builds of all members support the command.
func (l *Lead) proposeGather(out []Effect) []Effect {
	if l.now < l.gatherAt || !l.table.awaitsGather() || l.cfg.Format(l.table) < GatherFormat {
		return out
	}
	l.gatherAt = l.now + l.cfg.Times.Retry
	return append(out, Propose{[]Command{Gather{}}})
}

// activateInitial proposes the Ready commands of the initial members, once all of them are ready or the first has waited long
// enough.
func (l *Lead) activateInitial(out []Effect) []Effect {
	if len(l.pendingReady) == 0 || len(l.pendingReady) < l.cfg.Founders && l.now-l.firstReadyAt < 2*l.cfg.Times.Retry {
		return out
	}

	out = append(out, Propose{l.pendingReady})
	l.pendingReady = nil
	return out
}

// proposeRenewals proposes all pending renewals in one entry, if Times.Batch has passed since the last such entry.
func (l *Lead) proposeRenewals(out []Effect) []Effect {
	if l.now-l.lastBatch < l.cfg.Times.Batch {
		return out
	}

	var renew Renew
	for _, r := range l.sortedRuns() {
		record := l.records[r]
		if record.requestedTimestamp > record.timestamp && !l.isRenewalDenied(r) {
			renew.Renewals = append(renew.Renewals, Renewal{r, record.requestedTimestamp})
		}
		record.requestedTimestamp = 0 // if the entry is lost, the member asks again
	}

	if len(renew.Renewals) == 0 {
		return out
	}

	l.lastBatch = l.now
	return append(out, Propose{[]Command{renew}})
}

func (l *Lead) sortedRuns() []Run { return slices.SortedFunc(maps.Keys(l.records), Run.compare) }

func (l *Lead) recordVote(v Vote) {
	record := l.records[v.About]
	if record == nil || l.records[v.By] == nil || v.By == v.About {
		return
	}

	if v.Dead {
		record.votes[v.By] = l.now
	} else {
		delete(record.votes, v.By)
	}
}

// isRenewalDenied reports whether a member gets no more lease renewals, either because it is evicted or because enough of its probers
// have reported it dead.
func (l *Lead) isRenewalDenied(r Run) bool {
	record := l.records[r]
	if record.evicted {
		return true
	}

	votes := 0
	for prober, votedAt := range record.votes {
		if l.records[prober] != nil && l.now-votedAt < l.cfg.Fresh {
			votes++
		}
	}

	if votes == 0 {
		return false
	}

	return votes >= min(l.cfg.Votes, l.countLiveProbers(r))
}

// countLiveProbers counts the members that could vote on r: its probers that have renewed recently.
func (l *Lead) countLiveProbers(r Run) (n int) {
	for _, prober := range Probers(l.table, r) {
		if l.renewedRecently(prober) {
			n++
		}
	}

	return n
}

// renewedRecently reports whether a member has renewed within half a lease.
func (l *Lead) renewedRecently(r Run) bool {
	record := l.records[r]
	return record != nil && l.now-record.renewedAt < l.cfg.Times.Lease/2
}

// probersSilent reports whether no member can vote on r, because all its probers are silent. It also requires that most members
// are renewing, because otherwise the leader may be the one that is cut off.
func (l *Lead) probersSilent(r Run) bool {
	renewing := 0
	for other := range l.records {
		if l.renewedRecently(other) {
			renewing++
		}
	}

	return renewing > len(l.records)/2 && l.countLiveProbers(r) == 0
}

// proposeRemovals proposes the removal of the members whose leases have been expired for long enough.
func (l *Lead) proposeRemovals(out []Effect) []Effect {
	times := l.cfg.Times
	for _, r := range l.sortedRuns() {
		record := l.records[r]
		times.Lease = record.lease
		if record.removalProposedAt >= 0 && l.now-record.removalProposedAt < times.Retry {
			continue
		}

		// For safety, wait for Times.Wait (1.1 lease periods), because until then the member's lease may still be valid. The
		// second condition gives the member time to renew after an election.
		if !l.hooks.skipRemovalWait.On() && l.leaseAge(r) < times.Wait() || l.now-record.renewedAt < 2*times.Renew {
			continue
		}

		// Without evidence that the member is dead, wait for two lease periods.
		if l.now-record.renewedAt < 2*times.Lease && !l.isRenewalDenied(r) && !l.probersSilent(r) && !l.hooks.skipRemovalWait.On() {
			continue
		}

		record.removalProposedAt = l.now
		timestamp := record.timestamp
		out = append(out, Propose{[]Command{Remove{r, timestamp}}})
	}

	return out
}

// Suspect describes a member that is suspected to be dead, for administrators and tools.
type Suspect struct {
	Run   Run
	Votes int
	// Silent is how long ago its last renewal was applied, by the leader's own time.
	Silent time.Duration
	// Condemned reports whether the leader has stopped renewing its lease.
	Condemned bool
}

// Suspects lists the members that have been reported dead or have been silent for more than half a lease period, longest silence
// first.
func (l *Lead) Suspects() (suspects []Suspect) {
	for _, r := range l.sortedRuns() {
		record := l.records[r]
		s := Suspect{Run: r, Silent: l.now - record.renewedAt, Condemned: l.isRenewalDenied(r)}
		for _, votedAt := range record.votes {
			if l.now-votedAt < l.cfg.Fresh {
				s.Votes++
			}
		}

		if s.Votes > 0 || s.Condemned || s.Silent > l.cfg.Times.Lease/2 {
			suspects = append(suspects, s)
		}
	}

	slices.SortStableFunc(suspects, func(a, b Suspect) int { return cmp.Compare(b.Silent, a.Silent) })
	return suspects
}
