package disk

import (
	"encoding/binary"
	"errors"
	"sync"

	"github.com/zeebo/xxh3"
)

// Mark is a watermark. It records that the first End bytes of a file are durable, together with their checksum.
type Mark struct {
	End int64
	Sum uint64 // the checksum of those bytes, computed in whatever way their owner chooses
}

// Marks are watermarks, which record how much of some append-only files is durable, in a small file of their own. They
// distinguish damage from a write that a crash cut short.
//
// A reader of a log stops at the first broken record, because the last write before a crash may be incomplete, and was never
// acknowledged. But an acknowledged record may be damaged later, and the reader would silently drop everything after it. So the
// code that writes the files calls Set after each sync, and compares the files with their watermarks when it opens them.
//
// The first watermark of a file is synced at once, so that a lost file is noticed. Later watermarks are synced only by
// [Marks.Close]. After a power cut, watermarks may be older or gone. They then prove less, but are never wrong, because the files
// only grow.
type Marks struct {
	fs   FS
	path string

	mu     sync.Mutex
	file   File
	byName map[string]Mark
	// dirSynced means that the directory entry of the watermarks file is durable.
	dirSynced bool
	encoded   []byte // the buffer that write reuses
}

// maxMarksBytes limits the size of the watermarks file that is read.
const maxMarksBytes = 1 << 20

// marksHeaderSize is the size of the header: a checksum of 8 bytes and a length of 4 bytes. The header is followed by one entry
// per file: its End and Sum, 8 bytes each, the length of its name in one byte, and the name.
const marksHeaderSize = 12

// OpenMarks reads the watermarks that are stored in a file. If that file is missing or damaged, there are no watermarks.
func OpenMarks(fsys FS, path string) *Marks {
	m := &Marks{fs: fsys, path: path, byName: map[string]Mark{}}
	b, err := Read(fsys, path, maxMarksBytes)
	if err != nil || len(b) < marksHeaderSize {
		return m
	}

	sum := binary.LittleEndian.Uint64(b)
	size := binary.LittleEndian.Uint32(b[8:])
	b = b[marksHeaderSize:]
	if uint64(size) > uint64(len(b)) || xxh3.Hash(b[:size]) != sum {
		return m
	}

	// An entry has 17 bytes before its name, and byte 16 is the name's length: see marksHeaderSize.
	for b = b[:size]; len(b) > 17 && len(b) >= 17+int(b[16]); b = b[17+int(b[16]):] {
		m.byName[string(b[17:][:b[16]])] = Mark{int64(binary.LittleEndian.Uint64(b)), binary.LittleEndian.Uint64(b[8:])}
	}

	return m
}

// Of returns the watermark of a file, or the zero Mark, which proves nothing, if it has none.
func (m *Marks) Of(name string) Mark {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.byName[name]
}

// All returns the names of the files that have a watermark.
func (m *Marks) All() []string {
	m.mu.Lock()
	defer m.mu.Unlock()

	var names []string
	for name := range m.byName {
		names = append(names, name)
	}

	return names
}

// Set notes that a file, whose name has at most 255 bytes, has been synced. It ignores a failure to write the watermark.
func (m *Marks) Set(name string, mark Mark) {
	m.mu.Lock()
	defer m.mu.Unlock()

	_, known := m.byName[name]
	m.byName[name] = mark

	// Sync only a file's first watermark, and the directory only once. Later watermarks cost no sync.
	if m.write() == nil && !known && m.file.SyncData() == nil && !m.dirSynced {
		m.dirSynced = SyncDir(m.fs, m.fs.PathDir(m.path)) == nil
	}
}

// Renew durably removes the watermark of a file that is about to be rewritten from scratch. Otherwise a power cut could leave the old
// watermark with the new contents.
func (m *Marks) Renew(name string) error {
	m.mu.Lock()
	defer m.mu.Unlock()

	if _, known := m.byName[name]; !known {
		return nil
	}

	delete(m.byName, name)
	if err := m.write(); err != nil {
		return err
	}

	return m.file.SyncData()
}

// Drop removes the watermark of a file that is about to be removed.
func (m *Marks) Drop(name string) {
	m.mu.Lock()
	defer m.mu.Unlock()

	if _, known := m.byName[name]; known {
		delete(m.byName, name)
		_ = m.write()
	}
}

// write overwrites the file with all watermarks, without a sync. The caller holds mu.
func (m *Marks) write() error {
	if m.file == nil {
		f, err := m.fs.OpenReadWrite(m.path, Category)
		if err != nil {
			return err
		}
		m.file = f
	}

	b := append(m.encoded[:0], make([]byte, marksHeaderSize)...)
	for name, mark := range m.byName {
		b = binary.LittleEndian.AppendUint64(b, uint64(mark.End))
		b = binary.LittleEndian.AppendUint64(b, mark.Sum)
		b = append(append(b, byte(len(name))), name...)
	}

	binary.LittleEndian.PutUint64(b, xxh3.Hash(b[marksHeaderSize:]))
	binary.LittleEndian.PutUint32(b[8:], uint32(len(b)-marksHeaderSize))
	m.encoded = b
	_, err := m.file.WriteAt(b, 0)

	return err
}

// Close makes the watermarks durable.
func (m *Marks) Close() error {
	m.mu.Lock()
	defer m.mu.Unlock()

	if m.file == nil {
		return nil
	}

	f := m.file
	m.file = nil
	return errors.Join(f.Sync(), f.Close())
}
