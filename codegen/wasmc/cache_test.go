package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/codegen/wasm"
)

var program = []byte(strings.Repeat("a program, and the same program again. ", 100))

func (c cache) files(t *testing.T) []string {
	files, err := filepath.Glob(filepath.Join(string(c), "*"))
	require.NoError(t, err)
	return files
}

func TestTheCacheServesOnlyTheSameProgramAndQuality(t *testing.T) {
	t.Parallel()

	c := cache(filepath.Join(t.TempDir(), "new"))
	best := wasm.Compress(program, 11)
	fastest := wasm.Compress(program, 0)
	require.NotEqual(t, best, fastest)
	require.Equal(t, best, c.compress(program, 11))
	require.NoError(t, os.WriteFile(c.files(t)[0], fastest, 0o600)) // Only the cache can give this result.
	require.Equal(t, fastest, c.compress(program, 11))
	require.Equal(t, wasm.Compress(program, 9), c.compress(program, 9))
	require.Equal(t, wasm.Compress(program[1:], 11), c.compress(program[1:], 11))
}

func TestADamagedFileIsReplaced(t *testing.T) {
	t.Parallel()

	c := cache(t.TempDir())
	packed := c.compress(program, 11)
	file := c.files(t)[0]
	for _, damaged := range [][]byte{
		nil,
		packed[:len(packed)-1],
		make([]byte, len(packed)),
		append(packed[:len(packed):len(packed)], 0),
		wasm.Compress(program[1:], 11),
	} {
		require.NoError(t, os.WriteFile(file, damaged, 0o600))
		require.Equal(t, packed, c.compress(program, 11))
		stored, err := os.ReadFile(file)
		require.NoError(t, err)
		require.Equal(t, packed, stored)
	}

	require.Equal(t, packed, cache(file).compress(program, 11), "the cache's directory cannot be made")
}

func TestTheCacheKeepsWhatWasUsedLast(t *testing.T) {
	t.Parallel()

	c := cache(t.TempDir())
	c.compress(program, 6)
	kept := c.files(t)[0]
	require.NoError(t, os.Chtimes(kept, time.Time{}, time.Unix(1, 0)))

	for i := range 2 * maxCachedPrograms {
		left := filepath.Join(string(c), fmt.Sprint("part-", i))
		require.NoError(t, os.WriteFile(left, nil, 0o600))
		require.NoError(t, os.Chtimes(left, time.Time{}, time.Unix(2, 0)))
	}

	c.compress(program, 6)
	c.compress(program[1:], 6)
	require.Len(t, c.files(t), maxCachedPrograms)
	require.FileExists(t, kept)
}
