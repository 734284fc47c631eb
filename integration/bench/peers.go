package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/martinelli-go/martinelli/integration/internal/child"
	"github.com/martinelli-go/martinelli/integration/internal/report"
)

// peerClients is as many as PostgreSQL has connections.
const peerClients = 32

// startPeer has the program in the directory peers run another system, on the disk of the silos.
func (b *bench) startPeer(ctx context.Context, name string) (_ *child.Process, stop func() error, _ error) {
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
	peer, err := child.SpawnProgram(ctx, program, name, dir)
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
	return load{peer.Ready + ", " + way, func(ctx context.Context) (trade, error) {
		if err := peer.Tell(fmt.Sprintf(`{"Way": %q, "Clients": %d, "Items": %d, "Time": %d}`, way, peerClients, among, d)); err != nil {
			return trade{}, err
		}
		line, err := peer.Hear(ctx, d+time.Minute)
		if err != nil {
			return trade{}, err
		}
		var r struct {
			Commits, Tries int64
			Took           time.Duration
			Latencies      []time.Duration
		}
		err = json.Unmarshal([]byte(line), &r)
		return trade{sample: sample{calls: int(r.Commits), took: r.Took, latencies: r.Latencies}, commits: r.Commits, tries: r.Tries}, err
	}}
}
