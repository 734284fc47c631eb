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

// This file is the progress file of the command import, by default FILE.progress. importer.send syncs an entry for each line
// before it sends the line, and another when it has the answer. A repeated import reads the file, and stores no line again
// that may have been stored.

// A progress file has this heading, a line with the id of the cluster, and then entries: a lineStage and a lineID each. The
// last entry for a lineID counts.
const progressHeading = "siloctl import progress 1\n"

// lineStage says how far an import has come with a line.
type lineStage byte

const (
	lineOpen lineStage = iota // it was not stored
	lineSent                  // it may have been
	lineDone                  // the state has had its value
)

// lineID names a line by its state and its value. So an administrator may mend, add or remove other lines between two runs.
type lineID [16]byte

func lineOf(r cluster.Record) lineID {
	return xxh3.Hash128(fmt.Appendf(nil, "%q%q%q%s", r.Kind, r.State, r.Key, r.Value)).Bytes()
}

// importProgress is the write-ahead log of an import that has not finished.
type importProgress struct {
	file    *os.File
	earlier map[lineID]lineStage // of the runs before this one
	noted   []byte               // entries that sync has yet to write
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

// readProgress returns the stages that earlier runs have noted, and creates or changes no file.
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
	from := bufio.NewReader(p.file)
	heading := make([]byte, len(progressHeading))
	if _, err := io.ReadFull(from, heading); err == io.EOF {
		p.noted = []byte(progressHeading + clusterID + "\n")
		return nil
	}

	if string(heading) != progressHeading {
		return fmt.Errorf("%s is not the progress of an import", p.file.Name())
	}

	if of, err := from.ReadString('\n'); err != nil {
		return fmt.Errorf("%s names no cluster: %w", p.file.Name(), err)
	} else if of != clusterID+"\n" {
		return fmt.Errorf("%s is the progress of an import into another cluster", p.file.Name())
	}

	for entry := make([]byte, 1+len(lineID{})); ; {
		n, err := io.ReadFull(from, entry)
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

func (p *importProgress) note(line lineID, stage lineStage) {
	p.noted = append(append(p.noted, byte(stage)), line[:]...)
}

// sync returns when all that was noted is on the disk.
func (p *importProgress) sync() error {
	_, err := p.file.Write(p.noted)
	p.noted = p.noted[:0]
	return cmp.Or(err, p.file.Sync())
}

// close removes the file if the import has finished.
func (p *importProgress) close(finished bool) error {
	if err := p.file.Close(); err != nil || !finished {
		return err
	}
	return os.Remove(p.file.Name())
}
