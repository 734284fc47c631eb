package natsserver

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"time"

	"github.com/klauspost/compress/s2"
	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats-server/v2/server/archive"
)

// This file defines the format of the streams in a backup, and loads a backup. When a silo bootstraps a cluster from a backup,
// start (servers.go) calls load before the first server runs. load starts a server that only this process can reach on a staging
// directory, and feeds it each stream in the format of a NATS snapshot. It then syncs the staging directory and renames it, so a
// crash never leaves a partial directory.

// magic is the beginning of the data that natsserver writes into a backup. Entries follow: for each stream a streamHeader, and
// then its messages.
const magic = "martinelli streams 1\n"

// entry is a message, or the JSON of a streamHeader. Its numbers are encoded as varints, and its byte strings have length
// prefixes.
type entry struct {
	seq                   uint64
	time                  int64 // in nanoseconds of Unix time
	subject, header, data []byte
}

func (e entry) write(w io.Writer) error {
	b := binary.AppendVarint(binary.AppendUvarint(nil, e.seq), e.time)
	for _, text := range [][]byte{e.subject, e.header, e.data} {
		b = append(binary.AppendUvarint(b, uint64(len(text))), text...)
	}

	_, err := w.Write(b)
	return err
}

// readEntry reads the next entry. It returns nil at the end of the input.
func readEntry(r *bufio.Reader) (e *entry, err error) {
	e = &entry{}
	e.seq, err = binary.ReadUvarint(r)
	if err == io.EOF {
		return nil, nil
	}

	if err == nil {
		e.time, err = binary.ReadVarint(r)
	}

	for _, text := range []*[]byte{&e.subject, &e.header, &e.data} {
		var n uint64
		if err == nil {
			n, err = binary.ReadUvarint(r)
		}
		if err == nil && n > maxPayload {
			err = fmt.Errorf("it has an entry of %d bytes", n)
		}

		if err != nil {
			return nil, err
		}

		*text = make([]byte, n)
		_, err = io.ReadFull(r, *text)
	}

	return e, err
}

// Restored is for a silo that bootstraps its cluster from a backup. It returns when the events and states are on its disk.
func (s *supervisor) Restored(ctx context.Context) error {
	if s.site.Archive == nil {
		return nil
	}

	select {
	case err := <-s.loaded:
		return err
	case <-ctx.Done():
		return s.explain(ctx.Err())
	}
}

// load creates a server's directory from the backup, if there is one. An interrupted start may already have done so.
func (s *supervisor) load(dir string) (err error) {
	if s.archive == nil {
		return nil
	}

	_, err = os.Stat(dir)
	if errors.Is(err, fs.ErrNotExist) {
		s.setReason("the events and states of a backup are being loaded")
		err = s.loadInto(filepath.Join(s.dir, "loading"), dir)
		if err != nil {
			err = fmt.Errorf("load the events and states of the backup: %w", err)
		}
	}

	select {
	case s.loaded <- err:
	default:
	}

	if err != nil {
		return s.awaitRepair(err)
	}

	s.archive = nil
	return nil
}

func (s *supervisor) loadInto(staging, dir string) error {
	if err := os.RemoveAll(staging); err != nil {
		return err
	}

	file, err := s.archive()
	if err != nil {
		return err
	}
	defer file.Close()

	o := s.standaloneOptions(staging)
	o.SyncAlways = false // everything is synced once, at the end
	srv, err := s.launch(o)
	if err != nil {
		return err
	}

	err = s.loadAll(srv, bufio.NewReaderSize(file, 64<<10))
	srv.Shutdown()
	srv.WaitForShutdown()

	if err == nil {
		err = filepath.WalkDir(staging, func(path string, e fs.DirEntry, err error) error {
			if err != nil {
				return err
			}
			return syncPath(path, e.IsDir())
		})
	}

	if err == nil {
		err = os.Rename(staging, dir)
	}

	if err != nil {
		return err
	}

	return errors.Join(syncPath(s.dir, true), syncPath(filepath.Dir(s.dir), true))
}

func syncPath(path string, isDir bool) error {
	flag := os.O_RDWR
	if isDir {
		if runtime.GOOS == "windows" { // Windows cannot sync a directory
			return nil
		}
		flag = os.O_RDONLY
	}

	f, err := os.OpenFile(path, flag, 0)
	if err != nil {
		return err
	}

	return errors.Join(f.Sync(), f.Close())
}

func (s *supervisor) loadAll(srv *server.Server, r *bufio.Reader) error {
	head := make([]byte, len(magic))
	if _, err := io.ReadFull(r, head); err != nil || string(head) != magic {
		return errors.New("another provider or a later release has written them: restore with that one")
	}

	e, err := readEntry(r)
	for err == nil && e != nil {
		var h streamHeader
		if err := json.Unmarshal(e.data, &h); err != nil {
			return err
		}

		// This metadata key makes natsstream continue at positions that the original cluster cannot have reached.
		h.Config.Replicas = 1
		h.Config.Metadata = map[string]string{"martinelli.restored": "true"}
		pipeReader, pipeWriter := io.Pipe()
		written := make(chan error, 1)
		go func() {
			var err error
			// This sets e to the next header, or nil. The loop reads e only after it has received from written.
			e, err = s.writeSnapshot(pipeWriter, h, r)
			pipeWriter.CloseWithError(err)
			written <- err
		}()

		_, err = srv.GlobalAccount().RestoreStreamV2(&h.Config, pipeReader)
		if err == nil {
			_, err = io.Copy(io.Discard, pipeReader)
		}

		pipeReader.CloseWithError(err)
		err = cmp.Or(<-written, err)
		if err != nil {
			return fmt.Errorf("stream %s: %w", h.Config.Name, err)
		}
	}

	return err
}

// writeSnapshot writes the messages of one stream in the format of a NATS snapshot: the stream's state, the messages, and an
// empty entry at the end. It returns the entry that follows in r, which is the next header (sequence 0), or nil.
func (s *supervisor) writeSnapshot(dest io.Writer, h streamHeader, r *bufio.Reader) (next *entry, err error) {
	compressed := s2.NewWriter(dest, s2.WriterUncompressed(), s2.WriterConcurrency(1))
	w := archive.NewWriter(compressed)
	put := func(e *entry) error {
		if h.Config.Name == bucketStream && bytes.Contains(e.header, []byte(server.JSMessageTTL+":")) {
			e.time = time.Now().UnixNano() // NATS would skip a tombstone that has expired, and keep the value before it
		}

		err := w.WriteHeader(&archive.Header{
			Name: string(e.subject), Sequence: e.seq, Timestamp: e.time, HeaderSize: int64(len(e.header)), PayloadSize: int64(len(e.data)),
		})
		if err == nil {
			_, err = w.Write(append(e.header, e.data...))
		}

		return cmp.Or(err, s.ctx.Err())
	}

	state, err := json.Marshal(server.StreamState{FirstSeq: h.First, LastSeq: h.Last})
	for next = (&entry{subject: []byte("state.json"), data: state}); err == nil; {
		err = put(next)
		if err == nil {
			next, err = readEntry(r)
		}

		if err == nil && (next == nil || next.seq == 0) {
			return next, cmp.Or(put(&entry{}), compressed.Close())
		}
	}

	return nil, err
}
