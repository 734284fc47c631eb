package live_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/internal/trouble"
	"github.com/martinelli-go/martinelli/cluster/live"
)

// model is a cluster whose silos say what a test makes them say. The first serves the page, and the first five vote.
type model struct {
	began time.Time

	mu      sync.Mutex
	members []live.Member
	outside error
	hung    map[int]bool    // these answer nobody
	older   map[int]bool    // these answer without metrics
	lost    map[[2]int]bool // messages from one silo to another
	change  func(silo int, f *live.Figures)
	asked   int
}

func newModel(n int) *model {
	m := &model{began: time.Now(), hung: map[int]bool{}, older: map[int]bool{}, lost: map[[2]int]bool{}, change: func(int, *live.Figures) {}}
	for i := range n {
		m.members = append(m.members, live.Member{ID: fmt.Sprint(i), Addr: fmt.Sprint("s", i), State: "active", Self: i == 0, Voter: i < 5, Slots: 4096 / n})
	}
	return m
}

func (m *model) Members() ([]live.Member, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.members, m.outside
}

func (m *model) Ask(ctx context.Context, id, via string) (*live.Figures, error) {
	var at, by int
	_, _ = fmt.Sscan(id, &at)
	_, _ = fmt.Sscan(via, &by) // 0 if there is none

	m.mu.Lock()
	m.asked++
	reached, older, f := m.works(0, by) && m.works(by, at), m.older[at], m.metrics(at)
	m.mu.Unlock()

	switch {
	case !reached:
		<-ctx.Done()
		return nil, ctx.Err()
	case older:
		return nil, nil
	}

	b, err := f.Encode(1 << 20)
	if err != nil {
		return nil, err
	}

	return live.DecodeFigures(b)
}

func (m *model) works(a, b int) bool {
	return !m.hung[a] && !m.hung[b] && !m.lost[[2]int{a, b}] && !m.lost[[2]int{b, a}]
}

func (m *model) metrics(at int) *live.Figures {
	now := time.Since(m.began).Seconds()
	f := &live.Figures{
		Run: 1, Clock: now, Leased: true, KnowsLeader: true, KnowsLedger: true, Leads: at == 1, LeadsLedger: at == 2,
		Grains: 100 + 37*at%900, Calls: uint64(100 * now), Committed: uint64(10 * now), Peers: map[string]live.Peer{},
	}

	for other, member := range m.members {
		if other == at {
			continue
		}

		p := live.Peer{RoundTrip: 0.001, Messages: uint64(now * float64(1+(at*other*7+at+other)%97))}
		p.Bytes = 80 * p.Messages
		if !m.works(at, other) {
			p.Unanswered = now
		}

		if m.hung[other] || m.lost[[2]int{other, at}] {
			p.Messages = 0
			p.Bytes = 0
			p.Quiet = int(now)
		}

		f.Peers[member.ID] = p
	}

	m.change(at, f)
	return f
}

// watch looks once a second, and returns the last snapshot.
func watch(t *testing.T, w *live.Watcher, seconds int) (s *live.Snapshot) {
	for range seconds {
		began := time.Now()
		s = w.Look()
		require.LessOrEqual(t, time.Since(began), 500*time.Millisecond, "the page must not wait for silos")
		time.Sleep(time.Second - time.Since(began))
	}

	return s
}

