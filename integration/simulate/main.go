// Simulate searches for bugs by running whole clusters in a deterministic simulation. See README.md.
package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/signal"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/integration/internal/report"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/plan"
)

type options struct {
	run                      plan.Run // its Seed is that of --seed
	from                     uint64
	seeds, jobs              int
	duration                 time.Duration
	keepGoing, shrink, twice bool
	switches, cover, json    bool
	revisit                  bool
	binary, out              string

	plants  bool
	only    string
	overlay string // the file that adds the plants to a build; it is no flag
}

// variableEngine is the only one of plan.Engines that has safety checks of its own, those of faults.Moves.
const variableEngine = "variables"

// switchable lists the safety checks that --without takes.
var switchable = slices.Concat(faults.All, faults.Moves)

func parseFlags() (o options) {
	flag.IntVar(&o.seeds, "seeds", 200, "the number of seeds to run, revisits included")
	flag.Uint64Var(&o.from, "from", 0, "the first seed (default: a random one)")
	flag.DurationVar(&o.duration, "for", 0, "search for this long, whatever --seeds says")
	flag.Func("seed", "replay the seed with this `number`, which is 1 or more, and print its history", o.setSeed)
	flag.BoolFunc("engine", fmt.Sprint("simulate one engine alone, which is much faster: --engine=NAME, with one of ", plan.EngineNames()), o.setEngine)
	flag.StringVar(&o.run.Overrides, "set", "", `override draws, as in "silos=4 faults=0 partition=1"`)
	flag.Uint64Var(&o.run.Schedule, "schedule", 0, "run the same plan with another timing")
	flag.StringVar(&o.run.Without, "without", "", fmt.Sprint("switch one of these safety checks off: ", switchable))
	flag.StringVar(&o.run.Point, "point", "", "enable the pauses at the point with this `name`, in plans that have point-ms")
	flag.BoolVar(&o.revisit, "revisit", true, "spend every fourth run on a plan that has reached a rare point")
	flag.IntVar(&o.jobs, "jobs", runtime.NumCPU(), "the number of seeds that run at once")
	flag.BoolVar(&o.keepGoing, "keep-going", false, "go on after a failure, and shrink none")
	flag.BoolVar(&o.shrink, "shrink", true, "look for a simpler plan that fails in the same way")
	flag.BoolVar(&o.twice, "twice", false, "run each seed twice, and fail if the traces differ")
	flag.BoolVar(&o.switches, "switches", false, "test the checkers: each safety check that is switched off must make a seed fail")
	flag.BoolVar(&o.plants, "plants", false, "test the searches: measure how soon they notice each bug in the folder plants")
	flag.StringVar(&o.only, "only", "", "limit --plants to these `names`, separated by commas")
	flag.StringVar(&o.run.Plant, "plant", "", "search or replay with the planted bug of this `name`")
	flag.BoolVar(&o.cover, "cover", false, "measure statement coverage; seeds of such a build replay only with --cover")
	flag.BoolVar(&o.json, "json", false, "print the bars as JSON")
	flag.StringVar(&o.binary, "binary", "", "keep the build in this file, or use it if it exists, so that seeds replay after the code has changed")
	flag.StringVar(&o.out, "out", "integration/results/simulate", "the directory for the histories of failures")
	flag.Parse()

	if o.from == 0 {
		o.from = 1 + rand.Uint64N(1e9)
	}

	return o
}

// setSeed refuses zero, which stands for a search.
func (o *options) setSeed(text string) (err error) {
	o.run.Seed, err = strconv.ParseUint(text, 10, 64)
	if err != nil || o.run.Seed == 0 {
		return errors.New("a seed is a number of 1 or more; leave out --seed to search")
	}
	return nil
}

