package main

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/cluster"
)

// This file runs the orders: the commands that change the cluster or back it up. program.order does the same for each. It
// parses the flags and the one argument, asks for confirmation if the order destroys something, connects as an
// administrator, executes the order while it prints progress, and reports the result as text or JSON.

// admin is what orders need of a [cluster.Operator]. Other commands assert further interfaces on it, so that a fake in a
// test implements only what its command calls.
type admin interface {
	Drain(ctx context.Context, name string, progress func(cluster.Progress)) error
	Remove(ctx context.Context, name string, force bool, progress func(cluster.Progress)) error
	ReturnRights(ctx context.Context, store string) error
	Init(ctx context.Context, addrs []string) (cluster string, err error)
	Backup(ctx context.Context, dir string, options cluster.BackupOptions) (*cluster.Backup, error)
	Close() error
}

// order is a command that changes something.
type order struct {
	name, argument, about, more string // for help: the syntax of its argument, one line, and the long text
	execute                     func(ctx context.Context, to admin, o orderOptions, tell func(cluster.Progress)) (orderResult, error)
}

var orders = []order{
	{"drain", "ADDR|ID", "move a silo's work to the other silos, then shut it down gracefully", drainHelp, drain},
	{"remove", "ADDR|ID", "remove a silo's store (its data directory) from the cluster permanently", removeHelp,
		func(ctx context.Context, to admin, o orderOptions, tell func(cluster.Progress)) (orderResult, error) {
			return orderResult{message: "store " + o.argument + " is removed from the cluster: its directory can never come back"}, to.Remove(ctx,
				o.argument, o.force, tell)
		}},
	{"return-rights", "ID", "reclaim the rights to bounded counters that a removed store held", rightsHelp,
		func(ctx context.Context, to admin, o orderOptions, _ func(cluster.Progress)) (orderResult, error) {
			return orderResult{message: "the other silos may use the rights of store " + o.argument}, to.ReturnRights(ctx, o.argument)
		}},
	{"init", "ADDR,ADDR,…", "bootstrap a cluster from silos that are waiting for this command", initHelp,
		func(ctx context.Context, to admin, o orderOptions, _ func(cluster.Progress)) (orderResult, error) {
			id, err := to.Init(ctx, o.list())
			return orderResult{cluster: id, message: fmt.Sprintf("cluster %s is founded by %s", id, strings.Join(o.list(), ", "))}, err
		}},
	{"backup", "DIR", "write a consistent copy of a running cluster into a new directory", backupHelp, backUp},
	{"remove-region", "NAME", "unlink another region", removeRegionHelp, removeRegion},
	{"relink-region", "NAME", "link a removed region again", relinkRegionHelp, relinkRegion},
	{"drop-global", "NAME", "permanently delete a global variable or family in all regions", dropGlobalHelp, dropGlobal},
}

// confirmations has the orders that destroy something: why they ask, and the question about their argument.
var confirmations = map[string]struct{ why, question string }{
	"remove":        {"cannot be undone", "Remove %s from the cluster permanently? Its directory can never come back."},
	"remove-region": {"may lose writes", "Remove region %s? Its writes that no other region has fetched stay there."},
	"drop-global":   {"cannot be undone", "Delete all data of %s in all regions? Its name can never be used again."},
}

const (
	drainHelp = `Specify the silo by its address or its store id. It moves each of its grains to another silo as soon as the grain's
current call has finished, and then exits as it would after SIGTERM. Its data directory is kept: restart the silo
with it to rejoin the cluster. The command waits until the silo has left the cluster. It is refused if no other
active silo hosts the same kinds of grains.
`
	removeHelp = `A store is the data directory of a silo. Specify it by its id or by the silo's address. Once it is removed, no silo
can start with that directory again. If the silo was not drained, keep the directory: it may have the only copy of
some writes to variables.

Drain the silo first. Removing a running silo requires --force, and interrupts its calls. The command waits until
the silo has left the cluster and its Raft logs. It is refused if the remaining voting silos would lack a majority.
In that case, restart the unreachable silos, or first remove those that are permanently lost.
In a terminal, the command asks for confirmation. Otherwise it requires --yes.
`
	rightsHelp = `A removed store's rights to bounded counters are returned automatically if its silo was drained or shut down
gracefully. Any other silo might only be partitioned from the cluster, and still be using its rights. siloctl status
names such a store once its rights are needed.

Make sure that the silo is not running, and pass the id of its store. Any amount that it took without replicating the
change to another silo can then be taken a second time.
`
	initHelp = `Silos wait for this command if they were started without Config.Expect, and with a Config.Join that uses discovery
(dns:, file: or nats:) instead of a list. Specify each silo by its advertised address. The command contacts all of
them first, and does nothing unless they all answer and agree. Silos that start later join the cluster. If the
command is interrupted, repeat it with the same list.
`
)

