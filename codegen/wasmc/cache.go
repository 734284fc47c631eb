package main

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/andybalholm/brotli"

	"github.com/martinelli-go/martinelli/codegen/wasm"
)

// This file caches compressed programs. A build never depends on the cache: if the cache cannot be read or written, the program
// is compressed as if there were no cache.

const (
	// maxCachedPrograms is how many files the cache keeps. The edge node of the TypeScript client takes about 2 MB.
	maxCachedPrograms = 16
	// minCachedQuality is the lowest compression quality that is slow enough to be worth caching.
	minCachedQuality = 6
)

// compress is like wasm.Compress, but uses the user's cache.
func compress(program []byte, quality int) []byte {
	dir, err := os.UserCacheDir()
	if err != nil || quality < minCachedQuality {
		return wasm.Compress(program, quality)
	}
	return cache(filepath.Join(dir, "martinelli", "brotli")).compress(program, quality)
}

// cache is a directory, which several processes may use at once. A file's modification time records when it was last used.
type cache string

func (c cache) compress(program []byte, quality int) []byte {
	file := filepath.Join(string(c), fmt.Sprintf("%x-%d.br", sha256.Sum256(program), quality))
	if compressed, err := os.ReadFile(file); err == nil && decompressesTo(compressed, program) {
		_ = os.Chtimes(file, time.Time{}, time.Now())
		return compressed
	}

	compressed := wasm.Compress(program, quality)
	_ = c.store(file, compressed)
	return compressed
}

// decompressesTo reports whether compressed decompresses to program. It detects a file that a crash or a full disk has damaged.
func decompressesTo(compressed, program []byte) bool {
	decompressed, err := io.ReadAll(io.LimitReader(brotli.NewReader(bytes.NewReader(compressed)), int64(len(program))+1))
	return err == nil && bytes.Equal(decompressed, program)
}

func (c cache) store(file string, compressed []byte) error {
	if err := os.MkdirAll(string(c), 0o700); err != nil {
		return err
	}

	c.evict()
	temp, err := os.CreateTemp(string(c), "part-")
	if err != nil {
		return err
	}
	defer os.Remove(temp.Name())

	_, err = temp.Write(compressed)
	if err := errors.Join(err, temp.Close()); err != nil {
		return err
	}

	return os.Rename(temp.Name(), file)
}

// evict removes the least recently used files, so that one more fits. That includes temporary files that killed processes have
// left behind.
func (c cache) evict() {
	entries, _ := os.ReadDir(string(c))
	var files []os.FileInfo
	for _, entry := range entries {
		if info, err := entry.Info(); err == nil {
			files = append(files, info)
		}
	}

	slices.SortFunc(files, func(a, b os.FileInfo) int { return a.ModTime().Compare(b.ModTime()) })
	for _, old := range files[:max(0, len(files)+1-maxCachedPrograms)] {
		_ = os.Remove(filepath.Join(string(c), old.Name()))
	}
}
