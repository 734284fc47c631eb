package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/jedib0t/go-pretty/v6/table"

	"github.com/martinelli-go/martinelli/cluster"
)

// This file implements the command dead-letters. It connects as an administrator, and lists, shows, retries or drops dead
// letters. Retry and drop first fetch the dead letters to expand shortened ids or --all into full ids, and then send one request
// for those ids.

const (
	deadLettersSummary = "list the events, durable calls and ticks that ran out of attempts; show, retry or drop them"
	deadLettersHelp    = `  siloctl dead-letters              list the dead letters, oldest first
  siloctl dead-letters show ID      show one, with its arguments and its full error
  siloctl dead-letters retry ID…    request one more attempt. A dead letter is removed when its method succeeds
  siloctl dead-letters drop ID…     delete dead letters permanently; requires --yes

You can shorten an id to any unique prefix of at least four characters.
With --all instead of ids, retry and drop apply to all dead letters that match --source, --kind, --grain-key and --method.
When listing, the exit code is 1 if the cluster has any dead letter, even one that does not match.
The command is for administrators, and needs a majority of the silos.
`
	// deadLettersTimeout is the default timeout with --all, which may write thousands of dead letters one after the other.
	deadLettersTimeout = 10 * time.Minute
	// maxListedErrorLength is the maximum length of an error in a list, in characters.
	maxListedErrorLength = 80
	// noDeadLetterLimit is a limit that no cluster reaches.
	noDeadLetterLimit = 1 << 20
)

// deadLetterAdmin is the part of [cluster.Operator] that this command needs.
type deadLetterAdmin interface {
	DeadLetters(context.Context, cluster.DeadLetterQuery) (cluster.DeadLetterPage, error)
	RetryDeadLetters(ctx context.Context, ids ...string) error
	DropDeadLetters(ctx context.Context, ids ...string) error
}

type deadLetterOptions struct {
	adminOptions
	query cluster.DeadLetterQuery
	verb  string // show, retry or drop; "" to list
	ids   []string
	all   bool
	limit int
}

// deadLetterResult is what retry and drop print as JSON.
type deadLetterResult struct {
	Order   string   `json:"order"`
	IDs     []string `json:"ids"`  // the dead letters that were retried or dropped
	Done    bool     `json:"done"` // whether that succeeded for all that were named
	Problem string   `json:"problem,omitempty"`
}

func (o *deadLetterOptions) flags() *flag.FlagSet {
	f := newFlags("dead-letters", &o.options, adminTimeout)
	f.Lookup("timeout").Usage += "; with --all the default is " + deadLettersTimeout.String()
	f.StringVar(&o.secretFile, "secret-file", "",
		"`file` with the cluster's secret, which proves that you are an administrator (default: the value of $"+secretEnvVar+")")
	f.StringVar(&o.query.Source, "source", "", "select dead letters from this `source`: event, call or tick")
	f.StringVar(&o.query.Kind, "kind", "", "select dead letters for grains of this `kind`: billing.Account, or Account")
	f.StringVar(&o.query.Key, "grain-key", "", "select dead letters for grains with this `key`")
	f.StringVar(&o.query.Method, "method", "", "select dead letters for methods with this `name`: Charge, or billing.Account.Charge")
	f.IntVar(&o.limit, "limit", 50, "list at most this `number` of dead letters")
	f.BoolVar(&o.all, "all", false, "retry or drop all selected dead letters")
	f.BoolVar(&o.yes, "yes", false, "confirm that drop deletes dead letters permanently")

	return f
}

