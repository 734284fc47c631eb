package disk

import (
	"encoding/binary"
	"errors"
	"sync"

	"github.com/zeebo/xxh3"
)

// Mark says that the first End bytes of a file are durable, and what they are.
type Mark struct {
	End int64
	Sum uint64 // of those bytes, in whatever way their owner computes it
}

// Marks record how much of some append-only files is durable, in a small file of their own. They tell damage from what a
// crash cut short.
//
// A reader of a log stops at the first broken record, because the last write before a crash may be incomplete, and was never
// acknowledged. But an acknowledged record may be damaged later, and the reader would silently drop all after it. So the
// owner calls Set after each sync, and compares the files with their marks when it opens them.
//
// Only the first mark of a file is synced before [Marks.Close], so that a lost file is noticed. After a power cut, marks may
// be older or gone. They then prove less, but are never wrong, because the files only grow.
type Marks struct {
	on   FS
	path string

	mu   sync.Mutex
	file File
	held map[string]Mark
	// named says that the name of the file of marks is durable.
	named   bool
	encoded []byte // the buffer of write
}

// marksLimit bounds what is read.
const marksLimit = 1 << 20

// marksHead is the size of the header: a checksum of 8 bytes and a length of 4. For each file there follow its End and Sum,
// 8 bytes each, the length of its name in one byte, and the name.
const marksHead = 12

// OpenMarks reads the marks that are noted in a file. Of one that is missing or damaged there are none.
func OpenMarks(on FS, path string) *Marks {
	m := &Marks{on: on, path: path, held: map[string]Mark{}}
	b, err := Read(on, path, marksLimit)
	if err != nil || len(b) < marksHead {
		return m
	}

	sum := binary.LittleEndian.Uint64(b)
	size := binary.LittleEndian.Uint32(b[8:])
	b = b[marksHead:]
	if uint64(size) > uint64(len(b)) || xxh3.Hash(b[:size]) != sum {
		return m
	}

	// An entry has 17 bytes before its name, and byte 16 is the name's length: see marksHead.
	for b = b[:size]; len(b) > 17 && len(b) >= 17+int(b[16]); b = b[17+int(b[16]):] {
		m.held[string(b[17:][:b[16]])] = Mark{int64(binary.LittleEndian.Uint64(b)), binary.LittleEndian.Uint64(b[8:])}
	}

	return m
}

// Of returns the mark of a file; the zero Mark says nothing.
func (m *Marks) Of(name string) Mark {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.held[name]
}

// All returns the names of the files that have one.
func (m *Marks) All() []string {
	m.mu.Lock()
	defer m.mu.Unlock()

	var names []string
	for name := range m.held {
		names = append(names, name)
	}

	return names
}

// Set notes that a file, whose name has at most 255 bytes, has been synced. It ignores a failure to write the mark.
func (m *Marks) Set(name string, mark Mark) {
	m.mu.Lock()
	defer m.mu.Unlock()

	_, known := m.held[name]
	m.held[name] = mark

	// Sync only a file's first mark, and the directory only once. Later marks cost no sync.
	if m.write() == nil && !known && m.file.SyncData() == nil && !m.named {
		m.named = SyncDir(m.on, m.on.PathDir(m.path)) == nil
	}
}

// Renew durably forgets a file before it is written anew. Otherwise a power cut could leave the old mark with the new contents.
func (m *Marks) Renew(name string) error {
	m.mu.Lock()
	defer m.mu.Unlock()

	if _, known := m.held[name]; !known {
		return nil
	}

	delete(m.held, name)
	if err := m.write(); err != nil {
		return err
	}

	return m.file.SyncData()
}

// Drop forgets a file before it is removed.
func (m *Marks) Drop(name string) {
	m.mu.Lock()
	defer m.mu.Unlock()

	if _, known := m.held[name]; known {
		delete(m.held, name)
		_ = m.write()
	}
}

// write overwrites the file with all marks, without a sync. The caller holds mu.
func (m *Marks) write() error {
	if m.file == nil {
		f, err := m.on.OpenReadWrite(m.path, Category)
		if err != nil {
			return err
		}
		m.file = f
	}

	b := append(m.encoded[:0], make([]byte, marksHead)...)
	for name, mark := range m.held {
		b = binary.LittleEndian.AppendUint64(b, uint64(mark.End))
		b = binary.LittleEndian.AppendUint64(b, mark.Sum)
		b = append(append(b, byte(len(name))), name...)
	}

	binary.LittleEndian.PutUint64(b, xxh3.Hash(b[marksHead:]))
	binary.LittleEndian.PutUint32(b[8:], uint32(len(b)-marksHead))
	m.encoded = b
	_, err := m.file.WriteAt(b, 0)

	return err
}

// Close makes the marks durable.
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
