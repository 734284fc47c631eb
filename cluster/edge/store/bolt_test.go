//go:build !js

package store

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/bbolt"
)

func place(t *testing.T) string { return filepath.Join(t.TempDir(), "made", "for it") }

func TestFilesArePrivate(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("there are no modes")
	}

	dir := place(t)
	mustOpen(t, dir)

	for path, mode := range map[string]os.FileMode{dir: 0o700, filepath.Join(dir, fileName): 0o600} {
		info, err := os.Stat(path)
		require.NoError(t, err)
		require.Equal(t, mode, info.Mode().Perm())
	}

	entries, err := os.ReadDir(dir)
	require.NoError(t, err)
	require.Len(t, entries, 1)
}

// filled returns a closed store with branch pages and free pages, and its file.
func filled(t *testing.T, want []Record) (dir string, file []byte) {
	dir = place(t)
	s := mustOpen(t, dir)
	require.NoError(t, s.Write(t.Context(), want[1:], true))
	require.NoError(t, s.Write(t.Context(), want[:1], true))
	require.NoError(t, s.Close())
	file, err := os.ReadFile(filepath.Join(dir, fileName))
	require.NoError(t, err)

	return dir, file
}

func TestDamageIsFoundOrHarmless(t *testing.T) {
	t.Parallel()

	want := numbered(100, 100)
	dir, file := filled(t, want)
	f, err := os.OpenFile(filepath.Join(dir, fileName), os.O_WRONLY, 0)
	require.NoError(t, err)
	defer f.Close()

	found := 0
	for at := range file {
		if at%os.Getpagesize() >= 100 && at%61 != 0 { // all of the headers, some of the rest
			continue
		}

		for _, flip := range []byte{0x01, 0x02, 0x80} {
			_, err = f.WriteAt([]byte{file[at] ^ flip}, int64(at))
			require.NoError(t, err)
			var all []Record
			s, err := Open(t.Context(), dir)
			if err == nil {
				all, err = load(s)
				require.NoError(t, s.Close())
			}

			if err == nil {
				require.Equal(t, want, all, "byte %d ^ %#x", at, flip)
			} else {
				require.ErrorAs(t, err, new(*DamagedError), "byte %d ^ %#x", at, flip)
				found++
			}
		}

		_, err = f.WriteAt(file[at:at+1], int64(at))
		require.NoError(t, err)
	}

	require.Greater(t, found, 1000)
}

func TestAFileThatIsCutOrForeign(t *testing.T) {
	t.Parallel()

	dir, file := filled(t, numbered(100, 100))
	page := os.Getpagesize()
	for _, content := range [][]byte{nil, file[:100], file[:page+100], file[:2*page], file[:5*page], bytes.Repeat([]byte("text"), 5000)} {
		require.NoError(t, os.WriteFile(filepath.Join(dir, fileName), content, 0o600))
		_, err := Open(t.Context(), dir)
		require.ErrorAs(t, err, new(*DamagedError), "%d bytes", len(content))
	}
}

func TestDamageWhileOpen(t *testing.T) {
	t.Parallel()

	want := numbered(100, 100)
	dir, file := filled(t, want)
	s := mustOpen(t, dir)
	path := filepath.Join(dir, fileName)
	if os.Truncate(path, 0) != nil {
		t.Skip("a mapped file cannot be cut here")
	}

	require.ErrorAs(t, s.Write(t.Context(), want, true), new(*DamagedError))
	require.ErrorAs(t, s.Load(t.Context(), nil), new(*DamagedError))
	require.NoError(t, s.Close())
	require.NoError(t, os.WriteFile(path, file, 0o600))
	holds(t, mustOpen(t, dir), want...)
}

// The check of the structure must accept whatever bbolt writes.
func TestInspectionAcceptsChurn(t *testing.T) {
	t.Parallel()

	dir := place(t)
	all := numbered(3000, 40)
	for round := range 30 {
		s := mustOpen(t, dir)
		_, err := load(s)
		require.NoError(t, err)

		var batch []Record
		for i := round * 331 % 2000; len(batch) < 400 && i < len(all); i += 1 + round%4 {
			r := all[i]
			if round%3 == 2 {
				r.Value = nil
			} else if i%97 == 0 {
				r.Value = make([]byte, 20_000)
			}

			batch = append(batch, r)
		}

		require.NoError(t, errors.Join(s.Write(t.Context(), batch, true), s.Close()))
	}
}

func TestAPageInUseMustNotBeFree(t *testing.T) {
	t.Parallel()

	dir, file := filled(t, numbered(100, 100))
	db, err := bbolt.Open(filepath.Join(dir, fileName), 0, nil)
	require.NoError(t, err)

	require.NoError(t, db.View(func(tx *bbolt.Tx) error {
		for at := 0; at < len(file); at += os.Getpagesize() {
			if nativeEndian.Uint16(file[at+8:]) == freelistPage {
				nativeEndian.PutUint64(file[at+pageHeader:], uint64(tx.Bucket(bucket).Root()))
			}
		}

		return nil
	}))

	require.NoError(t, errors.Join(db.Close(), os.WriteFile(filepath.Join(dir, fileName), file, 0o600)))
	_, err = Open(t.Context(), dir)
	require.ErrorAs(t, err, new(*DamagedError))
}
