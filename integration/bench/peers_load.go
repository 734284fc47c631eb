package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"

	"github.com/martinelli-go/martinelli/integration/bench/internal/chart"
	"github.com/martinelli-go/martinelli/integration/internal/report"
)

// This file has the parts equal and curve of bench txn-peers. Both give silos and PostgreSQL the same number of clients.
// equal compares rate and p99 at 32 clients, and curve plots them for 1 to 512.

// curveClients are the points of the plot.
var curveClients = []int{1, 4, 16, peerClients, 64, 128, 256, 512}

// curveFile is the plot, among the results. The manual has a copy in docs/pictures.
const curveFile = "purchases.svg"

// atEqualLoads lets silos and PostgreSQL's function take turns at each number of clients, after a turn that warms each up.
func (b *bench) atEqualLoads(ctx context.Context, s *store, p txnPlan, clients ...int) (ours, theirs []samples, err error) {
	postgres, stop, err := b.startPeer(ctx, "postgres")
	if err != nil {
		return nil, nil, err
	}
	defer func() { err = errors.Join(err, stop()) }()

	both := func(n int) []load {
		name := fmt.Sprintf("clients: %d", n)
		return []load{s.buying("silos, "+name, n, items, p.turn), peerTurn{Way: "function", Clients: n, Items: items, Time: p.turn}.at(postgres, name)}
	}

	if _, err := b.inTurns(ctx, &report.Section{}, 1, both(peerClients)); err != nil {
		return nil, nil, err
	}

	var loads []load
	for _, n := range clients {
		loads = append(loads, both(n)...)
	}

	section := &report.Section{
		Title: fmt.Sprintf("purchases of %d items at equal load", items), Columns: tradeColumns("", "purchases/s"),
		Notes: []string{
			"Silos: " + txnNote,
			fmt.Sprintf("PostgreSQL: one function. Read committed. One server has synced. The clients share %d connections.", peerClients),
		},
	}

	all, err := b.inTurns(ctx, section, p.rounds, loads)
	if err != nil {
		return nil, nil, err
	}

	b.Sections = append(b.Sections, section)
	for i := range clients {
		ours = append(ours, all[2*i].samples())
		theirs = append(theirs, all[2*i+1].samples())
	}

	return ours, theirs, nil
}

func (b *bench) equalLoad(ctx context.Context, s *store, p txnPlan) error {
	ours, theirs, err := b.atEqualLoads(ctx, s, p, peerClients)
	if err != nil {
		return err
	}

	name := fmt.Sprintf("%d clients each, silos ÷ PostgreSQL: ", peerClients)
	b.Figure(name+"rate", ratio(ours[0], theirs[0], sample.perSecond))
	b.Figure(name+"p99", ratio(ours[0], theirs[0], p99))

	return nil
}

// loadCurve plots throughput against p99. Its figures take the best point of the silos whose p99 is no higher than PostgreSQL's.
func (b *bench) loadCurve(ctx context.Context, s *store, p txnPlan) error {
	ours, theirs, err := b.atEqualLoads(ctx, s, p, curveClients...)
	if err != nil {
		return err
	}

	silos := curveOf("three silos", 0, ours)
	postgres := curveOf("one PostgreSQL", 1, theirs)
	for i, its := range postgres.Points {
		best := 0.0
		for _, at := range silos.Points {
			if at.Y <= its.Y {
				best = max(best, at.X)
			}
		}

		b.Figure(fmt.Sprintf("rate of silos ÷ PostgreSQL, within its p99 at %d clients (goal: 2)", curveClients[i]), best/its.X)
	}

	svg, err := chart.Chart{
		Title: "Purchases, by the number of clients", X: "purchases a second", Y: "p99 in milliseconds", Log: true,
		Curves: []chart.Curve{silos, postgres},
	}.Render("svg")
	if err != nil {
		return err
	}

	file := filepath.Join(b.Results, curveFile)
	b.Say("the plot goes to %s", file)
	return os.WriteFile(file, svg, 0o644)
}

func curveOf(name string, style int, all []samples) chart.Curve {
	c := chart.Curve{Name: name, Style: style, Points: make(chart.Points, len(all))}
	for i, s := range all {
		c.Points[i].X, c.Points[i].Y = s.median(sample.perSecond), s.median(p99)/1e6
		c.Labels = append(c.Labels, strconv.Itoa(curveClients[i]))
	}

	return c
}
