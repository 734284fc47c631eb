package main

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/andybalholm/brotli"
	"github.com/stretchr/testify/require"
)

// The tests of samples/browser run such a program.
func TestItWritesTheProgramTwiceAndItsLoader(t *testing.T) {
	dir := t.TempDir()
	var out bytes.Buffer
	require.Zero(t, run(t.Context(), []string{"-o", dir, "-quality", "1", "../../samples/browser/testdata/echo"}, &out, &out), &out)
	program, err := os.ReadFile(filepath.Join(dir, "main.wasm"))
	require.NoError(t, err)
	packed, err := os.ReadFile(filepath.Join(dir, "main.wasm.br"))
	require.NoError(t, err)
	unpacked, err := io.ReadAll(brotli.NewReader(bytes.NewReader(packed)))
	require.NoError(t, err)
	require.True(t, bytes.Equal(program, unpacked))
	require.FileExists(t, filepath.Join(dir, "wasm_exec.js"))

	require.Equal(t, 1, run(t.Context(), []string{"-o", dir, "errors"}, &out, &out))
	require.Contains(t, out.String(), "errors is not a program")
	require.NoFileExists(t, filepath.Join(dir, "main.wasm.br"))
}

func TestWrongCommandLines(t *testing.T) {
	for _, args := range [][]string{{"a", "b"}, {"-quality", "12"}, {"-nothing"}} {
		var out bytes.Buffer
		require.Equal(t, 2, run(t.Context(), args, &out, &out), args)
		require.Contains(t, out.String(), "usage:")
	}
}
