package table

import (
	"bufio"
	"cmp"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/martinelli-go/martinelli/cluster/charset"
)

// Max is the maximum size of a table in bytes, after decompression. A small gzip file can expand to any size.
const Max = 256 << 20

// Open reads the table NAME.csv or NAME.csv.gz of a directory. If both are there, they must hold the same
// bytes. The header must have the required columns.
// Errors: [*Error], [*GzipError], and [*fs.PathError], which wraps [fs.ErrNotExist] if there is neither.
//
// Time and memory grow with the uncompressed size of the file.
func Open(dir, name string, required ...string) (*Table, error) {
	files, err := find(dir, name)
	if err != nil {
		return nil, err
	}

	file := files[0]
	raw, err := read(file)
	if err != nil {
		return nil, err
	}

	for _, other := range files[1:] {
		otherRaw, err := read(other)
		if err != nil {
			return nil, err
		}
		if otherRaw != raw {
			return nil, &Error{File: file, What: "beside " + filepath.Base(other), Err: ErrTwoFiles, Next: "remove the one that is out of date"}
		}
	}

	text, encodingHint, err := decode(file, raw)
	if err != nil {
		return nil, err
	}

	return parse(file, charset.Newlines(text), encodingHint, required)
}

// find lists the files with that name, ignoring case.
func find(dir, name string) ([]string, error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}

	var files []string
	for _, e := range entries {
		if strings.EqualFold(e.Name(), name+".csv") || strings.EqualFold(e.Name(), name+".csv.gz") {
			files = append(files, filepath.Join(dir, e.Name()))
		}
	}

	if len(files) == 0 {
		return nil, &fs.PathError{Op: "open", Path: filepath.Join(dir, name+".csv"), Err: fs.ErrNotExist}
	}

	slices.SortFunc(files, func(a, b string) int { return cmp.Or(cmp.Compare(len(a), len(b)), cmp.Compare(a, b)) })
	return files, nil
}

// read returns the contents of a file, decompressed.
func read(file string) (string, error) {
	tooLong := &Error{File: file, Err: ErrTooLong, Next: fmt.Sprintf("keep it under %d MiB", Max>>20)}
	f, err := os.Open(file)
	if err != nil {
		return "", err
	}
	defer f.Close()

	info, err := f.Stat()
	if err != nil {
		return "", err
	}
	if info.Size() > Max {
		return "", tooLong
	}

	var b strings.Builder
	if !strings.EqualFold(filepath.Ext(file), ".gz") {
		b.Grow(int(info.Size()) + 1)
		_, err := io.Copy(&b, io.LimitReader(f, Max+1))
		if err == nil && b.Len() > Max {
			err = tooLong
		}

		return b.String(), err
	}

	z, err := gzip.NewReader(bufio.NewReader(f))
	if err == nil {
		_, err = io.Copy(&b, io.LimitReader(z, Max+1))
	}

	if _, ok := errors.AsType[*fs.PathError](err); ok {
		return "", err
	}
	if err != nil {
		return "", &GzipError{File: file, Err: err}
	}
	if b.Len() > Max {
		return "", tooLong
	}

	return b.String(), nil
}
