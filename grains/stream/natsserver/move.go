package natsserver

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// This file moves all streams to a new epoch, when one server becomes a NATS cluster or a cluster shrinks to one server.
// step (servers.go) calls move on the silo that serverSet.From names. move starts a second, private server on the old
// directory, pipes a snapshot of each stream into the new servers, and waits until the copies are complete (verify.go). The
// file ends with the helpers for requests to JetStream's API, which the whole package uses.

// answerWithin is how long a server may take for an answer. One without a leader gives none.
const answerWithin = 10 * time.Second

// move copies the events that this silo's server of the epoch before has to the servers of g. Nobody publishes meanwhile. It
// can be repeated after a crash: it first removes each stream from the new servers, and the old directory stays until step
// has noted the move in the ledger.
func (s *node) move(g serverSet) error {
	dir := s.dirOf(g.Epoch - 1)
	if _, err := os.Stat(dir); errors.Is(err, os.ErrNotExist) {
		// Nothing to move, unless the list of files says that the directory is lost.
		return s.checkFiles(dir, true)
	}

	s.setReason("events move to the servers of %d silos", len(g.Servers))
	from, err := s.launch(s.single(dir))
	if err != nil {
		return err
	}

	stopped := s.trackFiles(dir)
	defer func() {
		from.Shutdown()
		from.WaitForShutdown()
		stopped()
	}()

	on, err := s.copy(from, s.local.Server, func() int { return copies(s.active(s.local.Server)) })
	if err != nil {
		return err
	}

	return s.awaitCopies(from, on)
}

// copy copies all streams of one server to another, and returns on how many servers each has to be.
func (s *node) copy(from, to *server.Server, replicas func() int) (on map[string]int, err error) {
	source, err := s.connect(from, siloUser)
	if err != nil {
		return nil, err
	}
	defer source.Close()

	target, err := s.connect(to, siloUser)
	if err != nil {
		return nil, err
	}
	defer target.Close()

	there, err := jetstream.New(target)
	if err != nil {
		return nil, err
	}

	all, err := from.Jsz(&server.JSzOptions{Streams: true})
	if err != nil {
		return nil, err
	}

	on = map[string]int{}
	for name, state := range streams(all) {
		if err := s.remove(there, name); err != nil { // from an attempt that was cut off
			return nil, err
		}

		on[name] = replicas()
		if err := s.copyStream(source, target, name, on[name], within(state.Bytes)); err != nil {
			return nil, fmt.Errorf("stream %s: %w", name, err)
		}
	}

	return on, nil
}

// within is how long a server may take for an answer before which it reads or writes so many bytes.
func within(bytes uint64) time.Duration {
	const perSecond = 5 << 20 // of a slow disk
	return answerWithin + time.Duration(bytes/perSecond)*time.Second
}

func (s *node) remove(js jetstream.JetStream, stream string) error {
	ctx, cancel := context.WithTimeout(s.life, answerWithin)
	defer cancel()

	if err := js.DeleteStream(ctx, stream); !errors.Is(err, jetstream.ErrStreamNotFound) {
		return err
	}

	return nil
}

// copyStream pipes a snapshot of a stream from one server into a restore on another. Positions, times and names of events
// stay. The servers may take the time long for the first and the last answer, and answerWithin for each chunk.
func (s *node) copyStream(from, to *nats.Conn, name string, replicas int, long time.Duration) error {
	inbox := nats.NewInbox()
	chunks, err := from.SubscribeSync(inbox)
	if err != nil {
		return err
	}
	defer func() { _ = chunks.Unsubscribe() }()

	var backup server.JSApiStreamSnapshotResponse
	if err := s.askWithin(long, from, fmt.Sprintf(server.JSApiStreamSnapshotT, name),
		server.JSApiStreamSnapshotRequest{DeliverSubject: inbox, CheckMsgs: true}, &backup, &backup.ApiResponse); err != nil {
		return fmt.Errorf("back up: %w", err)
	}

	config := *backup.Config
	config.Replicas = replicas
	var restore server.JSApiStreamRestoreResponse
	if err := s.ask(to, fmt.Sprintf(server.JSApiStreamRestoreT, name),
		server.JSApiStreamRestoreRequest{Config: config, State: *backup.State}, &restore, &restore.ApiResponse); err != nil {
		return fmt.Errorf("restore: %w", err)
	}

	for {
		chunk, err := s.next(chunks)
		if err != nil {
			return fmt.Errorf("back up: %w", err)
		}

		// An empty chunk ends both the snapshot and the restore. The snapshot's has a Status other than 204 if it has
		// failed.
		end := len(chunk.Data) == 0
		if status := chunk.Header.Get("Status"); end && status != "" && status != "204" {
			return fmt.Errorf("back up: %s %s", status, chunk.Header.Get("Description"))
		}

		timeout := answerWithin
		if end {
			timeout = long
		}

		reply, err := s.request(timeout, to, restore.DeliverSubject, chunk.Data)
		if err != nil {
			return fmt.Errorf("restore: %w", err)
		}

		if len(reply.Data) > 0 {
			var said server.ApiResponse
			if err := json.Unmarshal(reply.Data, &said); err != nil {
				return err
			}
			if said.Error != nil {
				return fmt.Errorf("restore: %w", said.Error)
			}
		}

		if end {
			return nil
		}

		// The answer lets the snapshot send more. Not each chunk asks for one.
		if err := chunk.Respond(nil); err != nil && chunk.Reply != "" {
			return err
		}
	}
}

// ask sends a request to JetStream's API, and decodes the reply into answer. said points to the part of answer that may have
// an error.
func (s *node) ask(c *nats.Conn, subject string, request, answer any, said *server.ApiResponse) error {
	return s.askWithin(answerWithin, c, subject, request, answer, said)
}

func (s *node) askWithin(d time.Duration, c *nats.Conn, subject string, request, answer any, said *server.ApiResponse) error {
	return askIn(s.life, d, c, subject, request, answer, said)
}

func askIn(ctx context.Context, d time.Duration, c *nats.Conn, subject string, request, answer any, said *server.ApiResponse) error {
	b, err := json.Marshal(request)
	if err != nil {
		return err
	}

	ctx, cancel := context.WithTimeout(ctx, d)
	defer cancel()

	reply, err := c.RequestWithContext(ctx, subject, b)
	if err != nil {
		return err
	}
	if err := json.Unmarshal(reply.Data, answer); err != nil {
		return err
	}
	if said.Error != nil {
		return said.Error
	}

	return nil
}

func (s *node) request(d time.Duration, c *nats.Conn, subject string, b []byte) (*nats.Msg, error) {
	ctx, cancel := context.WithTimeout(s.life, d)
	defer cancel()
	return c.RequestWithContext(ctx, subject, b)
}

func (s *node) next(from *nats.Subscription) (*nats.Msg, error) {
	ctx, cancel := context.WithTimeout(s.life, answerWithin)
	defer cancel()
	return from.NextMsgWithContext(ctx)
}

func (s *node) connect(to *server.Server, user string) (*nats.Conn, error) {
	return nats.Connect("", nats.InProcessServer(to), nats.UserInfo(user, s.password))
}
