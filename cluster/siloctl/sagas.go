package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/jedib0t/go-pretty/v6/table"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/txn"
)

// This file implements the command sagas. A run of a saga is a grain, so this command connects as an ordinary client, and calls
// it through package txn. It takes the names of the sagas from the kinds that the members host. Its positional arguments are none
// (list all sagas), SAGA (list one), or VERB SAGA ID.

const (
	sagasSummary = "list the runs of sagas, or show, resume, repair, cancel or abandon a run"
	sagasHelp    = `  siloctl sagas [SAGA]           list the unfinished runs of one saga or of all sagas, oldest first
  siloctl sagas show SAGA ID     show the status of one run
  siloctl sagas resume SAGA ID   retry the current step now, also if the run is paused
  siloctl sagas repair SAGA ID   replace the data or signals of a paused run, and then resume it
  siloctl sagas cancel SAGA ID   fail the run, so that its steps are compensated
  siloctl sagas abandon SAGA ID  finish the run without its remaining compensations; requires --yes

A run is stuck if it is paused, if five consecutive attempts have failed, or if its silo's build lacks the run's
version. Listing exits with code 1 if any run is stuck. A run waits for a repair, a retry, a signal, its children,
a limit or a time.

To repair a run, read its data and signals with siloctl get saga:SAGA ID. Pass the complete corrected JSON to --data
or --signal. Repairing reads the cluster's schemas, so you must be an administrator.

The command connects as a client, so it requires a majority of the silos, and their rules and Config.Authorize apply.
Write -- before an ID that begins with a hyphen.
`
)

// sagaRun is a run of a saga whose data siloctl does not know.
type sagaRun = txn.Run[struct{}]

var sagaVerbs = map[string]func(sagaRun, context.Context) error{
	"show":   func(sagaRun, context.Context) error { return nil },
	"resume": sagaRun.Resume, "cancel": sagaRun.Cancel, "abandon": sagaRun.Abandon,
	"repair": sagaRun.Resume, // after the corrections have been stored: see sagaOptions.execute
}

type sagaOptions struct {
	adminOptions
	args            []string
	stuck, finished bool
	limit           int
	corrections     []correction
}

// sagaList is the output for one saga.
type sagaList struct {
	Saga  string      `json:"saga"`
	Total int         `json:"total"` // how many runs match the selection, which may be more than Runs holds
	Stuck int         `json:"stuck"`
	Runs  []runStatus `json:"runs"`
}

// runStatus is the output for one run.
type runStatus struct {
	txn.Status
	Waits string `json:"waits_for,omitempty"`
}

func (l *sagaList) add(runs ...txn.Status) {
	for _, s := range runs {
		l.Runs = append(l.Runs, runStatus{s, s.WaitsFor()})
	}
}

func (o *sagaOptions) flags() *flag.FlagSet {
	f := newFlags("sagas", &o.options, readTimeout)
	f.Lookup("listen").Usage = "`host:port` of this machine at which silos reach this command; required if they are on other machines"
	f.BoolVar(&o.stuck, "stuck", false, "list only the runs that are stuck")
	f.BoolVar(&o.finished, "finished", false, "list the finished runs that are still kept, latest first")
	f.IntVar(&o.limit, "limit", 50, "list at most this `number` of runs of each saga")
	f.BoolVar(&o.yes, "yes", false, "confirm abandon")
	o.repairFlags(f)

	return f
}

// parseArgs parses flags and positional arguments in any order, and returns the positional arguments.
func parseArgs(f *flag.FlagSet, args []string) (positional []string, err error) {
	for len(args) > 0 {
		if err := f.Parse(args); err != nil {
			return nil, err
		}

		args = f.Args()
		if len(args) > 0 {
			positional = append(positional, args[0])
			args = args[1:]
		}
	}

	return positional, nil
}

