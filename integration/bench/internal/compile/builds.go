package compile

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/martinelli-go/martinelli/integration/internal/child"
)

// This file has the parts packages and edit, which measure the processor time of the go command in both checkouts. Before
// each timed build a source file gets new content, so that the build cache serves only the dependencies.

const (
	packageBar, editBar = 0.3, 0.35
	buildTurns          = 3
	// tripsSource is an application of 600 lines, in a module of its own.
	tripsSource = "../shared/trials/trips"
)

// processorTime runs go commands in a directory, and returns their seconds of processor time.
func processorTime(ctx context.Context, dir string, commands ...[]string) (seconds float64, _ error) {
	for _, args := range commands {
		result, err := child.Run(ctx, dir, "go", args...)
		if err != nil {
			return 0, err
		}
		seconds += result.CPU.Seconds()
	}

	return seconds, nil
}

// copyTrips returns a fresh copy of the application for each checkout.
func (c *comparison) copyTrips(ctx context.Context) (dirs [2]string, _ error) {
	for i, root := range c.roots {
		dirs[i] = filepath.Join(c.work, fmt.Sprint("trips", i))
		if err := errors.Join(os.RemoveAll(dirs[i]), os.CopyFS(dirs[i], os.DirFS(filepath.Join(c.roots[1], tripsSource)))); err != nil {
			return dirs, fmt.Errorf("it requires %s: %w", tripsSource, err)
		}
		if _, err := child.Run(ctx, dirs[i], "go", "mod", "edit", "-replace", "github.com/martinelli-go/martinelli="+root); err != nil {
			return dirs, err
		}

		// A checkout may require later versions of libraries than the application lists.
		if _, err := child.Run(ctx, dirs[i], "go", "mod", "tidy"); err != nil {
			return dirs, err
		}
	}

	return dirs, nil
}

// packages compares the time to compile one package whose dependencies are in the build cache.
func (c *comparison) packages(ctx context.Context) error {
	trips, err := c.copyTrips(ctx)
	if err != nil {
		return err
	}

	section := c.section("Seconds of processor time to compile one package")
	for _, p := range []struct {
		name string
		dirs [2]string
	}{
		{"board", [2]string{filepath.Join(c.roots[0], "samples/board"), filepath.Join(c.roots[1], "samples/board")}},
		{"trips", trips},
	} {
		c.Say("packages: compiling %s", p.name)
		var seconds figures

		for _, dir := range p.dirs {
			if _, err := processorTime(ctx, dir, []string{"build", "."}); err != nil {
				return err
			}
		}

		err := c.inTurns(buildTurns, func(which int) error {
			took, err := c.recompile(ctx, p.dirs[which], p.name)
			seconds[which] = append(seconds[which], took)
			return err
		})
		if err != nil {
			return err
		}

		section.Rows = append(section.Rows, seconds.row(p.name))
		c.AtMost("compile "+p.name+" / "+release, seconds.ratio(), packageBar)
	}

	return nil
}

// recompile builds a package with one more file, which the build cache has not seen.
func (c *comparison) recompile(ctx context.Context, dir, pkg string) (seconds float64, _ error) {
	file := filepath.Join(c.work, "unseen.go")
	overlay := filepath.Join(c.work, "overlay.json")
	replace, err := json.Marshal(map[string]any{"Replace": map[string]string{filepath.Join(dir, "unseen.go"): file}})
	source := fmt.Appendf(nil, "package %s\n\nconst _ = %d\n", pkg, time.Now().UnixNano())
	if err := errors.Join(err, os.WriteFile(file, source, 0o644), os.WriteFile(overlay, replace, 0o644)); err != nil {
		return 0, err
	}

	return processorTime(ctx, dir, []string{"build", "-overlay", overlay, "."})
}

// edit compares the time from a new field to a linked server.
func (c *comparison) edit(ctx context.Context) error {
	dirs, err := c.copyTrips(ctx)
	if err != nil {
		return err
	}

	steps := [][]string{{"generate", "."}, {"build", "-o", "server.bin", "./server"}}
	for _, dir := range dirs {
		c.Say("edit: building %s", dir)
		if _, err := processorTime(ctx, dir, steps...); err != nil {
			return err
		}
	}

	c.Say("edit: adding fields")
	var seconds, clock figures
	err = c.inTurns(buildTurns, func(which int) error {
		if err := addField(filepath.Join(dirs[which], "expenses.go"), "type Expense struct {\n"); err != nil {
			return err
		}

		began := time.Now()
		took, err := processorTime(ctx, dirs[which], steps...)
		seconds[which], clock[which] = append(seconds[which], took), append(clock[which], time.Since(began).Seconds())

		return err
	})
	if err != nil {
		return err
	}

	section := c.section("Seconds from a new field in trips to a linked server", "Both run go generate and go build, with the same flags.")
	section.Rows = append(section.Rows, seconds.row("processor time"), clock.row("by the clock"))
	c.AtMost("edit, generate and build / "+release, seconds.ratio(), editBar)

	return nil
}

// addField gives a struct a field whose name the build cache has not seen.
func addField(file, head string) error {
	source, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	if !bytes.Contains(source, []byte(head)) {
		return fmt.Errorf("%s lacks %q", file, head)
	}

	with := fmt.Appendf(nil, "%s\tField%d string\n", head, time.Now().UnixNano())
	return os.WriteFile(file, bytes.Replace(source, []byte(head), with, 1), 0o644)
}
