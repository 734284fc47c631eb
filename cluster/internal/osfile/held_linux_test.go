package osfile

import (
	"crypto/rand"
	"io"
	"os"
	"os/exec"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestOnlyAKilledHolderHasDied(t *testing.T) {
	const variable = "OSFILE_TEST_HOLDS"
	if name := os.Getenv(variable); name != "" { // the child
		_, err := Hold(name)
		require.NoError(t, err)
		require.NoError(t, os.Stdout.Close())
		_, _ = io.ReadAll(os.Stdin)
		return
	}

	name := rand.Text()
	holder := exec.CommandContext(t.Context(), os.Args[0], "-test.run", t.Name())
	holder.Env = append(os.Environ(), variable+"="+name)
	_, err := holder.StdinPipe()
	require.NoError(t, err)
	out, err := holder.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, holder.Start())

	said, _ := io.ReadAll(out)
	require.Empty(t, string(said))

	require.False(t, DiedHolding(name), "it runs")
	require.NoError(t, holder.Process.Signal(syscall.SIGSTOP))
	require.False(t, DiedHolding(name), "it is paused")
	require.NoError(t, holder.Process.Kill())
	require.Error(t, holder.Wait())
	require.True(t, DiedHolding(name))
	require.NoFileExists(t, lockPathPrefix+name)
}

func TestAHolderThatKeepsItsHoldsDiesWithThem(t *testing.T) {
	const variable = "OSFILE_TEST_KEEPS"
	if name := os.Getenv(variable); name != "" { // the child
		KeepHolds()
		release, err := Hold(name)
		require.NoError(t, err)
		release()
		require.False(t, DiedHolding(name), "it lives")

		return
	}

	name := rand.Text()
	holder := exec.CommandContext(t.Context(), os.Args[0], "-test.run", t.Name())
	holder.Env = append(os.Environ(), variable+"="+name)
	said, err := holder.CombinedOutput()
	require.NoError(t, err, "%s", said)
	require.True(t, DiedHolding(name))
}

func TestNothingProvesALivingHolderDead(t *testing.T) {
	name := rand.Text()
	path := lockPathPrefix + name
	require.False(t, DiedHolding(name), "it is on another machine")
	require.NoError(t, os.WriteFile(path, nil, 0o600))
	require.False(t, DiedHolding(name), "it is about to lock the file")

	release, err := Hold(name)
	require.NoError(t, err)
	require.False(t, DiedHolding(name), "it is in this process")

	fingerprint, err := os.ReadFile(path)
	require.NoError(t, err)
	require.NoError(t, os.Rename(path, path+".aside"))
	require.NoError(t, os.WriteFile(path, fingerprint, 0o600))
	require.False(t, DiedHolding(name), "the file is a copy")

	require.NoError(t, os.Link(path+".aside", path))
	release()
	require.NoFileExists(t, path)
	require.NoError(t, os.Rename(path+".aside", path))
	require.False(t, DiedHolding(name), "it has let go, and the file was still reached")
}
