package replay

import (
	"bytes"
	"context"
	_ "embed"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/martinelli-go/martinelli/cluster/machine/replay/internal/patch"
)

// ErrNotExact means that [Build] has built a working binary, but with Go's own runtime.
var ErrNotExact = errors.New("exact replay and slow disks are not available")

// The wrapper is the program internal/toolexec, which wraps the compiler and the linker. Its source is embedded, because a vendor
// directory has only the packages that are imported.
//
//go:embed internal/toolexec/main.go
var wrapperSource []byte

// Build compiles the tests of a package into the file output, as "go test -c" does, and links them with the patched
// runtime. All other packages come from the usual build cache. Flags are build flags, such as -tags or -cover, and GOFLAGS applies too.
//
// If the patch is not compatible with the version of Go or the flags, Build links Go's own runtime, and returns an error that
// wraps [ErrNotExact] and gives the reason.
func Build(ctx context.Context, pkg, output string, flags ...string) error {
	dir, err := os.MkdirTemp("", "martinelli-replay-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)

	// The go command would keep an existing binary, whichever runtime it has.
	if err := os.Remove(output); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}

	build := slices.Concat([]string{"test", "-c", "-vet=off", "-o", output}, flags, []string{pkg})
	wrapper, archive, reason := compileRuntime(ctx, dir, flags)
	if reason == nil {
		_, reason = goCommand(ctx, append(build, toolexec(wrapper, "link", archive))...)
		if reason == nil {
			return nil
		}
	}

	if _, err := goCommand(ctx, build...); err != nil {
		return err
	}

	return fmt.Errorf("%w: %w", ErrNotExact, reason)
}

// compileRuntime returns the paths of the program internal/toolexec, which it builds in dir, and of the patched runtime's archive.
func compileRuntime(ctx context.Context, dir string, flags []string) (wrapper, archive string, err error) {
	env, err := goCommand(ctx, "env", "GOVERSION", "GOROOT")
	if err != nil {
		return "", "", err
	}

	version, root, _ := strings.Cut(env, "\n")
	patched := filepath.Join(dir, "runtime")
	digest, err := patch.Write(version, filepath.Join(root, "src", "runtime"), patched)
	if err != nil {
		return "", "", err
	}

	wrapper = filepath.Join(dir, "toolexec.exe")
	source := filepath.Join(dir, "toolexec.go")
	if err := os.WriteFile(source, wrapperSource, 0o600); err != nil {
		return "", "", err
	}
	if _, err := goCommand(ctx, "build", "-cover=false", "-o", wrapper, source); err != nil {
		return "", "", err
	}

	// The runtime is not instrumented for coverage in the test binary, so it must not be here.
	list := []string{"-cover=false", "-export", "-f={{.Export}}", toolexec(wrapper, "compile", patched, digest), "runtime"}
	archive, err = goCommand(ctx, slices.Concat([]string{"list"}, flags, list)...)
	return wrapper, archive, err
}

// toolexec returns the -toolexec flag for a command. The go command supports quotes in this flag, but not escapes.
func toolexec(command ...string) string {
	return `-toolexec="` + strings.Join(command, `" "`) + `"`
}

func goCommand(ctx context.Context, args ...string) (string, error) {
	var stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, "go", args...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("go %s: %w\n%s", args[0], err, bytes.TrimSpace(stderr.Bytes()))
	}

	return strings.TrimSpace(string(out)), nil
}
