package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/mod/modfile"
)

// This file is "martinelli vendor". It copies Martinelli's module into the application, and points go.mod at the copy. Unlike the
// directory that go mod vendor writes, the copy is a complete module, so every go command works without the clone.

// vendorDir is where the copy is. It has its own go.mod, so patterns such as ./... and the watcher of dev leave it out.
const vendorDir = "third_party/martinelli"

// vendorCommand creates or replaces the copy.
type vendorCommand struct {
	clone string // "" for the module that the application uses
}

func (c *vendorCommand) run(ctx context.Context, out io.Writer) error {
	p, err := findProject(out)
	if err != nil {
		return err
	}

	clone, err := c.source(ctx, p)
	if err != nil {
		return err
	}

	all, err := vendoredFiles(ctx, clone)
	if err != nil {
		return fmt.Errorf("read %s: %w", clone, err)
	}

	// With the hash, go.mod changes whenever the copy does, so a running dev rebuilds.
	note := fmt.Sprintf("// copied by martinelli vendor: %shash %x", describeCommit(ctx, clone), all.hash()[:6])
	goMod, err := p.goModForCopy(note)
	if err != nil {
		return err
	}
	if err := p.replaceCopy(all); err != nil {
		return err
	}
	if err := os.WriteFile(p.path("go.mod"), goMod, 0o644); err != nil {
		return err
	}
	if err := p.run(ctx, ".", "go", "mod", "tidy"); err != nil {
		return fmt.Errorf("%w. The copy is in %s: fix the cause, and run go mod tidy", err, vendorDir)
	}

	if exists(p.path("vendor", "modules.txt")) { // Otherwise the go command would keep using the old code in the vendor directory.
		if err := p.run(ctx, ".", "go", "mod", "vendor"); err != nil {
			return err
		}
	}

	fmt.Fprintf(out, "copied Martinelli from %s. Commit %s, go.mod and go.sum. The manual is in %[2]s/docs\n", clone, vendorDir)
	return nil
}

// source returns the directory to copy, after checking that the copy may replace the contents of vendorDir.
func (c *vendorCommand) source(ctx context.Context, p project) (clone string, err error) {
	const advice = "Name a clone of Martinelli, as in: go tool martinelli vendor ../martinelli"
	clone = c.clone
	if clone == "" {
		// Without -mod=readonly, the module would have no directory in an application with a vendor directory.
		clone, err = p.goOutput(ctx, "list", "-mod=readonly", "-find", "-f", "{{.Module.Dir}}", framework+"/grains")
		if err != nil {
			return "", fmt.Errorf("%w. %s", err, advice)
		}
	}

	clone, err = filepath.Abs(clone)
	if err != nil {
		return "", err
	}

	sourceInfo, _ := os.Stat(clone)
	destInfo, _ := os.Stat(p.path(vendorDir))
	switch {
	case !isFramework(clone):
		return "", fmt.Errorf("%s does not have the module %s. %s", clone, framework, advice)
	case os.SameFile(sourceInfo, destInfo):
		return "", fmt.Errorf("the application already uses %s. To upgrade that copy, give its source. %s", vendorDir, advice)
	case destInfo != nil && (!isFramework(p.path(vendorDir)) || exists(p.path(vendorDir, ".git"))):
		return "", fmt.Errorf("%s is not a copy that this command has made. Move it away first", vendorDir)
	}

	return clone, nil
}

func isFramework(dir string) bool {
	text, _ := os.ReadFile(filepath.Join(dir, "go.mod"))
	return modfile.ModulePath(text) == framework
}

// vendoredFiles reads the files of a clone that an application may need.
func vendoredFiles(ctx context.Context, clone string) (files, error) {
	names, err := listClone(ctx, clone)
	if err != nil {
		return nil, err
	}

	all := files{}
	for _, name := range slices.DeleteFunc(names, isForMaintainers) {
		file := filepath.Join(clone, name)
		if info, err := os.Lstat(file); errors.Is(err, fs.ErrNotExist) || err == nil && !info.Mode().IsRegular() {
			continue // git also lists links, and files that were deleted since the last commit
		}

		all[name], err = os.ReadFile(file)
		if err != nil {
			return nil, err
		}
	}

	return all, nil
}

