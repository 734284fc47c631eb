package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"golang.org/x/term"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster"
)

// This file finds the command that the first argument names, and defines the flags, help and exit codes that all commands share.
// It also runs the commands that only read: each calls cluster.Inspect once, and prints a part of the report.

// Exit codes.
const (
	exitHealthy     = 0
	exitUnhealthy   = 1
	exitUsage       = 2
	exitUnreachable = 3
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()

	p := program{
		stdin: os.Stdin, stdout: os.Stdout, stderr: os.Stderr, getenv: os.Getenv, inspect: cluster.Inspect, connect: connect,
		interactive: term.IsTerminal(int(os.Stdin.Fd())) && term.IsTerminal(int(os.Stderr.Fd())),
		connectAsAdmin: func(ctx context.Context, c cluster.Config, secret string) (admin, error) {
			return cluster.Operate(ctx, c, secret)
		},
	}

	os.Exit(p.run(ctx, os.Args[1:]))
}

// program holds everything that the commands use from the process and the network, so that tests can replace it. Its methods that
// run commands return the exit code.
type program struct {
	stdin          io.Reader
	stdout, stderr io.Writer
	interactive    bool // stdin and stderr are a terminal
	getenv         func(string) string
	inspect        func(context.Context, cluster.Config, cluster.Inspection) (*cluster.Report, error)
	connectAsAdmin func(ctx context.Context, c cluster.Config, secret string) (admin, error)
	connect        func(context.Context, cluster.Config) (c *cluster.Client, disconnect func() error, err error)
}

// silosEnvVar is the environment variable that provides the default of --silos.
const silosEnvVar = "MARTINELLI_SILOS"

// command is a read-only command. It runs an inspection of the silos, and prints the report.
type command struct {
	name, summary string
	inspection    cluster.Inspection
	print         func(io.Writer, *cluster.Report)
}

var commands = []command{
	{"status", "show whether the cluster is healthy, with the cause and the next step for each problem", cluster.Inspection{Schema: true}, printStatus},
	{"members", "list the silos, with their states and their roles in the Raft logs", cluster.Inspection{}, printMembers},
	{
		"grains",
		"count active grains, variables and operators per kind and silo, and list the longest-running calls",
		cluster.Inspection{Grains: true},
		printGrains,
	},
	{"slots", "show how many slots each silo holds, and which slots are moving", cluster.Inspection{}, printSlots},
	{"flow", "show the running dataflow graph, with the rate and lag of each edge; --svg draws it", cluster.Inspection{Flow: flowInterval}, printFlow},
	{"schema", "list the kinds, whether the running builds agree on them, and any undeclared data", cluster.Inspection{Schema: true}, printSchema},
}

// options are the flags that all commands share.
type options struct {
	silos, listen string
	tls           cluster.TLS
	trust         bool
	timeout       time.Duration
	json          bool
	strict        bool // only for the command status
}

func (p program) run(ctx context.Context, args []string) int {
	if len(args) == 0 {
		fmt.Fprintf(p.stderr, "siloctl: no command\n\n%s", usage())
		return exitUsage
	}

	switch args[0] {
	case "help", "-h", "-help", "--help":
		fmt.Fprint(p.stdout, usage())
		return exitHealthy
	case "sagas":
		return p.sagas(ctx, args[1:])
	case "dead-letters":
		return p.deadLetters(ctx, args[1:])
	case "migrations":
		return p.migrations(ctx, args[1:])
	case "recover":
		return p.recoverCluster(ctx, args[1:])
	}

	for _, c := range commands {
		if c.name == args[0] {
			return p.runReadCommand(ctx, c, args[1:])
		}
	}

	for _, c := range adminCommands {
		if c.name == args[0] {
			return p.runAdminCommand(ctx, c, args[1:])
		}
	}

	for _, c := range dataCommands {
		if c.name == args[0] {
			return p.runDataCommand(ctx, c, args[1:])
		}
	}

	for _, c := range localCommands {
		if c.name == args[0] {
			return p.runLocalCommand(c, args[1:])
		}
	}

	return p.reportUsageError("there is no command %.50q: it is one of %s", args[0], strings.Join(commandNames(), ", "))
}

func commandNames() (names []string) {
	for _, c := range commands {
		names = append(names, c.name)
	}

	for _, c := range adminCommands {
		names = append(names, c.name)
	}

	for _, c := range dataCommands {
		names = append(names, c.name)
	}

	for _, c := range localCommands {
		names = append(names, c.name)
	}

	return append(names, "recover", "sagas", "dead-letters", "migrations")
}

