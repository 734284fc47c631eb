package osfile

import (
	"crypto/rand"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

// leftBehind makes the file of a holder that has died, and returns its name and fingerprint.
func leftBehind(t *testing.T) (name, fingerprint string) {
	name = rand.Text()
	f, err := os.Create(lockPathPrefix + name)
	require.NoError(t, err)
	t.Cleanup(func() { _ = os.Remove(f.Name()) })
	fingerprint, err = lockAndFingerprint(int(f.Fd()), name)
	require.NoError(t, err)

	_, err = f.WriteString(fingerprint)
	require.NoError(t, err)
	require.NoError(t, f.Close())
	return name, fingerprint
}

func TestAStampFitsOnlyItsBootMountAndName(t *testing.T) {
	name, _ := leftBehind(t)
	var file unix.Stat_t
	require.NoError(t, unix.Stat(lockPathPrefix+name, &file))
	require.True(t, DiedHolding(name))

	boot, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	require.NoError(t, err)
	for what, part := range map[string]string{"boot": string(boot), "mount": fmt.Sprintf(" %d ", file.Dev)} {
		name, fingerprint := leftBehind(t)
		require.NoError(t, os.WriteFile(lockPathPrefix+name, []byte(strings.Replace(fingerprint, part, " other ", 1)), 0o600))
		require.False(t, DiedHolding(name), "it is of another %s", what)
	}

	name, _ = leftBehind(t)
	require.NoError(t, os.Rename(lockPathPrefix+name, lockPathPrefix+name+"2"))
	require.False(t, DiedHolding(name+"2"), "it is of another run")
}

func TestAFileOfAnotherAccountProvesNothing(t *testing.T) {
	name, _ := leftBehind(t)
	if err := os.Chown(lockPathPrefix+name, os.Geteuid()+1, -1); err != nil {
		t.Skip("this account cannot give a file away:", err)
	}
	require.False(t, DiedHolding(name))
}

func TestAFileOutsideOfTmpfsGetsNoStamp(t *testing.T) {
	f, err := os.Open("/proc/self/status") // it belongs to this account
	require.NoError(t, err)
	defer f.Close()
	_, err = lockAndFingerprint(int(f.Fd()), "held")
	require.ErrorContains(t, err, "tmpfs")
}
