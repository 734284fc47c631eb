package main

import (
	"context"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/dataflow/record"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/integration/life/internal/shop"
)

// source returns the files that match patterns, without tests and generated code.
func source(t *testing.T, patterns ...string) string {
	var all strings.Builder
	for _, pattern := range patterns {
		files, err := filepath.Glob(pattern)
		require.NoError(t, err)

		for _, name := range files {
			if !strings.HasSuffix(name, "_test.go") && !strings.HasSuffix(name, "grain_gen.go") {
				content, err := os.ReadFile(name)
				require.NoError(t, err)
				all.Write(content)
			}
		}
	}

	return all.String()
}

// The kinds come from the source of Martinelli, so a new one fails this test until the application has it.
func TestTheApplicationHasEachKindOfData(t *testing.T) {
	t.Parallel()

	code := source(t, "internal/shop/*.go", "internal/club/v*/*.go")
	locks := source(t, "internal/shop/*.lock", "internal/club/v*/*.lock")
	handles := regexp.MustCompile(`\*crdt\.\w+`).FindAllString(source(t, "../../grains/variable/*.go"), -1)
	for _, kinds := range []struct {
		what         string
		files, finds string // the group of each match is a kind
		in, as       string // the text that must have it, and its form there
		least        int    // fewer mean that the pattern has gone stale
	}{
		{"constructors of variables", "grains/variable", `func (\w+)(?:\[.*\])?\(name string, options \.\.\.Option\)`, code, `variable\.KIND[\[(]`, 13},
		{"lattices", "crdt", `func \(\w+ \*([A-Z]\w*)(?:\[.*\])?\) Join\(delta \*`, code + strings.Join(handles, " "), `crdt\.KIND\b`, 25},
		{"sections of a lock file", "codegen/internal/check", `(?:\.Section\(|title := (?:fmt\.Sprintf\()?)"([a-z]+)`, locks, `\nKIND\b`, 15},
		{"fields that store", "codegen/internal/check", `args, ok := load\.Is\(t, \w+Path, "(\w+)"`, code, `\.KIND\[`, 2},
		{"directives", "codegen/internal/check", `\{"//\w+:", "(\w+)", "`, code, `//\w+:KIND\b`, 19},
		{"rules", "grains/dataflow", `\nfunc ([A-Z]\w*).*\) Rule \{`, code, `dataflow\.KIND\(`, 6},
		{"steps of sagas", "txn", `\nfunc ([A-Z]\w*).*\) StepOf\[T\] \{`, code, `txn\.KIND\(`, 3},
		{"schedules", "grains", `\nfunc ([A-Z]\w*)\(.*\) Schedule \{`, code, `grains\.KIND\(`, 4},
		{"sources of dead letters", "grains/wire", `\n\tFrom\w+ += "(\w+)"`, strings.Join(slices.Collect(maps.Keys(shop.Sources)), " "), `\bKIND\b`, 3},
		{"files of a backup", "cluster/backup", `\n\t[A-Z]\w+ += "(\w+)"`, strings.Join(backupFiles, " "), `\bKIND\b`, 2},
	} {
		found := regexp.MustCompile(kinds.finds).FindAllStringSubmatch(source(t, "../../"+kinds.files+"/*.go"), -1)
		if len(found) < kinds.least {
			t.Errorf("%s: the pattern finds %d in %s, and there were %d: adapt it", kinds.what, len(found), kinds.files, kinds.least)
		}

		for _, match := range found {
			if !regexp.MustCompile(strings.ReplaceAll(kinds.as, "KIND", match[1])).MatchString(kinds.in) {
				t.Errorf("%s: the application lacks %s: add a feature that writes and reads it", kinds.what, match[1])
			}
		}
	}
}

// A declaration alone shows nothing: a round must call each kind of grain, and write or read each variable.
func TestARoundUsesAllThatIsDeclared(t *testing.T) {
	t.Parallel()
	for _, b := range []build{first, second} {
		synctest.Test(t, func(t *testing.T) {
			var used sync.Map
			_, a := simulate(t, b, graintest.Config{
				Silos: 1,
				Incoming: []grains.Interceptor{func(ctx context.Context, c grains.CallInfo, next func(context.Context) error) error {
					used.Store(c.Grain.Kind(), nil)
					return next(ctx)
				}},
				Authorize: func(ctx context.Context, c grains.Call) error {
					used.Store(c.Variable.Kind(), nil)
					return shop.Authorize(ctx, c)
				},
				AuthorizeRead: func(_ context.Context, r grains.Reading) error {
					used.Store(r.Variable.Kind(), nil)
					return nil
				},
			})
			require.NoError(t, a.round(t.Context()))

			for _, k := range b.grains() {
				if _, ok := used.Load(k.Name()); !ok && (k.Grain() != nil || k.Variable() != nil) && k.Name() != record.Name {
					t.Errorf("no feature of build %d uses %s", b+1, k.Name())
				}
			}
		})
	}
}
