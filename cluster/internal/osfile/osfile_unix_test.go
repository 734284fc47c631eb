//go:build unix

package osfile

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

// A child process has copies of all descriptors between its fork and its exec.
func TestCloseUnlocksWhileAChildHasTheFile(t *testing.T) {
	t.Parallel()

	path := filepath.Join(t.TempDir(), "lock")
	f, err := os.Create(path)
	if err != nil {
		t.Fatal(err)
	}

	inherited, err := syscall.Dup(int(f.Fd()))
	if err != nil {
		t.Fatal(err)
	}
	defer syscall.Close(inherited)

	held, err := lock(f)
	err = errors.Join(err, held.Close())
	if err != nil {
		t.Fatal(err)
	}

	held, err = Lock(path)
	if err != nil {
		t.Fatal("the next lock:", err)
	}
	if err := held.Close(); err != nil {
		t.Fatal(err)
	}
}
