// Package capacity counts how the entries of several ledgers spread over silos. It runs the real router, ledgers and choice
// of replicas, without a network or a disk. So its figures are exact, and say nothing of time.
//
// docs/ledgers.md has the main results. Here are two more, as the entries that the busiest of 3, 6 and 12 silos applies per
// transaction, with 12 ledgers:
//
//   - With 3 replicas, and all transactions within one of 1,000 tenants: 1.01, 0.53 and 0.28.
//   - With 5 replicas, and all transactions within a ledger: 1.01, 0.86 and 0.44.
package capacity

import (
	"cmp"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/integration/internal/report"
	"github.com/martinelli-go/martinelli/txn/commit"
)

const (
	// leastGrowth is how fast capacity must grow, as a share of how fast the number of silos does.
	leastGrowth = 0.8
	grains      = 12_000
	// mostInTenants is how many entries a transaction within a tenant may cost the busiest of 12 silos.
	mostInTenants = 0.3
	// grainsPerTxn is how many grains a transaction reads and writes.
	grainsPerTxn = 3
	// perRound is the number of transactions after which the leaders do all their periodic work, including what they do every 10
	// seconds.
	perRound = 2_500
)

var sizes = []int{3, 6, 12}

// load is a cluster, and how many of its transactions take their grains from any ledger.
type load struct {
	ledgers  view.Ledgers
	anywhere int // percent
	// tenants, unless it is 0, is how many tenants the grains belong to. The other transactions then stay within one tenant.
	tenants int
}

// Bars adds a table and two requirements to the report of bench txn. Where transactions stay within a ledger, capacity must grow
// at least 0.8 times as fast as the number of silos. Where they stay within a tenant, the busiest of 12 silos may apply
// mostInTenants entries per transaction. Capacity is the number of transactions per entry that the busiest silo applies.
func Bars(r *report.Report, short bool, progress io.Writer) error {
	transactions, clusters := 20_000, 5
	if short {
		transactions = 5_000
		clusters = 1
	}

	held := load{ledgers: view.Ledgers{Count: 12, Replicas: 3}}
	tenants := load{ledgers: held.ledgers, tenants: 1_000}

	s := &report.Section{
		Title:   "entries that the busiest silo applies for each block",
		Columns: report.Row{"cluster", "blocks that take any grains", "3 silos", "6 silos", "12 silos", "growth to 6", "growth to 12"},
		Notes: []string{
			fmt.Sprintf("%d blocks of %d grains, chosen uniformly. The others stay within a ledger. No block changes a variable: "+
				"that is an entry on every silo.", transactions, grainsPerTxn),
			fmt.Sprintf("Growth is that of capacity, divided by that of the silos. Each figure is the worst of %d clusters with other ids of silos.", clusters),
		},
	}

	for _, l := range []load{
		{},
		held,
		{ledgers: held.ledgers, anywhere: 10},
		{ledgers: held.ledgers, anywhere: 100},
		tenants,
		{ledgers: view.Ledgers{Count: 12, Replicas: 5}},
	} {
		fmt.Fprintf(progress, "counting entries: %v, %d %% of blocks take any grains\n", l.ledgers, l.anywhere)
		entries, err := l.run(transactions)
		if err != nil {
			return fmt.Errorf("counting the entries of %v: %w", l.ledgers, err)
		}

		row := report.Row{l.ledgers.String(), fmt.Sprintf("%d %%", l.anywhere)}
		if l == tenants {
			row[0] = fmt.Sprintf("%v, %d tenants", l.ledgers, l.tenants)
		}

		var costs []float64
		for _, silos := range sizes {
			worst := 0
			for seed := range clusters {
				worst = max(worst, busiest(l.ledgers, entries, silos, uint64(seed)))
			}

			costs = append(costs, float64(worst)/float64(transactions))
			row = append(row, report.Number(costs[len(costs)-1]))
		}

		least := math.Inf(1)
		for i := 1; i < len(sizes); i++ {
			growth := costs[0] / costs[i] * float64(sizes[0]) / float64(sizes[i])
			row = append(row, report.Number(growth))
			least = min(least, growth)
		}

		s.Rows = append(s.Rows, row)
		if l == held {
			r.AtLeast("capacity's growth over that of silos, 3 to 6 and 12, blocks within a ledger of 3 replicas", least, leastGrowth)
		} else if l == tenants {
			r.AtMost("entries of the busiest of 12 silos for each block within a tenant", costs[len(costs)-1], mostInTenants)
		}
	}

	r.Sections = append(r.Sections, s)
	return nil
}

