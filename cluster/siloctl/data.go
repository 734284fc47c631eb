package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"math"
	"strings"
	"time"

	"github.com/jedib0t/go-pretty/v6/table"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/internal/files"
	"github.com/martinelli-go/martinelli/cluster/internal/files/decode"
)

// This file contains the code shared by the commands for stored values, and the commands list, get and put.
// program.runDataCommand parses the command line, runs the command, and turns its error into an exit code. A command connects
// with dataInvocation.open only when it needs the cluster. cluster.Data then converts values to and from JSON, using the silos'
// schemas.

// dataCommand is a command that shows or changes stored values.
type dataCommand struct {
	name, argument, summary, help string // for help: the syntax of its arguments, one line, and the long text
	minArgs, maxArgs              int    // how many arguments it takes
	timeout                       time.Duration
	flags                         func(*flag.FlagSet, *dataOptions)
	run                           func(context.Context, *dataInvocation) error
}

var dataCommands = []dataCommand{
	{"list", "[KIND]", "list the kinds that have stored data, or the keys of one kind", listHelp, 0, 1, adminTimeout, listFlags, list},
	{"get", "KIND [KEY]", "show the stored data of a grain, a variable or a run, or the contents of a view", getHelp, 1, 2, adminTimeout, getFlags, get},
	{
		"put", "KIND [KEY] JSON", "replace a state, a set, a map or a register, unless it has changed since you read it",
		putHelp, 2, 3, adminTimeout, putFlags, put,
	},
	{"export", "FILE", "write a point-in-time snapshot of the stored values as JSON Lines or CSV", exportHelp, 1, 1, backupTimeout, exportFlags, export},
	{"import", "FILE", "load states, sets, maps and registers from a JSON Lines or CSV file", importHelp, 1, 1, backupTimeout, importFlags, importFile},
	{
		"erase", "KIND KEY…", "delete grains, runs and variables, and purge their data from the disks of all silos",
		eraseHelp, 2, math.MaxInt, backupTimeout, eraseFlags, erase,
	},
	{
		"delete-account", "WHO", "end the login of a principal, and erase its data now",
		deleteAccountHelp, 1, 1, backupTimeout, deleteAccountFlags, deleteAccount,
	},
	{"deleted-accounts", "", "list the deleted accounts that await their erasure", deletedAccountsHelp, 0, 0, adminTimeout, noDataFlags, deletedAccounts},
	{"revoke", "WHO", "end the sessions of a principal, and its sign-ins to the dashboard", revokeHelp, 1, 1, adminTimeout, noDataFlags, revoke},
}

func noDataFlags(*flag.FlagSet, *dataOptions) {}

const (
	listHelp = `You can omit the package in KIND. Keys are sorted in byte order. To read all values of a kind, use siloctl export.
`
	getHelp = `Prints JSON: the states, events, reminders and durable calls of a grain, or a variable, or the run of a saga.
Separate the fields of a struct key with commas. A variable that is not part of a family has no key. The exit code
is 1 if nothing is stored, or if the variable was deleted.

Specify a view by its exact name, as siloctl flow shows it. Add KEY to get only the rows of that key. Write the key
as JSON, unless it is a string. Write view:NAME if a grain, a variable or a saga has the same name.

--query filters, sorts and paginates a set, a map or a view, such as '{"where": {"field": "value.cents", "ge": 1000}, "size": 20}'.
It prints the items, their total, and the cursor "next". To get the following page, pass that cursor as "after".
docs/queries.md describes the syntax.
`
	putHelp = `Read the state with siloctl get, and pass its tag to --if. JSON is the complete new value, or - for standard input.
Write -- before a value that begins with a minus sign. The silo logs the command with your name.

A txn.State is changed as in a transaction. A grains.State is changed between two calls to its grain. That grain is
then deactivated, and loses any unsaved changes. The application's rules do not check the value.

For a set, a map or a register, the silo writes only the difference. This is an ordinary write, which reaches devices.
`
)

// dataOptions are the flags of all these commands.
type dataOptions struct {
	adminOptions
	keys       cluster.KeyQuery
	kinds      []string
	state, tag string
	query      string
	version    uint
	putOptions cluster.PutOptions
	dropCalls  bool
	entries    bool
	wait       time.Duration
	exportOptions
	importOptions
}

// dataInvocation is one execution of a dataCommand.
type dataInvocation struct {
	program
	dataOptions
	args []string // the positional arguments

	admin        admin     // nil until open has connected
	lastProgress time.Time // when progress was last printed
}

