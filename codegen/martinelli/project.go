package main

import (
	"context"
	"errors"
	"fmt"
	"go/build"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/mod/modfile"
	"golang.org/x/mod/module"
)

// framework is the path of Martinelli's module.
const framework = "github.com/martinelli-go/martinelli"

// project is an application on the disk. Every subcommand finds its paths, and runs go and npm, through these methods.
type project struct {
	dir  string // absolute
	name string
	out  io.Writer // receives the output of the tools
}

// findProject returns the application that the working directory is in.
func findProject(out io.Writer) (project, error) {
	const advice = "Run this in a directory that martinelli new has made"
	dir, err := os.Getwd()
	if err != nil {
		return project{}, err
	}

	for !exists(filepath.Join(dir, "go.mod")) {
		if dir == filepath.Dir(dir) {
			return project{}, errors.New("there is no go.mod here or above. " + advice)
		}
		dir = filepath.Dir(dir)
	}

	text, err := os.ReadFile(filepath.Join(dir, "go.mod"))
	if err != nil {
		return project{}, err
	}

	// Files that do not parse are left for the compiler to report.
	if root, _ := build.ImportDir(dir, 0); !root.IsCommand() && len(root.InvalidGoFiles) == 0 {
		return project{}, fmt.Errorf("%s has no package main. %s", dir, advice)
	}

	unversioned, _, _ := module.SplitPathVersion(modfile.ModulePath(text))
	return project{dir: dir, name: path.Base(unversioned), out: out}, nil
}

func (p project) path(names ...string) string { return filepath.Join(p.dir, filepath.Join(names...)) }

func (p project) hasFrontend() bool { return exists(p.path("web", "package.json")) }

// command returns a command that runs in a directory of the project. GOOS and GOARCH are unset, so go compiles for this
// machine.
func (p project) command(ctx context.Context, dir, name string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Dir = p.path(dir)
	cmd.Stdout = p.out
	cmd.Stderr = p.out
	cmd.Env = slices.DeleteFunc(cmd.Environ(), func(setting string) bool {
		return strings.HasPrefix(setting, "GOOS=") || strings.HasPrefix(setting, "GOARCH=")
	})

	return cmd
}

// run runs a command and waits for it to exit.
func (p project) run(ctx context.Context, dir, name string, args ...string) error {
	if err := p.command(ctx, dir, name, args...).Run(); err != nil {
		return fmt.Errorf("%s %s: %w", name, strings.Join(args, " "), err)
	}
	return nil
}

// goOutput runs a go command and returns its standard output.
func (p project) goOutput(ctx context.Context, args ...string) (string, error) {
	cmd := p.command(ctx, ".", "go", args...)
	cmd.Stdout = nil
	output, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("go %s: %w", strings.Join(args, " "), err)
	}

	return strings.TrimSpace(string(output)), nil
}

// fastLinkFlags returns the flags that make go build leave out symbols and debug information, which take most of the linker's time.
// Stack traces and profiles do not need them. It returns none if GOFLAGS has the user's own -ldflags.
func (p project) fastLinkFlags(ctx context.Context) []string {
	if flags, err := p.goOutput(ctx, "env", "GOFLAGS"); err != nil || strings.Contains(flags, "-ldflags") {
		return nil
	}
	return []string{"-ldflags=-s -w"}
}

func exists(file string) bool {
	_, err := os.Stat(file)
	return !errors.Is(err, fs.ErrNotExist)
}

// executable returns the file name of a program on the given operating system.
func executable(name, goos string) string {
	if goos == "windows" {
		return name + ".exe"
	}
	return name
}
