package silo

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/cluster/consensus"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/view"
)

// Here the leader of each of several ledgers moves its replicas, and the lead, to where view.Ledgers.PlaceIn wants them.

const (
	// steadyTime is how long a leader waits after the placement has changed. Silos often come and go together.
	steadyTime = 400 * time.Millisecond
	// handOverAgain is how long a leader waits after it has failed to hand the lead over. Blocks wait while it tries.
	handOverAgain = 5 * time.Second
)

// governLedger governs whenever the replica leads, until ctx ends.
func (s *run) governLedger(ctx context.Context, r *replica) {
	tick := time.NewTicker(governEvery)
	defer tick.Stop()
	var wanted []view.SiloID
	var since, failed, whole time.Time // whole: when no zone was awaited last
	for {
		s.views.Lull.Await(ctx.Done())
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		if !r.group.IsLeader() {
			r.feeds.close()
			wanted, whole = nil, time.Now()
			continue
		}
		s.recallSilent(r)
		if now := s.wanted(r.number); !s.knowsMembers() || !slices.Equal(now, wanted) {
			wanted, since = now, time.Now()
		}
		if time.Since(since) < steadyTime {
			continue
		}
		members, _ := r.group.Members()
		awaits := s.roster(members, wanted).AwaitsZone()
		if !awaits || whole.IsZero() {
			whole = time.Now()
		}
		for (!awaits || time.Since(whole) > zoneTime(r.number)) && s.changeReplicas(ctx, r, wanted) {
			s.recallSilent(r)
		}
		members, _ = r.group.Members()
		again := handOverAgain
		if !slices.Contains(wanted, s.id) { // this silo may be stopping, and has only seconds for that
			again /= 5
		}
		if id, ok := s.roster(members, wanted).Successor(); ok && time.Since(failed) > again {
			to, _ := members.Find(string(id))
			if err := r.group.HandTo(to.Server); err != nil {
				failed = time.Now()
				s.log.Info("the lead of a ledger could not be handed over", "ledger", r.number, "to", to.ID, "error", err)
			}
		}
	}
}

// wanted are the silos that should have a ledger, the leader first.
func (s *run) wanted(number int) []view.SiloID {
	return s.blocks.Leader.Placed(s.views.Current())[number-1]
}

// knowsMembers is false while the view here may be far behind.
func (s *run) knowsMembers() bool {
	select {
	case <-s.council.Ready():
		_, led := s.council.Leader()
		return led
	default:
		return false
	}
}

// recallSilent has the silos open their replicas that have not answered lately.
func (s *run) recallSilent(r *replica) {
	members, _ := r.group.Members()
	for _, m := range members.List {
		if known, ok := s.views.Current().Member(view.SiloID(m.ID)); ok && known.Alive() && known.ID != s.id && time.Since(m.LastContact) > governEvery {
			s.recall(known.ID, r.number, members.Version)
		}
	}
}

func (s *run) roster(members consensus.Members, wanted []view.SiloID) view.Roster {
	stores, _ := s.council.Members()
	r := view.Roster{
		Table: s.views.Current(), Leader: s.id, Wanted: wanted, Replicas: s.shelf.Replicas,
		Addr: func(member view.Member) string {
			at, _ := logAddr(member.Addr) // checked when it joined
			return at
		},
		CaughtUp: func(id view.SiloID) bool {
			m, _ := members.Find(string(id))
			return m.CaughtUp
		},
		Gone: func(id view.SiloID) bool {
			_, there := stores.Find(string(id))
			return !there
		},
	}
	for _, m := range members.List {
		r.Servers = append(r.Servers, view.Server{ID: view.SiloID(m.ID), Addr: m.Addr, Voting: m.Voter})
	}
	return r
}

// changeReplicas makes the next change, and says whether it has made one.
func (s *run) changeReplicas(ctx context.Context, r *replica, wanted []view.SiloID) bool {
	members, _ := r.group.Members()
	if s.membership.vacateForMembers(ctx, r.group, members) {
		return true
	}
	c, ok := s.roster(members, wanted).Next()
	return ok && s.membership.change(ctx, r.group, c, members.Version)
}

const (
	// handOverTime is how long a silo that leaves waits at most until others have its ledgers.
	handOverTime = time.Minute
	// closingTime is what it leaves of its time, to close its files and connections in order.
	closingTime = time.Second
	// leaderlessTime is longer than an election takes.
	leaderlessTime = 2 * time.Second
)

// handOverLedgers waits until other silos have replaced this one in its ledgers, as far as there are any.
func (s *run) handOverLedgers(ctx context.Context) {
	within := handOverTime
	if deadline, ok := ctx.Deadline(); ok {
		within = min(within, time.Until(deadline)-closingTime)
	}
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	_ = atOnce(s.shelf.replicas(), func(r *replica) error {
		if err := s.awaitReplacement(ctx, r); err != nil {
			s.log.Warn("this silo leaves, and still has a vote in a ledger: keep its directory until siloctl status shows another replica", "ledger", r.number, "error", err)
		}
		return nil
	})
}

