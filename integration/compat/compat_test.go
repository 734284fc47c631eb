package compat

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"flag"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/integration/compat/testdata/format1/theatre"
	second "github.com/martinelli-go/martinelli/integration/compat/testdata/format2/theatre"
	third "github.com/martinelli-go/martinelli/integration/compat/testdata/format3/theatre"
	fourth "github.com/martinelli-go/martinelli/integration/compat/testdata/format4/theatre"
	fifth "github.com/martinelli-go/martinelli/integration/compat/testdata/format5/theatre"
	sixth "github.com/martinelli-go/martinelli/integration/compat/testdata/format6/theatre"
	seventh "github.com/martinelli-go/martinelli/integration/compat/testdata/format7/theatre"
	seventhB "github.com/martinelli-go/martinelli/integration/compat/testdata/format7b/theatre"
	"github.com/martinelli-go/martinelli/integration/internal/child"
	"github.com/martinelli-go/martinelli/integration/internal/releases"
)

// programs are those of all folders, by the name after "format": what each does with the silo that has opened its directory.
var programs = map[string]func(ctx context.Context, dir string) error{
	"1":  readAndTouch(theatre.Grains(), theatre.Read, theatre.Touch),
	"2":  readAndTouch(second.Grains(), second.Read, second.Touch),
	"3":  third.Check,
	"4":  fourth.Check,
	"5":  fifth.Check,
	"6":  sixth.Check,
	"7":  seventh.Check,
	"7b": seventhB.Check,
}

func readAndTouch(kinds []grains.Kind, read, touch func(context.Context, grains.Caller) error) func(context.Context, string) error {
	return func(ctx context.Context, dir string) error {
		s, err := silo.Start(ctx, silo.Config{Grains: kinds, DataDir: dir, Logger: slog.New(slog.DiscardHandler)})
		if err != nil {
			return err
		}
		return errors.Join(read(ctx, s), touch(ctx, s), read(ctx, s), s.Stop(ctx))
	}
}

// What a release stored is read whole by this build, written on, and read again.
func TestStoredDirectoriesOpen(t *testing.T) {
	t.Parallel()
	for format := 1; format <= releases.Format; format++ {
		require.Contains(t, programs, fmt.Sprint(format), "each format of a release has a program: see the package comment")
	}

	for format, use := range programs {
		t.Run(fmt.Sprint("format", format), func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			unpack(t, filepath.Join("testdata", fmt.Sprint("format", format), "directory.tar.gz"), dir)
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
			defer cancel()
			require.NoError(t, use(ctx, dir))
			require.NoError(t, use(ctx, dir), "the second time, after this build has written")
		})
	}
}

// unpack unpacks an archive; what is zero is left out of the files, as it was.
func unpack(t *testing.T, archive, dir string) {
	t.Helper()

	f, err := os.Open(archive)
	require.NoError(t, err)
	defer f.Close()

	packed, err := gzip.NewReader(f)
	require.NoError(t, err)
	zeros, block := make([]byte, 64<<10), make([]byte, 64<<10)
	for r := tar.NewReader(packed); ; {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			return
		}

		require.NoError(t, err)
		path := filepath.Join(dir, h.Name)
		if h.FileInfo().IsDir() {
			require.NoError(t, os.MkdirAll(path, 0o755))
			continue
		}

		to, err := os.Create(path)
		require.NoError(t, err)
		require.NoError(t, to.Truncate(h.Size))

		for at := int64(0); ; {
			n, err := io.ReadFull(r, block)
			if n > 0 && !bytes.Equal(block[:n], zeros[:n]) {
				_, err := to.WriteAt(block[:n], at)
				require.NoError(t, err)
			}

			at += int64(n)
			if err != nil {
				require.True(t, errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF), err)
				break
			}
		}

		require.NoError(t, to.Close())
	}
}

// broken are the lines that a release has made untrue by mistake, and that cannot be made true again. The changelog names each.
var broken = []string{"comparable crdt.Findings"}

