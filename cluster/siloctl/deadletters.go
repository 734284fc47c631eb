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

// This file is the command dead-letters. It connects as an administrator, and lists, shows, retries or drops letters. Retry
// and drop first fetch the letters to turn shortened ids or --all into whole ids, and then send one order for those ids.

const (
	lettersAbout = "list the events, durable calls and ticks that ran out of attempts; show, retry or drop them"
	lettersHelp  = `  siloctl dead-letters              list the dead letters, oldest first
  siloctl dead-letters show ID      show one, with its arguments and its full error
  siloctl dead-letters retry ID…    request one more attempt. A dead letter is removed when its method succeeds
  siloctl dead-letters drop ID…     delete dead letters permanently; requires --yes

You can shorten an id to any unique prefix of at least four characters.
With --all instead of ids, retry and drop apply to all dead letters that match --source, --kind, --grain-key and --method.
When listing, the exit code is 1 if the cluster has any dead letter, even one that does not match.
The command is for administrators, and needs a majority of the silos.
`
	// lettersTimeout is the default for a command that may write thousands of letters, one after the other.
	lettersTimeout = 10 * time.Minute
	// errorInList bounds the text of an error in a list, in characters.
	errorInList = 80
	// everyLetter is a limit that no cluster reaches.
	everyLetter = 1 << 20
)

// deadLetterAdmin is what this command needs of a [cluster.Operator].
type deadLetterAdmin interface {
	DeadLetters(context.Context, cluster.DeadLetterQuery) (cluster.DeadLetterPage, error)
	RetryDeadLetters(ctx context.Context, ids ...string) error
	DropDeadLetters(ctx context.Context, ids ...string) error
}

type letterOptions struct {
	orderOptions
	query cluster.DeadLetterQuery
	verb  string // show, retry or drop; "" to list
	ids   []string
	all   bool
	limit int
}

// letterOrder is what retry and drop print as JSON.
type letterOrder struct {
	Order   string   `json:"order"`
	IDs     []string `json:"ids"`  // of the letters that the order was carried out for
	Done    bool     `json:"done"` // for all that were named
	Problem string   `json:"problem,omitempty"`
}

func (o *letterOptions) flags() *flag.FlagSet {
	f := newFlags("dead-letters", &o.options, orderTimeout)
	f.Lookup("timeout").Usage += "; with --all the default is " + lettersTimeout.String()
	f.StringVar(&o.secretFile, "secret-file", "",
		"`file` with the cluster's secret, which proves that you are an administrator (default: the value of $"+secretVariable+")")
	f.StringVar(&o.query.Source, "source", "", "select dead letters from this `source`: event, call or tick")
	f.StringVar(&o.query.Kind, "kind", "", "select dead letters for grains of this `kind`: billing.Account, or Account")
	f.StringVar(&o.query.Key, "grain-key", "", "select dead letters for grains with this `key`")
	f.StringVar(&o.query.Method, "method", "", "select dead letters for methods with this `name`: Charge, or billing.Account.Charge")
	f.IntVar(&o.limit, "limit", 50, "list at most this `number` of dead letters")
	f.BoolVar(&o.all, "all", false, "retry or drop all selected dead letters")
	f.BoolVar(&o.yes, "yes", false, "confirm that drop deletes dead letters permanently")

	return f
}

func (o *letterOptions) parse(f *flag.FlagSet, args []string) error {
	words, err := parseWords(f, args)
	if err != nil {
		return err
	}

	if len(words) > 0 {
		o.verb = words[0]
		o.ids = words[1:]
	}

	limited := false
	f.Visit(func(given *flag.Flag) { limited = limited || given.Name == "timeout" })
	if o.all && !limited {
		o.timeout = lettersTimeout
	}

	changes := o.verb == "retry" || o.verb == "drop"
	switch source := o.query.Source; {
	case !changes && o.verb != "" && o.verb != "show":
		return fmt.Errorf("dead-letters takes show, retry or drop, and no %.50q", o.verb)
	case o.verb == "show" && len(o.ids) != 1:
		return errors.New("show takes one id")
	case changes && o.all == (len(o.ids) > 0):
		return fmt.Errorf("%s takes either ids or --all", o.verb)
	case !changes && o.all:
		return errors.New("--all is for retry and drop: raise --limit to list more")
	case len(o.ids) > 0 && o.query != cluster.DeadLetterQuery{}:
		return errors.New("ids name their letters: leave out --source, --kind, --grain-key and --method, or give --all")
	case o.verb == "drop" && !o.yes:
		return errors.New("drop gives the work up permanently: give --yes")
	case source != "" && source != "event" && source != "call" && source != "tick":
		return fmt.Errorf("--source %.50q is none of event, call and tick", source)
	case o.limit < 1:
		return fmt.Errorf("--limit %d lists nothing: give 1 or more", o.limit)
	case o.timeout <= 0:
		return fmt.Errorf("--timeout %v is no time to wait", o.timeout)
	}

	// An unset shell variable, as in --kind "$KIND", must not widen what is dropped.
	f.Visit(func(given *flag.Flag) {
		if selects := given.Name == "source" || given.Name == "kind" || given.Name == "grain-key" ||
			given.Name == "method"; selects && given.Value.String() == "" {
			err = fmt.Errorf("--%s is empty, and would select any letter: leave it out, or name the letters by their ids", given.Name)
		}
	})

	return err
}

