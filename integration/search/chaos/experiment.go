package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/integration/internal/report"
)

// This file has what all experiments share. measure (main.go) calls experiment.perform for each chosen phase. The phase's
// function gives runs.run a script for a new cluster, and then adds its bars to the report.

// phase is a part of the program that --only names.
type phase struct {
	name  string
	about string
	bound time.Duration // that it may take
	alone bool          // it measures time: nothing else runs meanwhile
	do    func(context.Context, *experiment) error
}

// random is the phase of the seeds, which --seed, --seeds and --duration are about.
const random = "seeds"

// phases are the experiments beside the seeds, in the order in which they run.
var phases = []phase{
	{"kill", "SIGKILL of silos, the leader of the log among them: when do their grains answer elsewhere", 5 * time.Minute, true, killing},
	{"stall", "the disk of a silo stalls, the leaders' too: when do calls succeed again, beside a killed silo", 5 * time.Minute, true, hanging},
	{"zone", "each of three zones is lost in turn, with its two silos: when do calls succeed again, beside a killed silo", 5 * time.Minute, true, losingZones},
	{"drain", "SIGTERM of silos: no call fails, and none is slow", 5 * time.Minute, true, draining},
	{"rolling", "a restart of all, one after the other: no call fails that is made again where that is safe", 5 * time.Minute, true, rolling},
	{"join", "a fourth silo comes to 100,000 active grains: when do those that move answer there", 6 * time.Minute, true, joining},
	{"cut", "one silo is cut off: it stops serving grains, and goes on with variables", 5 * time.Minute, true, cutting},
	{"blocks", "transactions that get in each other's way, as many as silos take: are they strictly serializable", 3 * time.Minute, false, contending},
	{"power", "all silos lose power at once, and what was not synced: what was answered is there", 3 * time.Minute, false, losingPower},
	{"flip", "a byte is changed in the files of a silo that is down: it has the right data, or refuses to serve", 4 * time.Minute, false, damaging},
	{"placement", "how evenly keys are dealt out, and how few move, counted", time.Minute, false, placed},
}

// names lists all phases.
func names() []string {
	all := []string{random}
	for _, p := range phases {
		all = append(all, p.name)
	}
	return all
}

// chosen reads --only: all, where it is empty.
func chosen(only string) (map[string]bool, error) {
	known := map[string]bool{}
	for _, name := range names() {
		known[name] = true
	}

	if only == "" {
		return known, nil
	}

	want := map[string]bool{}
	for _, name := range strings.Split(only, ",") {
		if !known[name] {
			return nil, fmt.Errorf("no phase %q: there are %s", name, strings.Join(names(), ", "))
		}
		want[name] = true
	}

	return want, nil
}

// experiment is one phase while it runs.
type experiment struct {
	phase
	seed    uint64
	short   bool
	mutate  string
	tunings string
	ledgers int
	results string // the directory under which runs have theirs
	report  *report.Report
	say     func(format string, args ...any)

	dirs []string // of its runs
}

// perform does the phase, in bounded time. What its runs have left is kept where a bar is missed, or where it
// is wanted.
func (e *experiment) perform(ctx context.Context, keep bool) error {
	e.say("%s: %s", e.name, e.about)
	ctx, cancel := context.WithTimeoutCause(ctx, e.bound, fmt.Errorf("it has taken %v, which is its limit", e.bound))
	defer cancel()

	before := len(e.report.Bars)
	err := e.do(ctx, e)

	for _, b := range e.report.Bars[before:] {
		keep = keep || !b.OK
	}

	if keep || err != nil {
		if len(e.dirs) > 0 {
			e.report.Sections = append(e.report.Sections, &report.Section{
				Title: e.name + ": histories, journals and logs", Columns: report.Row{"kept in"}, Rows: rowsOf(e.dirs),
				Notes: []string{"once more: go run -tags faults ./integration/search/chaos --only " + e.name + ledgersFlag(e.ledgers) + tuningsFlag(e.tunings)},
			})
		}

		return err
	}

	for _, dir := range e.dirs {
		err = errors.Join(err, os.RemoveAll(dir))
	}

	return err
}

func rowsOf(lines []string) (rows []report.Row) {
	for _, line := range lines {
		rows = append(rows, report.Row{line})
	}
	return rows
}

// runs keeps the result of an experiment's cluster, with the violations of the common checks. Experiments embed it.
type runs struct {
	result *result // nil: it could not be done
}

// run starts the cluster that r describes, plays the script, and checks the outcome.
func (k *runs) run(ctx context.Context, e *experiment, r *run, script func(*run) func(context.Context) error) error {
	dir, err := os.MkdirTemp(e.results, "chaos-"+e.name+"-")
	if err != nil {
		return err
	}

	e.dirs = append(e.dirs, dir)
	r.name = e.name
	r.seed = e.seed
	r.mutate = e.mutate
	r.dir = dir
	r.say = e.say
	r.ledgers = cmp.Or(e.ledgers, r.ledgers)
	r.tunings = e.tunings
	k.result, err = r.perform(ctx, script(r))

	return errors.Join(err, r.dropData())
}

// dropData removes what silos have stored. It is large, and histories, journals and logs tell more.
func (r *run) dropData() (err error) {
	for _, s := range r.silos {
		err = errors.Join(err, os.RemoveAll(s.dir))
	}
	return err
}

// sum adds the bar of violations.
func (k *runs) sum(r *report.Report, name string) {
	n := 0
	if k.result != nil {
		n = len(k.result.Violations)
	}

	r.Require(name+": violations of any check", float64(n), "0", k.result != nil && n == 0)
	if n == 0 {
		return
	}

	s := &report.Section{Title: name + ": violations", Columns: report.Row{"violations"}, Rows: []report.Row{{n}}}
	for i, v := range k.result.Violations {
		if i == shownViolations {
			s.Notes = append(s.Notes, fmt.Sprintf("and %d more", n-i))
			break
		}
		s.Notes = append(s.Notes, fmt.Sprintf("VIOLATION: %s:\n    %s", v.Check, v.Detail))
	}

	r.Sections = append(r.Sections, s)
}