// listClone returns the paths of the files that git does not ignore. For a directory without git, it returns all files.
func listClone(ctx context.Context, clone string) (names []string, err error) {
	if exists(filepath.Join(clone, ".git")) {
		listed, err := gitOutput(ctx, clone, "ls-files", "-z", "--cached", "--others", "--exclude-standard")
		return strings.Split(strings.TrimSuffix(listed, "\x00"), "\x00"), err
	}

	err = fs.WalkDir(os.DirFS(clone), ".", func(name string, entry fs.DirEntry, err error) error {
		if err == nil && entry.IsDir() && entry.Name() == "node_modules" {
			return fs.SkipDir
		}
		names = append(names, name)
		return err
	})

	return names, err
}

// isForMaintainers reports whether a file serves only to develop Martinelli itself. The tests of the template are part of this command.
func isForMaintainers(name string) bool {
	if strings.HasPrefix(framework+"/"+name, templatePath+"/") {
		return false
	}

	isIn := func(dir string) bool { return strings.HasPrefix(name, dir+"/") }
	return name[0] == '.' || strings.HasSuffix(name, "_test.go") || strings.Contains(name, "/testdata/") ||
		slices.ContainsFunc([]string{"bin", "integration", "cluster/web/test"}, isIn)
}

// describeCommit returns "commit ID, ", or "" for a directory without git.
func describeCommit(ctx context.Context, clone string) string {
	if !exists(filepath.Join(clone, ".git")) {
		return ""
	}

	id, err := gitOutput(ctx, clone, "describe", "--always", "--tags", "--dirty")
	if err != nil { // It has no commit yet.
		return ""
	}

	return "commit " + strings.TrimSpace(id) + ", "
}

func gitOutput(ctx context.Context, dir string, args ...string) (string, error) {
	var stdout, stderr strings.Builder
	cmd := project{dir: dir}.command(ctx, ".", "git", args...)
	cmd.Stdout, cmd.Stderr = &stdout, &stderr

	if err := cmd.Run(); err != nil {
		return "", fmt.Errorf("git %s: %w. %s", args[0], err, strings.TrimSpace(stderr.String()))
	}

	return stdout.String(), nil
}

// goModForCopy returns the text of go.mod with the copy in place of Martinelli's module, and of its other modules that go.mod
// replaces with a directory.
func (p project) goModForCopy(note string) ([]byte, error) {
	text, err := os.ReadFile(p.path("go.mod"))
	if err != nil {
		return nil, err
	}

	mod, err := modfile.Parse("go.mod", text, nil)
	if err != nil {
		return nil, err
	}

	modules := []string{framework}
	for _, r := range mod.Replace {
		if strings.HasPrefix(r.Old.Path, framework+"/") && r.New.Version == "" {
			modules = append(modules, r.Old.Path)
		}
	}

	for _, module := range modules {
		if err := mod.AddReplace(module, "", "./"+vendorDir+strings.TrimPrefix(module, framework), ""); err != nil {
			return nil, err
		}
	}
	mod.Cleanup()

	for _, r := range mod.Replace {
		if r.Old.Path == framework {
			r.Syntax.Suffix = []modfile.Comment{{Token: note, Suffix: true}}
		}
	}

	return mod.Format()
}

// replaceCopy replaces the vendored copy. It writes the new copy in full before it touches the old one, because this command is
// built from the old copy, so a full disk must not damage it.
func (p project) replaceCopy(all files) error {
	scratch := p.path(devDir, "vendor")
	next := filepath.Join(scratch, "next")
	previous := filepath.Join(scratch, "last")
	defer os.RemoveAll(scratch)

	if err := errors.Join(os.MkdirAll(p.path(devDir), 0o700), os.RemoveAll(scratch), all.write(next)); err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(p.path(vendorDir)), 0o755); err != nil {
		return err
	}
	if err := os.Rename(p.path(vendorDir), previous); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}

	if err := os.Rename(next, p.path(vendorDir)); err != nil {
		_ = os.Rename(previous, p.path(vendorDir)) // There may be no previous copy.
		return err
	}

	return nil
}
