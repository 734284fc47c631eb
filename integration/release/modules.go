package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"strings"

	"golang.org/x/mod/modfile"
	"golang.org/x/mod/module"
	"golang.org/x/mod/sumdb/dirhash"
	"golang.org/x/mod/zip"

	"github.com/martinelli-go/martinelli/integration/internal/child"
)

// This file writes the Go modules as a module proxy would serve them, from the copy of the checkout. The main module comes
// first, because the further modules need its hashes in their go.sum. checkModules then resolves all imports through that
// proxy.

const mainModule = "github.com/martinelli-go/martinelli"

func checkVersion(version string) error {
	if err := module.Check(mainModule, version); err != nil || module.CanonicalVersion(version) != version || strings.Contains(version, "+") {
		return fmt.Errorf("%q cannot be a tag of %s. Write it like v0.2.0", version, mainModule)
	}
	return nil
}

// writeModules writes the archives of the main module, and of those in dirs.
func (r *release) writeModules(dirs []string) error {
	sums, err := r.writeModule(".")
	if err != nil {
		return err
	}

	for _, dir := range dirs {
		if err := r.requireRelease(dir, sums); err != nil {
			return fmt.Errorf("%s: %w", dir, err)
		}

		// The go command gives a module the licence of its repository.
		if err := copyFile(filepath.Join(r.tree, "LICENSE"), filepath.Join(r.tree, dir, "LICENSE")); err != nil {
			return err
		}
		if _, err := r.writeModule(dir); err != nil {
			return err
		}
	}

	return nil
}

// writeModule adds a module to the proxy, and returns its lines for a go.sum.
func (r *release) writeModule(dir string) (sums string, _ error) {
	v := module.Version{Path: path.Join(mainModule, dir), Version: r.version}
	mod, text, err := r.readGoMod(dir)
	switch {
	case err != nil:
		return "", err
	case mod.Module.Mod.Path != v.Path:
		return "", fmt.Errorf("the module in %s is called %s, so Go would not find it there. Call it %s", dir, mod.Module.Mod.Path, v.Path)
	case len(mod.Replace)+len(mod.Exclude) > 0:
		return "", fmt.Errorf("%s replaces or excludes a module, which its users would not. Remove that line of its go.mod", v.Path)
	}

	var archive bytes.Buffer
	if err := zip.CreateFromDir(&archive, v, filepath.Join(r.tree, dir)); err != nil {
		return "", err
	}

	version, err := module.EscapeVersion(v.Version)
	if err != nil {
		return "", err
	}

	at := filepath.Join(r.out, "proxy", v.Path, "@v")
	err = errors.Join(
		writeFile(filepath.Join(at, "list"), []byte(v.Version+"\n")),
		writeFile(filepath.Join(at, version+".info"), fmt.Appendf(nil, `{"Version":%q}`, v.Version)),
		writeFile(filepath.Join(at, version+".mod"), text),
		writeFile(filepath.Join(at, version+".zip"), archive.Bytes()),
	)
	if err != nil {
		return "", err
	}

	ofZip, zipErr := dirhash.HashZip(filepath.Join(at, version+".zip"), dirhash.DefaultHash)
	ofMod, modErr := dirhash.DefaultHash([]string{"go.mod"}, func(string) (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(text)), nil })
	return fmt.Sprintf("%[1]s %[2]s %[3]s\n%[1]s %[2]s/go.mod %[4]s\n", v.Path, v.Version, ofZip, ofMod), errors.Join(zipErr, modErr)
}

func (r *release) readGoMod(dir string) (*modfile.File, []byte, error) {
	file := filepath.Join(r.tree, dir, "go.mod")
	text, err := os.ReadFile(file)
	if err != nil {
		return nil, nil, err
	}

	mod, err := modfile.Parse(file, text, nil)
	return mod, text, err
}

// requireRelease makes a further module require the main one by its version.
func (r *release) requireRelease(dir, sums string) error {
	mod, _, err := r.readGoMod(dir)
	if err != nil {
		return err
	}
	if err := errors.Join(mod.DropReplace(mainModule, ""), mod.AddRequire(mainModule, r.version)); err != nil {
		return err
	}
	mod.Cleanup()
	others, err := os.ReadFile(filepath.Join(r.tree, dir, "go.sum"))
	if err != nil {
		return err
	}

	for name, text := range map[string][]byte{"go.mod": modfile.Format(mod.Syntax), "go.sum": append(others, sums...)} {
		if err := errors.Join(writeFile(filepath.Join(r.tree, dir, name), text), writeFile(filepath.Join(r.out, "commit", dir, name), text)); err != nil {
			return err
		}
	}

	return nil
}

// checkModules has the go command find all that the modules import and embed. It gets a cache of its own: the usual one would keep
// this archive in place of the one that is published later.
func (r *release) checkModules(ctx context.Context, dirs []string) error {
	usual, err := child.Run(ctx, r.checkout, "go", "env", "GOMODCACHE", "GOPROXY")
	if err != nil {
		return err
	}

	cache, proxy, _ := strings.Cut(strings.TrimSpace(usual.Output), "\n")
	scratch, err := os.MkdirTemp("", "release-cache")
	if err != nil {
		return err
	}
	defer os.RemoveAll(scratch)

	list := []string{
		"GOMODCACHE=" + scratch, "GOPROXY=file://" + r.out + "/proxy,file://" + cache + "/cache/download," + proxy, "GONOPROXY=none",
		"GOFLAGS=-modcacherw -buildvcs=false", "GOWORK=off", "go", "list", "-deps", "-f", "{{/* only errors */}}", "./...",
	}

	for _, dir := range append([]string{"."}, dirs...) {
		if _, err := child.Run(ctx, filepath.Join(r.tree, dir), "env", list...); err != nil {
			return fmt.Errorf("the published module in %s would not build: %w", dir, err)
		}
	}

	return nil
}
