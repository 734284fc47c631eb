package main

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/zeebo/xxh3"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/internal/osfile"
)

// This file implements the progress file of the command import, by default FILE.progress. importer.send syncs an entry for each
// line before it sends the line, and another entry when it has the answer. A repeated import reads the file, and never stores a
// line again that may already have been stored.

// A progress file consists of this header, a line with the id of the cluster, and then entries, each a lineStage followed by a
// lineID. The last entry for a lineID counts.
const progressHeader = "siloctl import progress 1\n"

// lineStage is how far an import has progressed with a line.
type lineStage byte

const (
	lineNotStored lineStage = iota // the line was not stored
	lineSent                       // the line was sent, and may have been stored
	lineDone                       // the state was known to have the line's value
)

// lineID identifies a line by its state and its value, so that an administrator may fix, add or remove other lines between two
// runs.
type lineID [16]byte

func lineIDOf(r cluster.Record) lineID {
	return xxh3.Hash128(fmt.Appendf(nil, "%q%q%q%s", r.Kind, r.State, r.Key, r.Value)).Bytes()
}

// importProgress is the write-ahead log of an import that has not finished.
type importProgress struct {
	file     *os.File
	earlier  map[lineID]lineStage // the stages that earlier runs reached
	buffered []byte               // entries that sync has yet to write
}

func openProgress(path, clusterID string) (*importProgress, error) {
	file, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}

	p := &importProgress{file: file, earlier: map[lineID]lineStage{}}
	if err := cmp.Or(p.read(clusterID), osfile.SyncDir(filepath.Dir(path))); err != nil {
		return nil, errors.Join(err, file.Close())
	}

	return p, nil
}

// readProgress returns the stages that earlier runs have recorded. It does not create or change any file.
func readProgress(path, clusterID string) (map[lineID]lineStage, error) {
	file, err := os.Open(path)
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}

	p := &importProgress{file: file, earlier: map[lineID]lineStage{}}
	return p.earlier, errors.Join(p.read(clusterID), file.Close())
}

// read fills p.earlier, and leaves the file's offset after the last whole entry. An entry that a crash has torn is ignored,
// because nothing was sent after it.
func (p *importProgress) read(clusterID string) error {
	reader := bufio.NewReader(p.file)
	header := make([]byte, len(progressHeader))
	if _, err := io.ReadFull(reader, header); err == io.EOF {
		p.buffered = []byte(progressHeader + clusterID + "\n")
		return nil
	}

	if string(header) != progressHeader {
		return fmt.Errorf("%s is not the progress of an import", p.file.Name())
	}

	if clusterLine, err := reader.ReadString('\n'); err != nil {
		return fmt.Errorf("%s names no cluster: %w", p.file.Name(), err)
	} else if clusterLine != clusterID+"\n" {
		return fmt.Errorf("%s is the progress of an import into another cluster", p.file.Name())
	}

	for entry := make([]byte, 1+len(lineID{})); ; {
		n, err := io.ReadFull(reader, entry)
		if err == io.EOF || err == io.ErrUnexpectedEOF {
			_, err = p.file.Seek(-int64(n), io.SeekEnd)
			return err
		}

		if err != nil {
			return err
		}

		p.earlier[lineID(entry[1:])] = lineStage(entry[0])
	}
}

func (p *importProgress) record(line lineID, stage lineStage) {
	p.buffered = append(append(p.buffered, byte(stage)), line[:]...)
}

// sync writes the buffered entries, and returns when they are on disk.
func (p *importProgress) sync() error {
	_, err := p.file.Write(p.buffered)
	p.buffered = p.buffered[:0]
	return cmp.Or(err, p.file.Sync())
}

// close closes the file, and removes it if the import has finished.
func (p *importProgress) close(finished bool) error {
	if err := p.file.Close(); err != nil || !finished {
		return err
	}
	return os.Remove(p.file.Name())
}