func (p program) runReadCommand(ctx context.Context, c command, args []string) int {
	var o options
	f := newFlags(c.name, &o, readTimeout)
	var help, svg string
	if c.inspection.Flow > 0 {
		help = flowHelp
		flowFlags(f, &c.inspection.Flow, &svg)
	}

	if c.name == "status" {
		help = statusHelp
		f.BoolVar(&o.strict, "strict", false, "also exit with 1 if the cluster is only degraded")
	}

	switch err := f.Parse(args); {
	case errors.Is(err, flag.ErrHelp):
		fmt.Fprintf(p.stdout, "siloctl %s: %s.\n\n%s%s%s", c.name, c.summary, help, flagUsage(f), exitCodesHelp)
		return exitHealthy
	case err != nil:
		return p.reportUsageError("%v", err)
	case f.NArg() > 0:
		return p.reportUsageError("%s takes no argument %.50q", c.name, f.Arg(0))
	case o.timeout <= 0:
		return p.reportUsageError("--timeout %v is not a positive duration", o.timeout)
	case c.inspection.Flow >= o.timeout:
		return p.reportUsageError("--interval %v must be shorter than --timeout %v", c.inspection.Flow, o.timeout)
	}

	if code := p.resolveSilos(&o); code != exitHealthy {
		return code
	}

	ctx, cancel := context.WithTimeout(ctx, o.timeout)
	defer cancel()

	r, err := p.inspect(ctx, cluster.Config{
		Silos:        o.silos,
		Listen:       o.listen,
		TLS:          o.tls,
		TrustNetwork: o.trust,
		Logger:       slog.New(slog.DiscardHandler),
	}, c.inspection)
	if configErr := new(*cluster.ConfigError); errors.As(err, configErr) {
		return p.reportUsageError("%s: %s", flagsByField[(*configErr).Field], (*configErr).Reason)
	}

	if err != nil {
		fmt.Fprintln(p.stderr, unreachableMessage(err))
		return exitUnreachable
	}

	code := p.printReport(c, o, r)
	if svg != "" {
		if err := os.WriteFile(svg, drawFlow(r), 0o644); err != nil {
			fmt.Fprintln(p.stderr, "siloctl: --svg:", printable(err.Error()))
			return exitUnhealthy
		}
	}

	return code
}

const statusHelp = `A problem prevents silos from serving, and makes the cluster unhealthy. A health warning ("trouble" in the
output) means that background work keeps failing, such as a reminder, a view or a provider. The cluster is then
degraded. Warnings leave the exit code at 0, so that they do not block an upgrade that fixes them.

`

// resolveSilos fills in --silos and the TLS flags from the environment, where they were not given. If there are still no silos,
// it prints an error and returns exitUsage.
func (p program) resolveSilos(o *options) int {
	for name, value := range map[string]*string{
		silosEnvVar:       &o.silos,
		"MARTINELLI_CA":   &o.tls.CA,
		"MARTINELLI_CERT": &o.tls.Cert,
		"MARTINELLI_KEY":  &o.tls.Key,
	} {
		if *value == "" {
			*value = p.getenv(name)
		}
	}

	if o.silos == "" {
		return p.reportUsageError("which silos? Give --silos, or set %s, to the address of one or to where they are found", silosEnvVar)
	}

	return exitHealthy
}

// flagsByField maps the name of a field of cluster.Config to the flags that set it.
var flagsByField = map[string]string{"Silos": "--silos", "Listen": "--listen", "TLS": "--cert, --key, --ca (or --trust-network)"}

// printReport prints the report, followed by its problems and warnings, and returns the exit code.
func (p program) printReport(c command, o options, r *cluster.Report) int {
	var out bytes.Buffer
	if o.json {
		e := json.NewEncoder(&out)
		e.SetIndent("", "  ")
		if err := e.Encode(r); err != nil {
			fmt.Fprintln(p.stderr, "siloctl:", err)
			return exitUnreachable
		}
	} else {
		c.print(&out, r)
	}

	if _, err := p.stdout.Write(out.Bytes()); err != nil {
		fmt.Fprintln(p.stderr, "siloctl: standard output:", err)
		return exitUnreachable
	}

	for _, problem := range r.Problems {
		fmt.Fprintln(p.stderr, "siloctl:", printable(problem))
	}

	for _, warning := range r.Warnings {
		fmt.Fprintln(p.stderr, "siloctl: warning:", printable(warning))
	}

	if r.Healthy() && !(o.strict && r.Degraded()) {
		return exitHealthy
	}

	return exitUnhealthy
}

// reportUsageError prints an error in the command line, and returns exitUsage.
func (p program) reportUsageError(format string, args ...any) int {
	fmt.Fprintf(p.stderr, "siloctl: %s\n(siloctl help says more)\n", printable(fmt.Sprintf(format, args...)))
	return exitUsage
}

