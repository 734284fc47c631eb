package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"os"
	"os/signal"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/integration/internal/report"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	code := execute(ctx, os.Args[1:], os.Stdin, os.Stdout, os.Stderr)
	stop()
	os.Exit(code)
}

// options are the flags.
type options struct {
	seed     uint64
	seeds    int
	duration time.Duration
	only     map[string]bool
	short    bool
	ledgers  int // 0: one
	paced    bool
	placed   bool // in all seeds
	follow   bool // placement follows transactions
	together int  // clusters at once
	mutate   string
	tunings  string
	json     bool
	keep     bool
}

const (
	// shortestRun is the least duration that leaves time for a fault between the quiet and the calm.
	shortestRun = 30 * time.Second
	// wholeRun leaves time for every kind of fault.
	wholeRun = 98 * time.Second
	// shortRun is the duration of a seed with --short.
	shortRun = 35 * time.Second
)

// execute is main with its surroundings passed in.
func execute(ctx context.Context, args []string, stdin io.Reader, stdout, stderr io.Writer) int {
	roles := map[string]func(context.Context, []string, io.Reader, io.Writer, io.Writer) error{serveCommand: serve, askCommand: ask}
	if len(args) > 0 && roles[args[0]] != nil {
		if err := roles[args[0]](ctx, args[1:], stdin, stdout, stderr); err != nil {
			fmt.Fprintln(stderr, "chaos", args, err)
			return report.ExitFailed
		}
		return report.ExitMeasured
	}

	o, code := parse(args, stderr)
	if code != report.ExitMeasured || o == nil {
		return code
	}

	if err := switchOff(o.mutate); err != nil {
		fmt.Fprintln(stderr, "chaos: --mutate:", err)
		return report.ExitUsage
	}

	if o.tunings != "" {
		if err := tuning.Set(choiceOf(o.tunings, o.seed)); err != nil {
			fmt.Fprintln(stderr, "chaos: --tunings:", err)
			return report.ExitUsage
		}
	}

	net.DefaultResolver = resolver(0)
	c := report.Command{Name: "chaos", Results: o.resultsFile()}
	c.Measure = func(ctx context.Context, _ bool, results string, stderr io.Writer) *report.Report {
		return measure(ctx, o, results, stderr)
	}

	return c.Report(ctx, o.short, o.json, stdout, stderr)
}

// measure runs what was asked for.
func measure(ctx context.Context, o *options, results string, stderr io.Writer) *report.Report {
	r := newReport(o)
	begin := time.Now()
	say := func(format string, args ...any) {
		fmt.Fprintf(stderr, "%6.1f s "+format+"\n", append([]any{time.Since(begin).Seconds()}, args...)...)
	}

	all := slices.Clone(phases)
	for _, s := range scenarios {
		all = append(all, s.phase())
	}

	all = slices.DeleteFunc(all, func(p phase) bool { return !o.only[p.name] })
	do := func(p phase, into *report.Report) {
		if ctx.Err() != nil {
			return
		}

		e := &experiment{
			phase:   p,
			seed:    o.seed,
			short:   o.short,
			ledgers: o.ledgers,
			mutate:  o.mutate,
			tunings: choiceOf(o.tunings, o.seed),
			results: results,
			report:  into,
			say:     say,
		}

		if err := e.perform(ctx, o.keep); err != nil {
			into.Failures = append(into.Failures, fmt.Errorf("%s: %w", p.name, err))
		}
	}

	// Seeds wait most of the time, and so do phases that measure none: some run at once.
	var jobs []func()
	seeds := make([]*result, o.seeds)
	failures := make([]error, o.seeds)
	if o.only[random] {
		for i := range seeds {
			jobs = append(jobs, func() {
				seeds[i], failures[i] = one(ctx, o, o.seed+uint64(i), results, say)
				if failures[i] != nil {
					failures[i] = fmt.Errorf("seed %d: %w", o.seed+uint64(i), failures[i])
				}
			})
		}
	}

	apart := make([]*report.Report, len(all))
	for i, p := range all {
		apart[i] = &report.Report{}
		if !p.alone {
			jobs = append(jobs, func() { do(p, apart[i]) })
		}
	}

	var next atomic.Int64
	each(o.together, func(int) {
		for i := next.Add(1) - 1; i < int64(len(jobs)) && ctx.Err() == nil; i = next.Add(1) - 1 {
			jobs[i]()
		}
	})

	if o.only[random] {
		r.Failures = append(r.Failures, slices.DeleteFunc(failures, func(err error) bool { return err == nil })...)
		seeds = slices.DeleteFunc(seeds, func(res *result) bool { return res == nil })
		sumSeeds(r, o, seeds)
	}

	for i, p := range all {
		if p.alone {
			do(p, apart[i])
		}

		r.Sections = append(r.Sections, apart[i].Sections...)
		r.Bars = append(r.Bars, apart[i].Bars...)
		r.Failures = append(r.Failures, apart[i].Failures...)
	}

	if o.tunings != "" {
		onlyCheckers(r)
		if o.only[random] {
			requireOfEach(r, "transactions over lists", seeds, leastTuned, func(res *result) int { return res.Walked })
		}
	}

	return r
}

func (o *options) resultsFile() string {
	if o.ledgers > 0 {
		return "chaos-ledgers.json"
	}
	return "chaos.json"
}

// together is how many clusters run at once by default: four silos and their callers keep more than one processor busy.
func together() int { return max(1, min(runtime.NumCPU()/2, 4)) }

