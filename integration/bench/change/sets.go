package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"

	"github.com/martinelli-go/martinelli/integration/internal/child"
	"github.com/martinelli-go/martinelli/integration/internal/releases"
	"github.com/martinelli-go/martinelli/integration/internal/report"
)

// One program is built twice: in this checkout, and in that of the last release that dropped unknown fields. The two take
// turns, each time in a new process. A bar is the median of the ratios of neighbouring turns.
const (
	setsRelease = "2d1121a"
	setsProgram = "integration/bench/change/testdata/sets"
	setsBar     = 1.15
)

// sets compares the time of an add, and the memory of an element, with those of the release.
func sets(ctx context.Context, r *report.Report, short bool, stderr io.Writer) (err error) {
	elements, turns := 500_000, 15
	if short {
		elements, turns = 50_000, 5
	}
	dir, err := os.MkdirTemp("", "benchchange")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	fmt.Fprintln(stderr, "sets: building this checkout and", setsRelease)
	programs, err := buildSets(ctx, dir)
	if err != nil {
		return err
	}
	section := &report.Section{
		Title:   fmt.Sprintf("Sets of %d structs with three fields, as a replica keeps them", elements),
		Columns: report.Row{"", setsRelease, "this build"},
		Notes:   []string{"An add is what a replica does for one write, without disk and network: prepare, effect, check and join."},
	}
	r.Sections = append(r.Sections, section)
	for _, typ := range []string{"Set", "GSet"} {
		fmt.Fprintln(stderr, "sets: adding to a", typ)
		var figures [2][2][]float64 // time and memory, of each program
		for turn := range 2 * turns {
			which := (turn + turn/2) % 2 // each goes first in every other pair
			said, err := child.Run(ctx, "", programs[which], typ, strconv.Itoa(elements))
			var nanos, bytes float64
			if err == nil {
				_, err = fmt.Sscan(said.Output, &nanos, &bytes)
			}
			if err != nil {
				return fmt.Errorf("%s: %w\n%s", programs[which], err, said.Output)
			}
			figures[0][which], figures[1][which] = append(figures[0][which], nanos), append(figures[1][which], bytes)
		}
		for i, what := range []string{typ + ": ns for an add", typ + ": bytes for an element"} {
			ratios := make([]float64, turns)
			for turn := range ratios {
				ratios[turn] = figures[i][1][turn] / figures[i][0][turn]
			}
			r.AtMost(what+" / "+setsRelease, report.Median(ratios), setsBar)
			section.Rows = append(section.Rows, report.Row{what, report.Number(report.Median(figures[i][0])), report.Number(report.Median(figures[i][1]))})
		}
	}
	return nil
}

// buildSets returns the program of the release, and that of this checkout.
func buildSets(ctx context.Context, dir string) (programs [2]string, err error) {
	root, err := releases.Root()
	if err != nil {
		return programs, err
	}
	release := filepath.Join(dir, "release")
	if err := os.Mkdir(release, 0o755); err != nil {
		return programs, err
	}
	if err := releases.Checkout(ctx, setsRelease, releases.Format, release); err != nil {
		return programs, err
	}
	if err := os.CopyFS(filepath.Join(release, setsProgram), os.DirFS(filepath.Join(root, setsProgram))); err != nil {
		return programs, err
	}
	for i, checkout := range []string{release, root} {
		programs[i] = filepath.Join(dir, "sets"+strconv.Itoa(i))
		if err := child.Build(ctx, checkout, "./"+setsProgram, programs[i]); err != nil {
			return programs, err
		}
	}
	return programs, nil
}
