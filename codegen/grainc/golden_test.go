package main

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

const golden = "testdata/ok"

var goldenPackages = []string{"hello", "wine", "shop", "shop/server", "rich", "club", "guild", "guild/hall", "market", "placed", "delivery", "delivery/packing"}

var fingerprint = regexp.MustCompile("0x[0-9a-f]{16}")

// comments finds the comments of a lock file.
var comments = regexp.MustCompile(`(?m)^#.*\n`)

// command runs grainc in dir.
func command(t *testing.T, dir string, args ...string) (code int, out, errs string) {
	t.Helper()
	var stdout, stderr bytes.Buffer
	code = run(t.Context(), dir, args, &stdout, &stderr)
	return code, stdout.String(), stderr.String()
}

// scratch makes an empty module of a user's, which takes this one from the checkout. It is inside the checkout, and
// may import internal packages. Packages of the framework come as compiled, as they do to users; were they of the same
// module, each run of grainc would type-check them from source.
func scratch(t *testing.T) (dir, importPath string) {
	t.Helper()

	dir, err := os.MkdirTemp("testdata", "scratch-")
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, os.RemoveAll(dir)) })
	dir, err = filepath.Abs(dir)
	require.NoError(t, err)
	root, err := filepath.Abs("../..")
	require.NoError(t, err)

	importPath = modulePath + "codegen/grainc/testdata/" + filepath.Base(dir)
	framework := strings.TrimSuffix(modulePath, "/")
	mod := strings.Replace(read(t, root, "go.mod"), "module "+framework, "module "+importPath, 1)
	write(t, mod+"\nrequire "+framework+" v0.0.0\nreplace "+framework+" => "+strconv.Quote(root)+"\n", dir, "go.mod")
	write(t, read(t, root, "go.sum"), dir, "go.sum")

	return dir, importPath
}

func write(t *testing.T, text string, path ...string) {
	t.Helper()
	name := filepath.Join(path...)
	require.NoError(t, os.MkdirAll(filepath.Dir(name), 0o755))
	require.NoError(t, os.WriteFile(name, []byte(text), 0o644))
}

func read(t *testing.T, path ...string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(path...))
	require.NoError(t, err)
	return string(text)
}

// The generated files that are committed are compiled by this package's other tests.
func TestGoldenIsUpToDate(t *testing.T) {
	t.Parallel()

	var patterns []string
	for _, p := range goldenPackages {
		patterns = append(patterns, "./"+golden+"/"+p)
	}

	code, _, errs := command(t, ".", append([]string{"-check"}, patterns...)...)
	require.Empty(t, errs, "run go run ./codegen/grainc on the packages in testdata/ok and look at the difference")
	require.Zero(t, code)
}

// frameworkGuard finds the guards of the framework's structs. Only code in the framework's own module gets them.
var frameworkGuard = regexp.MustCompile(`(?m)^func _\(v \*(flow|wire)\..*\n\n`)

// Nothing of what grainc writes is needed for it to write that.
func TestBootstrapAndIdempotence(t *testing.T) {
	t.Parallel()

	dir, path := scratch(t)
	goldenPath := "github.com/martinelli-go/martinelli/codegen/grainc/" + golden
	broken := map[string]string{"wine": "package wine\n<<<<<<< HEAD\n", "shop": "package shop\nfunc GetTill() { undefined() }\n", "rich": ""}
	for _, p := range goldenPackages {
		sources, err := filepath.Glob(filepath.Join(golden, p, "*.go"))
		require.NoError(t, err)

		for _, s := range sources {
			if filepath.Base(s) != "grain_gen.go" {
				write(t, strings.ReplaceAll(read(t, s), goldenPath, path), dir, p, filepath.Base(s))
			}
		}

		// A new lock file would get location transparency, which only some of the packages have.
		if old, err := os.ReadFile(filepath.Join(golden, p, "grain_gen.lock")); err == nil && !bytes.Contains(old, []byte("\nlocation transparent")) {
			write(t, "# location transparent\n", dir, p, "grain_gen.lock")
		}
		if text, ok := broken[p]; ok && text != "" {
			write(t, text, dir, p, "grain_gen.go")
		}
	}

	code, _, errs := command(t, dir, "./...")
	require.Zero(t, code, errs)

	for _, p := range goldenPackages {
		got := strings.ReplaceAll(read(t, dir, p, "grain_gen.go"), path, goldenPath)
		want := frameworkGuard.ReplaceAllString(read(t, golden, p, "grain_gen.go"), "")

		// A fingerprint covers the paths of packages, which differ here.
		require.Equal(t, fingerprint.ReplaceAllString(want, "0x"), fingerprint.ReplaceAllString(got, "0x"), p)
		if _, err := os.Stat(filepath.Join(golden, p, "grain_gen.lock")); err == nil {
			got := strings.ReplaceAll(read(t, dir, p, "grain_gen.lock"), path, goldenPath)
			require.Equal(t, comments.ReplaceAllString(read(t, golden, p, "grain_gen.lock"), ""), comments.ReplaceAllString(got, ""), p)
		}
	}

	code, _, errs = command(t, dir, "-check", "./...")
	require.Zero(t, code, "a second run would change something: %s", errs)
}

