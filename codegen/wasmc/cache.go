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

// This file caches compressed programs. A build never depends on the cache: if that cannot be read or written, the program is
// compressed as if there were none.

const (
	// cachedPrograms is how many files the cache keeps. An offline node takes about 2 MB.
	cachedPrograms = 16
	// slowQuality is the lowest quality that is worth a place in the cache.
	slowQuality = 6
)

// compress is wasm.Compress with the user's cache.
func compress(program []byte, quality int) []byte {
	dir, err := os.UserCacheDir()
	if err != nil || quality < slowQuality {
		return wasm.Compress(program, quality)
	}
	return cache(filepath.Join(dir, "martinelli", "brotli")).compress(program, quality)
}

// cache is a directory, which several processes may use at once. The time of a file says when it was last used.
type cache string

func (c cache) compress(program []byte, quality int) []byte {
	file := filepath.Join(string(c), fmt.Sprintf("%x-%d.br", sha256.Sum256(program), quality))
	if packed, err := os.ReadFile(file); err == nil && unpacksTo(packed, program) {
		_ = os.Chtimes(file, time.Time{}, time.Now())
		return packed
	}

	packed := wasm.Compress(program, quality)
	_ = c.store(file, packed)
	return packed
}

// unpacksTo detects a file that a crash or a full disk has damaged.
func unpacksTo(packed, program []byte) bool {
	unpacked, err := io.ReadAll(io.LimitReader(brotli.NewReader(bytes.NewReader(packed)), int64(len(program))+1))
	return err == nil && bytes.Equal(unpacked, program)
}

func (c cache) store(file string, packed []byte) error {
	if err := os.MkdirAll(string(c), 0o700); err != nil {
		return err
	}

	c.makeRoom()
	part, err := os.CreateTemp(string(c), "part-")
	if err != nil {
		return err
	}
	defer os.Remove(part.Name())

	_, err = part.Write(packed)
	if err := errors.Join(err, part.Close()); err != nil {
		return err
	}

	return os.Rename(part.Name(), file)
}

// makeRoom removes the files that were used least recently, so that one more fits. That includes what killed processes have left.
func (c cache) makeRoom() {
	entries, _ := os.ReadDir(string(c))
	var files []os.FileInfo
	for _, entry := range entries {
		if info, err := entry.Info(); err == nil {
			files = append(files, info)
		}
	}

	slices.SortFunc(files, func(a, b os.FileInfo) int { return a.ModTime().Compare(b.ModTime()) })
	for _, old := range files[:max(0, len(files)+1-cachedPrograms)] {
		_ = os.Remove(filepath.Join(string(c), old.Name()))
	}
}
