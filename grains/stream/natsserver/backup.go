package natsserver

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// This file adds the states of grains and the events to a backup of the cluster. The silo that takes the backup briefly pauses
// all changes to the ledger. The backup must have the states and events as of that moment. A NATS snapshot is not sufficient: it
// omits the keys that are written while it is taken. So there are three steps. Prepare copies the states to a temporary file, the
// spool file. capture, while the ledger is paused, adds their last changes and records where each stream of events ends. write
// then sends the spool file, and the events up to those ends. copier.go copies messages, and restore.go defines the format.

const (
	bucketStream      = "KV_" + bucketName
	eventStreamPrefix = "streams_"
	spoolPattern      = "backup-*"
)

// streamHeader precedes the messages of a stream in a backup. It is stored as JSON in an entry whose sequence is 0.
type streamHeader struct {
	Config server.StreamConfig `json:"config"`
	First  uint64              `json:"first"`
	Last   uint64              `json:"last"` // the last sequence. The copied messages of the bucket may go beyond it
}

func headerOf(info *server.StreamInfo) streamHeader {
	first := max(info.State.FirstSeq, 1)
	return streamHeader{info.Config, first, max(info.State.LastSeq, first-1)}
}

// backup is a backup in progress.
type backup struct {
	conn   *nats.Conn
	js     jetstream.JetStream
	logger *slog.Logger

	mu        sync.Mutex // guards the following fields
	spool     *os.File   // the beginning of the backup
	buffered  *bufio.Writer
	states    *copier   // nil while there is no bucket
	startedAt time.Time // when the copy of the states began
}

// Prepare is for silos, which call it before they pause the ledger for a backup. They call capture while the ledger is paused,
// and write afterwards. All work stops, and all resources are released, when ctx ends.
func (s *supervisor) Prepare(ctx context.Context) (capture func(context.Context) (write func(io.Writer) error, err error), err error) {
	waitCtx, cancel := context.WithTimeout(ctx, stallTimeout)
	defer cancel()

	if _, err := s.awaitLog(waitCtx); err != nil {
		return nil, err
	}

	b := &backup{logger: s.site.Logger}
	b.conn, err = nats.Connect("", append(s.connectOptions(s), nats.MaxReconnects(-1), nats.ReconnectWait(pollInterval))...)
	if err != nil {
		return nil, err
	}

	b.mu.Lock()
	defer b.mu.Unlock()

	context.AfterFunc(ctx, b.close)
	b.js, err = jetstream.New(b.conn)
	if err != nil {
		return nil, err
	}

	b.spool, err = os.CreateTemp(s.dir, spoolPattern)
	if err != nil {
		return nil, err
	}

	b.buffered = bufio.NewWriter(b.spool)
	if _, err := b.buffered.WriteString(magic); err != nil {
		return nil, err
	}
	if err := b.copyStates(ctx); err != nil {
		return nil, fmt.Errorf("natsserver: copy the states: %w", s.explain(err))
	}

	return func(captureCtx context.Context) (func(io.Writer) error, error) {
		// Deletions wait while pendingBackups is above 0 (BeforeDelete), so that the events of this moment stay until they are
		// copied.
		s.pendingBackups.Add(1)
		release := sync.OnceFunc(func() { s.pendingBackups.Add(-1) })
		context.AfterFunc(ctx, release)
		headers, err := b.capture(captureCtx)
		if err != nil {
			release()
			return nil, fmt.Errorf("natsserver: %w", s.explain(err))
		}

		return func(w io.Writer) error {
			defer release()
			return b.write(ctx, headers, w)
		}, nil
	}, nil
}

func (b *backup) close() {
	b.conn.Close()
	b.mu.Lock()
	defer b.mu.Unlock()

	if b.states != nil {
		b.states.stop()
	}
	if b.spool != nil {
		_, _ = b.spool.Close(), os.Remove(b.spool.Name()) // if this fails, the next start removes the file
	}
}