// busiest places the ledgers on silos, and returns the most entries that one of these applies. Each has ledger 0.
func busiest(l view.Ledgers, entries []int, silos int, seed uint64) int {
	random := rand.New(rand.NewPCG(seed, uint64(silos)))
	ids := make([]view.SiloID, silos)
	for i := range ids {
		ids[i] = view.SiloID(strconv.FormatUint(random.Uint64(), 16))
	}

	applied := make([]int, silos)
	for i, replicas := range l.Place(ids) {
		for _, id := range replicas {
			applied[slices.Index(ids, id)] += entries[1+i]
		}
	}

	return entries[0] + slices.Max(applied)
}

// logs are ledgers that apply each entry at once. It implements commit.Logs.
type logs []*commit.Ledger

func (all logs) Ask(requests ...commit.Request) []commit.Reply {
	replies := make([]commit.Reply, len(requests))
	for i, r := range requests {
		l := all[r.Ledger]
		replies[i].Results, replies[i].Err = commit.DecodeResults(l.Apply(l.Pos()+1, commit.EncodeEntry(r.Commands...)))
	}

	return replies
}

func (logs) Pause(int) bool { return false }

func (all logs) send(ledger int, commands ...commit.Command) {
	if len(commands) > 0 {
		all.Ask(commit.Request{Ledger: ledger, Commands: commands})
	}
}

// grain returns one of the grains. Those of a tenant are of several kinds, and have it in the first field of their keys.
func (l load) grain(i int) wire.ID {
	if l.tenants == 0 {
		return wire.NewID("capacity.Account", strconv.Itoa(i))
	}
	return wire.NewID(fmt.Sprint("capacity.Kind", i/l.tenants%grainsPerTxn), fmt.Sprintf("tenant-%d,%d", i%l.tenants, i))
}

func (l load) ledgerOf(grain wire.ID) int {
	if l.tenants == 0 {
		return l.ledgers.Of(grain)
	}
	return l.ledgers.OfSlot(view.SlotIn(grain, 1))
}

// circle returns the tenant of grain i, or its ledger if the load has no tenants. A transaction that does not pick its grains
// from any ledger stays within one circle.
func (l load) circle(i int) int {
	if l.tenants == 0 {
		return l.ledgerOf(l.grain(i))
	}
	return i % l.tenants
}

// run commits transactions, and returns how many entries each ledger has applied.
func (l load) run(transactions int) (entries []int, err error) {
	all := make(logs, 1+l.ledgers.Count)
	for n := range all {
		all[n] = commit.NewLedger(commit.Config{Number: n})
	}

	router := commit.Router{Ledgers: l.ledgers.Count, Of: l.ledgerOf, Zero: all[0]}
	keys := make([]commit.StateKey, grains)
	by := map[int][]commit.StateKey{}
	for i := range keys {
		keys[i] = commit.StateKey{Grain: l.grain(i), State: 1}
		by[l.circle(i)] = append(by[l.circle(i)], keys[i])
	}

	clients := slices.Max(sizes)
	for range clients {
		all.send(0, commit.Register{})
	}

	random := rand.New(rand.NewPCG(1, 1))
	for i := range transactions {
		among := keys
		if random.IntN(100) >= l.anywhere {
			among = by[l.circle(random.IntN(grains))]
		}

		d := commit.Decision{Attempt: commit.Attempt{ID: commit.ID{Client: uint64(1 + i%clients), Seq: uint64(1 + i/clients)}, N: 1}}
		for len(d.Reads) < grainsPerTxn {
			key := among[random.IntN(len(among))]
			version, _, _ := all[router.LedgerOf(key)].Get(key)
			if read := (commit.Read{Key: key, Version: version}); !slices.Contains(d.Reads, read) {
				d.Reads, d.Writes = append(d.Reads, read), append(d.Writes, commit.Write{Key: key, Value: []byte{1}})
			}
		}

		result, finish, err := router.Decide(all, d, commit.Confirm{Client: d.Attempt.ID.Client, UpTo: d.Attempt.ID.Seq - 1})
		if err != nil || result.Code != commit.Committed {
			return nil, fmt.Errorf("block %d: %w", i, cmp.Or(err, fmt.Errorf("it is %v", result.Code)))
		}

		all.Ask(finish...)
		if (i+1)%perRound == 0 {
			all.maintain(router)
		}
	}

	for _, ledger := range all {
		entries = append(entries, int(ledger.Pos()))
	}

	return entries, nil
}

// maintain does the periodic work of all leaders.
func (all logs) maintain(router commit.Router) {
	for n, ledger := range all {
		(&commit.Recovery{Router: router, Replica: ledger}).Round(all)
		if n > 0 {
			here, there := ledger.Follow(all[0], 0)
			all.send(n, here...)
			all.send(0, there...)
		}
	}
}
