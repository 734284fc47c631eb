// Package releases checks earlier releases out and builds them, with the programs in integration/compat/testdata.
package releases

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"

	"github.com/martinelli-go/martinelli/integration/internal/child"
)

// Release is the commit of the last release, and Format what it writes.
const (
	Release = "630e351e"
	Format  = 7
)

// Earlier are the commits of the releases before it. Their silos have to stop before one of this build starts.
var Earlier = []string{"ea1da76", "2d1121a", "811117a", "2c29b50"}

// Wanted reports whether tests may build releases, which takes minutes. If not, they skip with [NotWanted].
func Wanted() bool { return os.Getenv("MARTINELLI_RELEASES") == "1" }

// NotWanted is why a test that builds a release is skipped.
const NotWanted = "it builds an earlier release: run make check-release PART=releases, or set MARTINELLI_RELEASES=1"

// rolling is the format whose program runs in rolling upgrades. Every release compiles it.
const rolling = 1

// ErrNoHistory says that the checkout lacks the release's commit.
var ErrNoHistory = errors.New("the release's commit is not in this checkout's history: fetch it, by git fetch --unshallow")

// Root is the module's directory.
func Root() (string, error) {
	b, err := exec.Command("go", "env", "GOMOD").Output()
	if err != nil {
		return "", fmt.Errorf("go env GOMOD: %w", err)
	}
	return filepath.Dir(strings.TrimSpace(string(b))), nil
}

// Program returns the path of a format's folder below the module's root.
func Program(format int) string { return fmt.Sprintf("integration/compat/testdata/format%d", format) }

// Checkout puts a commit's files into dir, with a program of integration/compat/testdata as this checkout has it. The program is
// a folder below the module's root: see [Program].
func Checkout(ctx context.Context, commit, program, dir string) error {
	root, err := Root()
	if err != nil {
		return err
	}
	if exec.CommandContext(ctx, "git", "-C", root, "cat-file", "-e", commit+"^{commit}").Run() != nil {
		return fmt.Errorf("%s: %w", commit, ErrNoHistory)
	}

	archive := exec.CommandContext(ctx, "git", "-C", root, "archive", "--format=tar", commit)
	unpack := exec.CommandContext(ctx, "tar", "-C", dir, "-x")
	unpack.Stdin, err = archive.StdoutPipe()
	if err != nil {
		return err
	}
	if err := errors.Join(unpack.Start(), archive.Run(), unpack.Wait()); err != nil {
		return fmt.Errorf("unpack commit %s: %w", commit, err)
	}
	if err := os.RemoveAll(filepath.Join(dir, program)); err != nil {
		return err
	}

	for _, part := range []string{"theatre", "cmd"} {
		if err := copyGo(filepath.Join(root, program, part), filepath.Join(dir, program, part)); err != nil {
			return err
		}
	}

	return nil
}

func copyGo(from, to string) error {
	if err := os.MkdirAll(to, 0o755); err != nil {
		return err
	}

	return filepath.WalkDir(from, func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}

		b, err := os.ReadFile(path)
		if err != nil {
			return err
		}

		return os.WriteFile(filepath.Join(to, e.Name()), b, 0o644)
	})
}

// raceFlags returns -race if this program has the race detector. The programs that it builds need the detector too:
// silos without the detector write the log faster than a silo with it can catch up.
func raceFlags() []string {
	if info, ok := debug.ReadBuildInfo(); ok && slices.Contains(info.Settings, debug.BuildSetting{Key: "-race", Value: "true"}) {
		return []string{"-race"}
	}
	return nil
}

// Build returns the path of a release's theatre command. It is built once for all checkouts, into the folder martinelli of the
// user's cache, or into this checkout's folder bin if the user has no cache. A caller with the race detector gets a build that
// has it too.
func Build(ctx context.Context, commit string) (string, error) {
	root, err := Root()
	if err != nil {
		return "", err
	}

	program, err := hash(filepath.Join(root, Program(rolling)))
	if err != nil {
		return "", err
	}

	return build(ctx, commit, "./"+Program(rolling)+"/cmd", "theatre", fmt.Sprintf("-%x", program[:6]))
}

// Sample returns the paths of a sample's command, such as ./samples/comments/cmd/comments, as a release and as this checkout
// build it. The first is cached like that of [Build], and the second is built into dir.
func Sample(ctx context.Context, commit, pkg, dir string) (released, current string, err error) {
	root, err := Root()
	if err != nil {
		return "", "", err
	}

	released, err = build(ctx, commit, pkg, path.Base(pkg), "")
	if err != nil {
		return "", "", err
	}

	current = filepath.Join(dir, path.Base(pkg))
	return released, current, child.Build(ctx, root, pkg, current, raceFlags()...)
}

// cacheFolder creates the folder martinelli in the user's cache, or this checkout's folder bin if the user has no cache.
func cacheFolder() (string, error) {
	root, err := Root()
	if err != nil {
		return "", err
	}

	folder := filepath.Join(root, "bin")
	if cache, err := os.UserCacheDir(); err == nil {
		folder = filepath.Join(cache, "martinelli")
	}

	return folder, os.MkdirAll(folder, 0o755)
}

