package child

import (
	"context"
	"fmt"
	"os/exec"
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
	c := exec.CommandContext(ctx, name, args...)
	c.Dir = dir
	said, err := c.CombinedOutput()
	if err != nil {
		return Result{}, fmt.Errorf("%s %s: %w\n%s", name, strings.Join(args, " "), err, said)
	}

	return Result{string(said), c.ProcessState.UserTime() + c.ProcessState.SystemTime()}, nil
}

// Build builds the command pkg of the module in dir into the file exe.
func Build(ctx context.Context, dir, pkg, exe string, flags ...string) error {
	_, err := Run(ctx, dir, "go", slices.Concat([]string{"build", "-buildvcs=false", "-o", exe}, flags, []string{pkg})...)
	return err
}
