package baddisk

import (
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
)

// Flip is a byte that was changed.
type Flip struct {
	File string `json:"file"`
	At   int64  `json:"at"`
	Was  byte   `json:"was"`
	Is   byte   `json:"is"`
}

func (f Flip) String() string {
	return fmt.Sprintf("byte %d of %s, %#02x for %#02x", f.At, f.File, f.Is, f.Was)
}

// FlipByte changes one byte in one of the files of a directory: each file is as likely, and each byte up to the
// last that is not 0, since files are longer than what is in them.
func FlipByte(dir string, r *rand.Rand) (f Flip, err error) {
	var files []string
	err = filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || !e.Type().IsRegular() {
			return err
		}
		files = append(files, path)
		return nil
	})
	if err != nil {
		return f, err
	}

	for _, i := range r.Perm(len(files)) {
		b, err := os.ReadFile(files[i])
		if err != nil {
			return f, err
		}

		used := len(strings.TrimRight(string(b), "\x00"))
		if used == 0 {
			continue
		}

		f.At = r.Int64N(int64(used))
		f.Was = b[f.At]
		f.Is = f.Was ^ byte(1+r.IntN(255))
		f.File, err = filepath.Rel(dir, files[i])
		if err != nil {
			return f, err
		}

		out, err := os.OpenFile(files[i], os.O_WRONLY, 0)
		if err != nil {
			return f, err
		}

		_, err = out.WriteAt([]byte{f.Is}, f.At)
		return f, errors.Join(err, out.Close())
	}

	return f, fmt.Errorf("nothing is stored in %s", dir)
}
