//go:build unix

package store

import (
	"os"
	"os/exec"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

// inChild runs the test again in another process. There it returns the directory; here it returns nothing.
func inChild(t *testing.T, dir string) string {
	const variable = "STORE_TEST_DIR"
	if dir := os.Getenv(variable); dir != "" {
		return dir
	}

	cmd := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
	cmd.Env = append(os.Environ(), variable+"="+dir)
	said, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s", said)
	return ""
}

func TestAnotherProcessIsRefused(t *testing.T) {
	t.Parallel()

	dir := place(t)
	mustOpen(t, dir)
	dir = inChild(t, dir)
	if dir != "" {
		_, err := Open(t.Context(), dir)
		require.ErrorIs(t, err, ErrInUse)
	}
}

func TestNoRoomOnDisk(t *testing.T) {
	t.Parallel()

	dir := inChild(t, place(t))
	if dir == "" {
		return
	}

	require.NoError(t, syscall.Setrlimit(syscall.RLIMIT_FSIZE, &syscall.Rlimit{Cur: 1 << 20, Max: 1 << 20}))
	s := mustOpen(t, dir)
	require.ErrorIs(t, s.Write(t.Context(), numbered(2000, 1000), true), ErrFull)

	holds(t, s)
	require.NoError(t, s.Write(t.Context(), numbered(10, 10), true))
	require.NoError(t, s.Close())
	holds(t, mustOpen(t, dir), numbered(10, 10)...)
}