func (s *run) awaitReplacement(ctx context.Context, r *replica) error {
	tick := time.NewTicker(governEvery / 5)
	defer tick.Stop()
	for led := time.Now(); !s.replaced(r); {
		if _, ok := r.group.Leader(); ok && s.knowsMembers() {
			led = time.Now()
		}
		if time.Since(led) > leaderlessTime {
			return errors.New("the ledger or the membership has no leader")
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}

// replaced says that a ledger gains nothing if this silo, which has left, stays.
func (s *run) replaced(r *replica) bool {
	members, _ := r.group.Members()
	wanted := s.wanted(r.number)
	if members.Self != consensus.Voter || len(wanted) == 0 {
		return true
	}
	lacks := slices.ContainsFunc(wanted, func(id view.SiloID) bool { return standing(members, id) != link.Voter })
	// An even number of voters is better off without this one: see view.Roster.
	return !lacks && !r.group.IsLeader() && members.Voters() <= s.shelf.Replicas && members.Voters()%2 == 1
}

// reportLedgers describes the replicas of this silo.
func (s *run) reportLedgers() (all []link.ReportLedger) {
	for _, r := range s.shelf.replicas() {
		stats := r.group.Stats()
		one := link.ReportLedger{Number: r.number, Leads: stats.Leadership.Self, Term: stats.Leadership.Term, Applied: stats.Applied}
		one.Prepares, _ = r.ledger.Pending()
		members, _ := r.group.Members()
		for _, m := range members.List {
			id := view.SiloID(m.ID)
			one.Replicas = append(one.Replicas, link.ReportReplica{ID: id, Voter: m.Voter, Current: one.Leads && (id == s.id || m.CaughtUp)})
		}
		all = append(all, one)
	}
	return all
}

// measureLedgers tells what the figures of the logs lack.
func (s *run) measureLedgers(out sheet) {
	if s.shelf.Count == 0 {
		return
	}
	out.gauge("martinelli_ledgers", "Ledgers among which the cluster divides transactional state (Config.Ledgers).", float64(s.shelf.Count))
	for _, l := range s.reportLedgers() {
		log, current := partOf(l.Number), 0
		out.gauge("martinelli_ledger_prepares", "Atomic blocks over several ledgers that are prepared in this one and not decided yet.", float64(l.Prepares), "log", log)
		for _, r := range l.Replicas {
			out.gauge("martinelli_ledger_replica_votes", "The replicas of a ledger, by store, and whether each votes: 1 or 0.", truth(r.Voter), "log", log, "store", string(r.ID))
			if r.Voter && r.Current {
				current++
			}
		}
		if l.Leads {
			out.gauge("martinelli_ledger_replicas_current", "Voting replicas of a ledger that answer and are up to date. Only its leader tells.", float64(current), "log", log)
		}
	}
}

// askTime is how long a silo may take to say how its ledgers are.
const askTime = time.Second

// needs says why the ledgers cannot do without a store for good, nil if they can. A majority of the silos says nothing about
// the majority of each ledger, and a store that was removed can never bring its replicas back.
func (s *run) needs(ctx context.Context, store view.SiloID) error {
	if s.shelf.Count == 0 {
		return nil
	}
	led := s.askLeaders(ctx)
	for number := 1; number <= s.shelf.Count; number++ {
		l, ok := led[number]
		if !ok {
			return fmt.Errorf("ledger %d has no leader, and may need that store", number)
		}
		voters, others := 0, 0
		for _, r := range l.Replicas {
			if r.Voter {
				if voters++; r.Current && r.ID != store {
					others++
				}
			}
		}
		if 2*others <= voters {
			return fmt.Errorf("ledger %d would have %d of its %d voters", number, others, voters)
		}
	}
	return nil
}

// askLeaders returns what the leaders of ledgers say of them, by number.
func (s *run) askLeaders(ctx context.Context) map[int]link.ReportLedger {
	ctx, cancel := context.WithTimeout(ctx, askTime)
	defer cancel()
	living := s.views.Current().Living()
	told := make([][]link.ReportLedger, len(living))
	var asks sync.WaitGroup
	for i, m := range living {
		if m.ID == s.id {
			told[i] = s.reportLedgers()
			continue
		}
		asks.Go(func() {
			if b, err := s.peers.With(link.ServiceReport).Request(ctx, m.ID, nil); err == nil {
				if r, err := link.DecodeReport(b); err == nil {
					told[i] = r.Replicas
				}
			}
		})
	}
	asks.Wait()
	led := map[int]link.ReportLedger{}
	for _, l := range slices.Concat(told...) {
		if l.Leads && l.Term >= led[l.Number].Term {
			led[l.Number] = l
		}
	}
	return led
}

// spare keeps stores from being forgotten that a ledger may need. Their time begins anew: silos that failed together come back
// together, and the first that brings the ledger back must not make the others superfluous while they start.
func (m *membership) spare(ctx context.Context, gone map[view.SiloID]bool) map[view.SiloID]bool {
	for id, is := range gone {
		if known, ok := m.views.Current().Member(id); is && !(ok && known.Alive()) && !m.isExpelled(id) {
			if m.needed(ctx, id) != nil {
				gone[id] = false
				m.mu.Lock()
				delete(m.added, string(id))
				m.mu.Unlock()
			}
		}
	}
	return gone
}
