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

// This file runs the admin commands, which change the cluster or back it up. program.runAdminCommand does the same for each of
// them. It parses the flags and the single argument, asks for confirmation if the command destroys something, connects as an
// administrator, executes the command while printing progress, and reports the result as text or JSON.

// admin is the part of [cluster.Operator] that admin commands need. Commands that need more type-assert it to further interfaces,
// so that a fake in a test implements only what its command calls.
type admin interface {
	Drain(ctx context.Context, name string, progress func(cluster.Progress)) error
	Remove(ctx context.Context, name string, force bool, progress func(cluster.Progress)) error
	ReturnRights(ctx context.Context, store string) error
	Init(ctx context.Context, addrs []string) (clusterID string, err error)
	Backup(ctx context.Context, dir string, options cluster.BackupOptions) (*cluster.Backup, error)
	Close() error
}

// adminCommand is a command that changes the cluster, or backs it up.
type adminCommand struct {
	name, argument, summary, help string // for help: the syntax of its argument, one line, and the long text
	execute                       func(ctx context.Context, operator admin, o adminOptions, onProgress func(cluster.Progress)) (adminResult, error)
}

var adminCommands = []adminCommand{
	{"drain", "ADDR|ID", "move a silo's work to the other silos, then shut it down gracefully", drainHelp, drain},
	{"remove", "ADDR|ID", "remove a silo's store (its data directory) from the cluster permanently", removeHelp,
		func(ctx context.Context, operator admin, o adminOptions, onProgress func(cluster.Progress)) (adminResult, error) {
			return adminResult{message: "store " + o.argument + " is removed from the cluster: its directory can never come back"}, operator.Remove(ctx,
				o.argument, o.force, onProgress)
		}},
	{"return-rights", "ID", "reclaim the rights to bounded counters that a removed store held", rightsHelp,
		func(ctx context.Context, operator admin, o adminOptions, _ func(cluster.Progress)) (adminResult, error) {
			return adminResult{message: "the other silos may use the rights of store " + o.argument}, operator.ReturnRights(ctx, o.argument)
		}},
	{"init", "ADDR,ADDR,…", "bootstrap a cluster from silos that are waiting for this command", initHelp,
		func(ctx context.Context, operator admin, o adminOptions, _ func(cluster.Progress)) (adminResult, error) {
			id, err := operator.Init(ctx, o.addresses())
			return adminResult{cluster: id, message: fmt.Sprintf("cluster %s was bootstrapped by %s", id, strings.Join(o.addresses(), ", "))}, err
		}},
	{"backup", "DIR", "write a consistent copy of a running cluster into a new directory", backupHelp, backUp},
	{"remove-region", "NAME", "unlink another region", removeRegionHelp, removeRegion},
	{"relink-region", "NAME", "link a removed region again", relinkRegionHelp, relinkRegion},
	{"drop-global", "NAME", "permanently delete a global variable or family in all regions", dropGlobalHelp, dropGlobal},
}

