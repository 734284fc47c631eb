package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/martinelli-go/martinelli/integration/internal/child"
	"github.com/martinelli-go/martinelli/integration/internal/report"
)

// peerClients is as many as PostgreSQL has connections, unless a turn says otherwise.
const peerClients = 32

func runPeers(ctx context.Context, args []string, stdout, stderr io.Writer) int {
	command := report.Command{
		Name: "bench " + peersCommand, Results: peersCommand + ".json", Parts: []string{"equal", "curve", "network", "others"},
		About: "Measures purchases on three silo processes, on PostgreSQL and on etcd, in turns; five minutes.",
	}
	command.Measure = func(ctx context.Context, short bool, results string, stderr io.Writer) *report.Report {
		b := &bench{results: results, stderr: stderr}
		r := &report.Report{Environment: b.environment()}
		plan := func(rounds int, turn time.Duration) txnPlan {
			if short {
				return shortTxn
			}
			return txnPlan{rounds: rounds, turn: turn}
		}
		for _, part := range command.Parts {
			var err error
			switch part {
			case "equal":
				err = b.onStore(ctx, r, txnPart{part, (*bench).equalLoad}, plan(7, 2*time.Second))
			case "curve":
				err = b.onStore(ctx, r, txnPart{part, (*bench).loadCurve}, plan(3, time.Second))
			case "network":
				err = b.realNetwork(ctx, r, plan(3, 2*time.Second))
			case "others":
				err = b.onStore(ctx, r, txnPart{part, (*bench).peers}, plan(3, 4*time.Second))
			}
			if err != nil {
				r.Failures = append(r.Failures, fmt.Errorf("%s: not measured: %w", part, err))
			}
		}
		return r
	}
	return command.Run(ctx, args, stdout, stderr)
}

// startPeer has the program in the directory peers run another system, on the disk of the silos.
func (b *bench) startPeer(ctx context.Context, name string, args ...string) (_ *child.Process, stop func() error, _ error) {
	root, err := report.ModuleRoot()
	if err != nil {
		return nil, nil, err
	}
	b.progress("building the program for %s", name)
	program := filepath.Join(root, "bin", "peers")
	if err := child.Build(ctx, filepath.Join(root, "integration", "bench", "peers"), ".", program); err != nil {
		return nil, nil, err
	}
	dir, err := os.MkdirTemp(b.results, name+"-")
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
func (b *bench) peers(ctx context.Context, r *report.Report, s *store, p txnPlan) (err error) {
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
				fmt.Sprintf("Silos: %d clients. %s", manyClients, blockNote),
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
		r.Sections = append(r.Sections, section)
		for i, l := range loads[1:] {
			r.Figure(fmt.Sprintf("items: %d, silos ÷ %s", among, l.name), ratio(all[0].samples(), all[i+1].samples(), sample.perSecond))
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
