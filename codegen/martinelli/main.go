package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"

	"github.com/martinelli-go/martinelli/codegen/martinelli/internal/process"
)

const usage = `usage: martinelli new [flags] DIRECTORY   create an application
       go tool martinelli dev [flags]     run it, and rebuild it after each change
       go tool martinelli build [flags]   build one executable, with the web page embedded
       go tool martinelli test [flags] [PACKAGES]
                                          run graintest.Explore with exact replay (default: ./...)
       go tool martinelli vendor [CLONE]  copy Martinelli into the application, which then builds without the clone.
                                          To upgrade the copy, name a newer clone

flags of new:
  --module PATH     the path of the Go module (default: example.com/ followed by the directory's name)
  --no-web          create a Go-only service, which does not need Node.js

flags of dev:
  --http ADDRESS    the loopback address to listen on (default: 127.0.0.1:8080)
  --fresh           start with no data. The old data, and any lock files that reject your change, are moved aside
  --seed COMMAND    run this command, such as "node seed.mjs", whenever the server starts with an empty data directory.
                    It gets the addresses in $MARTINELLI_URL and $MARTINELLI_SILOS

flags of build:
  -o FILE           the output file (default: bin/ followed by the module's name)
  --target OS/ARCH  build for another system, such as linux/arm64 (default: GOOS and GOARCH)

flags of test:
  --run REGEXP      select tests, as go test does
  --seeds N         how many seeds each test tries (default: the number that it passes to Explore)
  --seed N          try only this seed
  --parallel N      how many seeds run at once (default: the number of CPUs, at most 4)
  --memory MIB      the memory limit per seed (default: 4096)
  --timeout TIME    the wall-clock time limit per seed (default: 5m)

Exit codes: 0 success, 1 errors, 2 invalid command line.
`

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	process.WhenGoEnds(stop) // also stop if the parent "go tool" or "go run" is killed
	code := run(ctx, os.Args[1:], os.Stdout, os.Stderr)
	stop()
	os.Exit(code)
}

// run runs the command, and returns the exit code.
func run(ctx context.Context, args []string, stdout, stderr io.Writer) int {
	c, err := parse(args)
	switch {
	case errors.Is(err, flag.ErrHelp):
		fmt.Fprint(stdout, usage)
		return 0
	case err != nil:
		fmt.Fprintf(stderr, "martinelli: %v\n\n%s", err, usage)
		return 2
	}

	if err := c.run(ctx, stdout); err != nil {
		fmt.Fprintln(stderr, "martinelli:", err)
		return 1
	}

	return 0
}

type subcommand interface {
	run(ctx context.Context, out io.Writer) error
}

func parse(args []string) (subcommand, error) {
	if len(args) == 0 {
		return nil, errors.New("name a command")
	}

	flags := flag.NewFlagSet(args[0], flag.ContinueOnError)
	flags.SetOutput(io.Discard)

	switch args[0] {
	case "new":
		c := new(newCommand)
		flags.StringVar(&c.module, "module", "", "")
		flags.BoolVar(&c.noWeb, "no-web", false, "")

		if err := flags.Parse(args[1:]); err != nil {
			return nil, err
		}

		c.dir = flags.Arg(0)
		if c.dir == "" {
			return nil, errors.New("name the directory of the new application")
		}

		return c, parseOnlyFlags(flags, flags.Args()[1:])
	case "dev":
		c := new(devCommand)
		flags.StringVar(&c.addr, "http", "127.0.0.1:8080", "")
		flags.BoolVar(&c.fresh, "fresh", false, "")
		flags.StringVar(&c.seed, "seed", "", "")
		return c, parseOnlyFlags(flags, args[1:])
	case "build":
		c := new(buildCommand)
		flags.StringVar(&c.file, "o", "", "")
		flags.Func("target", "", c.setTarget)
		return c, parseOnlyFlags(flags, args[1:])
	case "vendor":
		if err := flags.Parse(args[1:]); err != nil || flags.NArg() == 0 {
			return new(vendorCommand), err
		}
		return &vendorCommand{clone: flags.Arg(0)}, parseOnlyFlags(flags, flags.Args()[1:])
	case "test":
		c := new(testCommand)
		return c, c.parse(flags, args[1:])
	case "help", "-h", "-help", "--help":
		return nil, flag.ErrHelp
	}

	return nil, fmt.Errorf("there is no command %q", args[0])
}

func parseOnlyFlags(flags *flag.FlagSet, args []string) error {
	if err := flags.Parse(args); err != nil {
		return err
	}
	if flags.NArg() > 0 {
		return fmt.Errorf("%s does not expect %q", flags.Name(), flags.Arg(0))
	}

	return nil
}
