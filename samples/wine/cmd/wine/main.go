package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/url"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"
)

// Exit codes.
const (
	exitOK     = 0
	exitFailed = 1
	exitUsage  = 2
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	os.Exit(run(ctx, os.Args[1:], os.Stdin, os.Stdout, os.Stderr))
}

// run is main with its arguments and standard streams passed in. It returns the exit code.
func run(ctx context.Context, args []string, stdin io.Reader, stdout, stderr io.Writer) int {
	if len(args) > 0 && args[0] == "silo" {
		o, code := parseSilo(args[1:], stderr)
		if o == nil {
			return code
		}
		return exitCode(stderr, runSilo(ctx, *o, stdin, stdout, stderr))
	}

	if len(args) > 0 && args[0] == "edge" {
		o, code := parseEdge(args[1:], stderr)
		if o == nil {
			return code
		}
		return exitCode(stderr, runEdge(ctx, *o, stdin, stdout))
	}

	o, code := parseDemo(args, stderr)
	if o == nil {
		return code
	}

	return exitCode(stderr, demonstrate(ctx, *o, stdout, stderr))
}

// errReported is returned by a run that has already printed what went wrong.
var errReported = errors.New("reported")

// exitCode prints err, unless it has been reported already, and returns the matching exit code.
func exitCode(stderr io.Writer, err error) int {
	switch {
	case err == nil:
		return exitOK
	case !errors.Is(err, errReported):
		fmt.Fprintln(stderr, "wine:", err)
	}

	return exitFailed
}

// demoOptions are the flags of the demonstration.
type demoOptions struct {
	data      string
	seed      uint64
	port      int
	users     int
	buyers    int
	purchases int
	json      bool
	keep      bool
}

func parseDemo(args []string, stderr io.Writer) (*demoOptions, int) {
	var o demoOptions
	f := newFlags("wine", "wine [flags]\n       wine edge [flags]   (the shop in browsers; "+
		"wine edge -h lists its flags)\n       wine silo [flags]   (one silo; wine silo -h lists its flags)", stderr)
	f.StringVar(&o.data, "data", "", dataUsage)
	f.Uint64Var(&o.seed, "seed", 1, "what is held out, photographed, bought and killed follows from this `number`")
	f.IntVar(&o.port, "port", 0, "the silos listen on this `port` of 127.0.0.1 and the five after it (default: any that are free)")
	f.IntVar(&o.users, "users", 0, "take the ratings of only so many users (default: all)")
	f.IntVar(&o.buyers, "buyers", 64, "how many buy at the same time")
	f.IntVar(&o.purchases, "purchases", 2000, "how many purchases are tried")
	f.BoolVar(&o.json, "json", false, "print the report as JSON, and progress on standard error")
	f.BoolVar(&o.keep, "keep", false, "keep the silos' directories and logs")

	if code, ok := parse(f, args, stderr); !ok {
		return nil, code
	}

	for name, invalid := range map[string]bool{
		"port": o.port < 0 || o.port > 65530, "users": o.users < 0, "buyers": o.buyers < 1, "purchases": o.purchases < 1,
	} {
		if invalid {
			fmt.Fprintf(stderr, "wine: --%s %s is out of range\n", name, f.Lookup(name).Value)
			f.Usage()
			return nil, exitUsage
		}
	}

	return &o, exitOK
}

// edgeOptions are the flags of the demonstration in browsers.
type edgeOptions struct {
	data, screenshotDir string
	scenario            string // "" for both
	seed                uint64
	users               int
	serve, keep         bool
}

func parseEdge(args []string, stderr io.Writer) (*edgeOptions, int) {
	var o edgeOptions
	f := newFlags("wine edge", "wine edge [flags]", stderr)
	f.StringVar(&o.data, "data", "", dataUsage)
	f.StringVar(&o.screenshotDir, "screenshots", filepath.Join("bin", "demo-edge"), "`directory` for a screenshot of each step")
	f.Uint64Var(&o.seed, "seed", 1, "which of the photographs the silos know follows from this `number`")
	f.IntVar(&o.users, "users", 1000, "take the ratings of only so many users; 0 takes all")

	f.Func("story", "run only the scenario with this `name`: friends or devices", func(name string) error {
		o.scenario = name
		if name != "friends" && name != "devices" {
			return errors.New("give friends or devices")
		}
		return nil
	})

	f.BoolVar(&o.serve, "serve", false, "start no browser, but leave the silos running for yours; Enter stops and starts them")
	f.BoolVar(&o.keep, "keep", false, "keep the silos' directories and logs, and the browsers' profiles")
	if code, ok := parse(f, args, stderr); !ok {
		return nil, code
	}

	if o.users < 0 {
		fmt.Fprintf(stderr, "wine edge: --users %d is out of range\n", o.users)
		f.Usage()
		return nil, exitUsage
	}

	return &o, exitOK
}

// siloOptions are the flags of one silo.
type siloOptions struct {
	listen, join, dir string
	data              string
	web, site         string
	payments          string
	seed              uint64
	child             bool
}

func parseSilo(args []string, stderr io.Writer) (*siloOptions, int) {
	var o siloOptions
	f := newFlags("wine silo", "wine silo [flags]", stderr)
	f.StringVar(&o.listen, "listen", "127.0.0.1:7000", "`host:port` where others reach the silo; its log has the next port")
	f.StringVar(&o.join, "join", "", "the --listen of all silos, this one's too, separated by commas (default: a cluster of one)")
	f.StringVar(&o.dir, "dir", "", "`directory` that belongs to this silo alone (default: in memory)")
	f.StringVar(&o.data, "data", "", dataUsage)
	f.Uint64Var(&o.seed, "seed", 1, "which of the photographs the silo knows follows from this `number`")
	f.StringVar(&o.web, "web", "",
		"loopback `host:port` at which the silo serves the page and its edge nodes; requires --site, and "+secretVariable+" in the environment")
	f.StringVar(&o.site, "site", "", "`directory` with the page, as wine edge builds it")
	f.StringVar(&o.payments, "payments", "", "`URL` of the payment service (default: guests cannot order)")
	f.BoolVar(&o.child, "child", false, "stop when standard input ends, as it does when the parent dies")

	if code, ok := parse(f, args, stderr); !ok {
		return nil, code
	}

	if u, err := url.Parse(o.payments); o.payments != "" && (err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https") {
		fmt.Fprintf(stderr, "wine silo: --payments %q is not a URL: give one such as http://127.0.0.1:8080\n", o.payments)
		return nil, exitUsage
	}

	return &o, exitOK
}

func newFlags(name, usage string, stderr io.Writer) *flag.FlagSet {
	f := flag.NewFlagSet(name, flag.ContinueOnError)
	f.SetOutput(stderr)
	f.Usage = func() {
		fmt.Fprintf(stderr, "usage: %s\n\n", usage)
		f.PrintDefaults()
	}

	return f
}

// parse parses the arguments and prints any error. After an error or -h, ok is false and code is the exit code.
func parse(f *flag.FlagSet, args []string, stderr io.Writer) (code int, ok bool) {
	err := f.Parse(args)
	switch {
	case errors.Is(err, flag.ErrHelp):
		return exitOK, false
	case err != nil:
		return exitUsage, false // Parse has already printed the error and the usage
	case f.NArg() > 0:
		fmt.Fprintf(stderr, "%s: unexpected argument %q\n", f.Name(), f.Arg(0))
		f.Usage()
		return exitUsage, false
	}

	return exitOK, true
}
