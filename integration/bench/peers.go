package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/martinelli-go/martinelli/integration/internal/child"
	"github.com/martinelli-go/martinelli/integration/internal/report"
)

// This file has bench txn-peers, which makes the same purchases on silos, PostgreSQL and etcd, in turns. The program in the
// directory peers runs each other system, as a child process. It gets each turn as a line of JSON, makes the purchases
// itself, and answers with its counts and latencies.

// peerClients is as many as PostgreSQL has connections, unless a turn says otherwise.
const peerClients = 32

var peersBenchmark = report.Benchmark{
	Name: "bench txn-peers", Results: "txn-peers.json",
	About: "Measures purchases on three silo processes, on PostgreSQL and on etcd, in turns; five minutes.",
	Parts: func(r *report.Run) []report.Part {
		b := newBench(r)
		plan := func(rounds int, turn time.Duration) txnPlan {
			return report.Plan(r, txnPlan{rounds: rounds, turn: turn}, shortTxn)
		}
		return []report.Part{
			b.onStore("equal", b.equalLoad, plan(7, 2*time.Second)),
			b.onStore("curve", b.loadCurve, plan(3, time.Second)),
			{Name: "network", Measure: func(ctx context.Context) error { return b.realNetwork(ctx, plan(3, 2*time.Second)) }},
			b.onStore("others", b.peers, plan(3, 4*time.Second)),
		}
	},
}

// buildPeers builds the program in the directory peers, and returns its path.
func (b *bench) buildPeers(ctx context.Context) (string, error) {
	b.Say("building the program for other systems")
	program := filepath.Join(b.Root, "bin", "peers")
	return program, child.Build(ctx, filepath.Join(b.Root, "integration", "bench", "peers"), ".", program)
}

// startPeer has the program in the directory peers run another system, on the disk of the silos.
func (b *bench) startPeer(ctx context.Context, name string, args ...string) (_ *child.Process, stop func() error, _ error) {
	program, err := b.buildPeers(ctx)
	if err != nil {
		return nil, nil, err
	}

	dir, err := os.MkdirTemp(b.Results, name+"-")
	if err != nil {
		return nil, nil, err
	}

	peer, err := child.SpawnProgram(ctx, program, append([]string{name, dir}, args...)...)
	if err != nil {
		return nil, nil, errors.Join(fmt.Errorf("%s: %w", name, err), os.RemoveAll(dir))
	}

	return peer, func() error { return errors.Join(peer.Stop(), os.RemoveAll(dir)) }, nil
}

// peers lets silos, PostgreSQL and etcd take turns.
func (b *bench) peers(ctx context.Context, s *store, p txnPlan) (err error) {
	others := map[string]*child.Process{}
	for _, name := range []string{"postgres", "etcd"} {
		peer, stop, failed := b.startPeer(ctx, name)
		if failed != nil {
			return failed
		}
		defer func() { err = errors.Join(err, stop()) }()

		others[name] = peer
	}

	for _, among := range []int{items, 1} {
		section := &report.Section{
			Title: fmt.Sprintf("purchases beside other systems; items: %d", among), Columns: tradeColumns("", "purchases/s"),
			Notes: []string{
				fmt.Sprintf("Silos: %d clients. %s", manyClients, txnNote),
				fmt.Sprintf("PostgreSQL: %d clients. Read committed. One server has synced.", peerClients),
				fmt.Sprintf("etcd: %d clients in the process of its three members. Serializable. A majority has synced.", peerClients),
			},
		}

		loads := []load{
			s.buying("silos", manyClients, among, p.turn),
			peerLoad(others["postgres"], "function", among, p.turn), peerLoad(others["postgres"], "statements", among, p.turn),
			peerLoad(others["etcd"], "STM", among, p.turn),
		}

		all, err := b.inTurns(ctx, section, p.rounds, loads)
		if err != nil {
			return err
		}

		b.Sections = append(b.Sections, section)
		for i, l := range loads[1:] {
			b.Figure(fmt.Sprintf("items: %d, silos ÷ %s", among, l.name), ratio(all[0].samples(), all[i+1].samples(), sample.perSecond))
		}
	}

	return nil
}

func peerLoad(peer *child.Process, way string, among int, d time.Duration) load {
	return peerTurn{Way: way, Clients: peerClients, Items: among, Time: d}.at(peer, way)
}

// peerTurn is a turn as the program in the directory peers reads it.
type peerTurn struct {
	Way                         string
	Clients, Connections, Items int
	Time                        time.Duration
}

// at returns the load that has the peer's process make this turn.
func (t peerTurn) at(peer *child.Process, name string) load {
	return load{peer.Ready + ", " + name, func(ctx context.Context) (trade, error) {
		var r struct {
			Commits, Tries int64
			Took           time.Duration
			Latencies      []time.Duration
		}

		err := peer.AskJSON(ctx, t, &r, t.Time+time.Minute)
		return trade{sample: sample{calls: int(r.Commits), took: r.Took, latencies: r.Latencies}, commits: r.Commits, tries: r.Tries}, err
	}}
}