// Nothing that a release offered may disappear or change. What is new is free: it is listed with the next release that
// gets a folder, see the package comment.
func TestNothingOfTheAPIIsGone(t *testing.T) {
	t.Parallel()

	lists, err := filepath.Glob("testdata/format*/api.txt")
	require.NoError(t, err)
	require.NotEmpty(t, lists)

	now, err := API("../..")
	require.NoError(t, err)

	for _, list := range lists {
		b, err := os.ReadFile(list)
		require.NoError(t, err)
		lines := strings.Split(strings.TrimSpace(string(b)), "\n")
		gone := slices.DeleteFunc(lines, func(line string) bool {
			_, found := slices.BinarySearch(now, line)
			return found || slices.Contains(broken, line) || isWidened(line, now)
		})
		require.Empty(t, gone, "these lines of %s are no longer true: "+
			"programs that were written against that release do not compile any more, or not as they did. Offer what they need beside what is new", list)
	}
}

// isWidened reports whether a line is there with any in place of some comparable. All type arguments of before still fit.
func isWidened(line string, now []string) bool {
	wider := regexp.MustCompile("^" + strings.ReplaceAll(regexp.QuoteMeta(line), " comparable", " (comparable|any)") + "$")
	return slices.ContainsFunc(now, wider.MatchString)
}

func TestOnlyAWiderConstraintKeepsThePromise(t *testing.T) {
	t.Parallel()
	const narrow, wide = "func p.F [K comparable, V comparable] func(V)", "func p.F [K comparable, V any] func(V)"
	require.True(t, isWidened(narrow, []string{wide}))
	require.False(t, isWidened(wide, []string{narrow}))
}

func TestTheAPIListSaysWhatIsComparable(t *testing.T) {
	t.Parallel()

	const source = `package p
		type Plain struct{ A int; b *func() }
		type Hidden struct{ A int; b func() }
		type Nested [2]Hidden
		type Handle[T any] struct{ v T }
		type Coded[T any] struct{ decode func([]byte) T }`

	files := token.NewFileSet()
	f, err := parser.ParseFile(files, "p.go", source, 0)
	require.NoError(t, err)
	p, err := new(types.Config).Check(module+"p", files, []*ast.File{f}, nil)
	require.NoError(t, err)

	l := lister{seen: map[types.Object]bool{}, lines: map[string]bool{}}
	for name, want := range map[string]bool{"Plain": true, "Hidden": false, "Nested": false, "Handle": true, "Coded": false} {
		l.object(p.Scope().Lookup(name))
		require.Equal(t, want, l.lines["comparable p."+name], name)
	}
}

var (
	makeFormat = flag.String("make", "", "make what a format's folder holds besides its program")
	makeCommit = flag.String("commit", releases.Release, "the release that writes that format")
)

func TestMake(t *testing.T) {
	if *makeFormat == "" {
		t.Skip("nothing is to be made: see the package comment")
	}

	ctx := t.Context()
	dir := t.TempDir()
	root, err := releases.Root()
	require.NoError(t, err)
	program := "integration/compat/testdata/format" + *makeFormat
	require.NoError(t, releases.Checkout(ctx, *makeCommit, program, dir))

	lines, err := API(dir)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(filepath.Join(root, program, "api.txt"), []byte(strings.Join(lines, "\n")+"\n"), 0o644))

	archive := filepath.Join(root, program, "directory.tar.gz")
	if _, err := os.Stat(archive); err == nil {
		t.Log(archive, "is there and stays, with the code that wrote it: remove it to have both made")
		return
	}

	_, err = child.Run(ctx, dir, "go", "tool", "grainc", "./"+program+"/theatre")
	require.NoError(t, err)
	generated, err := filepath.Glob(filepath.Join(dir, program, "theatre", "grain_gen*"))
	require.NoError(t, err)

	for _, file := range generated {
		b, err := os.ReadFile(file)
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(filepath.Join(root, program, "theatre", filepath.Base(file)), b, 0o644))
	}

	stored := t.TempDir()
	_, err = child.Run(ctx, dir, "go", "build", "-buildvcs=false", "-o", "theatre", "./"+program+"/cmd")
	require.NoError(t, err)
	_, err = child.Run(ctx, dir, "./theatre", "store", stored)
	require.NoError(t, err)
	_, err = child.Run(ctx, stored, "tar", "--sort=name", "--owner=0", "--group=0",
		"--numeric-owner", "--format=gnu", "--hard-dereference", "-cSzf", archive, ".")
	require.NoError(t, err)
}
