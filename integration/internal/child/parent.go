package child

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"os"
)

// Serve, as the first argument, makes a program the child of another. The name of a role follows.
const Serve = "serve"

// Role is what a child does. It tells its parent one line when it serves. Ctx ends with the standard input, and so with the
// parent at the latest.
type Role func(ctx context.Context, p *Parent) error

// Roles are those of a program, by name.
type Roles map[string]Role

// SpawnRole starts this program again in one of its roles, and returns when that serves.
func SpawnRole(ctx context.Context, role string, args ...string) (*Process, error) {
	return Spawn(ctx, append([]string{Serve, role}, args...)...)
}

// Play returns at once unless this process is a child. Then it plays its role, and exits. Call it first in TestMain.
func (all Roles) Play() {
	if len(os.Args) > 1 && os.Args[1] == Serve {
		os.Exit(all.Run(context.Background(), os.Args[2:], os.Stdin, os.Stdout, os.Stderr))
	}
}

// Run plays the role that the first argument names, and returns an exit code.
func (all Roles) Run(ctx context.Context, args []string, stdin io.Reader, stdout, stderr io.Writer) int {
	if len(args) == 0 || all[args[0]] == nil {
		fmt.Fprintf(stderr, "there is no role %q\n", append(args, "")[0])
		return 1
	}

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	p := &Parent{Args: args[1:], lines: make(chan string), stdout: stdout, stderr: stderr} // not buffered: each line waits for Hear
	go func() {
		defer cancel()
		p.listen(ctx, stdin)
	}()

	if err := all[args[0]](ctx, p); err != nil {
		fmt.Fprintln(stderr, args, err)
		return 1
	}

	return 0
}

// Parent is a child's view of the process that started it.
type Parent struct {
	Args           []string // those after the name of the role
	lines          chan string
	stdout, stderr io.Writer
}

func (p *Parent) listen(ctx context.Context, stdin io.Reader) {
	in := bufio.NewScanner(stdin)
	in.Buffer(nil, longestLine)

	for in.Scan() {
		select {
		case p.lines <- in.Text():
		case <-ctx.Done():
			return
		}
	}
}

// Tell prints a line for the parent.
func (p *Parent) Tell(line string) { fmt.Fprintln(p.stdout, line) }

// Hear waits for a line from the parent.
func (p *Parent) Hear(ctx context.Context) (string, error) {
	select {
	case line := <-p.lines:
		return line, nil
	case <-ctx.Done():
		return "", context.Cause(ctx)
	}
}

// Logger logs from a level on. The parent finds that in [Process.Log].
func (p *Parent) Logger(level slog.Level) *slog.Logger {
	return slog.New(slog.NewTextHandler(p.stderr, &slog.HandlerOptions{Level: level}))
}

// Answer serves [Process.AskJSON], one request at a time, until ctx ends. It returns the first error of do. A role that
// returns that error ends the child, and the parent's AskJSON fails with it.
func Answer[Q, A any](ctx context.Context, p *Parent, do func(context.Context, Q) (A, error)) error {
	for line, ended := p.Hear(ctx); ended == nil; line, ended = p.Hear(ctx) {
		var request Q
		if err := json.Unmarshal([]byte(line), &request); err != nil {
			return err
		}

		answer, err := do(ctx, request)
		if err == nil {
			err = json.NewEncoder(p.stdout).Encode(answer)
		}

		if err != nil {
			return err
		}
	}

	return nil
}
