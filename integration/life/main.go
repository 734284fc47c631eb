package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"hash/crc32"
	"io"
	"math/rand/v2"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/integration/internal/baddisk"
	"github.com/martinelli-go/martinelli/integration/internal/report"
)

// row is an event. It begins and ends with a healthy cluster of three silos.
type row struct {
	name, event string
	// short says that the row is a part of the short form.
	short bool
	// happen makes a round after each thing that it does to the cluster.
	happen func(t *trial, ctx context.Context) error
}

// rows happen to one cluster, in this order. The first two require that it has the first build.
// The silos have zones from the row zones on.
var rows = []row{
	{"side-by-side", "old and new builds side by side, and the way back", false, (*trial).sideBySide},
	{"next-build", "the next build, a wrong one, and an old device", false, (*trial).nextBuild},
	{"untrusted", "a caller who is not trusted", true, (*trial).untrusted},
	{"limits", "input at and over the limits", true, (*trial).limits},
	{"user-code", "user code is slow, hangs, panics or fails", false, (*trial).userCode},
	{"broken", "something is broken right now", false, (*trial).broken},
	{"zones", "the cluster grows into three zones, and loses one", false, (*trial).zones},
	{"erase", "a person is erased, and all silos crash", false, (*trial).erase},
	{"replace", "silos are added, drained and removed", false, (*trial).replace},
	{"addresses", "all silos get new addresses", false, (*trial).addresses},
	{"restore", "backup and restore", true, (*trial).restore},
	{"stranger", "another cluster appears at an old address", false, (*trial).stranger},
	{"stalled-disk", "a disk stalls", false, (*trial).stalledDisk},
	{"full-disk", "a disk fills", false, (*trial).fullDisk},
	{"missing-file", "a directory lacks a file", false, (*trial).missingFile},
	{"power-cut", "all silos lose power while they write", false, (*trial).powerCuts},
	{"flipped-byte", "a byte changes in the files of a silo", false, (*trial).flippedBytes},
	{"simulated", "a test under simulated time", false, (*trial).simulated},
}

// layout is a way to found the cluster.
type layout struct {
	name    string
	ledgers int
}

var layouts = []layout{{"one-ledger", 0}, {"several-ledgers", 3}}

func main() {
	if len(os.Args) == 3 && os.Args[1] == siloRole {
		os.Exit(serve(os.Args[2]))
	}

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	var seed uint64
	c := report.Command{
		Name: "life", Results: "life.json",
		About: "It takes an application with all features through the events in the life of a cluster, on real processes, in some\n" +
			"15 minutes. --only takes rows, numbers of ledgers, or both. The exit code is 1 after a violation.",
		Flags: func(f *flag.FlagSet) {
			f.Uint64Var(&seed, "seed", 1, "chooses the silos that rows hit, the moments of power cuts, and the bytes that change")
		},
	}

	for _, r := range rows {
		c.Parts = append(c.Parts, r.name)
	}

	for _, l := range layouts {
		c.Parts = append(c.Parts, l.name)
	}

	violated := false
	c.Measure = func(ctx context.Context, short bool, results string, stderr io.Writer) *report.Report {
		r := measure(ctx, c.Parts, seed, short, filepath.Join(results, "life"), stderr)
		violated = slices.ContainsFunc(r.Bars, func(b report.Bar) bool { return !b.OK })
		return r
	}

	code := c.Run(ctx, os.Args[1:], os.Stdout, os.Stderr)
	stop()
	if violated {
		code = report.ExitFailed
	}

	os.Exit(code)
}

// chosen returns those that parts name, or all if they name none.
func chosen[T any](all []T, parts []string, name func(T) string) []T {
	some := slices.DeleteFunc(slices.Clone(all), func(one T) bool { return !slices.Contains(parts, name(one)) })
	if len(some) == 0 {
		return all
	}
	return some
}

// measure runs rows. The logs of the silos of a row that fails go into the directory logs.
func measure(ctx context.Context, parts []string, seed uint64, short bool, logs string, progress io.Writer) *report.Report {
	events := chosen(rows, parts, func(r row) string { return r.name })
	clusters := chosen(layouts, parts, func(l layout) string { return l.name })
	if short {
		events = slices.DeleteFunc(slices.Clone(events), func(r row) bool { return !r.short })
		clusters = clusters[len(clusters)-1:]
	}

	table := &report.Section{Title: "Rows", Columns: report.Row{"row", "cluster", "rounds", "checks", "seconds"}}
	r := &report.Report{Environment: report.Machine(), Sections: []*report.Section{table}}
	if len(events) == 0 {
		r.Failures = append(r.Failures, errors.New("the short form has none of these rows: leave --short out"))
	}

	for _, l := range clusters {
		var t *trial
		for i, event := range events {
			began := time.Now()
			fmt.Fprintf(progress, "%s, row %d of %d: %s\n", l.name, i+1, len(events), event.event)
			var err error
			if t == nil {
				t = newTrial(l.ledgers, progress)
				err = t.found(ctx)
			}

			if err == nil {
				t.chance = rand.New(rand.NewPCG(seed, uint64(crc32.ChecksumIEEE([]byte(l.name+event.name)))))
				t.shuffle()
				err = event.happen(t, ctx)
			}

			skipped := errors.Is(err, baddisk.ErrNoImage)
			if ctx.Err() != nil {
				r.Failures = append(r.Failures, fmt.Errorf("%s was interrupted: %w", event.name, errors.Join(ctx.Err(), t.close())))
				return r
			}

			rounds, checks := t.count()
			table.Rows = append(table.Rows, report.Row{event.name, l.name, rounds, checks, int(time.Since(began).Seconds())})
			wrong := violations(err)
			if skipped {
				r.Figure(fmt.Sprintf("skipped: %s, %s: %v", event.name, l.name, err), 0)
				err = nil
			} else {
				r.AtMost(fmt.Sprintf("violations: %s, %s", event.name, l.name), float64(len(wrong)), 0)
			}

			if err != nil {
				dir := filepath.Join(logs, fmt.Sprint(l.name, "-", event.name, "-", seed))
				for _, v := range wrong {
					fmt.Fprintf(progress, "  VIOLATION %.600s\n", strings.ReplaceAll(v.Error(), "\n", "; "))
				}

				fmt.Fprintf(progress, "  the silos' logs are in %s; again with --seed %d --only %s,%s\n", dir, seed, event.name, l.name)
				if err := t.saveLogs(dir); err != nil {
					r.Failures = append(r.Failures, err)
				}
			}

			if err != nil || i == len(events)-1 { // the next row gets a sound cluster
				if err := t.close(); err != nil {
					r.Failures = append(r.Failures, err)
				}
				t = nil
			}
		}
	}

	return r
}

// violations takes apart what errors.Join has put together.
func violations(err error) (all []error) {
	joined, ok := err.(interface{ Unwrap() []error })
	if !ok && err != nil {
		return []error{err}
	}

	if ok {
		for _, one := range joined.Unwrap() {
			all = append(all, violations(one)...)
		}
	}

	return all
}
