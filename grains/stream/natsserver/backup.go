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

// This file adds the states and events to a backup of the cluster. The silo that takes the backup holds the ledger for a
// moment, which pauses its changes. The backup must have states and events as of that moment. A snapshot of NATS will not
// do: it leaves out the keys that are written while it is taken. So there are three steps. Prepare copies the states to a
// spool file. capture, while the ledger is held, adds their last changes and notes where each stream of events ends. write
// then sends the spool file, and the events up to those ends. copier.go copies messages, and restore.go has the format.

const (
	bucketStream = "KV_" + bucketName
	eventStreams = "streams_"
	spoolPattern = "backup-*"
)

// heading precedes the messages of a stream in a backup, as the JSON in an entry whose sequence is 0.
type heading struct {
	Config server.StreamConfig `json:"config"`
	First  uint64              `json:"first"`
	Last   uint64              `json:"last"` // the messages of the bucket may go beyond it
}

func headingOf(info *server.StreamInfo) heading {
	first := max(info.State.FirstSeq, 1)
	return heading{info.Config, first, max(info.State.LastSeq, first-1)}
}

// backup is one that is being taken.
type backup struct {
	conn   *nats.Conn
	js     jetstream.JetStream
	logger *slog.Logger

	mu       sync.Mutex // of the following
	spool    *os.File   // the beginning of the backup
	buffered *bufio.Writer
	states   *copier   // nil while there is no bucket
	began    time.Time // when the copy of the states began
}

// Prepare is for silos, which call it before they hold the ledger for a backup. They call capture while they do, and write
// afterwards. All ends with ctx.
func (s *node) Prepare(ctx context.Context) (capture func(context.Context) (write func(io.Writer) error, err error), err error) {
	waiting, cancel := context.WithTimeout(ctx, stalledAfter)
	defer cancel()

	if _, err := s.log(waiting); err != nil {
		return nil, err
	}

	b := &backup{logger: s.at.Logger}
	b.conn, err = nats.Connect("", append(s.connection(s), nats.MaxReconnects(-1), nats.ReconnectWait(pollEvery))...)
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

	return func(held context.Context) (func(io.Writer) error, error) {
		// Deletions wait while captures is above 0 (BeforeDelete), so that the events of this moment stay until they are
		// copied.
		s.captures.Add(1)
		release := sync.OnceFunc(func() { s.captures.Add(-1) })
		context.AfterFunc(ctx, release)
		all, err := b.capture(held)
		if err != nil {
			release()
			return nil, fmt.Errorf("natsserver: %w", s.explain(err))
		}

		return func(to io.Writer) error {
			defer release()
			return b.write(ctx, all, to)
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
		_, _ = b.spool.Close(), os.Remove(b.spool.Name()) // or else the next start removes it
	}
}

// info asks the leader of a stream. It returns nil if there is no such stream.
func (b *backup) info(ctx context.Context, name string) (*server.StreamInfo, error) {
	var said server.JSApiStreamInfoResponse
	err := askIn(ctx, answerWithin, b.conn, fmt.Sprintf(server.JSApiStreamInfoT, name), struct{}{}, &said, &said.ApiResponse)
	switch {
	case server.IsNatsErr(err, server.JSStreamNotFoundErr):
		return nil, nil
	case err != nil:
		return nil, fmt.Errorf("stream %s: %w", name, err)
	case said.Config.Replicas > 1 && (said.Cluster == nil || said.Cluster.Leader == ""):
		return nil, fmt.Errorf("stream %s has no leader", name)
	}

	return said.StreamInfo, nil
}

// copyStates extends the copy of the bucket until it shows one moment. A record that is written moves to the bucket's end,
// and leaves a gap at its old sequence. So copyStates asks for the last sequence, copies up to it, and repeats that until a
// round has met no gap. The copy then has what each key had when that round asked.
func (b *backup) copyStates(ctx context.Context) error {
	for gap := true; gap; {
		info, err := b.info(ctx, bucketStream)
		if info == nil {
			return err
		}

		if b.states == nil {
			b.began = time.Now()
			b.states, err = b.begin(b.buffered, headingOf(info))
			if err != nil {
				return err
			}
		}

		gap, err = b.states.copy(ctx, info.State.LastSeq)
		if err != nil {
			return err
		}

		// If a key is deleted after it was copied, only its marker tells the copy. So the copy must end before markers
		// expire.
		if ttl := info.Config.SubjectDeleteMarkerTTL; ttl > 0 && time.Since(b.began) > ttl*5/6 { // the rest is for clocks that differ
			return fmt.Errorf("it has taken over %v, and may have missed a deletion. Back up when fewer states are saved, or keep them at another provider",
				ttl*5/6)
		}
	}

	return nil
}

// capture completes the copy of the states, and then notes where the streams end. In this order, no state in the backup
// names a position that the backup lacks.
func (b *backup) capture(ctx context.Context) (all []heading, _ error) {
	b.mu.Lock()
	defer b.mu.Unlock()

	if err := b.copyStates(ctx); err != nil {
		return nil, fmt.Errorf("copy the last states: %w", err)
	}

	listing := b.js.StreamNames(ctx)
	var names []string
	for name := range listing.Name() {
		if strings.HasPrefix(name, eventStreams) {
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
			all = append(all, headingOf(info))
		}
	}

	return all, nil
}

// write writes the states, and the events up to where the streams ended.
func (b *backup) write(ctx context.Context, streams []heading, to io.Writer) error {
	b.mu.Lock()
	defer b.mu.Unlock()

	if b.states != nil {
		b.states.stop()
	}

	if err := b.buffered.Flush(); err != nil {
		return err
	}

	w := bufio.NewWriterSize(to, 64<<10)
	if _, err := io.Copy(w, io.NewSectionReader(b.spool, 0, 1<<62)); err != nil {
		return err
	}

	for _, h := range streams {
		t, err := b.begin(w, h)
		if err == nil {
			err = t.copyEvents(ctx, h.Last)
		}

		if err != nil {
			return fmt.Errorf("natsserver: copy stream %s: %w", h.Config.Name, err)
		}
	}

	return w.Flush()
}

// begin writes the heading of a stream, and returns what copies its messages.
func (b *backup) begin(to io.Writer, h heading) (*copier, error) {
	data, err := json.Marshal(h)
	if err != nil {
		return nil, err
	}
	return &copier{backup: b, stream: h.Config.Name, to: to, at: h.First - 1}, entry{data: data}.write(to)
}