func (o *deadLetterOptions) parse(f *flag.FlagSet, args []string) error {
	positional, err := parseArgs(f, args)
	if err != nil {
		return err
	}

	if len(positional) > 0 {
		o.verb = positional[0]
		o.ids = positional[1:]
	}

	hasTimeout := false
	f.Visit(func(given *flag.Flag) { hasTimeout = hasTimeout || given.Name == "timeout" })
	if o.all && !hasTimeout {
		o.timeout = deadLettersTimeout
	}

	isChange := o.verb == "retry" || o.verb == "drop"
	switch source := o.query.Source; {
	case !isChange && o.verb != "" && o.verb != "show":
		return fmt.Errorf("dead-letters takes show, retry or drop, and no %.50q", o.verb)
	case o.verb == "show" && len(o.ids) != 1:
		return errors.New("show takes one id")
	case isChange && o.all == (len(o.ids) > 0):
		return fmt.Errorf("%s takes either ids or --all", o.verb)
	case !isChange && o.all:
		return errors.New("--all is for retry and drop: raise --limit to list more")
	case len(o.ids) > 0 && o.query != cluster.DeadLetterQuery{}:
		return errors.New("ids name their dead letters: leave out --source, --kind, --grain-key and --method, or give --all")
	case o.verb == "drop" && !o.yes:
		return errors.New("drop gives the work up permanently: give --yes")
	case source != "" && source != "event" && source != "call" && source != "tick":
		return fmt.Errorf("--source %.50q is none of event, call and tick", source)
	case o.limit < 1:
		return fmt.Errorf("--limit %d lists nothing: give 1 or more", o.limit)
	case o.timeout <= 0:
		return fmt.Errorf("--timeout %v is not a positive duration", o.timeout)
	}

	// An unset shell variable, as in --kind "$KIND", must not widen what is dropped.
	f.Visit(func(given *flag.Flag) {
		if isFilter := given.Name == "source" || given.Name == "kind" || given.Name == "grain-key" ||
			given.Name == "method"; isFilter && given.Value.String() == "" {
			err = fmt.Errorf("--%s is empty, and would select any dead letter: leave it out, or select dead letters by their ids", given.Name)
		}
	})

	return err
}

func (p program) deadLetters(ctx context.Context, args []string) int {
	var o deadLetterOptions
	f := o.flags()
	switch err := o.parse(f, args); {
	case errors.Is(err, flag.ErrHelp):
		fmt.Fprintf(p.stdout, "siloctl dead-letters: %s.\n\n%s\n%s%s", deadLettersSummary, deadLettersHelp, flagUsage(f), exitCodesHelp)
		return exitHealthy
	case err != nil:
		return p.reportUsageError("%v", err)
	}

	if code := p.resolveSilos(&o.options); code != exitHealthy {
		return code
	}

	secret, err := p.readSecret(o.adminOptions)
	if err != nil {
		return p.reportUsageError("--secret-file: %v", err)
	}

	ctx, cancel := context.WithTimeout(ctx, o.timeout)
	defer cancel()

	operator, err := p.connectAsAdmin(ctx, cluster.Config{
		Silos:        o.silos,
		Listen:       o.listen,
		TLS:          o.tls,
		TrustNetwork: o.trust,
		Logger:       slog.New(slog.DiscardHandler),
	}, secret)
	if configErr := new(*cluster.ConfigError); errors.As(err, configErr) {
		return p.reportUsageError("%s: %s", flagsByField[(*configErr).Field], (*configErr).Reason)
	}

	if err == nil {
		defer operator.Close()

		switch o.verb {
		case "":
			err = p.listDeadLetters(ctx, operator.(deadLetterAdmin), o)
		case "show":
			err = p.showDeadLetter(ctx, operator.(deadLetterAdmin), o)
		default:
			err = p.changeDeadLetters(ctx, operator.(deadLetterAdmin), o)
		}
	}

	switch {
	case err == nil:
		return exitHealthy
	case errors.As(err, new(*cluster.NoSilo)):
		fmt.Fprintln(p.stderr, unreachableMessage(err))
		return exitUnreachable
	}

	fmt.Fprintln(p.stderr, "siloctl:", printable(strings.TrimPrefix(err.Error(), "cluster: ")))
	return exitUnhealthy
}

// fetchDeadLetters reads pages until it has limit dead letters or there are no more, and returns them as one page.
func fetchDeadLetters(ctx context.Context, operator deadLetterAdmin, q cluster.DeadLetterQuery, limit int) (cluster.DeadLetterPage, error) {
	all := cluster.DeadLetterPage{Letters: []cluster.DeadLetter{}}
	for {
		q.After = all.Next
		q.Limit = limit - len(all.Letters)
		page, err := operator.DeadLetters(ctx, q)
		all.Letters = append(all.Letters, page.Letters...)
		all.Total = page.Total
		all.Next = page.Next
		if err != nil || all.Next == "" || len(all.Letters) >= limit {
			return all, err
		}
	}
}

