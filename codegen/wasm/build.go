package wasm

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/andybalholm/brotli"
)

// The files that Build writes.
const (
	Program = "main.wasm"
	Loader  = "wasm_exec.js"
)

// Build compiles a main package, named as for go build, and writes Program and Loader into dir.
//
// The program has no file system paths and no symbols. Its stack traces still have files and lines. Functions are inlined only in
// syscall/js, which would otherwise allocate for each call into JavaScript. The build tag martinelli_page is set in addition to
// tags: it leaves out packages that only silos use. The result passes through Optimize.
//
// The program lacks the functions of sagas, triggers and invariants, and the permission rules that package-level variables hold.
// It has the function of a process only if its code refers to that process, or to Grains. Packages in Go's module cache are not
// stripped.
func Build(ctx context.Context, pkg, dir string, tags ...string) error {
	return build(ctx, pkg, dir, tags, nil)
}

var compilerFlags = []string{"-trimpath", "-gcflags=all=-l", "-gcflags=syscall/js="}

// compile strips the sources (strip.go), and runs go build, which writes the program to file. extraFiles holds source files that
// are not on the disk. The go command sees those and the stripped files through an overlay.
func compile(ctx context.Context, pkg, file string, tags []string, extraFiles map[string][]byte, flags []string) error {
	scratch, err := os.MkdirTemp("", "wasmc")
	if err != nil {
		return err
	}
	defer os.RemoveAll(scratch)

	overlay, err := writeOverlay(scratch, extraFiles)
	if err != nil {
		return err
	}

	flags = slices.Concat(flags, compilerFlags, []string{overlay})
	files, err := strip(ctx, pkg, tags, flags, extraFiles)
	if err != nil {
		return err
	}

	maps.Copy(files, extraFiles)
	if _, err := writeOverlay(scratch, files); err != nil {
		return err
	}

	// A build id is a hash of the sources, so it would change the program after an edit of code that only silos run.
	if output, err := goCommand(ctx, "build", tags, append(flags, "-ldflags=-s -w -buildid=", "-o", file, pkg)).CombinedOutput(); err != nil {
		return fmt.Errorf("%w\n%s", err, bytes.TrimSpace(output))
	}

	return nil
}

// build is Build with source files that are not on the disk, and with more flags for the go command.
func build(ctx context.Context, pkg, dir string, tags []string, extraFiles map[string][]byte, flags ...string) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}

	file := filepath.Join(dir, Program)

	// The go command would keep an existing file that has the program's build id, even if the file has been modified since.
	if err := os.Remove(file); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	if err := compile(ctx, pkg, file, tags, extraFiles, flags); err != nil {
		return fmt.Errorf("compile %s for browsers: %w", pkg, err)
	}

	module, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	if !bytes.HasPrefix(module, []byte(header)) {
		return errors.Join(fmt.Errorf("%s is not a program: name a package main", pkg), os.Remove(file))
	}

	module, err = Optimize(module)
	if err != nil {
		return fmt.Errorf("%s: %w", file, err)
	}

	return errors.Join(os.WriteFile(file, module, 0o644), WriteLoader(ctx, dir))
}

// WriteLoader copies the Loader of the installed Go toolchain into dir. The loader must come from the Go version that compiled
// the program.
func WriteLoader(ctx context.Context, dir string) error {
	root, err := exec.CommandContext(ctx, "go", "env", "GOROOT").Output()
	if err != nil {
		return fmt.Errorf("go env GOROOT: %w", err)
	}

	loader, err := os.ReadFile(filepath.Join(strings.TrimSpace(string(root)), "lib", "wasm", Loader))
	if err != nil {
		return err
	}

	return os.WriteFile(filepath.Join(dir, Loader), loader, 0o644)
}

// Compress compresses b with brotli, using the largest window that browsers support. quality is from 0 to 11.
func Compress(b []byte, quality int) []byte {
	var out bytes.Buffer
	w := brotli.NewWriterOptions(&out, brotli.WriterOptions{Quality: quality, LGWin: 24})
	_, _ = w.Write(b) // writing to a buffer cannot fail
	_ = w.Close()
	return out.Bytes()
}
