package silo

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/consensus"
)

// A clock that was set back must not make an incarnation look older than the one before it.
func TestIncarnationsGrow(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	for name, c := range map[string]Config{
		"on disk":   {DataDir: dir, Memory: NewMemory()},
		"in memory": {Memory: NewMemory()},
	} {
		now := time.Now()
		_, first, err := c.nextIncarnation(now)
		require.NoError(t, err, name)
		if c.DataDir != "" {
			c.Memory = NewMemory() // another process
		}

		last, second, err := c.nextIncarnation(now.Add(-time.Hour))
		require.NoError(t, err, name)
		require.Equal(t, first, last, name)
		require.Greater(t, second, first, name)
	}
}

// What a power cut left of the number in the first release does not keep a silo from starting.
func TestTornIncarnation(t *testing.T) {
	t.Parallel()
	for _, left := range []string{"", "\n", "17", "1\n", "rubbish", strings.Repeat("\x00", 20)} {
		dir := t.TempDir()
		_, first, err := Config{DataDir: dir, Memory: NewMemory()}.nextIncarnation(time.Now())
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(filepath.Join(dir, "incarnation"), []byte(left), 0o644))
		_, second, err := Config{DataDir: dir, Memory: NewMemory()}.nextIncarnation(time.Now().Add(-time.Hour))
		require.NoError(t, err, "%q", left)
		require.Greater(t, second, first, "%q", left)
	}
}

// A silo whose disk does nothing says so by a typed error, wherever its start meets that first.
func TestStartOnADiskThatFails(t *testing.T) {
	t.Parallel()

	disk := NewDisk()
	c := Config{DataDir: "data", Disk: disk, Memory: NewMemory()}
	disk.CutPower(0, 1)
	_, _, err := c.nextIncarnation(time.Now())
	require.ErrorAs(t, err, new(*consensus.DiskFailed))

	_, err = Start(t.Context(), Config{DataDir: "data", Disk: disk, Network: NewNetwork(), Advertise: "a:1"})
	require.ErrorAs(t, err, new(*consensus.DiskFailed))
}