// noMatchError is called when a query has selected nothing. It returns an error that summarizes the cluster's dead letters, or
// nil if there are none.
func noMatchError(ctx context.Context, operator deadLetterAdmin) error {
	page, err := fetchDeadLetters(ctx, operator, cluster.DeadLetterQuery{}, noDeadLetterLimit)
	if err != nil || len(page.Letters) == 0 {
		return err
	}

	counts := map[string]int{}
	for _, l := range page.Letters {
		counts[l.Source+"s of "+l.Kind+"."+l.Method]++
	}

	var lines []string
	for _, name := range sortedKeys(counts) {
		lines = append(lines, fmt.Sprintf("%s: %d", name, counts[name]))
	}

	return fmt.Errorf("no dead letter matches, but there are others: %d (%s). Check --source, --kind, --grain-key and --method",
		len(page.Letters), strings.Join(lines, ", "))
}

// selectedIDs returns the ids of the dead letters that --all selects.
func selectedIDs(ctx context.Context, operator deadLetterAdmin, o deadLetterOptions) (ids []string, err error) {
	page, err := fetchDeadLetters(ctx, operator, o.query, noDeadLetterLimit)
	if err != nil {
		return nil, err
	}
	if len(page.Letters) == 0 {
		return nil, noMatchError(ctx, operator)
	}

	kinds := map[string]bool{}
	for _, l := range page.Letters {
		ids = append(ids, l.ID)
		kinds[l.Kind] = true
	}

	if namesKind := o.query.Kind != "" || strings.Contains(o.query.Method, "."); namesKind && len(kinds) > 1 {
		return nil, fmt.Errorf("several kinds have that name: %s. Give it with its package, or name the dead letters by their ids",
			strings.Join(sortedKeys(kinds), ", "))
	}

	return ids, nil
}

// idPrefixPattern matches an argument that may be used as an abbreviated id.
var idPrefixPattern = regexp.MustCompile(`^[0-9a-f]{4,}$`)

// resolveIDs returns the full ids of the dead letters that args name. If some arguments match none, it returns the remaining ids
// together with an error.
func resolveIDs(ctx context.Context, operator deadLetterAdmin, args []string) (ids []string, err error) {
	page, err := fetchDeadLetters(ctx, operator, cluster.DeadLetterQuery{}, noDeadLetterLimit)
	if err != nil {
		return nil, err
	}

	var problems []string
	for _, arg := range args {
		var matches []string
		isPrefix := idPrefixPattern.MatchString(arg)
		for _, l := range page.Letters {
			if l.ID == arg || isPrefix && strings.HasPrefix(l.ID, arg) {
				matches = append(matches, l.ID)
			}
		}

		switch {
		case len(matches) > 1:
			problems = append(problems, fmt.Sprintf("%d ids begin with %q: give more of the id", len(matches), arg))
		case len(matches) == 0 && isPrefix:
			problems = append(problems, fmt.Sprintf("%.64q: %v: it is mistyped, was dropped, or a retry has succeeded", arg, cluster.ErrNoDeadLetter))
		case len(matches) == 0:
			problems = append(problems, fmt.Sprintf("%.64q is not an id: give at least the first four characters of one that siloctl dead-letters lists", arg))
		case !slices.Contains(ids, matches[0]):
			ids = append(ids, matches[0])
		}
	}

	if len(problems) > 0 {
		err = errors.New(strings.Join(problems, "; "))
	}

	return ids, err
}