// confirmations lists the destructive commands, each with the reason why it needs confirmation and the prompt, which takes the
// command's argument.
var confirmations = map[string]struct{ reason, question string }{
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

// drain implements the command drain.
func drain(ctx context.Context, operator admin, o adminOptions, onProgress func(cluster.Progress)) (adminResult, error) {
	outcome := "has left the cluster, and holds nothing any more"
	err := operator.Drain(ctx, o.argument, func(p cluster.Progress) {
		if p.NoHandover {
			outcome = "was already dead, so nothing was drained. Removing it may lose writes: start it, wait until it is up, and drain it again"
		}

		onProgress(p)
	})

	return adminResult{message: "silo " + o.argument + " " + outcome}, err
}

// adminResult is what an admin command returns: the message to print on success, and the id of the cluster if the command has
// learned it.
type adminResult struct{ message, cluster string }

// adminDocument is what an admin command prints as JSON.
type adminDocument struct {
	Order   string            `json:"order"`
	Silo    string            `json:"silo"` // as given on the command line; for init, the whole list
	Done    bool              `json:"done"`
	Cluster string            `json:"cluster,omitempty"` // the cluster's id, for example after init
	Problem string            `json:"problem,omitempty"`
	Last    *cluster.Progress `json:"last,omitempty"` // the last progress that was seen
}

// adminOptions are the flags and the argument of an admin command.
type adminOptions struct {
	options
	argument   string
	secretFile string
	yes, force bool
	partial    bool
	base       string
}

func (o adminOptions) addresses() []string {
	list := strings.Split(o.argument, ",")
	for i := range list {
		list[i] = strings.TrimSpace(list[i])
	}
	return slices.DeleteFunc(list, func(addr string) bool { return addr == "" })
}

// adminTimeout is the default timeout of an admin command.
const adminTimeout = time.Minute

func newAdminFlags(name string, o *adminOptions) *flag.FlagSet {
	timeout := adminTimeout
	if name == "backup" {
		timeout = backupTimeout
	}

	f := newFlags(name, &o.options, timeout)
	if name == "backup" {
		f.StringVar(&o.base, "base", "", "store only what has changed since the backup in this `directory`")
		f.BoolVar(&o.partial, "partial", false, "back up even if silos are down, without the writes that only they have")
	}

	f.StringVar(&o.secretFile, "secret-file", "", "`file` with the cluster's secret, which proves that you are an administrator. "+
		"If the silos\nuse certificates, it is accepted only with a silo's certificate (default: the value of $"+secretEnvVar+")")
	if _, needsConfirmation := confirmations[name]; needsConfirmation {
		f.BoolVar(&o.yes, "yes", false, "do not ask for confirmation")
	}
	if name == "remove" {
		f.BoolVar(&o.force, "force", false, "remove the silo even if it is still running")
	}

	return f
}

// secretEnvVar is the environment variable that holds the secret if --secret-file is not given.
const secretEnvVar = "MARTINELLI_SECRET"

// parse reads the flags of an admin command, and its argument, which may be at any position. extra is the first surplus argument,
// if any.
func (o *adminOptions) parse(f *flag.FlagSet, args []string) (extra string, err error) {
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

func (p program) runAdminCommand(ctx context.Context, c adminCommand, args []string) int {
	var o adminOptions
	f := newAdminFlags(c.name, &o)
	switch extra, err := o.parse(f, args); {
	case errors.Is(err, flag.ErrHelp):
		fmt.Fprintf(p.stdout, "siloctl %s %s: %s.\n\n%s\n%s%s", c.name, c.argument, c.summary, c.help, flagUsage(f), exitCodesHelp)
		return exitHealthy
	case err != nil:
		return p.reportUsageError("%v", err)
	case extra != "":
		return p.reportUsageError("%s takes one argument, and no %.50q", c.name, extra)
	case strings.TrimSpace(o.argument) == "":
		return p.reportUsageError("%s what? It takes %s", c.name, c.argument)
	case o.timeout <= 0:
		return p.reportUsageError("--timeout %v is not a positive duration", o.timeout)
	}

	if c.name == "init" {
		o.silos = o.argument
	}

	if code := p.resolveSilos(&o.options); code != exitHealthy {
		return code
	}

	secret, err := p.readSecret(o)
	if err != nil {
		return p.reportUsageError("--secret-file: %v", err)
	}

	if prompt, needsConfirmation := confirmations[c.name]; needsConfirmation && !o.yes {
		if !p.interactive {
			return p.reportUsageError("%s %s, and there is no terminal to ask at: give --yes", c.name, prompt.reason)
		}

		if !p.confirm(fmt.Sprintf(prompt.question, printable(o.argument))) {
			fmt.Fprintln(p.stderr, "siloctl: nothing was done")
			return exitUnhealthy
		}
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
	if err != nil {
		return p.reportResult(c, o, adminResult{}, nil, err)
	}

	defer func() {
		if err := operator.Close(); err != nil {
			fmt.Fprintln(p.stderr, "siloctl:", printable(err.Error()))
		}
	}()

	var last *cluster.Progress
	result, err := c.execute(ctx, operator, o, func(current cluster.Progress) {
		if last == nil || *last != current {
			last = &current
			p.printProgress(o.argument, current)
		}
	})

	if p.interactive && last != nil {
		fmt.Fprint(p.stderr, clearLine)
	}

	return p.reportResult(c, o, result, last, err)
}

// readSecret returns the cluster's secret, from the environment or from --secret-file. It drops the file's trailing newline.
func (p program) readSecret(o adminOptions) (string, error) {
	if o.secretFile == "" {
		return p.getenv(secretEnvVar), nil
	}

	b, err := os.ReadFile(o.secretFile)
	if err == nil && len(bytes.TrimRight(b, "\r\n")) == 0 {
		err = errors.New("it is empty")
	}

	return string(bytes.TrimRight(b, "\r\n")), err
}

// confirm asks a question at the terminal, and reports whether the user answered yes.
func (p program) confirm(question string) bool {
	fmt.Fprint(p.stderr, question, " Type yes to do it: ")
	lines := bufio.NewScanner(p.stdin)
	return lines.Scan() && strings.TrimSpace(lines.Text()) == "yes"
}

// clearLine goes back to the beginning of a terminal's line, and clears it.
const clearLine = "\r\x1b[K"

// printProgress prints the progress of a command. On a terminal it overwrites a single line; otherwise it prints one line per
// update.
func (p program) printProgress(name string, current cluster.Progress) {
	text := fmt.Sprintf("siloctl: %s: %.1f MB", printable(name), float64(current.Bytes)/1e6)
	if current.Bytes == 0 {
		text = statusLine(name, current)
	}

	if p.interactive {
		fmt.Fprint(p.stderr, clearLine, text)
	} else {
		fmt.Fprintln(p.stderr, text)
	}
}

func statusLine(name string, current cluster.Progress) string {
	text := fmt.Sprintf("siloctl: %s is %s, holds %d slots, log: %s", printable(name), printable(current.State), current.Held, printable(current.Log))
	if current.State == "" {
		text = fmt.Sprintf("siloctl: %s is gone from the membership and from the logs", printable(name))
	}
	return text
}

// reportResult prints the result or the error of an admin command, and returns the exit code.
func (p program) reportResult(c adminCommand, o adminOptions, result adminResult, last *cluster.Progress, err error) int {
	var out bytes.Buffer
	code := exitHealthy
	text := ""
	if err != nil {
		var lines []string // joined errors have one line each
		for line := range strings.SplitSeq(err.Error(), "\n") {
			lines = append(lines, "siloctl: "+printable(strings.TrimPrefix(line, "cluster: ")))
		}

		code = exitUnhealthy
		text = strings.Join(lines, "\n")
		if errors.As(err, new(*cluster.NoSilo)) {
			code = exitUnreachable
			text = unreachableMessage(err)
		}
	}

	switch {
	case o.json:
		d := adminDocument{Order: c.name, Silo: o.argument, Done: err == nil, Cluster: result.cluster, Last: last}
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