// drain executes the order of that name.
func drain(ctx context.Context, to admin, o orderOptions, tell func(cluster.Progress)) (orderResult, error) {
	outcome := "has left the cluster, and holds nothing any more"
	err := to.Drain(ctx, o.argument, func(p cluster.Progress) {
		if p.NoHandover {
			outcome = "was already dead, so nothing was drained. Removing it may lose writes: start it, wait until it is up, and drain it again"
		}

		tell(p)
	})

	return orderResult{message: "silo " + o.argument + " " + outcome}, err
}

// orderResult is what an order returns: the message to print after success, and the id of the cluster if the order has
// learnt it.
type orderResult struct{ message, cluster string }

// orderDocument is what an order prints as JSON.
type orderDocument struct {
	Order   string            `json:"order"`
	Silo    string            `json:"silo"` // as it was named; the list, of init
	Done    bool              `json:"done"`
	Cluster string            `json:"cluster,omitempty"` // of init
	Problem string            `json:"problem,omitempty"`
	Last    *cluster.Progress `json:"last,omitempty"` // that was seen
}

// orderOptions are the flags and the argument of an order.
type orderOptions struct {
	options
	argument   string
	secretFile string
	yes, force bool
	partial    bool
	base       string
}

func (o orderOptions) list() []string {
	list := strings.Split(o.argument, ",")
	for i := range list {
		list[i] = strings.TrimSpace(list[i])
	}
	return slices.DeleteFunc(list, func(addr string) bool { return addr == "" })
}

// orderTimeout is how long an order is waited for by default.
const orderTimeout = time.Minute

func newOrderFlags(name string, o *orderOptions) *flag.FlagSet {
	timeout := orderTimeout
	if name == "backup" {
		timeout = backupTimeout
	}

	f := newFlags(name, &o.options, timeout)
	if name == "backup" {
		f.StringVar(&o.base, "base", "", "store only what has changed since the backup in this `directory`")
		f.BoolVar(&o.partial, "partial", false, "back up even if silos are down, without the writes that only they have")
	}

	f.StringVar(&o.secretFile, "secret-file", "", "`file` with the cluster's secret, which proves that you are an administrator. "+
		"If the silos\nuse certificates, it is accepted only with a silo's certificate (default: the value of $"+secretVariable+")")
	if _, asks := confirmations[name]; asks {
		f.BoolVar(&o.yes, "yes", false, "do not ask for confirmation")
	}
	if name == "remove" {
		f.BoolVar(&o.force, "force", false, "remove the silo even if it is still running")
	}

	return f
}

// secretVariable stands in for the flag --secret-file.
const secretVariable = "MARTINELLI_SECRET"

// parse reads the flags of an order, and its argument wherever it stands.
func (o *orderOptions) parse(f *flag.FlagSet, args []string) (extra string, err error) {
	for len(args) > 0 {
		if err := f.Parse(args); err != nil {
			return "", err
		}

		args = f.Args()
		if len(args) == 0 {
			break
		}
		if o.argument != "" {
			return args[0], nil
		}

		o.argument = args[0]
		args = args[1:]
	}

	return "", nil
}

