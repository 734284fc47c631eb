package replay_test

import (
	"bufio"
	"bytes"
	"context"
	cryptorand "crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/machine/replay"
)

var (
	errAllocatedAtStart = fmt.Errorf("an object of %d", 1)
	drawnAtStart        = cryptorand.Text()
	kept                [][]byte
	escaped             any
)

// TestChild is the process that the other tests start.
func TestChild(t *testing.T) {
	t.Parallel()

	role := os.Getenv("REPLAY_CHILD")
	seed, _ := strconv.ParseUint(role, 10, 64)
	if role == "greedy setup" {
		for range 100 {
			kept = append(kept, make([]byte, 4<<20))
		}
		return
	}

	replay.Test(t, seed, func(t *testing.T) {
		switch role {
		case "":
		case "exact":
			fmt.Println("exact:", replay.Exact())
		case "allocations":
			requireStep[int8](t)
			requireStep[[2]int](t)
			requireStep[*int](t)
			requireStep[[10]*int](t)
			requireStep[[100]int](t)
		case "dirty":
			fillFreshMemory(t)
			printTrace(t)
		case "greedy":
			for range 100 {
				kept = append(kept, make([]byte, 4<<20))
			}
			fallthrough
		case "endless":
			fmt.Println("looping")
			for {
				runtime.Gosched()
			}
		default:
			printTrace(t)
		}
	})
}

// requireStep checks that a goroutine can be preempted where it allocates a T. The runtime has a function for each small size.
func requireStep[T any](t *testing.T) {
	before := replay.Steps()
	escaped = new(T)
	after := replay.Steps()

	require.Greater(t, after, before, "%T", escaped)
}

// fillFreshMemory checks that 200 MiB of new objects are cleared, and overwrites them.
func fillFreshMemory(t *testing.T) {
	for range 200 {
		fresh := make([]byte, 1<<20)
		require.Equal(t, len(fresh), bytes.Count(fresh, []byte{0}))

		for i := 0; i < len(fresh); i += 512 {
			fresh[i] = 1
		}
	}
}

// printTrace prints a digest of everything that differs between runs under Go's own runtime.
func printTrace(t *testing.T) {
	replay.Preempt(5, time.Millisecond)
	trace := sha256.New()
	dir := t.TempDir()

	if runtime.GOOS == "linux" {
		fmt.Fprintln(trace, drawnAtStart, time.Now())
	}

	pointers := map[*int]int{}
	var mu sync.Mutex
	var workers sync.WaitGroup
	for i := range 200 {
		workers.Go(func() {
			require.NoError(t, os.WriteFile(filepath.Join(dir, strconv.Itoa(i)), nil, 0o600))
			chosen := 0
			select {
			case <-time.After(time.Second):
			case <-time.After(time.Second):
				chosen = 1
			}

			mu.Lock()
			defer mu.Unlock()

			time.Sleep(time.Millisecond)
			runtime.GC()
			pointers[&i] = chosen

			for key, value := range pointers {
				fmt.Fprintln(trace, key, *key, value, rand.Int(), cryptorand.Text(), time.Now().UnixNano())
			}
		})
	}

	workers.Wait()
	fmt.Printf("trace %x %d %p\n", trace.Sum(nil), replay.Steps(), errAllocatedAtStart)
}

func child(ctx context.Context, binary, role string, env ...string) *exec.Cmd {
	cmd := replay.Command(ctx, binary, "-test.run=^TestChild$")
	cmd.Env = append(append(cmd.Env, "REPLAY_CHILD="+role), env...)
	return cmd
}

func output(t *testing.T, cmd *exec.Cmd) string {
	t.Helper()
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s", out)
	return string(out)
}

