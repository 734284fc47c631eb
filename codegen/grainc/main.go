package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"strings"

	"github.com/martinelli-go/martinelli/codegen/internal/lock"
)

const usage = `usage: go tool grainc [flags] [packages]

grainc generates code for grains. It reads Go packages: grain interfaces (they embed grains.Keyed), their
implementations (structs that embed grains.Implements), structs of lattices, variables, graphs and processes.
It writes into each package:

  grain_gen.go    GetX for each interface, Key for each implementation, Grains and Shared, encoders,
                  the methods of lattices; with build constraints, also grain_gen.2.go and so on
  grain_gen.lock  the numbers and types of everything that is sent or stored; keep it under version control

Packages are patterns, as for the go command. The default is the current directory. grainc prints each error
with its position (file:line:col) and how to fix it.

flags:
  -check        write nothing; list stale files, and fail if there are any
  -proto FILE   also describe the interfaces of one package in a .proto file, for other languages
  -ts FILE      also write the types and references of the packages in TypeScript
  -openapi FILE also describe their HTTP API in OpenAPI 3.1, as JSON
  -serve LIST   limit -ts and -openapi to what the API serves: comma-separated patterns, as in silo.APIConfig
  -accept LIST  accept the changed signatures of these methods, whose calls are not stored: shop.Cart.Add,shop.Cart.Pay.
                The default is the environment variable GRAINC_ACCEPT, which also works through go generate
  -strict       treat warnings as errors

Changes to an existing lock file (added, removed, renamed, refused) are printed, one per line.
A new lock file has the line "location transparent": local calls to the package's grains behave like remote calls.

Directives:
  //go:generate go tool grainc .
  //grain:readonly    above a method that changes nothing: it runs in parallel with other read-only methods
  //grain:reentrant   above a method or an interface: other calls run while the method waits for a call
  //grain:oneway      above a method: callers do not wait for it
  //grain:ordered     above a method: callers wait only until the call is queued, and calls run in order
  //grain:idempotent  above a method that may run twice: the call is retried if its reply is lost
  //grain:version 2   above a grain interface: shown in errors about incompatible builds
  //grain:kind a.User above a grain interface: sets the name of its kind, if the default collides with another package's
  //grain:grpc        above a grain interface: the errors of its methods keep their gRPC status
  //grain:protojson   anywhere: the package's protobuf messages appear in JSON with their fields, and not as base64
  //grain:idle 5m     above an implementation: how long its grains stay in memory without calls
  //grain:was Old     above a declaration that was renamed from Old: it keeps the number of Old
  //grain:migrate     above a function that converts a stored type to its next version
  //grain:dropped variable taps
                      anywhere: the stored data of that variable, field, state or kind is no longer needed
  //crdt:lattice      above a struct whose fields are lattices: makes the struct a lattice

Exit codes: 0 success, 1 errors or stale files, 2 invalid command line.
`

// transparencyNotice is printed once for a lock file without location transparency. It is not a warning.
const transparencyNotice = `%s: note: local calls to this package's grains differ from remote calls. They keep time zones, plain context values and
	all error types, and have no size limit. To make them the same, uncomment the line %q in this file and run go generate.
`

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	os.Exit(run(ctx, ".", os.Args[1:], os.Stdout, os.Stderr))
}

// run is the command, with dir as its working directory. It returns the exit code. It generates everything in memory, prints the
// changes to the lock files and the problems, and then writes the stale files, or with -check only lists them. After an error it
// writes nothing.
func run(ctx context.Context, dir string, args []string, stdout, stderr io.Writer) int {
	flags := flag.NewFlagSet("grainc", flag.ContinueOnError)
	flags.SetOutput(io.Discard)
	check := flags.Bool("check", false, "")
	var opts options
	flags.StringVar(&opts.proto, "proto", "", "")
	flags.StringVar(&opts.ts, "ts", "", "")
	flags.StringVar(&opts.openAPI, "openapi", "", "")
	flags.Func("serve", "", func(list string) error {
		opts.serve = append(opts.serve, strings.Split(list, ",")...)
		return nil
	})

	accept := flags.String("accept", os.Getenv("GRAINC_ACCEPT"), "")
	strict := flags.Bool("strict", false, "")

	switch err := flags.Parse(args); {
	case errors.Is(err, flag.ErrHelp):
		fmt.Fprint(stdout, usage)
		return 0
	case err != nil:
		fmt.Fprintf(stderr, "grainc: %s\n\n%s", err, usage)
		return 2
	}

	if len(opts.serve) > 0 && !opts.forClients() {
		fmt.Fprintln(stderr, "grainc: -serve limits what -ts and -openapi write: add one of them")
		return 2
	}

	opts.accepted = strings.Split(*accept, ",")
	patterns := flags.Args()
	for _, p := range patterns {
		if strings.HasPrefix(p, "-") {
			fmt.Fprintf(stderr, "grainc: flag %s comes after a package: put it first\n", p)
			return 2
		}
	}

	if len(patterns) == 0 {
		patterns = []string{"."}
	}

	result, err := generate(ctx, dir, patterns, opts)
	if err != nil {
		fmt.Fprintln(stderr, "grainc:", err)
		return 1
	}

	failed := len(result.problems) > 0 || *strict && result.failsStrict
	if failed && len(result.changes) > 0 {
		fmt.Fprintln(stdout, "Nothing is written. The code differs from its lock files in this:")
	}

	for _, line := range result.changes {
		fmt.Fprintln(stdout, line)
	}

	for _, p := range slices.Concat(result.warnings, result.problems) {
		fmt.Fprintln(stderr, p)
	}

	if failed {
		return 1
	}

	stale := result.stale()
	if *check {
		for _, f := range stale {
			fmt.Fprintf(stderr, "%s is not up to date: run go generate\n", relative(dir, f.name))
		}

		if len(stale) > 0 {
			return 1
		}

		return 0
	}

	for _, f := range slices.Concat(stale, result.protoNameUpdates, result.transparencyHints) {
		if err := f.write(); err != nil {
			fmt.Fprintln(stderr, "grainc:", err)
			return 1
		}
	}

	for _, f := range result.transparencyHints {
		fmt.Fprintf(stdout, transparencyNotice, relative(dir, f.name), lock.TransparentLine)
	}

	return 0
}