// dataAdmin is the part of [cluster.Operator] that these commands need in addition to admin.
type dataAdmin interface {
	Data(context.Context) (*cluster.Data, error)
	Inspect(context.Context, cluster.Inspection) (*cluster.Report, error)
}

// usageError is an error in the command line. An empty usageError means that the message has already been printed.
type usageError string

func (m usageError) Error() string { return string(m) }

func (p program) runDataCommand(ctx context.Context, c dataCommand, args []string) int {
	r := &dataInvocation{program: p, lastProgress: time.Now()}
	f := newFlags(c.name, &r.options, c.timeout)
	f.StringVar(&r.secretFile, "secret-file", "",
		"`file` with the cluster's secret, which proves that you are an administrator (default: the value of $"+secretEnvVar+")")
	c.flags(f, &r.dataOptions)
	var err error
	r.args, err = parseArgs(f, args)
	switch {
	case errors.Is(err, flag.ErrHelp):
		fmt.Fprintf(p.stdout, "siloctl %s %s: %s.\n\n%s\n%s%s", c.name, c.argument, c.summary, c.help, flagUsage(f), exitCodesHelp)
		return exitHealthy
	case err != nil:
		return p.reportUsageError("%v", err)
	case len(r.args) < c.minArgs || len(r.args) > c.maxArgs:
		return p.reportUsageError("%s takes %s, and was given %s", c.name, c.argument, pluralize(len(r.args), "argument"))
	case r.timeout <= 0:
		return p.reportUsageError("--timeout %v is not a positive duration", r.timeout)
	}

	ctx, cancel := context.WithTimeout(ctx, r.timeout)
	defer cancel()

	err = c.run(ctx, r)
	if r.admin != nil {
		defer r.admin.Close()
	}

	return p.exitCodeOf(err)
}

// exitCodeOf prints the error of a dataInvocation, if there is one, and returns the exit code.
func (p program) exitCodeOf(err error) int {
	switch usageErr, isUsageErr := errors.AsType[usageError](err); {
	case err == nil:
		return exitHealthy
	case isUsageErr && usageErr == "":
		return exitUsage
	case isUsageErr:
		return p.reportUsageError("%s", usageErr)
	case errors.As(err, new(*cluster.NoSilo)):
		fmt.Fprintln(p.stderr, unreachableMessage(err))
		return exitUnreachable
	}

	fmt.Fprintln(p.stderr, "siloctl:", printable(strings.TrimPrefix(err.Error(), "cluster: ")))
	return exitUnhealthy
}

// open connects to the cluster as an administrator, and reads its schemas. program.runDataCommand closes the connection.
func (r *dataInvocation) open(ctx context.Context) (*cluster.Data, error) {
	if r.resolveSilos(&r.options) != exitHealthy {
		return nil, usageError("")
	}

	secret, err := r.readSecret(r.adminOptions)
	if err != nil {
		return nil, usageError("--secret-file: " + err.Error())
	}

	operator, err := r.connectAsAdmin(ctx, cluster.Config{
		Silos:        r.silos,
		Listen:       r.listen,
		TLS:          r.tls,
		TrustNetwork: r.trust,
		Logger:       slog.New(slog.DiscardHandler),
	}, secret)

	if configErr, ok := errors.AsType[*cluster.ConfigError](err); ok {
		return nil, usageError(flagsByField[configErr.Field] + ": " + configErr.Reason)
	}
	if err != nil {
		return nil, err
	}

	r.admin = operator
	return operator.(dataAdmin).Data(ctx)
}

// showProgress prints a line to standard error, at most once per second.
func (r *dataInvocation) showProgress(format string, args ...any) {
	if time.Since(r.lastProgress) >= progressInterval {
		r.lastProgress = time.Now()
		fmt.Fprintf(r.stderr, "siloctl: "+format+"\n", args...)
	}
}

// whileWaiting runs wait, and meanwhile prints a line of progress every few seconds.
func (r *dataInvocation) whileWaiting(wait func(), format string, args ...any) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		wait()
	}()

	for {
		select {
		case <-done:
			return
		case <-time.After(3 * progressInterval):
			r.showProgress(format, args...)
		}
	}
}

// entriesTable returns the layout of the CSV file that --entries reads or writes.
func entriesTable(c cluster.Catalog, kind string) (t files.Table, err error) {
	k, err := c.Kind(kind)
	if err == nil {
		t.Kind = k.Name
		t.Family = k.Key != ""
		t.Entries, err = c.EntryColumns(k.Name)
	}

	if err == nil {
		t.State, err = c.State(k.Name, "")
	}

	return t, err
}

