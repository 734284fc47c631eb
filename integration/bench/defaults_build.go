package main

import (
	"context"
	"errors"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/martinelli-go/martinelli/integration/internal/child"
	"github.com/martinelli-go/martinelli/integration/internal/releases"
)

// This file builds the silos of bench defaults. The packages shop and errands have directives, so each build gets copies
// without them, for which its own grainc generates the code. The copies keep their lock files, so this program's client can
// call them.

// scratchFolder holds the copies during a build. Its path is fixed, so that Go can cache what it compiles.
const scratchFolder = "integration/bench/testdata/scratch"

// withoutDirectives turns the source of a package into that of its copy.
var withoutDirectives = strings.NewReplacer(
	"//grain:pipelined\n", "",
	`integration/internal/shop"`, scratchFolder+`/shop"`,
	`integration/internal/errands"`, scratchFolder+`/errands"`,
)

// build compiles all that the chosen parts run, so that no compiler runs beside a measurement.
func (b *defaultsBench) build(ctx context.Context) error {
	released, err := releases.Source(ctx, defaultsRelease)
	if err != nil {
		return err
	}

	trees := [2]string{releasedBuild: released, currentBuild: b.Root}
	names := [2]string{releasedBuild: defaultsRelease, currentBuild: "checkout"}
	for build, tree := range trees {
		b.Say("building the application with %s", names[build])
		b.programs[build] = filepath.Join(b.Results, "shopsilo-defaults-"+names[build])
		if err := b.buildWithoutDirectives(ctx, tree, b.programs[build]); err != nil {
			return err
		}
	}

	if slices.Contains(b.Only, "purchases") || slices.Contains(b.Only, "build") {
		_, err = b.buildPeers(ctx)
	}

	return err
}

// buildWithoutDirectives builds this checkout's command shopsilo with the module in the directory tree.
func (b *defaultsBench) buildWithoutDirectives(ctx context.Context, tree, exe string) (err error) {
	scratch := filepath.Join(tree, scratchFolder)
	if err := os.RemoveAll(scratch); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(scratch)) }()

	generator := filepath.Join(b.Dir, "grainc") // go tool would ignore GOFLAGS, and compile its own copies of all packages
	if err := child.Build(ctx, tree, "./codegen/grainc", generator); err != nil {
		return err
	}

	for _, name := range []string{"shop", "errands"} {
		copied := filepath.Join(scratch, name)
		if err := copyWithoutDirectives(filepath.Join(tree, "integration", "internal", name), copied); err != nil {
			return err
		}

		if _, err := child.Run(ctx, copied, generator, "."); err != nil {
			return err
		}
	}

	if err := copyWithoutDirectives(filepath.Join(b.Root, shopSiloPackage), filepath.Join(scratch, "shopsilo")); err != nil {
		return err
	}

	return child.Build(ctx, tree, "./"+path.Join(scratchFolder, "shopsilo"), exe)
}

func copyWithoutDirectives(from, to string) error {
	files, err := os.ReadDir(from)
	if err != nil {
		return err
	}

	if err := os.MkdirAll(to, 0o755); err != nil {
		return err
	}

	for _, file := range files {
		source, err := os.ReadFile(filepath.Join(from, file.Name()))
		if err != nil {
			return err
		}

		if err := os.WriteFile(filepath.Join(to, file.Name()), []byte(withoutDirectives.Replace(string(source))), 0o644); err != nil {
			return err
		}
	}

	return nil
}
