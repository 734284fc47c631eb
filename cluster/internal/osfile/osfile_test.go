package osfile

import (
	"errors"
	"io/fs"
	"path/filepath"
	"testing"
)

// These tests use the standard library alone, because they are compiled for Windows too.

func TestOneHasTheLockAtATime(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "lock")
	for range 2 {
		held, err := Lock(path)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := Lock(path); !errors.Is(err, ErrLocked) {
			t.Fatal("a second lock:", err)
		}
		if err := held.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

func TestSyncDir(t *testing.T) {
	t.Parallel()

	dir := t.TempDir()
	if err := SyncDir(dir); err != nil {
		t.Fatal(err)
	}
	if err := SyncDir(filepath.Join(dir, "none")); !errors.Is(err, fs.ErrNotExist) {
		t.Fatal("a directory that is not there:", err)
	}
}