// printJSON prints one document.
func printJSON[T any](w io.Writer, document T) error {
	e := json.NewEncoder(w)
	e.SetIndent("", "  ")
	e.SetEscapeHTML(false)
	return e.Encode(document)
}

func listFlags(f *flag.FlagSet, o *dataOptions) {
	f.StringVar(&o.keys.Prefix, "prefix", "", "list the keys that begin with this `text`")
	f.StringVar(&o.keys.From, "from", "", "start the list at this `key`")
	f.IntVar(&o.keys.Limit, "limit", 100, "list at most this `number` of keys, up to 10000")
}

// keyList is what list prints as JSON. Each key is a record without a value.
type keyList struct {
	Keys []cluster.Record `json:"keys"`
	Next string           `json:"next,omitempty"`
}

func list(ctx context.Context, r *dataInvocation) error {
	if r.keys.Limit < 1 || r.keys.Limit > 10_000 {
		return usageError(fmt.Sprintf("--limit %d: give 1 to 10000, or use siloctl export", r.keys.Limit))
	}

	d, err := r.open(ctx)
	if err != nil {
		return err
	}
	if len(r.args) == 0 {
		return r.listKinds(d.Kinds())
	}

	k, err := d.Kind(r.args[0])
	if err != nil {
		return err
	}

	r.keys.Kind = k.Name
	page, err := d.Keys(ctx, r.keys)
	if err != nil {
		return err
	}

	if r.json {
		all := keyList{[]cluster.Record{}, page.Next}
		for _, key := range page.Keys {
			all.Keys = append(all.Keys, cluster.Record{Kind: k.Name, Key: key})
		}
		return printJSON(r.stdout, all)
	}

	for _, key := range page.Keys {
		fmt.Fprintln(r.stdout, printable(key))
	}

	if len(page.Keys) == 0 {
		fmt.Fprintf(r.stderr, "siloctl: %s has stored nothing under such a key\n", printable(k.Name))
	} else if page.Next != "" {
		fmt.Fprintf(r.stderr, "siloctl: there are more: give --from %q, or a larger --limit\n", page.Next)
	}

	return nil
}

func (r *dataInvocation) listKinds(all []cluster.StoredKind) error {
	if r.json {
		return printJSON(r.stdout, append([]cluster.StoredKind{}, all...))
	}

	t := newTable("kind", "is", "key", "fields")
	for _, k := range all {
		var states []string
		for _, s := range k.States {
			states = append(states, printable(s.Name+": "+s.Is))
		}
		t.AppendRow(table.Row{printable(k.Name), printable(k.Is), printable(k.Key), strings.Join(states, "\n")})
	}

	render(r.stdout, t)
	return nil
}

func stateFlag(f *flag.FlagSet, o *dataOptions) {
	f.StringVar(&o.state, "state", "", "select only the grain's field with this `name`")
}

func getFlags(f *flag.FlagSet, o *dataOptions) {
	stateFlag(f, o)
	f.StringVar(&o.query, "query", "", "show the page that this `JSON` query selects from a set, a map or a view")
}

func get(ctx context.Context, r *dataInvocation) error {
	if r.query != "" && r.state != "" {
		return usageError("--state is for a grain, and --query for a set, a map or a view: give one of them")
	}

	d, err := r.open(ctx)
	if err != nil {
		return err
	}

	k := cluster.StoredKind{Name: r.args[0]}
	if !d.IsView(k.Name) {
		k, err = d.Kind(k.Name)
	}
	if err == nil && len(r.args) == 1 && k.Key != "" {
		err = usageError(fmt.Sprintf("give a key too: siloctl list %s shows them", k.Name))
	}

	var selected cluster.StoredState
	if err == nil && r.state != "" {
		selected, err = d.State(k.Name, r.state)
	}

	if err != nil {
		return err
	}

	key := append(r.args, "")[1]
	all := []cluster.Record{}
	if r.query != "" {
		return r.printPage(ctx, d, k.Name, key)
	}

	for record, err := range d.Get(ctx, k.Name, key) {
		if err != nil {
			return err
		}

		if selected.Name == "" || record.State == selected.Name && record.Is == selected.Is {
			all = append(all, record)
		}
	}

	if r.json {
		err = printJSON(r.stdout, all)
	} else {
		printRecords(r.stdout, all)
	}

	if err == nil && len(all) == 0 {
		err = fmt.Errorf("%s has stored nothing under the key %q", k.Name, key)
	}

	return err
}

