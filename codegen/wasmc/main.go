// Command wasmc builds a WebAssembly program for browsers, optimized for size. See docs/edge.md.
//
// It writes main.wasm, Go's loader, and main.wasm.br. Plain go build works too, but produces a larger download that includes the
// code that only silos run.
//
// Compression at the higher qualities is slow, so wasmc keeps the latest 16 results in martinelli/brotli below the user's cache
// directory (see os.UserCacheDir). It always compiles, and reuses a result only for a program with exactly the same bytes. The
// program has line numbers, so it also changes if an edit moves its code to other lines. You may delete the cache at any time.
//
// # What the program contains
//
// Anybody can download main.wasm, and read its code and constants. It contains these parts of
// the application:
//
//   - the names and types of grains, variables, views, streams, rooms, sagas and signals, and the options of variables and steps;
//   - the functions of views, the types of variables with their methods, and the migrations of variables and of the data of
//     sagas;
//   - init functions, the initializers of other package-level variables, and all that these or the program's own code refer to;
//   - the functions of a process or a dataflow.Move, but only in a browser application written in Go whose packages refer to
//     it, or to Grains, in code that is not generated;
//   - the implementations of grains, but only if the program calls Grains.
//
// It lacks permission rules, and the functions of sagas, triggers and invariants. So a constant in a saga's step stays on the
// silos, but a variable such as key = decode("…") beside it does not. wasmc cannot strip functions from a module that Go has
// downloaded, unless you vendor it. The same holds for the edge node of the TypeScript client, which -worker builds.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"strings"

	"github.com/martinelli-go/martinelli/codegen/wasm"
)

const usage = `usage: go tool wasmc [flags] [package]
       go tool wasmc -worker [flags] [packages]

wasmc compiles a main package to WebAssembly for browsers. The default is the current directory. It writes:

  main.wasm      the program
  main.wasm.br   the same, compressed with brotli; serve it as main.wasm, with "Content-Encoding: br"
  wasm_exec.js   Go's loader

flags:
  -o DIR        the output directory (default: site)
  -quality N    the brotli compression level, from 0 to 11 (default: 11, which takes half a minute)
  -tags A,B     additional build tags
  -worker       build the edge node of the TypeScript client, with the variables and views of the packages.
                In place of the packages, "auto" takes those of the module that declare any, except a package main
  -friends      with -worker: the node also exchanges changes with other browsers over WebRTC

Exit codes: 0 success, 1 errors, 2 invalid command line.
`

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	code := run(ctx, os.Args[1:], os.Stdout, os.Stderr)
	stop()
	os.Exit(code)
}

// run runs the command, and returns the exit code.
func run(ctx context.Context, args []string, stdout, stderr io.Writer) int {
	flags := flag.NewFlagSet("wasmc", flag.ContinueOnError)
	flags.SetOutput(io.Discard)
	dir := flags.String("o", "site", "")
	quality := flags.Int("quality", 11, "")
	tags := flags.String("tags", "", "")
	worker := flags.Bool("worker", false, "")
	friends := flags.Bool("friends", false, "")
	err := flags.Parse(args)
	switch {
	case errors.Is(err, flag.ErrHelp):
		fmt.Fprint(stdout, usage)
		return 0
	case err == nil && flags.NArg() > 1 && !*worker:
		err = errors.New("name one package, after the flags")
	case err == nil && *friends && !*worker:
		err = errors.New("-friends requires -worker")
	case err == nil && (*quality < 0 || *quality > 11):
		err = errors.New("-quality must be from 0 to 11")
	}

	if err != nil {
		fmt.Fprintf(stderr, "wasmc: %v\n\n%s", err, usage)
		return 2
	}

	packages := flags.Args()
	moreTags := strings.FieldsFunc(*tags, func(r rune) bool { return r == ',' })
	if len(packages) == 0 {
		packages = []string{"."}
	}

	compile := func() error {
		switch {
		case *friends:
			return wasm.BuildWorkerWithFriends(ctx, packages, *dir, moreTags...)
		case *worker:
			return wasm.BuildWorker(ctx, packages, *dir, moreTags...)
		}

		return wasm.Build(ctx, packages[0], *dir, moreTags...)
	}

	if err := build(ctx, compile, *dir, *quality, stdout, stderr); err != nil {
		fmt.Fprintln(stderr, "wasmc:", err)
		return 1
	}

	return 0
}

// build runs compile, which writes the program into dir. It then writes the compressed copy, and prints both sizes.
func build(ctx context.Context, compile func() error, dir string, quality int, stdout, progress io.Writer) error {
	file := filepath.Join(dir, wasm.Program)
	if err := os.Remove(file + ".br"); err != nil && !errors.Is(err, os.ErrNotExist) { // it would be stale after a failure
		return err
	}

	fmt.Fprintln(progress, "compiling...")
	if err := compile(); err != nil {
		return err
	}

	program, err := os.ReadFile(file)
	if err != nil {
		return err
	}

	fmt.Fprintln(progress, "compressing...")
	done := make(chan []byte, 1)
	go func() { done <- compress(program, quality) }()

	select {
	case <-ctx.Done():
		return ctx.Err()
	case compressed := <-done:
		fmt.Fprintf(stdout, "%s: %.2f MB, with brotli %.2f MB\n", file, float64(len(program))/1e6, float64(len(compressed))/1e6)
		return os.WriteFile(file+".br", compressed, 0o644)
	}
}
