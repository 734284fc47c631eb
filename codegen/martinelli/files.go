package main

import (
	"crypto/sha256"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
)

// files maps slash-separated paths to the contents of the files.
type files map[string][]byte

// readFiles reads the named files, and all files below the named directories.
func readFiles(fsys fs.FS, names ...string) (files, error) {
	all := files{}
	for _, name := range names {
		err := fs.WalkDir(fsys, name, func(path string, entry fs.DirEntry, err error) error {
			if err == nil && !entry.IsDir() {
				all[path], err = fs.ReadFile(fsys, path)
			}
			return err
		})
		if err != nil {
			return nil, err
		}
	}

	return all, nil
}

func (f files) hash() []byte {
	sum := sha256.New()
	for _, name := range slices.Sorted(maps.Keys(f)) {
		fmt.Fprintf(sum, "%q %d\n%s", name, len(f[name]), f[name])
	}
	return sum.Sum(nil)
}

func (f files) write(dir string) error {
	for name, text := range f {
		file := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
			return err
		}
		if err := os.WriteFile(file, text, 0o644); err != nil {
			return err
		}
	}

	return nil
}