// setEngine takes --engine without a name for the engine of variables.
func (o *options) setEngine(name string) error {
	if name == "true" {
		name = variableEngine
	}

	o.run.Engine = name
	_, err := plan.EngineNamed(name)
	return err
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()

	if err := simulate(ctx, parseFlags()); err != nil {
		fmt.Fprintln(os.Stderr, "simulate:", err)
		os.Exit(1)
	}
}

func (o options) validate() error {
	switch {
	case flag.NArg() > 0:
		return fmt.Errorf("%q is not a flag; put the whole value of --set in quotes, and write --engine=NAME", flag.Arg(0))
	case o.seeds < 1 || o.jobs < 1:
		return errors.New("--seeds and --jobs must be at least 1")
	case o.switches && o.run.Engine != "" && o.run.Engine != variableEngine:
		return errors.New("only whole clusters and the engine of variables have switches; use --plants to test the other engines")
	case o.only != "" && !o.plants:
		return errors.New("--only needs --plants")
	case o.plants && (o.run.Seed != 0 || o.run.Plant != "" || o.run.Engine != "" || o.switches || o.cover):
		return errors.New("--plants chooses its own searches; leave out --seed, --plant, --engine, --switches and --cover")
	case o.run.Without != "" && !slices.Contains(switchable, faults.Fault(o.run.Without)):
		return fmt.Errorf("there is no safety check %q; choose one of %v", o.run.Without, switchable)
	}

	if _, err := o.run.Draw(); err != nil {
		return err
	}
	if o.run.Point == "" || o.binary != "" { // A kept binary may have points that the source has lost.
		return nil
	}

	points, err := listPoints()
	if err == nil && !slices.Contains(points, o.run.Point) {
		return fmt.Errorf("there is no point %q; choose one of %v", o.run.Point, points)
	}

	return err
}

func simulate(ctx context.Context, o options) error {
	if err := o.validate(); err != nil {
		return err
	}
	scratch, err := os.MkdirTemp("", "simulate-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(scratch)

	var plants []plant
	if o.plants || o.run.Plant != "" {
		o.overlay, plants, err = o.preparePlants(ctx, scratch)
		if err != nil {
			return err
		}
	}

	results := &report.Report{Environment: report.Machine()}
	if o.plants {
		err = scorePlants(ctx, o, scratch, plants, results)
	} else {
		err = runOneSimulator(ctx, o, scratch, results)
	}
	if err != nil || o.run.Seed != 0 {
		return err
	}

	if o.json {
		results.PrintJSON(os.Stdout)
	} else {
		results.Print(os.Stdout)
	}
	if err := results.Write(filepath.Clean(o.out) + ".json"); err != nil {
		return err
	}
	if slices.ContainsFunc(results.Bars, func(b report.Bar) bool { return !b.OK }) {
		return errors.New("a bar is not met")
	}
	return context.Cause(ctx)
}

// runOneSimulator replays a seed, tests the checkers, or searches. A replay adds nothing to the results.
func runOneSimulator(ctx context.Context, o options, scratch string, results *report.Report) error {
	r, err := newRunner(ctx, o, scratch)
	if err != nil {
		return err
	}

	switch {
	case o.run.Seed != 0:
		return r.replay(ctx, o.run)
	case o.switches && o.run.Engine != "":
		return r.testEngineCheckers(ctx, o, results)
	case o.switches:
		return r.testCheckers(ctx, o, results)
	default:
		return r.searchAndReport(ctx, o, results)
	}
}

// preparePlants returns the overlay with all plants, and those plants that the flags choose.
func (o options) preparePlants(ctx context.Context, scratch string) (overlay string, _ []plant, _ error) {
	overlay, plants, err := overlayOfPlants(ctx, scratch)
	names := cmp.Or(o.only, o.run.Plant)
	if err != nil || names == "" {
		return overlay, plants, err
	}

	plants, err = plantsNamed(plants, strings.Split(names, ","))
	return overlay, plants, err
}

func progress(format string, args ...any) { fmt.Fprintf(os.Stderr, format+"\n", args...) }
