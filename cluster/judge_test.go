//go:build inside

package cluster

import (
	"context"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/view"
)

// fine is a silo without faults.
func fine(addr string) SiloReport {
	return SiloReport{ID: view.SiloID(addr), Addr: addr, State: stateUp, Log: LogVoter, View: 5, Term: 2}
}

func TestProblems(t *testing.T) {
	t.Parallel()

	with := func(addr string, change func(*SiloReport)) SiloReport {
		s := fine(addr)
		change(&s)
		return s
	}

	leads := func(s *SiloReport) { s.Leads = true }
	down := func(s *SiloReport) {
		s.State = "dead"
		s.Silent = "refused"
		s.View = 0
		s.Term = 0
	}

	for name, c := range map[string]struct {
		silos []SiloReport
		want  []string
	}{
		"healthy":    {[]SiloReport{with("a", leads), fine("b"), fine("c")}, nil},
		"one is one": {[]SiloReport{with("a", leads)}, nil},
		"down": {
			[]SiloReport{with("a", leads), fine("b"), with("c", down)},
			[]string{"silo c is dead: refused. It has recorded no handover, so it may have the only copy of some writes. Start it, " +
				"or remove it permanently: siloctl remove c"},
		},
		"silent": {[]SiloReport{with("a", leads), fine("b"), with("c", func(s *SiloReport) { s.Silent = "timeout" })},
			[]string{"silo c does not answer: timeout. See whether its process runs, and whether this machine reaches its port"}},
		"back, and not up yet": {[]SiloReport{with("a", leads), fine("b"), with("c", func(s *SiloReport) { s.State = "dead" })},
			[]string{"silo c answers, but it is dead in version 5 of the membership. If this lasts, see its log, " +
				"and whether the other silos reach both of its ports"}},
		"back without a vote, and not admitted": {[]SiloReport{with("a", leads), with("b", func(s *SiloReport) {
			s.State = stateDead
			s.Since = 5
			s.Log = LogNonVoter
		})},
			[]string{"silo b answers, but it is dead in version 5 of the membership. If this lasts, see its log, " +
				"and whether the other silos reach both of its ports"}},
		"at the end of a graceful shutdown": {[]SiloReport{with("a", leads), with("b", func(s *SiloReport) {
			s.State = stateDead
			s.Since = 5
			s.Log = LogNonVoter
			s.handedOver = true
		})}, nil},
		"behind": {[]SiloReport{with("a", leads), fine("b"), with("c", func(s *SiloReport) { s.View = 4 })},
			[]string{"silo c is behind: it has version 4 of the membership, the newest is 5. If this lasts, " +
				"see whether the other silos reach both of its ports"}},
		"half is no majority": {[]SiloReport{with("a", leads), with("b", down)},
			[]string{
				"silo b is dead: refused. It has recorded no handover, so it may have the only copy of some writes. Start it, " +
					"or remove it permanently: siloctl remove b",
				"1 of 2 voting silos answer. Nothing can be decided without a majority: start the others with their data directories. " + adviceRecover,
			}},
		"ended, and without a vote": {[]SiloReport{with("a", leads), with("b", func(s *SiloReport) {
			down(s)
			s.Log = LogNonVoter
			s.handedOver = true
		}),
			with("c", func(s *SiloReport) {
				down(s)
				s.State = stateAbsent
				s.Log = LogNonVoter
			})}, nil},
		"two are down, and one of them votes": {[]SiloReport{with("a", leads), fine("b"), with("c", down), with("d", func(s *SiloReport) {
			down(s)
			s.Log = LogNonVoter
		})},
			[]string{
				"silo c is dead: refused. It has recorded no handover, so it may have the only copy of some writes. Start it, " +
					"or remove it permanently: siloctl remove c",
				"silo d is dead: refused. It has recorded no handover, so it may have the only copy of some writes. Start it, " +
					"or remove it permanently: siloctl remove d",
			}},
		"never came, and votes": {[]SiloReport{with("a", leads), fine("b"), with("c", func(s *SiloReport) {
			down(s)
			s.State = stateAbsent
		})},
			[]string{"silo c is absent: refused. Start it, or remove it permanently: siloctl remove c"}},
		"no leader, and one is down": {[]SiloReport{fine("a"), fine("b"), with("c", down)},
			[]string{
				"silo c is dead: refused. Start it: the others may require its vote",
				"the membership log has no leader: nothing is decided until it has one",
			}},
		"a recovered cluster is at the address": {[]SiloReport{with("a", leads), fine("b"), with("c", func(s *SiloReport) {
			down(s)
			s.Silent = errDifferentCluster.Error()
		})},
			[]string{"silo c does not answer for this cluster: it is a silo of another cluster. " +
				"If one of the two clusters was restored or recovered from the other, " +
				"stop the silos of the old one, and start them with empty directories"}},
		"a new store is at the address": {[]SiloReport{with("a", leads), fine("b"), with("c", func(s *SiloReport) {
			down(s)
			s.Silent = replacedSilo
			s.handedOver = true
		})},
			[]string{"silo c is dead: another silo is there. It has handed its variables over, " +
				"but those without another replica are unavailable while it has a vote. " +
				"Unless its directory will be used again, remove it permanently: siloctl remove c"}},
		"no leader": {[]SiloReport{fine("a"), fine("b")}, []string{"the membership log has no leader: nothing is decided until it has one"}},
		"two leaders": {[]SiloReport{with("a", leads), with("b", func(s *SiloReport) {
			s.Leads = true
			s.Term = 3
		}), fine("c")},
			[]string{"2 silos claim to lead the membership log: all except b are cut off, or have not heard yet that they were replaced"}},
	} {
		r := &Report{View: 5, Silos: c.silos}
		r.diagnose()
		require.Equal(t, c.want, r.Problems, name)
		require.Equal(t, len(c.want) == 0, r.Healthy(), name)
	}
}