// Source returns a folder with the files of a commit, in which this checkout's programs replace the commit's. Each program is
// a folder or a file below the module's root. All benchmarks build earlier releases in such a folder.
//
// The folder is cached like the command of [Build]. Its path stays the same, so Go compiles its packages only once. Two
// processes must not use it at the same time.
func Source(ctx context.Context, commit string, programs ...string) (string, error) {
	root, err := Root()
	if err != nil {
		return "", err
	}

	source, err := cachedSource(ctx, commit)
	if err != nil {
		return "", err
	}

	for _, program := range programs {
		if err := copyOver(filepath.Join(source, program), filepath.Join(root, program)); err != nil {
			return "", fmt.Errorf("copy %s into commit %s: %w", program, commit, err)
		}
	}

	return source, nil
}

// copyOver makes dest a copy of the file or the folder src.
func copyOver(dest, src string) error {
	info, err := os.Stat(src)
	if err != nil {
		return err
	}

	if err := errors.Join(os.RemoveAll(dest), os.MkdirAll(filepath.Dir(dest), 0o755)); err != nil {
		return err
	}

	if info.IsDir() {
		return os.CopyFS(dest, os.DirFS(src))
	}

	content, err := os.ReadFile(src)
	if err != nil {
		return err
	}

	return os.WriteFile(dest, content, 0o644)
}

// cachedSource returns the folder of a commit in the cache, and unpacks the commit if it is missing.
func cachedSource(ctx context.Context, commit string) (string, error) {
	folder, err := cacheFolder()
	if err != nil {
		return "", err
	}

	source := filepath.Join(folder, "source-"+commit)
	if _, err := os.Stat(source); err == nil {
		return source, nil
	}

	partial, err := os.MkdirTemp(folder, "release")
	if err != nil {
		return "", err
	}

	if err := Checkout(ctx, commit, Program(rolling), partial); err != nil {
		return "", errors.Join(err, os.RemoveAll(partial))
	}

	return source, errors.Join(os.Rename(partial, source), os.RemoveAll(partial))
}

// build returns the path of a command in the cache, and builds it from a commit if it is missing. variant names the sources that
// come from this checkout.
func build(ctx context.Context, commit, pkg, name, variant string) (string, error) {
	folder, err := cacheFolder()
	if err != nil {
		return "", err
	}

	exe := filepath.Join(folder, fmt.Sprintf("%s-%s-%s-%s%s", name, commit, runtime.GOOS, runtime.GOARCH, variant)) + strings.Join(raceFlags(), "")
	if _, err := os.Stat(exe); err == nil {
		return exe, nil
	}

	source, err := os.MkdirTemp(folder, "release")
	if err != nil {
		return "", err
	}

	err = Checkout(ctx, commit, Program(rolling), source)
	if err == nil {
		err = child.Build(ctx, source, pkg, name, raceFlags()...)
	}
	if err == nil {
		err = os.Rename(filepath.Join(source, name), exe) // whole at once, for who builds at the same time
	}

	return exe, errors.Join(err, os.RemoveAll(source))
}

// Regenerated builds this checkout's theatre command into dir, with the code that today's grainc generates from the
// program and its lock file. That is what most applications deploy. It returns the command's path.
func Regenerated(ctx context.Context, dir string) (exe string, err error) {
	root, err := Root()
	if err != nil {
		return "", err
	}

	// grainc needs a package of the module. The compiler then sees that one in the place of the program.
	scratch, err := os.MkdirTemp(filepath.Join(root, filepath.Dir(Program(rolling))), "scratch-")
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(scratch)) }()

	program := filepath.Join(root, Program(rolling), "theatre")
	if err := copyGo(program, scratch); err != nil {
		return "", err
	}
	if _, err := child.Run(ctx, scratch, "go", "tool", "grainc", "."); err != nil {
		return "", err
	}

	files, err := filepath.Glob(filepath.Join(scratch, "grain_gen*.go"))
	if err != nil {
		return "", err
	}

	replace := map[string]string{}
	for _, file := range files {
		b, err := os.ReadFile(file)
		if err != nil {
			return "", err
		}

		// Errors travel with the path of their package.
		b = bytes.ReplaceAll(b, []byte(filepath.Base(scratch)), fmt.Appendf(nil, "format%d/theatre", rolling))
		if err := os.WriteFile(file, b, 0o644); err != nil {
			return "", err
		}

		replace[filepath.Join(program, filepath.Base(file))] = file
	}

	overlay := filepath.Join(dir, "overlay.json")
	exe = filepath.Join(dir, "theatre")
	b, err := json.Marshal(map[string]any{"Replace": replace})
	if err := errors.Join(err, os.WriteFile(overlay, b, 0o644)); err != nil {
		return "", err
	}

	return exe, child.Build(ctx, root, "./"+Program(rolling)+"/cmd", exe, append(raceFlags(), "-overlay", overlay)...)
}

// hash is that of a folder's Go files.
func hash(dir string) (sum [sha256.Size]byte, err error) {
	all := sha256.New()
	err = filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || filepath.Ext(path) != ".go" {
			return err
		}

		b, err := os.ReadFile(path)
		fmt.Fprintf(all, "%s %d\n%s", e.Name(), len(b), b)
		return err
	})

	return [sha256.Size]byte(all.Sum(nil)), err
}