func (p program) deadLetters(ctx context.Context, args []string) int {
	var o letterOptions
	f := o.flags()
	switch err := o.parse(f, args); {
	case errors.Is(err, flag.ErrHelp):
		fmt.Fprintf(p.stdout, "siloctl dead-letters: %s.\n\n%s\n%s%s", lettersAbout, lettersHelp, flagUsage(f), exitCodesHelp)
		return exitHealthy
	case err != nil:
		return p.misused("%v", err)
	}

	if code := p.resolveSilos(&o.options); code != exitHealthy {
		return code
	}

	secret, err := p.secret(o.orderOptions)
	if err != nil {
		return p.misused("--secret-file: %v", err)
	}

	ctx, cancel := context.WithTimeout(ctx, o.timeout)
	defer cancel()

	to, err := p.operate(ctx, cluster.Config{
		Silos:        o.silos,
		Listen:       o.listen,
		TLS:          o.tls,
		TrustNetwork: o.trust,
		Logger:       slog.New(slog.DiscardHandler),
	}, secret)
	if wrong := new(*cluster.ConfigError); errors.As(err, wrong) {
		return p.misused("%s: %s", flagsOf[(*wrong).Field], (*wrong).Reason)
	}

	if err == nil {
		defer to.Close()

		switch o.verb {
		case "":
			err = p.listLetters(ctx, to.(deadLetterAdmin), o)
		case "show":
			err = p.showLetter(ctx, to.(deadLetterAdmin), o)
		default:
			err = p.changeLetters(ctx, to.(deadLetterAdmin), o)
		}
	}

	switch {
	case err == nil:
		return exitHealthy
	case errors.As(err, new(*cluster.NoSilo)):
		fmt.Fprintln(p.stderr, unreachable(err))
		return exitUnreachable
	}

	fmt.Fprintln(p.stderr, "siloctl:", printable(strings.TrimPrefix(err.Error(), "cluster: ")))
	return exitUnhealthy
}

// fetchLetters reads pages until it has limit letters or all, and returns them as one page.
func fetchLetters(ctx context.Context, of deadLetterAdmin, q cluster.DeadLetterQuery, limit int) (cluster.DeadLetterPage, error) {
	all := cluster.DeadLetterPage{Letters: []cluster.DeadLetter{}}
	for {
		q.After = all.Next
		q.Limit = limit - len(all.Letters)
		page, err := of.DeadLetters(ctx, q)
		all.Letters = append(all.Letters, page.Letters...)
		all.Total = page.Total
		all.Next = page.Next
		if err != nil || all.Next == "" || len(all.Letters) >= limit {
			return all, err
		}
	}
}

// noMatchError is for a query that has selected nothing. It returns an error that lists the letters of the cluster, if there are any.
func noMatchError(ctx context.Context, of deadLetterAdmin) error {
	page, err := fetchLetters(ctx, of, cluster.DeadLetterQuery{}, everyLetter)
	if err != nil || len(page.Letters) == 0 {
		return err
	}

	counts := map[string]int{}
	for _, l := range page.Letters {
		counts[l.Source+"s of "+l.Kind+"."+l.Method]++
	}

	var lines []string
	for _, name := range sorted(counts) {
		lines = append(lines, fmt.Sprintf("%s: %d", name, counts[name]))
	}

	return fmt.Errorf("no dead letter matches, but there are others: %d (%s). Check --source, --kind, --grain-key and --method",
		len(page.Letters), strings.Join(lines, ", "))
}

// selectedIDs returns the ids of the letters that --all selects.
func selectedIDs(ctx context.Context, of deadLetterAdmin, o letterOptions) (ids []string, err error) {
	page, err := fetchLetters(ctx, of, o.query, everyLetter)
	if err != nil {
		return nil, err
	}
	if len(page.Letters) == 0 {
		return nil, noMatchError(ctx, of)
	}

	kinds := map[string]bool{}
	for _, l := range page.Letters {
		ids = append(ids, l.ID)
		kinds[l.Kind] = true
	}

	if namesKind := o.query.Kind != "" || strings.Contains(o.query.Method, "."); namesKind && len(kinds) > 1 {
		return nil, fmt.Errorf("several kinds have that name: %s. Give it with its package, or name the letters by their ids",
			strings.Join(sorted(kinds), ", "))
	}

	return ids, nil
}

// startOfID matches what may stand for the id that begins with it.
var startOfID = regexp.MustCompile(`^[0-9a-f]{4,}$`)

