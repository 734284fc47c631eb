package backup

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"io"
)

// How an incremental backup stores a file. Writer.Write passes the new file through a differ, which looks each chunk up in the
// base (chunks.go). Chain.File reads the file back through a patchReader. Both go through the base once, forward only.

// A changes file is a delta that reconstructs a file from the base's file. It is a list of steps. Each step is a varint: four
// times a byte count, plus the operation.
const (
	stepCopy = iota // copy the next bytes of the base
	stepSkip        // skip the next bytes of the base
	stepAdd         // insert the bytes that follow the step
)

// changesSuffix is appended to a file's name to form the name of its changes file.
const changesSuffix = ".changes"

// differ is an io.Writer that takes the new file, and writes its changes against the base.
type differ struct {
	splitter
	base *cursor
	dest io.Writer
	err  error

	pending bytes.Buffer
	used    int64 // bytes of the base that have been copied or skipped
	copied  int64 // the trailing copied bytes whose step has not been written yet
}

func (d *differ) Write(b []byte) (int, error) {
	d.pending.Write(b)
	rest := d.cutAll(d.pending.Bytes(), false, d.add)
	d.pending.Next(d.pending.Len() - len(rest))
	return len(b), cmp.Or(d.err, d.base.err)
}

func (d *differ) finish() error {
	d.cutAll(d.pending.Bytes(), true, d.add)
	d.endCopy()
	return cmp.Or(d.err, d.base.err)
}

// add writes the steps for one chunk. The chunk is copied if the base has the same bytes at its key, and they are not used
// up yet. Consecutive copies become one step.
func (d *differ) add(chunk []byte) {
	size := int64(len(chunk))
	if old := d.base.find(d.key, len(chunk)); d.base.offset < d.used || !bytes.Equal(old, chunk) {
		d.endCopy()
		d.writeStep(stepAdd, size, chunk)
		return
	}

	if d.base.offset > d.used {
		d.endCopy()
		d.writeStep(stepSkip, d.base.offset-d.used, nil)
	}

	d.used = d.base.offset + size
	d.copied = d.copied + size
}

// endCopy writes the step for the copies that have accumulated, if any.
func (d *differ) endCopy() {
	d.writeStep(stepCopy, d.copied, nil)
	d.copied = 0
}

func (d *differ) writeStep(op uint64, size int64, added []byte) {
	if d.err == nil && size > 0 {
		_, d.err = d.dest.Write(append(binary.AppendUvarint(nil, uint64(size)<<2|op), added...))
	}
}

var errBaseMismatch = errors.New("the changes in the backup do not fit its base: check it with siloctl verify")

// patchReader reads the file that results from applying changes to a base.
type patchReader struct {
	changes *bufio.Reader
	base    io.Reader
	step    io.LimitedReader // the remaining bytes of the current step
}

func (p *patchReader) Read(buf []byte) (int, error) {
	for p.step.N == 0 {
		step, err := binary.ReadUvarint(p.changes)
		if err != nil {
			return 0, err
		}

		p.step = io.LimitedReader{R: p.base, N: int64(step >> 2)}
		switch step & 3 {
		case stepCopy:
		case stepAdd:
			p.step.R = p.changes
		case stepSkip:
			if _, err := io.Copy(io.Discard, &p.step); err != nil {
				return 0, err
			}
		default:
			return 0, errBaseMismatch
		}
	}

	n, err := p.step.Read(buf)
	if errors.Is(err, io.EOF) {
		err = errBaseMismatch
	}

	return n, err
}