// parse reads the flags; the options are nil where there is nothing to run.
func parse(args []string, stderr io.Writer) (*options, int) {
	o := &options{}
	flags := flag.NewFlagSet("chaos", flag.ContinueOnError)
	flags.SetOutput(stderr)

	flags.Usage = func() {
		fmt.Fprintln(stderr,
			"usage: go run -tags faults ./integration/search/chaos [flags]\n\nDisturbs silo processes under load, and checks what they have done.")

		for _, p := range phases {
			fmt.Fprintf(stderr, "  %-10s %s\n", p.name, p.about)
		}

		fmt.Fprint(stderr, "\nWith --mutate, where a check that is switched off is needed:\n")
		for _, s := range scenarios {
			fmt.Fprintf(stderr, "  %-10s %s\n", s.fault, s.about)
		}

		fmt.Fprintln(stderr)
		flags.PrintDefaults()
	}

	flags.Uint64Var(&o.seed, "seed", 1, "of faults and load; with --seeds, the first")
	flags.IntVar(&o.seeds, "seeds", 1, "how many seeds to run")
	flags.IntVar(&o.together, "together", together(), "how many clusters run at once, each with ports and directories of its own")
	flags.BoolVar(&o.paced, "paced", false, fmt.Sprintf("pace the load of seeds to commit %d transactions in %v, and require that", pacedTxns, pacedRun))
	flags.BoolVar(&o.follow, "follow", false, "let placement follow transactions (default: FixedPlacement, so that they span silos)")
	flags.BoolVar(&o.placed, "placed", false, "keep lists, accounts and tallies with their ledgers in all seeds (default: in even seeds that are not paced)")
	flags.DurationVar(&o.duration, "duration", wholeRun, "of the load of each seed, at least "+shortestRun.String())
	flags.IntVar(&o.ledgers, "ledgers", 1, fmt.Sprintf("among how many ledgers transactional state is divided; transactions then span up to %d", mostLedgers))
	flags.StringVar(&o.mutate, "mutate", "", fmt.Sprintf("switch a safety check off, for a checker to notice: one of %v", faults.All))
	flags.StringVar(&o.tunings, "tunings", "", "off: without all that exists for speed; random: extreme values from each seed. Only the checkers decide then")
	flags.BoolVar(&o.json, "json", false, "print the rows as JSON instead of tables")
	flags.BoolVar(&o.keep, "keep", false, "keep histories, journals and logs of runs without violations too")
	only := flags.String("only", "", "phases to run, separated by commas; there are "+strings.Join(names(), ", ")+" (default all)")
	flags.BoolVar(&o.short, "short", false, fmt.Sprintf("a seed of %v and small experiments: to see that it works; some figures mean little", shortRun))

	switch err := flags.Parse(args); {
	case errors.Is(err, flag.ErrHelp):
		return nil, report.ExitMeasured
	case err != nil:
		return nil, report.ExitUsage
	case flags.NArg() > 0:
		fmt.Fprintf(stderr, "chaos: unexpected argument %q: it takes flags alone\n", flags.Arg(0))
	case o.seeds < 1:
		fmt.Fprintln(stderr, "chaos: --seeds: at least 1")
	case o.together < 1:
		fmt.Fprintln(stderr, "chaos: --together: at least 1")
	case o.ledgers < 1 || o.ledgers > view.MaxLedgers:
		fmt.Fprintf(stderr, "chaos: --ledgers: from 1 to %d\n", view.MaxLedgers)
	case o.duration < shortestRun:
		fmt.Fprintf(stderr, "chaos: --duration: at least %v, for there to be a fault\n", shortestRun)
	default:
		if err := o.complete(*only); err != nil {
			fmt.Fprintln(stderr, "chaos:", err)
			break
		}
		return o, report.ExitMeasured
	}

	flags.Usage()
	return nil, report.ExitUsage
}

// complete reads the flags that name something.
func (o *options) complete(only string) (err error) {
	if o.ledgers == 1 {
		o.ledgers = 0
	}

	if o.short {
		o.seeds = 1
		o.duration = shortRun
	}

	if s, ok := scenarioOf(faults.Fault(o.mutate)); ok && only == "" {
		o.only = map[string]bool{s.phaseName(): true}
		return nil
	}

	o.only, err = chosen(only)
	if err != nil {
		return fmt.Errorf("--only: %w", err)
	}

	return nil
}

// one runs one seed, in a directory of its own, beside the results: the system's for temporary files may be
// memory.
func one(ctx context.Context, o *options, seed uint64, results string, say func(string, ...any)) (*result, error) {
	dir, err := os.MkdirTemp(results, fmt.Sprintf("chaos-%d-", seed))
	if err != nil {
		return nil, err
	}

	r := &run{
		name:     fmt.Sprintf("seed %d", seed),
		seed:     seed,
		duration: o.duration,
		ledgers:  o.ledgers,
		mutate:   o.mutate,
		paced:    o.paced,
		power:    true,
		dir:      dir,
		say:      say,
	}

	r.tunings, r.placed = choiceOf(o.tunings, seed), o.placedIn(seed)
	r.follow = o.follow
	r.balances = strings.Contains(r.tunings, "random")

	if o.zoned() {
		r.zones = fourSilos
	}

	if o.ledgers > 0 || o.zoned() { // so that no silo has all ledgers, and replicas move
		r.spare = 1
		r.joined = 1
	}

	res, err := runSeed(ctx, r)
	if err != nil {
		return nil, fmt.Errorf("%w (logs are in %s)", err, dir)
	}

	say("%s: %d transactions have committed, %d violations", r.name, res.Walked, len(res.Violations))
	if len(res.Violations) > 0 || res.worthKeeping() || o.keep {
		res.Dir = dir
		return res, r.dropData()
	}

	return res, os.RemoveAll(dir)
}