func (p program) order(ctx context.Context, c order, args []string) int {
	var o orderOptions
	f := newOrderFlags(c.name, &o)
	switch extra, err := o.parse(f, args); {
	case errors.Is(err, flag.ErrHelp):
		fmt.Fprintf(p.stdout, "siloctl %s %s: %s.\n\n%s\n%s%s", c.name, c.argument, c.about, c.more, flagUsage(f), exitCodesHelp)
		return exitHealthy
	case err != nil:
		return p.misused("%v", err)
	case extra != "":
		return p.misused("%s takes one argument, and no %.50q", c.name, extra)
	case strings.TrimSpace(o.argument) == "":
		return p.misused("%s what? It takes %s", c.name, c.argument)
	case o.timeout <= 0:
		return p.misused("--timeout %v is no time to wait", o.timeout)
	}

	if c.name == "init" {
		o.silos = o.argument
	}

	if code := p.resolveSilos(&o.options); code != exitHealthy {
		return code
	}

	secret, err := p.secret(o)
	if err != nil {
		return p.misused("--secret-file: %v", err)
	}

	if ask, asks := confirmations[c.name]; asks && !o.yes {
		if !p.interactive {
			return p.misused("%s %s, and there is no terminal to ask at: give --yes", c.name, ask.why)
		}

		if !p.confirmed(fmt.Sprintf(ask.question, printable(o.argument))) {
			fmt.Fprintln(p.stderr, "siloctl: nothing was done")
			return exitUnhealthy
		}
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
	if err != nil {
		return p.reportOrder(c, o, orderResult{}, nil, err)
	}

	defer func() {
		if err := to.Close(); err != nil {
			fmt.Fprintln(p.stderr, "siloctl:", printable(err.Error()))
		}
	}()

	var last *cluster.Progress
	result, err := c.execute(ctx, to, o, func(now cluster.Progress) {
		if last == nil || *last != now {
			last = &now
			p.progress(o.argument, now)
		}
	})

	if p.interactive && last != nil {
		fmt.Fprint(p.stderr, clearLine)
	}

	return p.reportOrder(c, o, result, last, err)
}

// secret returns the cluster's secret, from the environment or from --secret-file. It drops the file's final line end.
func (p program) secret(o orderOptions) (string, error) {
	if o.secretFile == "" {
		return p.getenv(secretVariable), nil
	}

	b, err := os.ReadFile(o.secretFile)
	if err == nil && len(bytes.TrimRight(b, "\r\n")) == 0 {
		err = errors.New("it is empty")
	}

	return string(bytes.TrimRight(b, "\r\n")), err
}

// confirmed asks at the terminal.
func (p program) confirmed(question string) bool {
	fmt.Fprint(p.stderr, question, " Type yes to do it: ")
	lines := bufio.NewScanner(p.stdin)
	return lines.Scan() && strings.TrimSpace(lines.Text()) == "yes"
}

// clearLine goes back to the beginning of a terminal's line, and clears it.
const clearLine = "\r\x1b[K"

// progress says how far an order is: on one line of a terminal, on a line each elsewhere.
func (p program) progress(name string, now cluster.Progress) {
	text := fmt.Sprintf("siloctl: %s: %.1f MB", printable(name), float64(now.Bytes)/1e6)
	if now.Bytes == 0 {
		text = statusLine(name, now)
	}

	if p.interactive {
		fmt.Fprint(p.stderr, clearLine, text)
	} else {
		fmt.Fprintln(p.stderr, text)
	}
}

func statusLine(name string, now cluster.Progress) string {
	text := fmt.Sprintf("siloctl: %s is %s, holds %d slots, log: %s", printable(name), printable(now.State), now.Held, printable(now.Log))
	if now.State == "" {
		text = fmt.Sprintf("siloctl: %s is gone from the membership and from the logs", printable(name))
	}
	return text
}

// reportOrder prints the result or the error of an order, and returns the exit code.
func (p program) reportOrder(c order, o orderOptions, result orderResult, last *cluster.Progress, err error) int {
	var out bytes.Buffer
	code := exitHealthy
	text := ""
	if err != nil {
		var lines []string // joined errors have one each
		for line := range strings.SplitSeq(err.Error(), "\n") {
			lines = append(lines, "siloctl: "+printable(strings.TrimPrefix(line, "cluster: ")))
		}

		code = exitUnhealthy
		text = strings.Join(lines, "\n")
		if errors.As(err, new(*cluster.NoSilo)) {
			code = exitUnreachable
			text = unreachable(err)
		}
	}

	switch {
	case o.json:
		d := orderDocument{Order: c.name, Silo: o.argument, Done: err == nil, Cluster: result.cluster, Last: last}
		if err != nil {
			d.Problem = err.Error()
		}

		e := json.NewEncoder(&out)
		e.SetIndent("", "  ")
		if err := e.Encode(d); err != nil {
			fmt.Fprintln(p.stderr, "siloctl:", err)
			return exitUnreachable
		}
	case err == nil:
		fmt.Fprintln(&out, printable(result.message))
	}

	if _, err := p.stdout.Write(out.Bytes()); err != nil {
		fmt.Fprintln(p.stderr, "siloctl: standard output:", err)
		return exitUnreachable
	}

	if text != "" {
		fmt.Fprintln(p.stderr, text)
	}

	return code
}