func TestADeadSiloWithoutAVoteIsNamed(t *testing.T) {
	t.Parallel()

	r := &Report{View: 5, Silos: []SiloReport{fine("a"), {ID: "b", Addr: "b", State: stateDead, Log: LogNonVoter, Silent: "refused", handedOver: true}}}
	r.Silos[0].Leads = true
	r.diagnose()
	require.True(t, r.Healthy())
	require.Equal(t, []string{"silo b is dead: refused. Start it, or remove it permanently: siloctl remove b"}, r.Warnings)
}

// Silos of another cluster, and others than a view says, are not taken for members, and rubbish is no report.
func TestReportsOfStrangers(t *testing.T) {
	t.Parallel()

	network := &actor.Network{}
	reports := map[string][]byte{
		"a": (&link.Report{Silo: "a", Cluster: "ours", View: 3, Leads: true, Term: 1, Members: []link.ReportMember{
			{ID: "a", Addr: "a", State: "active", Log: link.Voter}, {ID: "b", Addr: "b", State: "active"},
			{ID: "c", Addr: "c", State: "active"}, {ID: "d", Addr: "d", State: "active"},
		}}).Append(nil),
		"b": (&link.Report{Silo: "b", Cluster: "theirs", View: 9, Leads: true, Term: 9}).Append(nil),
		"c": (&link.Report{Silo: "x", Cluster: "ours", View: 3, Leads: true, Term: 9}).Append(nil),
		"d": {0xff, 0xff},
	}

	start := func(addr string) *actor.Node {
		n, err := actor.Start(actor.Config{Network: network, Addr: addr, Logger: slog.New(slog.DiscardHandler)})
		require.NoError(t, err)
		t.Cleanup(func() { _ = n.Stop(context.Background()) })
		return n
	}

	for addr, b := range reports {
		start(addr).Handle(link.ServiceReport, func(context.Context, actor.Peer, []byte) ([]byte, error) { return b, nil })
	}

	r, err := inspect(t.Context(), start("client"), []string{"a"}, Inspection{})
	require.NoError(t, err)
	require.Equal(t, "ours", r.Cluster)
	require.EqualValues(t, 3, r.View)
	require.Equal(t, "a", r.Leader)
	require.Empty(t, r.Silos[0].Silent)
	require.Contains(t, r.Silos[1].Silent, "another cluster, theirs")
	require.Contains(t, r.Silos[2].Silent, "another silo is there, x")
	require.Contains(t, r.Silos[3].Silent, "bad tag")
	require.Len(t, r.Problems, 3)
}