func TestProblems(t *testing.T) {
	t.Parallel()
	at := func(silo int, change func(*live.Figures)) func(*model) {
		return func(m *model) {
			m.change = func(i int, f *live.Figures) {
				if i == silo || silo < 0 {
					change(f)
				}
			}
		}
	}

	for name, c := range map[string]struct {
		fault func(*model)
		want  []string
	}{
		"none":        {func(*model) {}, nil},
		"a hung silo": {func(m *model) { m.hung[7] = true }, []string{"Silo s7 does not answer."}},
		"a dead silo": {func(m *model) {
			m.hung[7] = true
			m.members[7].State = "dead"
		}, []string{"Silo s7 is down."}},
		"a removed silo": {func(m *model) {
			m.members[7].State = "dead"
			at(7, func(f *live.Figures) { f.Leased = false })(m)
		}, []string{"Silo s7 is running, but removed from the cluster."}},
		"one that has not come": {func(m *model) {
			m.hung[3] = true
			m.members[3].State = live.StateAbsent
		}, []string{"Silo s3 has not joined yet."}},
		"one that joins": {func(m *model) {
			m.hung[7] = true
			m.members[7].State = "joining"
		}, nil},
		"an older build": {func(m *model) { m.older[2], m.older[3] = true, true }, []string{"Silos s2 and s3 run an older build, which sends no metrics."}},
		"not in":         {func(m *model) { m.outside = errors.New("it joins") }, []string{"This silo cannot show the cluster: it joins."}},
		"one-way": {
			func(m *model) { m.lost[[2]int{9, 3}] = true },
			[]string{"One-way link: messages from s9 do not reach s3. The other direction works."},
		},
		"one-way to here": {
			func(m *model) { m.lost[[2]int{0, 3}] = true },
			[]string{"One-way link: messages from s0 do not reach s3. The other direction works."},
		},
		"both ways": {func(m *model) { m.lost[[2]int{9, 3}], m.lost[[2]int{3, 9}] = true, true }, []string{"Broken link: s3 gets no answers from s9."}},
		"to an older build": {func(m *model) {
			m.lost[[2]int{9, 3}] = true
			m.older[9] = true
		}, []string{
			"Broken link: s3 gets no answers from s9.", "Silo s9 runs an older build, which sends no metrics."}},
		"a deaf silo": {func(m *model) {
			for i := range 11 {
				m.lost[[2]int{i, 11}] = i != 6
			}
		}, []string{"One-way link: messages from s0, s1, s2 and 7 more do not reach s11. The other direction works."}},
		"a minority": {func(m *model) {
			m.hung[2], m.hung[3], m.hung[4] = true, true, true
			at(-1, func(f *live.Figures) { f.Leased = false })(m)
		}, []string{
			"No majority: this silo reaches 2 of 5 voting silos. Calls and transactions are refused on this side.",
			"Silos s2, s3 and s4 do not answer.",
		}},
		"no leader": {at(-1, func(f *live.Figures) { f.KnowsLeader = false }), []string{"The membership log has no leader, so no silo can renew its lease."}},
		"no ledger": {
			at(-1, func(f *live.Figures) { f.KnowsLedger = false }),
			[]string{"The ledger has no leader, so no transaction commits and no state is saved."},
		},
		"no lease": {at(4, func(f *live.Figures) {
			f.Leased = false
			f.KnowsLeader = false
		}), []string{"Silo s4 is cut off from the majority."}},
		"flows": {at(4, func(f *live.Figures) {
			f.Outputs = []live.Output{{Name: "a", Lag: 0.5}, {Name: "b", Lag: 7}, {Name: "c", Failed: true}}
		}), []string{"The dataflow output c has failed on s4.", "The dataflow output b lags by 7 s on s4."}},
		"troubles": {at(-1, func(f *live.Figures) {
			f.Troubles = []trouble.Trouble{
				{
					Area:    "process",
					Name:    "bill",
					What:    "its runs fail",
					Count:   2,
					Seconds: 90,
				}, {Area: "provider", Name: "states", What: "it does not answer", Seconds: 7},
			}
		}), []string{
			"Health warning for provider states: it does not answer (for 7s, on 12 silos).",
			"Health warning for process bill: its runs fail (24 affected, for 1m30s, on 12 silos).",
		}},
		"variables": {
			at(4, func(f *live.Figures) { f.Peers["5"] = live.Peer{Differing: 3} }),
			[]string{"Variables diverge: s5 has not been up to date with s4 for 7 s."},
		},
		"overload": {at(4, func(f *live.Figures) { f.Refused = f.Calls }), []string{"Silo s4 is overloaded: 100 calls per second are refused."}},
		"doubt":    {at(4, func(f *live.Figures) { f.Unknown = f.Committed }), []string{"10 transactions per second have an unknown outcome."}},
		"retries": {
			at(-1, func(f *live.Figures) { f.Retries = f.Calls }),
			[]string{"Transactions contend: there are 1200 retries and 120 commits per second."},
		},
		"a disk": {at(4, func(f *live.Figures) { f.DiskFull = 0.97 }), []string{"Silo s4 has less than 5 % of the disk left."}},
		"a long call": {at(4, func(f *live.Figures) {
			f.Longest = &live.Turn{Grain: live.Grain{Kind: "shop.Cart", Key: "ada"}, Method: "Pay", Seconds: 31}
			f.HideKeys()
		}), []string{"A call of Pay has been running for 31 s in a grain of shop.Cart on s4."}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				m := newModel(12)
				c.fault(m)
				var got []string
				for _, p := range watch(t, live.NewWatcher(t.Context(), m), 8).Problems {
					got = append(got, p.Text)
					require.NotEmpty(t, p.Advice)
				}

				require.Equal(t, c.want, got)
			})
		})
	}
}

func TestRatesSurviveRestartsAndPauses(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := newModel(3)
		w := live.NewWatcher(t.Context(), m)
		require.False(t, watch(t, w, 1).Settled, "it is too early to say that all is well")
		s := watch(t, w, 6)
		require.True(t, s.Settled)
		require.InDelta(t, 300, s.Total.Calls, 1)
		require.Equal(t, live.Traffic{Messages: 2, Bytes: 160}, s.Links[0].Forth)

		m.change = func(_ int, f *live.Figures) {
			f.Run = 2
			f.Clock = f.Clock - 7
			f.Calls = f.Calls - 700
		}
		require.InDelta(t, 300, watch(t, w, 2).Total.Calls, 1)

		asked := m.asked
		time.Sleep(time.Hour)
		require.Equal(t, asked, m.asked, "nobody has looked")
		for range 100 {
			require.False(t, w.Look().Settled)
		}
		require.Equal(t, asked+3, m.asked, "all who look share one round")
	})
}

func TestFiguresFitTheirMessage(t *testing.T) {
	t.Parallel()

	f := newModel(3).metrics(0)
	for i := range 1000 {
		f.Outputs = append(f.Outputs, live.Output{Name: fmt.Sprint("output", i), Failed: i == 999, Failure: "secret"})
	}

	live.SortOutputs(f.Outputs)
	f.Hot = []live.HotGrain{{Grain: live.Grain{Kind: "k", Key: "secret"}}}
	f.HideKeys()
	b, err := f.Encode(2000)
	require.NoError(t, err)
	require.LessOrEqual(t, len(b), 2000)
	require.Contains(t, string(b), "output999")
	require.NotContains(t, string(b), "secret")

	_, err = live.DecodeFigures(b[1:])
	require.Error(t, err)
}