func (o *sagaOptions) parse(f *flag.FlagSet, args []string) (err error) {
	o.args, err = parseArgs(f, args)
	if err != nil {
		return err
	}

	switch {
	case len(o.args) > 1 && (len(o.args) != 3 || sagaVerbs[o.args[0]] == nil):
		return errors.New("sagas takes the name of a saga, or one of show, resume, repair, cancel and abandon with SAGA ID")
	case len(o.args) == 3 && o.args[0] == "abandon" && !o.yes:
		return errors.New("abandon leaves the run's compensations undone permanently: give --yes")
	case (len(o.args) == 3 && o.args[0] == "repair") != (len(o.corrections) > 0):
		return errors.New("repair requires --data or --signal, and only repair takes them. To retry a paused run unchanged, use resume")
	case o.stuck && o.finished:
		return errors.New("no finished run is stuck: give --stuck or --finished")
	case o.limit < 1:
		return fmt.Errorf("--limit %d lists nothing: give 1 or more", o.limit)
	case o.timeout <= 0:
		return fmt.Errorf("--timeout %v is not a positive duration", o.timeout)
	}

	return nil
}

func (p program) sagas(ctx context.Context, args []string) int {
	var o sagaOptions
	f := o.flags()
	switch err := o.parse(f, args); {
	case errors.Is(err, flag.ErrHelp):
		fmt.Fprintf(p.stdout, "siloctl sagas: %s.\n\n%s\n%s%s", sagasSummary, sagasHelp, flagUsage(f), exitCodesHelp)
		return exitHealthy
	case err != nil:
		return p.reportUsageError("%v", err)
	}

	if code := p.resolveSilos(&o.options); code != exitHealthy {
		return code
	}

	ctx, cancel := context.WithTimeout(ctx, o.timeout)
	defer cancel()

	if err := p.encodeCorrections(ctx, &o); err != nil {
		return p.exitCodeOf(err)
	}

	c, disconnect, err := p.connect(ctx, cluster.Config{
		Silos:        o.silos,
		Listen:       o.listen,
		TLS:          o.tls,
		TrustNetwork: o.trust,
		Logger:       slog.New(slog.DiscardHandler),
	})
	if configErr := new(*cluster.ConfigError); errors.As(err, configErr) {
		return p.reportUsageError("%s: %s", flagsByField[(*configErr).Field], (*configErr).Reason)
	}

	if err != nil {
		fmt.Fprintln(p.stderr, unreachableMessage(err))
		return exitUnreachable
	}
	defer disconnect()

	lists, err := o.execute(ctx, c)
	if err == nil {
		err = p.printSagas(o, lists)
	}

	if err != nil {
		fmt.Fprintln(p.stderr, "siloctl:", printable(err.Error()))
		if ctx.Err() != nil || errors.Is(err, grains.ErrNoLease) {
			fmt.Fprintln(p.stderr, "Sagas require a majority of the silos: run siloctl status to see whether some are missing.")
		}
		return exitUnhealthy
	}

	code := exitHealthy
	for _, l := range lists {
		if l.Stuck > 0 && len(o.args) < 3 {
			fmt.Fprintf(p.stderr, "siloctl: saga %s has stuck runs: %d. Fix the cause and resume them, or cancel them. "+
				"Those that have reached their pivot can only be resumed or abandoned\n", printable(l.Saga), l.Stuck)
			code = exitUnhealthy
		}

		if slices.ContainsFunc(l.Runs, func(s runStatus) bool { return s.Paused }) && !o.json {
			fmt.Fprintf(p.stderr, repairAdvice, printable(l.Saga))
		}
	}

	return code
}

func connect(ctx context.Context, config cluster.Config) (*cluster.Client, func() error, error) {
	c, err := cluster.Connect(ctx, config)
	return c, c.Close, err
}

// hostedSagas returns the names of the sagas that the silos have.
func hostedSagas(c *cluster.Client) (names []string, err error) {
	view := c.View()
	if view == nil {
		return nil, errors.New("--silos is a URL: name the silos' own addresses")
	}

	for _, m := range view.Members {
		for _, kind := range m.Kinds {
			if name, ok := strings.CutPrefix(kind, txn.SagaPrefix); ok && m.Alive() {
				names = append(names, name)
			}
		}
	}

	slices.Sort(names)
	return slices.Compact(names), nil
}