// info queries the leader of a stream. It returns nil if there is no such stream.
func (b *backup) info(ctx context.Context, name string) (*server.StreamInfo, error) {
	var resp server.JSApiStreamInfoResponse
	err := callAPIContext(ctx, apiTimeout, b.conn, fmt.Sprintf(server.JSApiStreamInfoT, name), struct{}{}, &resp, &resp.ApiResponse)
	switch {
	case server.IsNatsErr(err, server.JSStreamNotFoundErr):
		return nil, nil
	case err != nil:
		return nil, fmt.Errorf("stream %s: %w", name, err)
	case resp.Config.Replicas > 1 && (resp.Cluster == nil || resp.Cluster.Leader == ""):
		return nil, fmt.Errorf("stream %s has no leader", name)
	}

	return resp.StreamInfo, nil
}

// copyStates extends the copy of the bucket until it is a consistent snapshot. When a key is written, its message moves to the
// end of the bucket's stream, and leaves a gap at its old sequence. So copyStates asks for the last sequence, copies up to it,
// and repeats that until a pass finds no gap. The copy then has the value that each key had at the start of that pass.
func (b *backup) copyStates(ctx context.Context) error {
	for gap := true; gap; {
		info, err := b.info(ctx, bucketStream)
		if info == nil {
			return err
		}

		if b.states == nil {
			b.startedAt = time.Now()
			b.states, err = b.beginStream(b.buffered, headerOf(info))
			if err != nil {
				return err
			}
		}

		gap, err = b.states.copy(ctx, info.State.LastSeq)
		if err != nil {
			return err
		}

		// If a key is deleted after it was copied, only its delete marker (tombstone) brings the deletion into the copy. So the
		// copy must end before markers expire.
		if ttl := info.Config.SubjectDeleteMarkerTTL; ttl > 0 && time.Since(b.startedAt) > ttl*5/6 { // the remainder allows for clock skew
			return fmt.Errorf("it has taken over %v, and may have missed a deletion. Back up when fewer states are saved, or keep them at another provider",
				ttl*5/6)
		}
	}

	return nil
}

// capture completes the copy of the states, and then records where the streams end. In this order, no state in the backup refers
// to the position of an event that the backup lacks.
func (b *backup) capture(ctx context.Context) (headers []streamHeader, _ error) {
	b.mu.Lock()
	defer b.mu.Unlock()

	if err := b.copyStates(ctx); err != nil {
		return nil, fmt.Errorf("copy the last states: %w", err)
	}

	listing := b.js.StreamNames(ctx)
	var names []string
	for name := range listing.Name() {
		if strings.HasPrefix(name, eventStreamPrefix) {
			names = append(names, name)
		}
	}

	if err := errors.Join(listing.Err(), ctx.Err()); err != nil {
		return nil, fmt.Errorf("list the streams: %w", err)
	}

	for _, name := range names {
		info, err := b.info(ctx, name)
		if err != nil {
			return nil, err
		}

		if info != nil {
			headers = append(headers, headerOf(info))
		}
	}

	return headers, nil
}

// write writes the states, and the events up to where the streams ended.
func (b *backup) write(ctx context.Context, streams []streamHeader, dest io.Writer) error {
	b.mu.Lock()
	defer b.mu.Unlock()

	if b.states != nil {
		b.states.stop()
	}

	if err := b.buffered.Flush(); err != nil {
		return err
	}

	w := bufio.NewWriterSize(dest, 64<<10)
	if _, err := io.Copy(w, io.NewSectionReader(b.spool, 0, 1<<62)); err != nil {
		return err
	}

	for _, h := range streams {
		t, err := b.beginStream(w, h)
		if err == nil {
			err = t.copyEvents(ctx, h.Last)
		}

		if err != nil {
			return fmt.Errorf("natsserver: copy stream %s: %w", h.Config.Name, err)
		}
	}

	return w.Flush()
}

// beginStream writes the header of a stream, and returns a copier for its messages.
func (b *backup) beginStream(w io.Writer, h streamHeader) (*copier, error) {
	data, err := json.Marshal(h)
	if err != nil {
		return nil, err
	}
	return &copier{backup: b, stream: h.Config.Name, dest: w, lastSeq: h.First - 1}, entry{data: data}.write(w)
}