// unreachableMessage returns a message that lists the silos that did not answer, and what to check.
func unreachableMessage(err error) string {
	noSilo := new(*cluster.NoSilo)
	if !errors.As(err, noSilo) {
		return "siloctl: " + printable(err.Error())
	}

	var b strings.Builder
	b.WriteString("siloctl: no silo answered")
	if errors.Is((*noSilo).Cause, context.DeadlineExceeded) {
		b.WriteString(" in time")
	}

	b.WriteString(":")
	var waiting, silent []string // silos that are waiting for their cluster to be bootstrapped, and all other silos
	for _, addr := range sortedKeys((*noSilo).Reasons) {
		reason := (*noSilo).Reasons[addr]
		fmt.Fprintf(&b, "\n  %s: %s", printable(addr), printable(reason))
		if strings.Contains(reason, actor.Waits) {
			waiting = append(waiting, printable(addr))
		} else {
			silent = append(silent, printable(addr))
		}
	}

	if len(waiting) > 0 && len(silent) > 0 {
		fmt.Fprintf(&b, "\nA cluster is bootstrapped once all silos in its list are running. Start the others: %s", strings.Join(silent, ", "))
		return b.String()
	}

	b.WriteString("\nCheck that a silo runs there, and that --silos has the address that it advertises." +
		"\nIf the silos use certificates, give --ca, --cert and --key." +
		"\nSilos connect back to this command. If this machine has several addresses, give --listen one that they reach.")

	return b.String()
}

// readTimeout is the default timeout of a read-only command.
const readTimeout = 10 * time.Second

func newFlags(name string, o *options, timeout time.Duration) *flag.FlagSet {
	f := flag.NewFlagSet(name, flag.ContinueOnError)
	f.SetOutput(io.Discard) // the caller of Parse prints errors and help
	f.StringVar(&o.silos, "silos", "", "`where` to find silos (one reachable silo is enough): "+
		"host:port,host:port or dns:name:port,\ndns+srv:_service._tcp.name, file:/path, nats://host:port/name (default $"+silosEnvVar+")")
	f.StringVar(&o.listen, "listen", "",
		"`host:port` of this machine at which silos connect back to this command (default: the local\naddress on the route to them, and any free port)")
	f.StringVar(&o.tls.Cert, "cert", "", "`file` with your certificate, in PEM (default $MARTINELLI_CERT)")
	f.StringVar(&o.tls.Key, "key", "", "`file` with the private key of --cert, in PEM (default $MARTINELLI_KEY)")
	f.StringVar(&o.tls.CA, "ca", "", "`file` with the certificate of the CA that all nodes trust, in PEM (default $MARTINELLI_CA)")
	f.StringVar(&o.tls.SiloName, "silo-name", "", "the DNS `name` in the certificates of silos (default "+actor.DefaultSiloName+")")
	f.BoolVar(&o.trust, "trust-network", false, "allow connections without TLS to silos on other machines")

	o.timeout = timeout
	f.Func("timeout", fmt.Sprintf("maximum `duration` of the command, such as 5s or 2m (default %v)", timeout), func(text string) (err error) {
		o.timeout, err = time.ParseDuration(text)
		if err != nil {
			return fmt.Errorf("a number with a unit is needed: 5s, 2m")
		}
		return nil
	})

	f.BoolVar(&o.json, "json", false, "print one JSON document instead of text")
	return f
}

func flagUsage(f *flag.FlagSet) string {
	var b strings.Builder
	b.WriteString("Flags:\n")
	f.SetOutput(&b)
	f.PrintDefaults()
	return strings.ReplaceAll(b.String(), "\n  -", "\n  --")
}

const exitCodesHelp = `
Exit codes:
  0  the cluster is healthy, or the command succeeded
  1  the cluster is not healthy, or the command failed; standard error says why
  2  the command line is invalid
  3  no silo answered
`

func usage() string {
	var b strings.Builder
	b.WriteString("siloctl shows the state of a cluster and its data, changes its membership, " +
		"and takes backups.\n\n  siloctl COMMAND --silos WHERE [flags]\n\nRead-only commands:\n")

	for _, c := range commands {
		fmt.Fprintf(&b, "  %-20s %s\n", c.name, c.summary)
	}

	fmt.Fprintf(&b, "  %-20s %s\n", "migrations", migrationsSummary)
	b.WriteString("\nCommands for administrators (siloctl COMMAND --help describes each):\n")

	for _, c := range adminCommands {
		fmt.Fprintf(&b, "  %-20s %s\n", c.name+" "+c.argument, c.summary)
	}

	fmt.Fprintf(&b, "  %-20s %s\n", "sagas [SAGA]", sagasSummary)
	fmt.Fprintf(&b, "  %-20s %s\n", "dead-letters", deadLettersSummary)
	b.WriteString("\nCommands for stored values, also for administrators:\n")

	for _, c := range dataCommands {
		fmt.Fprintf(&b, "  %-20s %s\n", c.name+" "+c.argument, c.summary)
	}

	b.WriteString("\nCommands that need no running cluster:\n")
	for _, c := range localCommands {
		fmt.Fprintf(&b, "  %-20s %s\n", c.name+" "+c.argument, c.summary)
	}

	fmt.Fprintf(&b, "  %-20s %s\n", "recover "+recoverArguments, recoverSummary)
	return b.String() + "\n" + flagUsage(newFlags("siloctl", new(options), readTimeout)) + exitCodesHelp
}