// changeDeadLetters retries or drops dead letters. If some ids match no dead letter, it still changes the others, and then returns
// the error.
func (p program) changeDeadLetters(ctx context.Context, operator deadLetterAdmin, o deadLetterOptions) (err error) {
	var ids []string
	if o.all {
		ids, err = selectedIDs(ctx, operator, o)
	} else {
		ids, err = resolveIDs(ctx, operator, o.ids)
	}

	change := operator.DropDeadLetters
	format := "dead letters dropped: %d\n"
	if o.verb == "retry" {
		change = operator.RetryDeadLetters
		format = "retries requested: %d. Run siloctl dead-letters to see which dead letters remain\n"
	}

	if len(ids) > 0 {
		// A dead letter that has disappeared since it was listed is not an error.
		if changeErr := change(ctx, ids...); changeErr != nil && !errors.Is(changeErr, cluster.ErrNoDeadLetter) {
			ids = nil
			err = fmt.Errorf("%w. A part may have been done: run siloctl dead-letters to see what is left", changeErr)
		}
	}

	if o.json {
		d := deadLetterResult{Order: o.verb, IDs: append([]string{}, ids...), Done: err == nil}
		if err != nil {
			d.Problem = err.Error()
		}
		return cmp.Or(err, p.printJSON(d))
	}

	if err != nil && len(ids) == 0 {
		return err
	}

	_, printErr := fmt.Fprintf(p.stdout, format, len(ids))
	return cmp.Or(err, printErr)
}

// listDeadLetters prints the selected dead letters. It returns an error if the cluster has any dead letter, so that the exit code is
// 1.
func (p program) listDeadLetters(ctx context.Context, operator deadLetterAdmin, o deadLetterOptions) error {
	page, err := fetchDeadLetters(ctx, operator, o.query, o.limit)
	if err != nil {
		return err
	}

	var foundErr error
	if page.Total > 0 {
		foundErr = fmt.Errorf("there are dead letters: %d. Fix the cause and retry them, or drop them", page.Total)
	} else if o.query != (cluster.DeadLetterQuery{}) {
		foundErr = noMatchError(ctx, operator)
	}

	if o.json {
		err = p.printJSON(page)
	} else if page.Total > 0 || foundErr == nil {
		_, err = fmt.Fprintf(p.stdout, "dead letters: %d of %d shown\n%s", len(page.Letters), page.Total, deadLettersText(page.Letters))
	}

	return cmp.Or(err, foundErr)
}

func (p program) showDeadLetter(ctx context.Context, operator deadLetterAdmin, o deadLetterOptions) error {
	ids, err := resolveIDs(ctx, operator, o.ids)
	if err != nil {
		return err
	}

	page, err := operator.DeadLetters(ctx, cluster.DeadLetterQuery{ID: ids[0]})
	switch {
	case err != nil:
		return err
	case len(page.Letters) == 0:
		return fmt.Errorf("%q: %w: it has just been dropped, or a retry has succeeded", ids[0], cluster.ErrNoDeadLetter)
	case o.json:
		return p.printJSON(page)
	}

	l := page.Letters[0]
	_, err = fmt.Fprintf(p.stdout, "%sarguments (%d bytes): %s\nlast error: %s\n",
		deadLettersText(page.Letters), l.Size, argumentsText(l.Args), printable(l.Error))
	return err
}

func (p program) printJSON(document any) error {
	e := json.NewEncoder(p.stdout)
	e.SetIndent("", "  ")
	return e.Encode(document)
}

func deadLettersText(deadLetters []cluster.DeadLetter) string {
	var out strings.Builder
	t := newTable("id", "source", "grain", "method", "due (UTC)", "given up (UTC)", "tries", "last error")
	for _, l := range deadLetters {
		source, problem := printable(l.Source), printable(l.Error)
		if l.Stream != "" {
			source += " of " + printable(l.Stream)
		}
		if l.Position != 0 {
			source += fmt.Sprint(" at ", l.Position)
		}
		if runes := []rune(problem); len(runes) > maxListedErrorLength {
			problem = string(runes[:maxListedErrorLength]) + " …"
		}
		if l.Retrying {
			problem = "is being retried\n" + problem
		}

		t.AppendRow(table.Row{
			printable(l.ID), source, printable(l.Kind + "/" + l.Key), printable(l.Method), formatUTC(l.Due), formatUTC(l.GivenUp), l.Tries, problem,
		})
	}

	if len(deadLetters) > 0 {
		render(&out, t)
	}

	return out.String()
}
