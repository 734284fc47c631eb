package replay

import (
	"context"
	"crypto/rand"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"syscall"
	"time"
)

// memoryVariable is the environment variable that holds the memory limit in MiB. Its presence also enables the patched runtime.
const memoryVariable = "MARTINELLI_REPLAY_MIB"

// DefaultMemory is the memory limit of a [Command], in MiB.
const DefaultMemory = 4096

// OutOfMemory begins the line that a process prints before it exits at its memory limit.
const OutOfMemory = "the seed has exceeded its memory limit"

// MemoryLimit returns an entry for the Env of a [Command] that sets its memory limit. With exact replay no garbage is
// collected, so the limit applies to the sum of all allocations.
func MemoryLimit(mib int) string { return memoryVariable + "=" + strconv.Itoa(mib) }

// MakeTempDir creates a directory for the TMPDIR of a [Command]. Unlike that of os.MkdirTemp, its name has a fixed length.
// Code that resolves symbolic links allocates a string for each parent directory, whose size shifts later addresses.
func MakeTempDir() (string, error) {
	dir := filepath.Join(os.TempDir(), "martinelli-"+rand.Text()[:12])
	return dir, os.Mkdir(dir, 0o700)
}

// Command returns the command that runs one seed in a binary from [Build]. Callers may append to its Env.
// When ctx ends, the process prints the stacks of its goroutines and exits. On Windows it is killed.
func Command(ctx context.Context, binary string, args ...string) *exec.Cmd {
	// These three features of the runtime depend on real time or on the thread.
	debug := "asyncpreemptoff=1,updatemaxprocs=0,memprofilerate=0"
	if inherited := os.Getenv("GODEBUG"); inherited != "" {
		debug = inherited + "," + debug
	}

	cmd := exec.CommandContext(ctx, binary, args...)

	// Loading and formatting another time zone causes different allocations, which would shift the schedule.
	cmd.Env = append(os.Environ(), "TZ=UTC", "GOMAXPROCS=1", "GOGC=off", "GOMEMLIMIT=off", "GODEBUG="+debug, MemoryLimit(DefaultMemory))
	cmd.Cancel = func() error {
		if cmd.Process.Signal(syscall.SIGQUIT) != nil {
			return cmd.Process.Kill()
		}
		return nil
	}

	cmd.WaitDelay = 10 * time.Second
	return cmd
}
