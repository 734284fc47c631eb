package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"strings"
)

// buildCommand is "martinelli build". It runs go generate, builds the web frontend, and compiles one program that embeds it.
type buildCommand struct {
	file         string
	goos, goarch string
}

// setTarget parses --target. The flag exists because "go tool" would apply GOOS and GOARCH to this command itself.
func (c *buildCommand) setTarget(target string) error {
	c.goos, c.goarch, _ = strings.Cut(target, "/")
	if c.goos == "" || c.goarch == "" {
		return errors.New(`write it like linux/arm64: "go tool dist list" has all`)
	}
	return nil
}

func (c *buildCommand) run(ctx context.Context, out io.Writer) error {
	p, err := findProject(out)
	if err != nil {
		return err
	}

	goos := cmp.Or(c.goos, os.Getenv("GOOS"), runtime.GOOS)
	goarch := cmp.Or(c.goarch, os.Getenv("GOARCH"), runtime.GOARCH)
	file, err := filepath.Abs(cmp.Or(c.file, p.path("bin", executable(p.name, goos))))
	if err != nil {
		return err
	}
	if err := p.run(ctx, ".", "go", "generate", "./..."); err != nil {
		return err
	}

	if p.hasFrontend() {
		if err := p.installFrontend(ctx); err != nil {
			return err
		}
		if err := p.run(ctx, "web", "npm", "run", "build"); err != nil {
			return err
		}
	}

	fmt.Fprintf(out, "compiling for %s/%s...\n", goos, goarch)
	compile := p.command(ctx, ".", "go", "build", "-o", file, ".")
	compile.Env = append(compile.Env, "GOOS="+goos, "GOARCH="+goarch)
	if c.goos != "" && os.Getenv("CGO_ENABLED") == "" { // the target machine may have a different C library
		compile.Env = append(compile.Env, "CGO_ENABLED=0")
	}

	if err := compile.Run(); err != nil {
		return fmt.Errorf("go build: %w", err)
	}

	fmt.Fprintln(out, "built", file)
	return nil
}
