package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"github.com/martinelli-go/martinelli/integration/internal/child"
	"github.com/martinelli-go/martinelli/integration/internal/releases"
	"github.com/martinelli-go/martinelli/integration/internal/report"
)

// One program is built twice. In the release its silo allows everything, and asks no hook. In this checkout a rule guards the
// method, and the default quotas hold. Each build has one silo and one client, in a process each. The builds take turns. The bar
// is the median of the ratios of neighbouring turns.
const (
	rulesRelease = "2d1121a"
	rulesBar     = 0.9
)

// rules compares the rate of calls through a session with that of the release.
func (r *run) rules(ctx context.Context) (err error) {
	turns, each := 11, 1500*time.Millisecond
	if r.short {
		turns, each = 1, 300*time.Millisecond
	}
	fmt.Fprintln(r.stderr, "rules: building", rulesRelease)
	old, err := r.buildRelease(ctx)
	if err != nil {
		return err
	}
	var clients [2]*child.Process
	for i, program := range []string{old, r.server} {
		var s *child.Process
		if s, err = child.SpawnProgram(ctx, program, "guarded"); err != nil {
			return err
		}
		defer func() { err = errors.Join(err, s.Stop()) }()
		if clients[i], err = child.SpawnProgram(ctx, program, "call", s.Ready); err != nil {
			return err
		}
		defer func() { err = errors.Join(err, clients[i].Stop()) }()
	}
	fmt.Fprintln(r.stderr, "rules: calling")
	var rates [2][]float64
	for turn := range 2 * (turns + 1) { // the first pair warms up
		which := (turn + turn/2) % 2 // each goes first in every other pair
		said, err := ask(ctx, clients[which], each.String())
		if err != nil {
			return err
		}
		rate, err := strconv.ParseFloat(said, 64)
		if err != nil {
			return err
		}
		if turn >= 2 {
			rates[which] = append(rates[which], rate)
		}
	}
	ratios := make([]float64, turns)
	for turn := range ratios {
		ratios[turn] = rates[1][turn] / rates[0][turn]
	}
	r.AtLeast("calls through a session, with rules / "+rulesRelease+" without", report.Median(ratios), rulesBar)
	r.Sections = append(r.Sections, &report.Section{
		Title: "Calls through one session, 64 at a time", Columns: report.Row{"", rulesRelease, "this build, with rules"},
		Rows: []report.Row{{"calls a second", report.Number(report.Median(rates[0])), report.Number(report.Median(rates[1]))}},
	})
	return nil
}

func (r *run) buildRelease(ctx context.Context) (program string, err error) {
	checkout, program := filepath.Join(r.dir, "release"), filepath.Join(r.dir, "server-"+rulesRelease)
	if err := os.Mkdir(checkout, 0o755); err != nil {
		return "", err
	}
	if err := releases.Checkout(ctx, rulesRelease, releases.Format, checkout); err != nil {
		return "", err
	}
	if err := os.CopyFS(filepath.Join(checkout, serverProgram), os.DirFS(filepath.Join(r.root, serverProgram))); err != nil {
		return "", err
	}
	// The release has this fixture in another folder.
	if err := os.Rename(filepath.Join(checkout, "integration/edges"), filepath.Join(checkout, "integration/internal/edges")); err != nil {
		return "", err
	}
	return program, child.Build(ctx, checkout, "./"+serverProgram, program, "-tags=last_release")
}

// ask tells a child a line, and returns its answer.
func ask(ctx context.Context, p *child.Process, line string) (string, error) {
	return p.Ask(ctx, line, child.StopWithin)
}