// printPage prints the answer to --query.
func (r *dataInvocation) printPage(ctx context.Context, d *cluster.Data, kind, key string) error {
	page, err := d.Query(ctx, kind, key, r.query)
	if err != nil {
		return err
	}
	if r.json {
		return printJSON(r.stdout, page)
	}

	_, err = fmt.Fprintln(r.stdout, escapedJSON(string(page)))
	return err
}

// printRecords prints each value on a line of its own, so that it can be copied into a put.
func printRecords(w io.Writer, all []cluster.Record) {
	for _, r := range all {
		title := strings.TrimSpace(r.Is + " " + r.State)
		if r.Event > 0 {
			title += fmt.Sprint(", event ", r.Event)
		}
		if r.Version > 1 {
			title += fmt.Sprint(", version ", r.Version)
		}
		if r.Tag != "" {
			title += ", tag " + r.Tag
		}

		fmt.Fprintln(w, printable(title))
		if r.Value != nil {
			fmt.Fprintf(w, "  %s\n", escapedJSON(string(r.Value)))
		}

		if r.Encoded != nil {
			fmt.Fprintf(w, "  %s. --json has its bytes\n", printable(r.Problem))
		} else if r.Problem != "" {
			fmt.Fprintf(w, "  %s\n", printable(r.Problem))
		}
	}
}

// escapedJSON returns equivalent JSON in which unprintable characters, which could move a terminal's cursor, are escaped.
func escapedJSON(json string) string {
	var b strings.Builder
	for _, r := range json {
		if r <= 0xffff && printable(string(r)) != string(r) {
			fmt.Fprintf(&b, `\u%04x`, r)
		} else {
			b.WriteRune(r)
		}
	}

	return b.String()
}

func dropFlag(f *flag.FlagSet, o *dataOptions) {
	f.BoolVar(&o.putOptions.DropUnknown, "drop-unknown", false,
		"replace a value even if it has fields that the silo's schema lacks, or belongs to a variable that the silo cannot read. That data is lost")
}

func putFlags(f *flag.FlagSet, o *dataOptions) {
	stateFlag(f, o)
	f.StringVar(&o.tag, "if", "", "the `tag` that siloctl get printed, or "+cluster.Absent+" to create a new state")
	dropFlag(f, o)
	f.UintVar(&o.version, "version", 0, "the schema version `number` of the JSON (default: the version of the stored value)")
}

func put(ctx context.Context, r *dataInvocation) error {
	if r.tag == "" {
		return usageError("put needs --if with the tag that siloctl get has shown, or --if " + cluster.Absent + " for a new state")
	}

	record := cluster.Record{Kind: r.args[0], Value: []byte(r.args[len(r.args)-1]), Tag: r.tag, Version: uint32(r.version)}
	d, err := r.open(ctx)
	if err == nil && string(record.Value) == "-" {
		record.Value, err = readText(r.stdin)
	}

	if err != nil {
		return err
	}

	k, err := d.Kind(record.Kind)
	switch {
	case err != nil:
		return err
	case len(r.args) == 3:
		record.Key = r.args[1]
	case k.Key != "":
		return usageError(fmt.Sprintf("put takes KIND KEY JSON, because %s has keys", k.Name))
	}

	state, err := d.State(record.Kind, r.state)
	if err != nil {
		return err
	}

	record.State = state.Name
	if record.Version == 0 && state.Version > 1 {
		record.Version, err = storedVersion(ctx, d, record)
		if err != nil {
			return err
		}
	}

	result, err := d.Put(ctx, record, r.putOptions)
	if err != nil {
		return err
	}
	if r.json {
		return printJSON(r.stdout, result)
	}

	_, err = fmt.Fprintf(r.stdout, "%s: %s, tag %s\n", printable(cmp.Or(state.Name, k.Name)), result.Outcome, result.Tag)
	return err
}

// readText reads all of r as text. It also handles what Windows programs write: a byte-order mark, and UTF-16.
func readText(r io.Reader) ([]byte, error) {
	text, err := decode.Text(r, "")
	if err != nil {
		return nil, err
	}
	return io.ReadAll(text)
}

// storedVersion returns the schema version in which get shows a state, or 0 if the state is not stored.
func storedVersion(ctx context.Context, d *cluster.Data, target cluster.Record) (uint32, error) {
	for r, err := range d.Get(ctx, target.Kind, target.Key) {
		if err != nil || r.State == target.State && r.Tag != "" {
			return r.Version, err
		}
		if r.Event > 0 { // states come before events, so none is left
			break
		}
	}

	return 0, nil
}