// resolveIDs returns the ids of the letters that words name. If some words name none, it returns the other ids with the error.
func resolveIDs(ctx context.Context, of deadLetterAdmin, words []string) (ids []string, err error) {
	page, err := fetchLetters(ctx, of, cluster.DeadLetterQuery{}, everyLetter)
	if err != nil {
		return nil, err
	}

	var problems []string
	for _, word := range words {
		var fit []string
		start := startOfID.MatchString(word)
		for _, l := range page.Letters {
			if l.ID == word || start && strings.HasPrefix(l.ID, word) {
				fit = append(fit, l.ID)
			}
		}

		switch {
		case len(fit) > 1:
			problems = append(problems, fmt.Sprintf("%d ids begin with %q: give more of the id", len(fit), word))
		case len(fit) == 0 && start:
			problems = append(problems, fmt.Sprintf("%.64q: %v: it is mistyped, was dropped, or a retry has succeeded", word, cluster.ErrNoDeadLetter))
		case len(fit) == 0:
			problems = append(problems, fmt.Sprintf("%.64q is no id: give at least the first four characters of one that siloctl dead-letters lists", word))
		case !slices.Contains(ids, fit[0]):
			ids = append(ids, fit[0])
		}
	}

	if len(problems) > 0 {
		err = errors.New(strings.Join(problems, "; "))
	}

	return ids, err
}

// changeLetters retries or drops letters. If some ids name no letter, it still changes the others, and then returns the
// error.
func (p program) changeLetters(ctx context.Context, of deadLetterAdmin, o letterOptions) (err error) {
	var ids []string
	if o.all {
		ids, err = selectedIDs(ctx, of, o)
	} else {
		ids, err = resolveIDs(ctx, of, o.ids)
	}

	change := of.DropDeadLetters
	said := "dead letters dropped: %d\n"
	if o.verb == "retry" {
		change = of.RetryDeadLetters
		said = "retries ordered: %d. Run siloctl dead-letters to see which letters are left\n"
	}

	if len(ids) > 0 {
		// A letter that has gone since the list needs no order.
		if failed := change(ctx, ids...); failed != nil && !errors.Is(failed, cluster.ErrNoDeadLetter) {
			ids = nil
			err = fmt.Errorf("%w. A part may have been done: run siloctl dead-letters to see what is left", failed)
		}
	}

	if o.json {
		d := letterOrder{Order: o.verb, IDs: append([]string{}, ids...), Done: err == nil}
		if err != nil {
			d.Problem = err.Error()
		}
		return cmp.Or(err, p.printJSON(d))
	}

	if err != nil && len(ids) == 0 {
		return err
	}

	_, unsaid := fmt.Fprintf(p.stdout, said, len(ids))
	return cmp.Or(err, unsaid)
}

// listLetters prints the selected letters. It returns an error if the cluster has any letter, so that the exit code is 1.
func (p program) listLetters(ctx context.Context, of deadLetterAdmin, o letterOptions) error {
	page, err := fetchLetters(ctx, of, o.query, o.limit)
	if err != nil {
		return err
	}

	var found error
	if page.Total > 0 {
		found = fmt.Errorf("there are dead letters: %d. Fix the cause and retry them, or drop them", page.Total)
	} else if o.query != (cluster.DeadLetterQuery{}) {
		found = noMatchError(ctx, of)
	}

	if o.json {
		err = p.printJSON(page)
	} else if page.Total > 0 || found == nil {
		_, err = fmt.Fprintf(p.stdout, "dead letters: %d of %d shown\n%s", len(page.Letters), page.Total, lettersText(page.Letters))
	}

	return cmp.Or(err, found)
}

func (p program) showLetter(ctx context.Context, of deadLetterAdmin, o letterOptions) error {
	ids, err := resolveIDs(ctx, of, o.ids)
	if err != nil {
		return err
	}

	page, err := of.DeadLetters(ctx, cluster.DeadLetterQuery{ID: ids[0]})
	switch {
	case err != nil:
		return err
	case len(page.Letters) == 0:
		return fmt.Errorf("%q: %w: it has just been dropped, or a retry has succeeded", ids[0], cluster.ErrNoDeadLetter)
	case o.json:
		return p.printJSON(page)
	}

	l := page.Letters[0]
	_, err = fmt.Fprintf(p.stdout, "%sarguments (%d bytes): %s\nlast error: %s\n", lettersText(page.Letters), l.Size, argumentsText(l.Args), printable(l.Error))
	return err
}

func (p program) printJSON(document any) error {
	e := json.NewEncoder(p.stdout)
	e.SetIndent("", "  ")
	return e.Encode(document)
}

func lettersText(letters []cluster.DeadLetter) string {
	var out strings.Builder
	t := newTable("id", "source", "grain", "method", "due (UTC)", "given up (UTC)", "tries", "last error")
	for _, l := range letters {
		source, problem := printable(l.Source), printable(l.Error)
		if l.Stream != "" {
			source += " of " + printable(l.Stream)
		}
		if l.Position != 0 {
			source += fmt.Sprint(" at ", l.Position)
		}
		if runes := []rune(problem); len(runes) > errorInList {
			problem = string(runes[:errorInList]) + " …"
		}
		if l.Retrying {
			problem = "is being retried\n" + problem
		}

		t.AppendRow(table.Row{
			printable(l.ID), source, printable(l.Kind + "/" + l.Key), printable(l.Method), moment(l.Due), moment(l.GivenUp), l.Tries, problem,
		})
	}

	if len(letters) > 0 {
		render(&out, t)
	}

	return out.String()
}
