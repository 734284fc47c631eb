package backup

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"io"

	"google.golang.org/protobuf/encoding/protowire"
)

// How an incremental backup avoids sending what its base has. A silo knows nothing of earlier backups. So its Sender sends a hash
// list for the next bytes of a file, and then those bytes that the administrator's Receiver has not found in the base. Each
// request by which cluster.Operator.Backup fetches data is one such exchange.
//
// A hash list describes sections, which are runs of consecutive chunks (chunks.go). For each it has the key of the first chunk,
// the size and the SHA-256. The size is a varint, and the other two have length prefixes. The Receiver answers with a byte for
// each section, which is 1 if it wants that section.

// sectionSize is the size at which a section ends. Smaller sections make the hash list longer. Larger ones send more bytes for
// each change.
const sectionSize = 2 << 10

var errHashList = errors.New("the silo and this program disagree on what was sent: take the backup again")

// Sender is the silo's side of one file of an incremental backup.
type Sender struct {
	splitter
	pending  []byte
	sections [][]byte // of the last hash list
}

// NewSender returns the Sender for a file, such as [Ledger].
func NewSender(name string) *Sender { return &Sender{splitter: splitter{name: name}} }

// Next returns the wanted sections of the last hash list, and the next hash list. more holds the next bytes of the file, and end
// reports that none follow. Everything has been sent when end is set and the returned hash list is empty.
func (s *Sender) Next(wanted, more []byte, end bool) (data, hashList []byte) {
	for i, section := range s.sections {
		if i < len(wanted) && wanted[i] == 1 {
			data = append(data, section...)
		}
	}

	s.sections, s.pending = nil, append(s.pending, more...)
	size := 0
	endSection := func() {
		sum := sha256.Sum256(s.pending[:size])
		hashList = protowire.AppendBytes(binary.AppendUvarint(hashList, uint64(size)), sum[:])
		s.sections = append(s.sections, s.pending[:size])
		s.pending = s.pending[size:]
		size = 0
	}

	s.cutAll(s.pending, end, func(chunk []byte) {
		if size == 0 {
			hashList = protowire.AppendBytes(hashList, s.key)
		}

		size += len(chunk)
		if size >= sectionSize {
			endSection()
		}
	})

	if size > 0 {
		endSection()
	}

	return data, hashList
}

// Receiver is the administrator's side of a [Sender].
type Receiver struct {
	base     *cursor
	sections []section // of the last hash list
}

type section struct {
	size  int
	sum   []byte
	found []byte // the section's bytes from the base; nil if they must be sent
}

func (s section) matches(b []byte) bool {
	sum := sha256.Sum256(b)
	return bytes.Equal(sum[:], s.sum)
}

// NewReceiver returns the Receiver for a file, such as [Ledger]. base reads the same file of an earlier backup.
func NewReceiver(name string, base io.Reader) *Receiver {
	return &Receiver{base: newCursor(name, base)}
}

// Next takes what [Sender.Next] has returned. It returns the next bytes of the file, and which sections to ask for. Data that was
// not preceded by a hash list is the file itself, as silos of earlier releases send it.
func (r *Receiver) Next(data, hashList []byte) (file, wanted []byte, _ error) {
	if len(r.sections) == 0 {
		file = data
	}

	for _, s := range r.sections {
		if s.found == nil {
			if len(data) < s.size || !s.matches(data[:s.size]) {
				return nil, nil, errHashList
			}
			s.found, data = data[:s.size], data[s.size:]
		}

		file = append(file, s.found...)
	}

	r.sections = nil
	for h := (headerReader{rest: hashList}); len(h.rest) > 0; {
		key := h.text()
		size := h.number()
		sum := h.text()

		if h.malformed || size > sectionSize+window {
			return nil, nil, errHashList
		}

		s := section{size: int(size), sum: sum}
		want := byte(1)
		if old := r.base.find(key, s.size); s.matches(old) {
			s.found = bytes.Clone(old)
			want = 0
		}

		r.sections, wanted = append(r.sections, s), append(wanted, want)
	}

	return file, wanted, r.base.err
}