// The test is not parallel, because it changes the time zone that its children inherit.
func TestPatchedRuntime(t *testing.T) {
	binary := filepath.Join(t.TempDir(), "patched.exe")
	err := replay.Build(t.Context(), ".", binary)
	if errors.Is(err, replay.ErrNotExact) && !strings.HasPrefix(runtime.Version(), "go1.27") {
		t.Skip(err)
	}

	require.NoError(t, err)

	t.Run("a seed repeats in any environment", func(t *testing.T) {
		trace := regexp.MustCompile(`trace .*`)
		want := trace.FindString(output(t, child(t.Context(), binary, "1")))
		require.NotEqual(t, want, trace.FindString(output(t, child(t.Context(), binary, "2"))))

		t.Setenv("TZ", "Asia/Tokyo")
		for i := range 10 {
			cmd := child(t.Context(), binary, "1")
			if i%2 == 0 {
				cmd.Env = append(cmd.Env, "TMPDIR="+filepath.Dir(binary))
				cmd.Args = append(cmd.Args, "-test.v")
			}

			for j := range 40 * i {
				cmd.Env = append(cmd.Env, fmt.Sprintf("PADDING_%d=%*d", j, j, j))
				cmd.Args = append(cmd.Args, strconv.Itoa(j))
			}

			require.Equal(t, want, trace.FindString(output(t, cmd)), "run %d", i)
		}
	})

	t.Run("a seed repeats in the memory of an earlier one", func(t *testing.T) {
		trace := regexp.MustCompile(`trace .*`)
		want := trace.FindString(output(t, child(t.Context(), binary, "dirty")))
		require.NotEmpty(t, want)

		var pool replay.HeapPool
		for range 2 {
			cmd := child(t.Context(), binary, "dirty")
			release := pool.Lend(cmd)
			require.Equal(t, want, trace.FindString(output(t, cmd)))
			release()
		}
	})

	t.Run("memory is limited with either runtime", func(t *testing.T) {
		for _, binary := range []string{binary, os.Args[0]} {
			out, err := child(t.Context(), binary, "greedy", replay.MemoryLimit(300)).CombinedOutput()
			require.Error(t, err)
			require.Contains(t, string(out), replay.OutOfMemory+" of 300 MiB")
		}
	})

	t.Run("memory is limited before the simulation begins", func(t *testing.T) {
		out, err := child(t.Context(), binary, "greedy setup", replay.MemoryLimit(300)).CombinedOutput()
		require.Error(t, err)
		require.Contains(t, string(out), replay.OutOfMemory+" of 300 MiB")
	})

	t.Run("a cancelled process prints its stacks", func(t *testing.T) {
		if runtime.GOOS == "windows" {
			t.Skip("Windows has no SIGQUIT")
		}

		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()

		cmd := child(ctx, binary, "endless")
		out, err := cmd.StdoutPipe()
		require.NoError(t, err)
		cmd.Stderr = cmd.Stdout
		require.NoError(t, cmd.Start())
		require.True(t, bufio.NewScanner(out).Scan())

		cancel()
		stacks, _ := io.ReadAll(out)
		require.Error(t, cmd.Wait())
		require.Contains(t, string(stacks), "replay_test.TestChild")
	})

	t.Run("an allocation of any size is a step", func(t *testing.T) {
		output(t, child(t.Context(), binary, "allocations"))
	})

	t.Run("a later build from the same cache has no patch", func(t *testing.T) {
		plain := filepath.Join(t.TempDir(), "plain.exe")
		output(t, exec.Command("go", "test", "-c", "-vet=off", "-o", plain))
		require.Contains(t, output(t, child(t.Context(), binary, "exact")), "exact: true")
		require.Contains(t, output(t, child(t.Context(), plain, "exact")), "exact: false")
	})
}

func TestTemporaryDirectoriesHaveNamesOfOneLength(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	lengths := map[int]bool{}
	for range 100 {
		dir, err := replay.MakeTempDir()
		require.NoError(t, err)
		require.NoError(t, os.Remove(dir))
		lengths[len(dir)] = true
	}

	require.Len(t, lengths, 1)
}

func TestAnUnknownVersionOfGoBuildsWithoutThePatch(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("the fake go command is a shell script")
	}
	installed, err := exec.LookPath("go")
	require.NoError(t, err)
	dir := t.TempDir()
	script := fmt.Sprintf("#!/bin/sh\nif [ $1 = env ]; then echo go1.99.0; else exec %q \"$@\"; fi\n", installed)
	require.NoError(t, os.WriteFile(filepath.Join(dir, "go"), []byte(script), 0o700))
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))

	binary := filepath.Join(dir, "test")
	err = replay.Build(t.Context(), ".", binary)
	require.ErrorIs(t, err, replay.ErrNotExact)
	require.ErrorContains(t, err, "go1.99.0")
	require.Contains(t, output(t, child(t.Context(), binary, "exact")), "exact: false")

	err = replay.Build(t.Context(), "./missing", binary)
	require.Error(t, err)
	require.NotErrorIs(t, err, replay.ErrNotExact)
}
