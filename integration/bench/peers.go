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

// peers lets silos, PostgreSQL and etcd take turns. The other two are run by the program in the directory peers.
func (b *bench) peers(ctx context.Context, r *report.Report, s *store, p txnPlan) (err error) {
	root, err := report.ModuleRoot()
	if err != nil {
		return err
	}
	b.progress("building the program for PostgreSQL and etcd")
	program := filepath.Join(root, "bin", "peers")
	if err := child.Build(ctx, filepath.Join(root, "integration", "bench", "peers"), ".", program); err != nil {
		return err
	}
	others := map[string]*child.Process{}
	for _, name := range []string{"postgres", "etcd"} {
		dir, failed := os.MkdirTemp(b.results, name+"-") // on the disk of the silos
		if failed != nil {
			return failed
		}
		defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
		if others[name], err = child.SpawnProgram(ctx, program, name, dir); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		defer func() { err = errors.Join(err, others[name].Stop()) }()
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
