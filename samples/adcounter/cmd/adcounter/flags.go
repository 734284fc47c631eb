package main

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/martinelli-go/martinelli/samples/adcounter/experiment"
)

type options struct {
	experiment.Setting
	out  string
	json bool
	mesh int
	node string
}

// flags sets the defaults, and returns the flags that change them.
func (o *options) flags() *flag.FlagSet {
	o.Setting = experiment.Default()
	f := flag.NewFlagSet("adcounter", flag.ContinueOnError)
	f.SetOutput(io.Discard)
	f.Var((*numbers)(&o.Impressions), "impressions", "impressions ordered, for each advertisement")
	f.IntVar(&o.Phones, "phones", o.Phones, "number of phones")
	f.IntVar(&o.Period, "period", o.Period, "ticks between two synchronisations of a phone")
	f.IntVar(&o.Online, "online", o.Online, "ticks for which a phone stays online")
	f.IntVar(&o.Offline, "offline", o.Offline, "ticks for which it then stays offline")
	f.IntVar(&o.Allowance, "allowance", o.Allowance, "impressions of a bounded contract that a phone holds")
	f.IntVar(&o.Loss, "loss", o.Loss, "per cent of the pushes and refills that lose a reply")
	f.Uint64Var(&o.Seed, "seed", o.Seed, "seed of the phones' schedules and of the losses")
	f.StringVar(&o.out, "out", "adcounter-plots", "directory for the plots")
	f.BoolVar(&o.json, "json", false, "print JSON instead of tables")
	f.IntVar(&o.mesh, "mesh", 0, "make one run without silos, with this many phones as processes; only --impressions applies")
	f.StringVar(&o.node, "node", "", "be one of those phones, and join this address")

	return f
}

func parse(args []string) (o options, err error) {
	f := o.flags()
	if err := f.Parse(args); err != nil {
		return o, err
	}
	if f.NArg() > 0 {
		return o, fmt.Errorf("%q is not a flag, and the command takes only flags", f.Arg(0))
	}
	if o.mesh < 0 || o.mesh > 256 {
		return o, errors.New("--mesh must be from 1 to 256")
	}

	return o, o.Validate()
}

func usage(out io.Writer) {
	fmt.Fprint(out, `usage: adcounter [flags]

Measures the over-delivery of advertisements, with plain and with bounded counters.
It varies --period, --phones and --offline in turn, from a quarter of the value to four times the value.
A phone shows each advertisement once in a tick. All numbers are whole numbers.

`)
	new(options).flags().VisitAll(func(f *flag.Flag) {
		fmt.Fprintf(out, "  --%-12s %s (default %s)\n", f.Name, f.Usage, cmp.Or(f.DefValue, "none"))
	})
}

// numbers is a flag whose value is a comma-separated list of integers.
type numbers []int

func (l *numbers) String() string {
	return strings.ReplaceAll(strings.Trim(fmt.Sprint(*l), "[]"), " ", ",")
}

func (l *numbers) Set(list string) error {
	*l = nil
	for text := range strings.SplitSeq(list, ",") {
		n, err := strconv.Atoi(strings.TrimSpace(text))
		if err != nil {
			return errors.New("write whole numbers with commas between them, such as 4000,6000")
		}
		*l = append(*l, n)
	}

	return nil
}