// execute performs the action that the positional arguments select, and returns the lists to print.
func (o sagaOptions) execute(ctx context.Context, c *cluster.Client) ([]sagaList, error) {
	names, err := hostedSagas(c)
	if err != nil {
		return nil, err
	}

	if len(o.args) > 0 {
		name := o.args[len(o.args)/2] // SAGA is the only argument, or the second of three
		if !slices.Contains(names, name) {
			return nil, fmt.Errorf("no silo has a saga %.70q: they have %q", name, names)
		}
		names = []string{name}
	}

	if len(o.args) == 3 {
		if err := repair(ctx, c, names[0], o.args[2], o.corrections); err != nil {
			return nil, err
		}

		run := txn.Saga[struct{}](names[0]).At(c, o.args[2])
		if err := sagaVerbs[o.args[0]](run, ctx); err != nil {
			return nil, err
		}

		s, err := run.Status(ctx)
		l := sagaList{Saga: names[0], Total: 1}
		l.add(s)

		if s.Stuck {
			l.Stuck = 1
		}

		return []sagaList{l}, err
	}

	lists := []sagaList{}
	for _, name := range names {
		l, err := o.list(ctx, c, name)
		if err != nil {
			return nil, fmt.Errorf("list the runs of saga %s: %w", name, err)
		}
		lists = append(lists, l)
	}

	return lists, nil
}

// list counts the stuck runs of a saga, and fetches up to o.limit of the selected runs.
func (o sagaOptions) list(ctx context.Context, c *cluster.Client, name string) (sagaList, error) {
	saga := txn.Saga[struct{}](name)
	filter := txn.Unfinished
	if o.stuck {
		filter = txn.Stuck
	} else if o.finished {
		filter = txn.Finished
	}

	page, err := saga.List(ctx, c, txn.Stuck, "", 1)
	l := sagaList{Saga: name, Stuck: page.Total, Runs: []runStatus{}}
	for after := ""; err == nil && len(l.Runs) < o.limit; {
		page, err = saga.List(ctx, c, filter, after, min(o.limit-len(l.Runs), 500))
		l.Total = page.Total
		l.add(page.Runs...)
		after = page.Next
		if after == "" {
			break
		}
	}

	return l, err
}

func (p program) printSagas(o sagaOptions, lists []sagaList) error {
	if o.json {
		return p.printJSON(lists)
	}

	var out strings.Builder
	if len(lists) == 0 {
		out.WriteString("the silos have no saga\n")
	}

	for _, l := range lists {
		fmt.Fprintf(&out, "saga %s: %d of %d shown, %d stuck\n", printable(l.Saga), len(l.Runs), l.Total, l.Stuck)
		t := newTable("run", "version", "phase", "step", "waits for", "tries", "started (UTC)", "wakes (UTC)", "remarks")
		for _, s := range l.Runs {
			phase, step := s.Phase.String(), printable(s.Step)
			if s.Stuck {
				phase += ", stuck"
			}
			if s.Round > 0 {
				step += fmt.Sprint(", round ", s.Round)
			}

			t.AppendRow(table.Row{
				printable(s.ID), s.Version, phase, step, cmp.Or(s.Waits, noValue), s.Tries, formatUTC(s.Started), formatUTC(s.Wakes), runRemarks(s.Status),
			})
		}

		if len(l.Runs) > 0 {
			render(&out, t)
		}
	}

	_, err := fmt.Fprint(p.stdout, out.String())
	return err
}

func formatUTC(t time.Time) string {
	if t.IsZero() {
		return noValue
	}
	return t.UTC().Format(time.DateTime)
}

func runRemarks(s txn.Status) string {
	var lines []string
	if s.Children > 0 {
		lines = append(lines, fmt.Sprint("running children: ", s.Children))
	}
	if s.ReachedPivot {
		lines = append(lines, "has reached its pivot: it cannot be cancelled")
	}

	for _, r := range [][2]string{{"failed at ", s.Cause}, {"problem: ", s.Problem}, {"not compensated: ", strings.Join(s.Uncompensated, ", ")}} {
		if r[1] != "" {
			lines = append(lines, r[0]+printable(r[1]))
		}
	}

	return strings.Join(lines, "\n")
}
