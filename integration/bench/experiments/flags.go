package main

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/integration/bench/internal/trial"
)

// plan is what the flags ask for.
type plan struct {
	settings []trial.Setting
	wines    *trial.Wines   // nil if no setting needs them
	against  []trial.Result // earlier results, to be drawn beside the new ones
	out      string
	json     bool
}

const usage = `usage: go run ./integration/bench/experiments [flags]

Runs every combination of the listed values, and writes results.csv, samples.csv, results.json, plots and report.html.
Lists are separated by commas. A run that this build has finished is not repeated, so an interrupted command goes on
where it stopped. It exits with 1 if a run does not converge.

  go run ./integration/bench/experiments --scenarios counter,ads --memberships hyparview,client-server --nodes 32,128 --periods 1s,5s

`

const maxRuns = 10_000

func parse(args []string, stderr io.Writer) (*plan, error) {
	flags := flag.NewFlagSet("experiments", flag.ContinueOnError)
	flags.SetOutput(io.Discard)
	p := &plan{}

	axes := []struct {
		name, values, help string
		set                func(s *trial.Setting, value string) error
	}{
		{"scenarios", "counter", "scenarios: " + strings.Join(trial.Scenarios, ", "),
			func(s *trial.Setting, v string) error {
				s.Scenario = v
				return nil
			}},
		{"nodes", "16,32,64", "numbers of nodes",
			func(s *trial.Setting, v string) (err error) {
				s.Nodes, err = strconv.Atoi(v)
				return err
			}},
		{"memberships", "hyparview,client-server", "memberships: " + strings.Join(trial.Memberships, ", "),
			func(s *trial.Setting, v string) error {
				s.Membership = v
				return nil
			}},
		{"sync", "tree", "what nodes send: tree (novelties over a spanning tree), flood (over all links), state (whole states)",
			func(s *trial.Setting, v string) error {
				s.Sync = v
				return nil
			}},
		{"periods", "5s", "times between two synchronisations of a node", func(s *trial.Setting, v string) error {
			d, err := time.ParseDuration(v)
			s.Period = trial.Seconds(d.Seconds())
			return err
		}},
		{"loss", "0", "shares of messages that the simulator loses, in per cent",
			func(s *trial.Setting, v string) (err error) {
				s.Loss, err = strconv.ParseFloat(v, 64)
				return err
			}},
		{"seed", "1", "seeds",
			func(s *trial.Setting, v string) (err error) {
				s.Seed, err = strconv.ParseUint(v, 10, 64)
				return err
			}},
	}

	for i, a := range axes {
		flags.StringVar(&axes[i].values, a.name, a.values, "`list` of "+a.help)
	}

	interval := flags.Duration("interval", 10*time.Second, "time between two updates of a node")
	duration := flags.Duration("duration", 5*time.Minute, "how long nodes make updates")
	processes := flags.Bool("processes", false, "run each node as a process on loopback, in real time")
	standard := flags.Bool("standard", false, "run the standard scenarios, whose counts are committed")
	against := flags.String("against", "", "results.json of an earlier build: the `file` is drawn beside the new results")
	data := flags.String("data", trial.WinesDir, "`directory` of the X-Wines data set, for the scenario wine")
	flags.StringVar(&p.out, "out", "integration/results/experiments", "`directory` for the results")
	flags.BoolVar(&p.json, "json", false, "print the results as JSON instead of a table")
	err := flags.Parse(args)
	if errors.Is(err, flag.ErrHelp) {
		fmt.Fprint(stderr, usage)
		flags.SetOutput(stderr)
		flags.PrintDefaults()
	}

	if err != nil {
		return nil, err
	}
	if flags.NArg() > 0 {
		return nil, fmt.Errorf("unexpected argument %q: separate the values of a list by commas, without spaces", flags.Arg(0))
	}

	p.settings = []trial.Setting{{Interval: trial.Seconds(interval.Seconds()), Duration: trial.Seconds(duration.Seconds()), Processes: *processes}}
	for _, a := range axes {
		p.settings, err = multiply(p.settings, a.values, a.set)
		if err != nil {
			return nil, fmt.Errorf("--%s: %w", a.name, err)
		}
	}

	if *standard {
		p.settings = trial.Standard()
		flags.Visit(func(f *flag.Flag) {
			if !slices.Contains([]string{"standard", "against", "data", "out", "json"}, f.Name) {
				err = fmt.Errorf("--standard has settings of its own: leave out --%s", f.Name)
			}
		})

		if err != nil {
			return nil, err
		}
	}

	for _, s := range p.settings {
		if err := s.Validate(); err != nil {
			return nil, err
		}
	}

	if *against != "" {
		p.against, err = readResults(*against)
		if err != nil {
			return nil, fmt.Errorf("--against: %w", err)
		}
	}

	if slices.ContainsFunc(p.settings, isWine) {
		p.wines, err = trial.LoadWines(*data)
		switch {
		case err != nil && *standard && *data == trial.WinesDir:
			fmt.Fprintf(stderr, "The scenario wine is left out: %v\n", err)
			p.settings = slices.DeleteFunc(p.settings, isWine)
		case err != nil:
			return nil, fmt.Errorf("%w\nName its directory with --data", err)
		}
	}

	return p, nil
}

func isWine(s trial.Setting) bool { return s.Scenario == "wine" }

// multiply returns each setting with each value of the list.
func multiply(settings []trial.Setting, list string, set func(*trial.Setting, string) error) (product []trial.Setting, err error) {
	values := strings.Split(list, ",")
	if len(settings)*len(values) > maxRuns {
		return nil, fmt.Errorf("the lists make more than %d runs: shorten them", maxRuns)
	}

	seen := map[trial.Setting]bool{}
	for _, s := range settings {
		for _, v := range values {
			if err := set(&s, strings.TrimSpace(v)); err != nil {
				var number *strconv.NumError
				if errors.As(err, &number) {
					return nil, fmt.Errorf("%q is not a valid number", v)
				}
				return nil, fmt.Errorf("%q is not a time such as 500ms or 5s", v)
			}

			if !seen[s] {
				seen[s], product = true, append(product, s)
			}
		}
	}

	return product, nil
}