// Silos hear of a change one after the other. One that has not heard yet is asked again before it counts as behind.
func TestWhoHearsLaterIsNotBehind(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		network := &actor.Network{}
		start := func(addr string) *actor.Node {
			n, err := actor.Start(actor.Config{Network: network, Addr: addr, Logger: slog.New(slog.DiscardHandler)})
			require.NoError(t, err)
			t.Cleanup(func() { _ = n.Stop(context.Background()) })
			return n
		}

		members := []link.ReportMember{{ID: "a", Addr: "a", State: "active", Log: link.Voter}, {ID: "b", Addr: "b", State: "active", Log: link.Voter}}
		views := map[string]func() uint64{"a": func() uint64 { return 3 + uint64(len(members)) }, "c": func() uint64 { return 6 }}
		for _, addr := range []string{"a", "b", "c"} {
			start(addr).Handle(link.ServiceReport, func(context.Context, actor.Peer, []byte) ([]byte, error) {
				return (&link.Report{Silo: view.SiloID(addr), Cluster: "ours", View: views[addr](), Leads: addr == "a", Members: members}).Append(nil), nil
			})
		}

		client := start("client")
		asked := uint64(0)
		for _, c := range []struct {
			b       func() uint64
			healthy bool
		}{
			{func() uint64 {
				asked++
				return 2 + min(asked, 3)
			}, true}, // it hears when it is asked for the third time
			{func() uint64 { return 4 }, false},
			{func() uint64 { // a silo joins meanwhile
				asked++
				if asked > 8 {
					members = append(members[:2:2], link.ReportMember{ID: "c", Addr: "c", State: "active", Log: link.Voter})
					return 6
				}

				return 4
			}, true},
		} {
			views["b"] = c.b
			r, err := inspect(t.Context(), client, []string{"a"}, Inspection{})
			require.NoError(t, err)
			require.Equal(t, c.healthy, r.Healthy(), r.Problems)
		}
	})
}

func TestAPartialBackupNeedsALivingSilo(t *testing.T) {
	t.Parallel()
	b := &backupRun{Operator: &Operator{}, options: BackupOptions{Partial: true}}
	dead := fine("b")
	dead.State = stateDead
	_, err := b.chooseParticipants(&Report{Silos: []SiloReport{fine("a"), dead}})
	require.NoError(t, err)
	require.Equal(t, []string{"b"}, b.missing)

	_, err = b.chooseParticipants(&Report{Silos: []SiloReport{dead}})
	require.ErrorIs(t, err, ErrNotNow)
	require.Equal(t, []string{"a"}, b.addrs, "the end of the backup still goes there")
}

func TestADeadSiloIsAProblemUnlessItHasHandedItsVariablesOver(t *testing.T) {
	t.Parallel()
	for _, handedOver := range []bool{false, true} {
		in := newInspection(nil, Inspection{})
		in.unresponsive["b"] = "refused"
		in.reports["a"] = &link.Report{Silo: "a", Leads: true, LeadsLedger: true, Members: []link.ReportMember{
			{ID: "a", Addr: "a", State: stateUp, Log: link.Voter},
			{ID: "b", Addr: "b", State: stateDead, Log: link.NonVoter, HandedOver: handedOver},
		}}

		require.Equal(t, handedOver, in.report().Healthy(), in.report().Problems)
	}
}

func TestASiloThatIsNotAdmittedAfterARestartIsAProblem(t *testing.T) {
	t.Parallel()
	for answers, problems := range map[uint64]string{0: `^\[\]$`, 7: `^\[\]$`, 8: "silo a has restarted, and does not serve yet"} {
		in := newInspection(nil, Inspection{})
		in.reports["a"] = &link.Report{Silo: "a", Incarnation: answers, Leads: true, LeadsLedger: true, Members: []link.ReportMember{
			{ID: "a", Addr: "a", Incarnation: 7, State: stateUp, Log: link.Voter},
		}}
		require.Regexp(t, problems, in.report().Problems, "incarnation %d", answers)
	}
}

