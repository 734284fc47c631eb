package main

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/martinelli-go/martinelli/integration/internal/report"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/plan"
)

const (
	// plantBudget is the CPU time within which the searches must notice a plant.
	plantBudget = 5 * time.Minute

	// engineBudget is the part of it that the simulator of one engine gets. Whole clusters get the rest.
	engineBudget = time.Minute

	// leastPlants and leastShare are the bars for the plants that revert no fix. The others must all be noticed.
	leastPlants = 24
	leastShare  = 0.9
)

// plantScore is the state of the searches for one plant.
type plantScore struct {
	plant

	cpu     time.Duration // what searches with only this plant would have used so far
	limit   time.Duration // the value of cpu at which the present search ends
	runs    int
	reached int // how many of those runs have reached the plant

	checker string // the checker that has noticed it in time, or ""
	search  string
	replay  string
}

func (s *plantScore) isOver() bool { return s.checker != "" || s.cpu >= s.limit }

// scorePlants measures how much CPU time the searches need, with their default draws, to notice each plant.
//
// A seed that does not reach a plant has the same history with it and without it. So each seed runs once without plants, and again
// only for those that it has reached. The other plants are charged the time of the first run.
func scorePlants(ctx context.Context, o options, scratch string, plants []plant, results *report.Report) error {
	var scores []*plantScore
	for _, p := range plants {
		scores = append(scores, &plantScore{plant: p})
	}

	var failures []string
	for _, search := range append(plan.EngineNames(), wholeClusters) {
		found, err := searchForPlants(ctx, o, scratch, search, scores)
		if err != nil && ctx.Err() == nil {
			return err
		}

		failures = append(failures, found...)
	}

	reportScores(scores, o.only == "", results)

	if len(failures) > 0 {
		table := results.Section("failures without a plant", report.Row{"replay"})
		for _, command := range failures {
			table.Rows = append(table.Rows, report.Row{command})
		}
	}
	results.Exactly("seeds that fail without a plant", len(failures), 0)

	return nil
}

// searchForPlants runs one search for the plants that name it. It returns the commands that replay failures without a plant.
func searchForPlants(ctx context.Context, o options, scratch, search string, scores []*plantScore) (failures []string, _ error) {
	var open []*plantScore
	for _, s := range scores {
		if s.checker == "" && slices.Contains(s.searches, search) {
			open = append(open, s)
		}
	}
	if len(open) == 0 {
		return nil, nil
	}

	if search != wholeClusters {
		o.run.Engine = search
	}
	for _, s := range open {
		s.limit = plantBudget
		if search != wholeClusters {
			s.limit = min(s.cpu+engineBudget, plantBudget)
		}
	}

	if o.binary != "" {
		o.binary += "-" + search
	}
	r, err := newRunner(ctx, o, scratch)
	if err != nil {
		return nil, err
	}

	runs := &agenda{options: o, coverage: newPointCoverage()}
	reported := time.Time{}
	for len(open) > 0 {
		if time.Since(reported) > 30*time.Second {
			progress("searching %s from seed %d: %d plants are left after %d runs", search, o.from, len(open), runs.seeds+runs.revisits)
			reported = time.Now()
		}

		clean, err := r.run(ctx, runs.next())
		if err == nil && clean.failed() {
			failures = append(failures, r.command(clean))
			err = r.announce(clean, "")
		}
		if err != nil {
			return failures, err
		}

		err = r.tryPlants(ctx, clean, open, search, o.jobs)
		if err != nil {
			return failures, err
		}

		// Revisits must not favour the plants.
		maps.DeleteFunc(clean.Points, func(name string, _ int) bool { return strings.HasPrefix(name, plantPointPrefix) })
		runs.coverage.add(clean)

		open = slices.DeleteFunc(open, (*plantScore).isOver)
	}

	return failures, nil
}

// tryPlants repeats a clean run with each plant that it has reached. A run that has failed anyway proves nothing about plants.
func (r *runner) tryPlants(ctx context.Context, clean finished, scores []*plantScore, search string, jobs int) error {
	var group errgroup.Group
	group.SetLimit(jobs)

	for _, s := range scores {
		s.runs++
		if clean.failed() || clean.Points[plantPointPrefix+s.name] == 0 {
			s.cpu += clean.cpu
			continue
		}

		s.reached++
		group.Go(func() error { return r.tryPlant(ctx, clean.Run, s, search) })
	}

	return group.Wait()
}

func (r *runner) tryPlant(ctx context.Context, run plan.Run, s *plantScore, search string) error {
	run.Plant = s.name
	f, err := r.run(ctx, run)
	if err != nil {
		return err
	}

	s.cpu += f.cpu
	if !f.failed() || s.cpu > plantBudget {
		return nil
	}

	s.checker = f.Checker
	s.search = search
	s.replay = r.command(f)
	progress("the checker %q notices %s after %.0f CPU seconds: %.200s\n  replay: %s", f.Checker, s.name, s.cpu.Seconds(), f.Detail, s.replay)

	return nil
}

// reportScores adds a row for each plant, and the bars. Those about all plants apply only if all were searched.
func reportScores(scores []*plantScore, complete bool, results *report.Report) {
	table := results.Section("plants", report.Row{"plant", "runs", "that reach it", "CPU seconds", "noticed by"})

	var mistakes, noticed int
	for _, s := range scores {
		by := "nothing"
		if s.checker != "" {
			by = s.search + ": " + s.checker
		}
		table.Rows = append(table.Rows, report.Row{s.name, s.runs, s.reached, int(s.cpu.Seconds()), by})

		if s.revertsFix() || !complete {
			required := fmt.Sprint("<= ", plantBudget.Seconds())
			results.Require("CPU seconds until "+s.name+" is noticed", s.cpu.Seconds(), required, s.checker != "")
			continue
		}

		mistakes++
		if s.checker != "" {
			noticed++
		}
	}

	if complete {
		share := float64(noticed) / float64(max(mistakes, 1))
		results.Require("plants that revert no fix", float64(mistakes), fmt.Sprint(">= ", leastPlants), mistakes >= leastPlants)
		results.Require("share of them that is noticed", share, fmt.Sprint(">= ", leastShare), share >= leastShare)
	}
}
