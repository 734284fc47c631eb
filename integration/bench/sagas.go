package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/integration/internal/errands"
	"github.com/martinelli-go/martinelli/integration/internal/report"
	"github.com/martinelli-go/martinelli/integration/internal/rig"
	"github.com/martinelli-go/martinelli/integration/internal/shop"
	"github.com/martinelli-go/martinelli/txn"
)

// bench sagas compares the latency of a saga with that of one transaction, and the rate of sagas with that of DBOS, a library for
// durable workflows on PostgreSQL.
//
// A client starts a saga of three steps, and waits for its result. A lone transaction is a purchase at one client. The bars hold
// for both sagas of package errands. Each side of a comparison of rates counts with its better number of clients.
const (
	roleErrands = "errands" // a silo that hosts that package too
	sagaSteps   = 3
)

var (
	fullSagas   = txnPlan{rounds: 3, turn: 2 * time.Second}
	sagaClients = []int{peerClients, manyClients}
	sagaWays    = []string{"counting", "paying"}
)

var sagasBenchmark = report.Benchmark{
	Name: "bench sagas", Results: "sagas.json",
	About: "Measures sagas on three silo processes and on DBOS, and how soon silos follow a commit; two minutes.",
	Parts: func(r *report.Run) []report.Part {
		b := &sagaBench{bench: newBench(r), size: report.Plan(r, fullSagas, shortTxn)}
		return []report.Part{
			{Measure: b.open},
			{Name: "lone", Measure: b.lone},
			{Name: "following", Measure: b.following},
			{Name: "rate", Measure: b.rate},
		}
	},
}

type sagaBench struct {
	*bench
	size       txnPlan
	store      *store
	runs, paid atomic.Int64
}

func (b *sagaBench) open(ctx context.Context) (err error) {
	b.store, err = openErrands(ctx, b.Results, silos, rig.Role(roleErrands, ""))
	if err != nil {
		return err
	}
	b.Cleanup(b.store.discard)

	return nil
}

// openErrands starts n silos that host package errands too, and gives the store a client that knows the sagas.
func openErrands(ctx context.Context, results string, n int, launch rig.Launch) (*store, error) {
	s, err := openStoreOf(ctx, results, n, launch)
	if err != nil {
		return nil, err
	}

	client, err := cluster.Connect(ctx, cluster.Config{
		Silos: s.Silos[0].Ready, Grains: slices.Concat(shop.Shared(), errands.Shared()), Logger: rig.Quiet,
	})
	if err != nil {
		s.discard()
		return nil, err
	}

	_ = s.client.Close() // All its calls have returned.
	s.client = client
	return s, nil
}

// running is the load of one saga. It checks the accounts after each turn.
func (b *sagaBench) running(way string, clients int, d time.Duration) load {
	saga := errands.Counting
	pays := int64(0)
	if way == "paying" {
		saga = errands.Paying
		pays = sagaSteps
	}

	return load{fmt.Sprintf("silos, %s, clients: %d", way, clients), func(ctx context.Context) (trade, error) {
		t, err := b.store.load(ctx, clients, d, func(ctx context.Context, r *rand.Rand) (int64, error) {
			b.paid.Add(pays)
			return 1, b.run(ctx, saga, r)
		})
		if err != nil || pays == 0 {
			return t, err
		}

		return t, b.checkAccounts(ctx)
	}}
}

func (b *sagaBench) run(ctx context.Context, saga txn.SagaOf[errands.Errand], r *rand.Rand) error {
	run := saga.At(b.store.client, strconv.FormatInt(b.runs.Add(1), 10))
	e := errands.Errand{Accounts: []int64{r.Int64N(wallets), r.Int64N(wallets), r.Int64N(wallets)}}
	err := run.Start(ctx, e)
	if err == nil {
		e, err = run.Wait(ctx)
	}

	if err != nil || e.Made != sagaSteps {
		return fmt.Errorf("a run has made %d steps: %v", e.Made, err) // not wrapped: store.load would take it for a transaction's error
	}

	return nil
}

func (b *sagaBench) checkAccounts(ctx context.Context) error {
	var sum atomic.Int64
	err := split(wallets, func(i int) error {
		n, err := shop.GetAccount(b.store.client, shop.AccountID(i)).Balance(ctx)
		sum.Add(n)
		return err
	})
	if err == nil && sum.Load() != b.paid.Load() {
		return fmt.Errorf("the steps have paid %d, and the accounts have %d", b.paid.Load(), sum.Load())
	}

	return err
}

// compareWithTxn lets loads take turns with a lone transaction. It adds a bar for each load: its median latency may be at most
// maxRatio times the transaction's.
func (b *sagaBench) compareWithTxn(ctx context.Context, title string, maxRatio float64, loads []load) error {
	section := &report.Section{Title: title, Columns: tradeColumns("", "a second"), Notes: []string{txnNote}}
	all, err := b.inTurns(ctx, section, b.size.rounds, append([]load{b.store.buying("a lone block", 1, items, b.size.turn/4)}, loads...))
	if err != nil {
		return err
	}

	b.Sections = append(b.Sections, section)
	for i, l := range loads {
		b.AtMost(l.name+": p50 ÷ a lone block's", ratio(all[i+1].samples(), all[0].samples(), p50), maxRatio)
	}

	return nil
}

func (b *sagaBench) lone(ctx context.Context) error {
	var loads []load
	for _, way := range sagaWays {
		loads = append(loads, b.running(way, 1, b.size.turn/4))
	}
	return b.compareWithTxn(ctx, "a lone saga of three steps", 8, loads)
}

func (b *sagaBench) rate(ctx context.Context) (err error) {
	peer, stop, err := b.startPeer(ctx, "dbos")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, stop()) }()

	section := &report.Section{
		Title: "sagas of three steps beside DBOS", Columns: tradeColumns("", "sagas/s"),
		Notes: []string{"Silos: " + txnNote, "DBOS: its clients are in its process, and share 32 connections. Read committed. One server has synced."},
	}

	b.Sections = append(b.Sections, section)
	for _, way := range sagaWays {
		var loads []load
		for _, clients := range sagaClients {
			theirs := peerTurn{Way: way, Clients: clients, Items: items, Time: b.size.turn}
			loads = append(loads, b.running(way, clients, b.size.turn), theirs.at(peer, fmt.Sprintf("%s, clients: %d", way, clients)))
		}

		all, err := b.inTurns(ctx, section, b.size.rounds, loads)
		if err != nil {
			return err
		}

		var best [2]trades // ours and theirs
		for i, t := range all {
			if best[i%2] == nil || t.perSecond() > best[i%2].perSecond() {
				best[i%2] = t
			}
		}

		b.AtLeast(way+": sagas/s ÷ those of DBOS", ratio(best[0].samples(), best[1].samples(), sample.perSecond), 3)
	}

	return nil
}
