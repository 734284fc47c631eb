package backup

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"io"
)

// How an incremental backup stores a file. Writer.Write passes the new file through a differ, which looks each piece up in
// the base (pieces.go). Chain.File reads the file back through patched. Both go through the base once, forward only.

// A file of changes makes a file from that of the base. It is a list of steps. Each is a varint: four times a number of bytes,
// plus what to do with them.
const (
	stepCopy = iota // the next bytes of the base
	stepSkip        // leave the next bytes of the base out
	stepAdd         // the bytes that follow the step
)

// changesSuffix follows the name of a file in that of its changes.
const changesSuffix = ".changes"

// differ is an io.Writer that takes the new file, and writes its changes against the base.
type differ struct {
	cutter
	base *cursor
	to   io.Writer
	err  error

	uncut  bytes.Buffer
	used   int64 // bytes of the base that are copied or skipped
	copied int64 // the last of those, whose step is not written yet
}

func (d *differ) Write(b []byte) (int, error) {
	d.uncut.Write(b)
	rest := d.cutAll(d.uncut.Bytes(), false, d.add)
	d.uncut.Next(d.uncut.Len() - len(rest))
	return len(b), cmp.Or(d.err, d.base.err)
}

func (d *differ) finish() error {
	d.cutAll(d.uncut.Bytes(), true, d.add)
	d.endCopy()
	return cmp.Or(d.err, d.base.err)
}

// add writes the steps for one piece. The piece is copied if the base has the same bytes at its key, and they are not used
// up yet. Consecutive copies become one step.
func (d *differ) add(piece []byte) {
	size := int64(len(piece))
	if old := d.base.find(d.key, len(piece)); d.base.at < d.used || !bytes.Equal(old, piece) {
		d.endCopy()
		d.step(stepAdd, size, piece)
		return
	}

	if d.base.at > d.used {
		d.endCopy()
		d.step(stepSkip, d.base.at-d.used, nil)
	}

	d.used = d.base.at + size
	d.copied = d.copied + size
}

// endCopy writes the step for the copies that have collected, if any.
func (d *differ) endCopy() {
	d.step(stepCopy, d.copied, nil)
	d.copied = 0
}

func (d *differ) step(what uint64, size int64, added []byte) {
	if d.err == nil && size > 0 {
		_, d.err = d.to.Write(append(binary.AppendUvarint(nil, uint64(size)<<2|what), added...))
	}
}

var errMisfit = errors.New("the changes in the backup do not fit its base: check it with siloctl verify")

// patched reads the file that changes make of a base.
type patched struct {
	changes *bufio.Reader
	base    io.Reader
	step    io.LimitedReader // what is left of the present one
}

func (p *patched) Read(into []byte) (int, error) {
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
			return 0, errMisfit
		}
	}

	n, err := p.step.Read(into)
	if errors.Is(err, io.EOF) {
		err = errMisfit
	}

	return n, err
}
