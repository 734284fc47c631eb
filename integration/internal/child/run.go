package child

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"
)

// Result is what a program that has ended leaves.
type Result struct {
	Output string        // its standard output and error
	CPU    time.Duration // in user and system mode
}

// Run runs a program in dir until it ends. The error has what the program has printed.
func Run(ctx context.Context, dir, name string, args ...string) (Result, error) {
	return RunWith(ctx, Options{Command: []string{name}, Dir: dir}, args...)
}

// RunWith is [Run] with options, of which it ignores Log and Take.
func RunWith(ctx context.Context, o Options, args ...string) (Result, error) {
	c, err := o.command(ctx, args)
	if err != nil {
		return Result{}, err
	}

	said, err := c.CombinedOutput()
	if err != nil {
		return Result{}, fmt.Errorf("%s: %w\n%s", strings.Join(c.Args, " "), err, said)
	}

	return Result{string(said), c.ProcessState.UserTime() + c.ProcessState.SystemTime()}, nil
}

// StartTool starts a program that keeps running and has no role, such as a development server. The end of ctx kills it.
//
// A tool has no standard input: do not call [Process.Tell] or [Process.Ask], and end it with [Process.Signal]. Its standard error
// goes with its standard output, unless [Options.Log] is set. [Process.Exited] does not wait for descendants that keep that
// output open, whereas [Process.Drained] does.
func StartTool(ctx context.Context, o Options, args ...string) (*Process, error) {
	c, err := newProcess(ctx, o, args)
	if err != nil {
		return nil, err
	}

	output, stdout, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer stdout.Close()

	c.cmd.Stdout = stdout
	if o.Log == nil {
		c.cmd.Stderr = stdout
	}

	if err := c.cmd.Start(); err != nil {
		output.Close()
		return nil, fmt.Errorf("start a process (%s): %w", c.role, err)
	}

	go c.wait()
	go func() {
		defer output.Close()
		c.read(output, o.Take)
	}()

	return c, nil
}

// Build builds the command pkg of the module in dir into the file exe.
func Build(ctx context.Context, dir, pkg, exe string, flags ...string) error {
	_, err := Run(ctx, dir, "go", slices.Concat([]string{"build", "-buildvcs=false", "-o", exe}, flags, []string{pkg})...)
	return err
}