func TestALogThatLacksVotersIsAProblem(t *testing.T) {
	t.Parallel()

	// Each letter is a silo. In replicas, a capital letter has no vote.
	for name, c := range map[string]struct {
		silos, log, ledger, replicas string
		most                         int
		zone                         string
		want                         []string
	}{
		"complete":            {silos: "abc", log: "abc", ledger: "abc", replicas: "abc", most: 3},
		"two silos":           {silos: "ab", log: "a", ledger: "a", replicas: "aB", most: 3},
		"four silos":          {silos: "abcd", log: "abc", ledger: "abd", replicas: "abcD", most: 5},
		"five silos in zones": {silos: "abcde", log: "abc", ledger: "abc", zone: "x"},
		"the membership log":  {silos: "abc", log: "ab", ledger: "abc", want: []string{"the membership log has 2 of 3 voters, and waits for silo c "}},
		"the only ledger":     {silos: "abcd", log: "abc", ledger: "ab", want: []string{"the ledger has 2 of 3 voters, and waits for silo c or d "}},
		"ledger 0": {
			silos:    "abc",
			log:      "abc",
			ledger:   "ac",
			replicas: "abc",
			most:     3,
			want:     []string{"ledger 0 has 2 of 3 voters, and waits for silo b "},
		},
		"a replica is being copied": {
			silos:    "abcd",
			log:      "abc",
			ledger:   "abc",
			replicas: "abD",
			most:     3,
			want:     []string{"ledger 1 has 2 of 3 voters, and waits for silo d "},
		},
		"a replica is yet to come": {
			silos:    "abc",
			log:      "abc",
			ledger:   "abc",
			replicas: "ab",
			most:     3,
			want:     []string{"ledger 1 has 2 of 3 voters, and waits for silo c "},
		},
		"five silos": {
			silos:    "abcde",
			log:      "abcd",
			ledger:   "abcde",
			replicas: "abc",
			most:     3,
			want:     []string{"the membership log has 4 of 5 voters"},
		},
		"five replicas": {silos: "abcde", log: "abcde", ledger: "abcde", replicas: "abcdE", most: 5, want: []string{"ledger 1 has 4 of 5 voters"}},
	} {
		split := func(letters string) []string { return strings.Split(letters, "") }
		leader := &link.Report{Silo: "a", Leads: true, LeadsLedger: true, LogVoters: split(c.log), LedgerVoters: split(c.ledger)}
		in := newInspection(nil, Inspection{})
		for _, id := range split(c.silos) {
			in.reports[id] = &link.Report{Silo: view.SiloID(id)}
			leader.Members = append(leader.Members, link.ReportMember{ID: view.SiloID(id), Addr: id, State: stateUp, Log: link.Voter, Zone: c.zone})
		}

		in.reports["a"] = leader
		if c.replicas != "" {
			ledger := link.ReportLedger{Number: 1, Leads: true}
			for _, letter := range split(c.replicas) {
				id := strings.ToLower(letter)
				ledger.Replicas = append(ledger.Replicas, link.ReportReplica{ID: view.SiloID(id), Voter: id == letter, Current: true})
			}

			leader.ReportLedgers = link.ReportLedgers{Ledgers: view.Ledgers{Count: 1, Replicas: c.most}, Replicas: []link.ReportLedger{ledger}}
		}

		problems := in.report().Problems
		require.Len(t, problems, len(c.want), name)

		for i, want := range c.want {
			require.Contains(t, problems[i], want, name)
		}
	}
}

func TestASiloThatKnowsNoMembersYetDoesNotStandForTheCluster(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		network := &actor.Network{}
		start := func(addr string) *actor.Node {
			n, err := actor.Start(actor.Config{Network: network, Addr: addr, Logger: slog.New(slog.DiscardHandler)})
			require.NoError(t, err)
			t.Cleanup(func() { _ = n.Stop(context.Background()) })
			return n
		}

		start("joining").Handle(link.ServiceReport, func(context.Context, actor.Peer, []byte) ([]byte, error) {
			return (&link.Report{Silo: "joining", Cluster: "ours"}).Append(nil), nil
		})

		start("a").Handle(link.ServiceReport, func(context.Context, actor.Peer, []byte) ([]byte, error) {
			time.Sleep(100 * time.Millisecond) // the other silo answers first
			members := []link.ReportMember{{ID: "a", Addr: "a", State: stateUp, Log: link.Voter}}
			return (&link.Report{Silo: "a", Cluster: "ours", View: 3, Leads: true, Members: members}).Append(nil), nil
		})

		r, err := inspect(t.Context(), start("client"), []string{"a", "joining"}, Inspection{})
		require.NoError(t, err)
		require.Len(t, r.Silos, 1)
		require.Empty(t, r.Problems)
	})
}
