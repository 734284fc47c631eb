package consensus

import (
	"hash/crc32"
	"io/fs"
	"sync"

	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"
)

// checkedWriter appends to one file of the log, and verifies what is read from it. It implements types.SegmentWriter.
//
// Raft-wal reads a full file through its writer until the file is deleted. A writer keeps the file offset of each entry and a
// buffer for its largest append. So a reader takes its place when the file is full.
type checkedWriter struct {
	checksums   entryChecksums // the checksum of each entry, in memory (log_segments.go)
	info        types.SegmentInfo
	filer       *segment.Filer
	sealRequest *sealRequest
	reads       openReads

	mu   sync.RWMutex // is held for reading while file is used
	file types.SegmentWriter
}

func (s *segments) newCheckedWriter(w types.SegmentWriter, info types.SegmentInfo, sums []uint32) *checkedWriter {
	return &checkedWriter{checksums: entryChecksums{base: info.BaseIndex, sums: sums}, info: info, filer: s.Filer, sealRequest: &s.files.sealRequest, file: w}
}

// Append appends entries. Nothing is appended after an append has failed.
func (w *checkedWriter) Append(entries []types.LogEntry) error {
	// The checksums are recorded first, because a reader may see an entry as soon as the file has it.
	sums := make([]uint32, len(entries))
	for i, e := range entries {
		sums[i] = crc32.Checksum(e.Data, castagnoli)
	}

	w.checksums.mu.Lock()
	w.checksums.sums = append(w.checksums.sums, sums...)
	w.checksums.mu.Unlock()

	w.mu.RLock()
	err := w.file.Append(entries)
	w.mu.RUnlock()

	if err == nil {
		err = w.sealIfWanted() // an erasure of data may need the file to end here, so that it can be deleted (purge.go)
	}
	if err == nil {
		w.swapInReader()
	}

	return err
}

// swapInReader replaces the writer of a full file with a reader. If no reader can be opened, the writer stays, and keeps serving
// reads.
func (w *checkedWriter) swapInReader() {
	full, index, err := w.Sealed()
	if !full || err != nil {
		return
	}

	info := w.info
	info.IndexStart = index
	info.MaxIndex = w.LastIndex()
	r, err := w.filer.Open(info)
	if err != nil {
		return
	}

	w.mu.Lock()
	defer w.mu.Unlock()

	_ = w.file.Close() // all that it wrote is durable
	w.file = fullFile{r, info}
}

func (w *checkedWriter) GetLog(index uint64) (*types.PooledBuffer, error) {
	if !w.reads.begin() {
		return nil, fs.ErrClosed
	}
	defer w.reads.end()

	w.mu.RLock()
	defer w.mu.RUnlock()

	return w.checksums.read(w.file, index)
}

func (w *checkedWriter) Sealed() (bool, uint64, error) {
	w.mu.RLock()
	defer w.mu.RUnlock()
	return w.file.Sealed()
}

func (w *checkedWriter) ForceSeal() (uint64, error) {
	w.mu.RLock()
	defer w.mu.RUnlock()
	return w.file.ForceSeal()
}

func (w *checkedWriter) LastIndex() uint64 {
	w.mu.RLock()
	defer w.mu.RUnlock()
	return w.file.LastIndex()
}

func (w *checkedWriter) Close() error {
	return w.reads.close(func() error {
		w.mu.RLock()
		defer w.mu.RUnlock()
		return w.file.Close()
	})
}

// fullFile is a reader that behaves like the writer of a full file.
type fullFile struct {
	types.SegmentReader
	info types.SegmentInfo
}

func (f fullFile) Append([]types.LogEntry) error { return types.ErrSealed }
func (f fullFile) Sealed() (bool, uint64, error) { return true, f.info.IndexStart, nil }
func (f fullFile) ForceSeal() (uint64, error)    { return f.info.IndexStart, nil }
func (f fullFile) LastIndex() uint64             { return f.info.MaxIndex }