func TestCheckListsWhatIsStaleAndWritesNothing(t *testing.T) {
	t.Parallel()
	dir, _ := scratch(t)
	write(t, counter, dir, "counter.go")
	code, _, errs := command(t, dir, "-check", ".")
	require.Equal(t, 1, code)
	require.Equal(t, "grain_gen.go is not up to date: run go generate\ngrain_gen.lock is not up to date: run go generate\n", errs)
	require.NoFileExists(t, filepath.Join(dir, "grain_gen.go"))

	code, _, errs = command(t, dir)
	require.Zero(t, code, errs)
	write(t, strings.Replace(counter, "Get(", "Value(", 1), dir, "counter.go")
	code, _, errs = command(t, dir, "-check", ".")
	require.Equal(t, 1, code)
	require.Contains(t, errs, "grain_gen.go is not up to date")
	require.NotContains(t, read(t, dir, "grain_gen.go"), "Value(ctx")
}

func TestCommandLine(t *testing.T) {
	t.Parallel()

	code, out, _ := command(t, ".", "--help")
	require.Zero(t, code)
	require.Contains(t, out, "-check")

	code, _, errs := command(t, ".", "-chekc")
	require.Equal(t, 2, code)
	require.Contains(t, errs, "-chekc")
	require.Contains(t, errs, "usage: go tool grainc")

	code, _, errs = command(t, ".", ".", "-check")
	require.Equal(t, 2, code)
	require.Contains(t, errs, "put it first")

	code, _, errs = command(t, ".", "./testdata/nowhere")
	require.Equal(t, 1, code)
	require.Contains(t, errs, "nowhere")
}

// A package without grains is left alone, and a generated file that is not needed any more goes away.
func TestNothingToGenerate(t *testing.T) {
	t.Parallel()

	dir, _ := scratch(t)
	write(t, "package plain\n", dir, "plain.go")
	write(t, "// Code generated by grainc. DO NOT EDIT.\n\npackage plain\n", dir, "grain_gen.go")
	code, _, errs := command(t, dir, ".")
	require.Zero(t, code, errs)
	require.NoFileExists(t, filepath.Join(dir, "grain_gen.go"))
	require.NoFileExists(t, filepath.Join(dir, "grain_gen.lock"))
}

// What does not compile and has nothing to do with grains does not stop a run over everything.
func TestOtherPeoplesErrors(t *testing.T) {
	t.Parallel()

	dir, _ := scratch(t)
	write(t, counter, dir, "counter", "counter.go")
	write(t, "package broken\n\nvar x int = \"text\"\n", dir, "broken", "broken.go")
	code, _, errs := command(t, dir, "./...")
	require.Zero(t, code, errs)
	require.FileExists(t, filepath.Join(dir, "counter", "grain_gen.go"))
	require.NoFileExists(t, filepath.Join(dir, "broken", "grain_gen.go"))
}

// An error in an imported package is printed if it keeps grainc from understanding a type.
func TestErrorsOfImportedPackages(t *testing.T) {
	t.Parallel()
	const shop = `package shop

import (
	"context"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/variable"

	"%s/model"
)

type Shop interface {
	grains.Keyed[model.Key]
	Buy(ctx context.Context, order model.Order) error
}

var Prices = variable.Map[string, model.Price]("prices")
`
	const model = "package model\n\ntype Key string\ntype Price struct{ Cents int64 }\ntype Order struct{ Items []string }\n"

	dir, module := scratch(t)
	write(t, fmt.Sprintf(shop, module), dir, "shop", "shop.go")
	for _, edit := range [][2]string{
		{"Items []string", "Items []"},
		{"Items []string", "Items []Item"},
		{"Cents int64", "Cents Amount"},
		{"Key string", "Key Name"},
		{"type Order", "tpye Order"},
	} {
		write(t, strings.Replace(model, edit[0], edit[1], 1), dir, "model", "model.go")
		code, _, errs := command(t, dir, "./shop")
		require.Equal(t, 1, code, edit[1])
		require.Contains(t, errs, "model.go:", edit[1])
	}

	write(t, model+"var unrelated int = \"text\"\n", dir, "model", "model.go")
	code, _, errs := command(t, dir, "./shop")
	require.Zero(t, code, errs)
}

// What an older generated file declares is not believed.
func TestRenamedInterface(t *testing.T) {
	t.Parallel()

	dir, _ := scratch(t)
	write(t, counter, dir, "counter.go")
	code, _, errs := command(t, dir, ".")
	require.Zero(t, code, errs)

	write(t, strings.ReplaceAll(counter, "type Counter", "type Tally")+"\nvar _ = GetTally\n", dir, "counter.go")
	code, _, errs = command(t, dir, ".")
	require.Zero(t, code, errs)
	require.NotContains(t, read(t, dir, "grain_gen.go"), "GetCounter")
}

const counter = `package counter

import (
	"context"

	"github.com/martinelli-go/martinelli/grains"
)

type Counter interface {
	grains.Keyed[string]
	Add(ctx context.Context, n int) error
	Get(ctx context.Context) (Value, error)
}

type Value struct {
	N    int
	Unit string
}
`
