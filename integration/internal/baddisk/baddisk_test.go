package baddisk

import (
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestOneByteIsChanged(t *testing.T) {
	t.Parallel()

	dir := t.TempDir()
	require.NoError(t, os.Mkdir(filepath.Join(dir, "log"), 0o700))
	was := map[string]string{"small": "abc", "log/long": "defg\x00\x00\x00\x00", "empty": "", "reserved": "\x00\x00"}
	for name, text := range was {
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
	}

	had := map[string]bool{}
	for seed := range uint64(20) {
		f, err := FlipByte(dir, rand.New(rand.NewPCG(seed, 0)))
		require.NoError(t, err)
		b, err := os.ReadFile(filepath.Join(dir, f.File))
		require.NoError(t, err)
		want := []byte(was[f.File])
		require.Equal(t, want[f.At], f.Was)

		want[f.At] = f.Is
		require.NotEqual(t, f.Was, f.Is)
		require.Equal(t, want, b)

		had[f.File] = true
		require.NoError(t, os.WriteFile(filepath.Join(dir, f.File), []byte(was[f.File]), 0o600))
	}

	require.Len(t, had, 2, "what holds nothing is left alone")
	_, err := FlipByte(t.TempDir(), rand.New(rand.NewPCG(1, 0)))
	require.Error(t, err)
}

// What was not synced is gone after a power cut, and what was is there.
func TestADiskLosesPower(t *testing.T) {
	t.Parallel()
	t.Run("with flushes", func(t *testing.T) { cutPower(t, false) })
	t.Run("cheap", func(t *testing.T) { cutPower(t, true) })
}

func cutPower(t *testing.T, cheap bool) {
	d, err := Mount(t.TempDir(), cheap)
	if err != nil {
		require.ErrorIs(t, err, ErrNoImage)
		t.Skip(err)
	}
	defer func() { require.NoError(t, d.Close()) }()

	write := func(name string, sync bool) {
		f, err := os.Create(filepath.Join(d.Dir, name))
		require.NoError(t, err)
		_, err = f.WriteString("text")
		require.NoError(t, err)
		if sync {
			require.NoError(t, f.Sync())
		}

		require.NoError(t, f.Close())
	}

	write("synced", true)
	write("not", false)
	require.NoError(t, d.Cut())
	require.Error(t, os.WriteFile(filepath.Join(d.Dir, "late"), nil, 0o600))
	require.NoError(t, d.Restore())
	b, err := os.ReadFile(filepath.Join(d.Dir, "synced"))
	require.NoError(t, err)
	require.Equal(t, "text", string(b))

	b, _ = os.ReadFile(filepath.Join(d.Dir, "not"))
	require.Empty(t, b)
}
