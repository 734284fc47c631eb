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

// This file moves all streams to a new epoch (a new generation of the servers' directories), when one server becomes a NATS
// cluster or a cluster shrinks to one server. step (servers.go) calls move on the silo that serverSet.From names. move starts a
// second server, which only this process can reach, on the old directory, pipes a snapshot of each stream into the new servers,
// and waits until the replicas are complete (verify.go). The file ends with the helpers for requests to JetStream's API, which
// the whole package uses.

// apiTimeout is how long a server may take to answer. A server without a leader does not answer at all.
const apiTimeout = 10 * time.Second

// move copies the events from this silo's server of the previous epoch to the servers of set. Nobody publishes meanwhile. It can
// be repeated after a crash: it first removes each stream from the new servers, and the old directory stays until step has recorded
// the move in the ledger.
func (s *supervisor) move(set serverSet) error {
	dir := s.dirOf(set.Epoch - 1)
	if _, err := os.Stat(dir); errors.Is(err, os.ErrNotExist) {
		// Nothing to move, unless the list of files (files.go) shows that the directory is lost.
		return s.checkFiles(dir, true)
	}

	s.setReason("events move to the servers of %d silos", len(set.Servers))
	source, err := s.launch(s.standaloneOptions(dir))
	if err != nil {
		return err
	}

	stopTracking := s.trackFiles(dir)
	defer func() {
		source.Shutdown()
		source.WaitForShutdown()
		stopTracking()
	}()

	wantReplicas, err := s.copyStreams(source, s.local.Server, func() int { return replicasFor(s.countActive(s.local.Server)) })
	if err != nil {
		return err
	}

	return s.awaitReplicas(source, wantReplicas)
}

// copyStreams copies all streams of one server to another, and returns the required number of replicas of each stream.
func (s *supervisor) copyStreams(from, to *server.Server, replicas func() int) (wantReplicas map[string]int, err error) {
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

	targetJS, err := jetstream.New(target)
	if err != nil {
		return nil, err
	}

	info, err := from.Jsz(&server.JSzOptions{Streams: true})
	if err != nil {
		return nil, err
	}

	wantReplicas = map[string]int{}
	for name, state := range streamStatesOf(info) {
		if err := s.removeStream(targetJS, name); err != nil { // it may be left over from an interrupted attempt
			return nil, err
		}

		wantReplicas[name] = replicas()
		if err := s.copyStream(source, target, name, wantReplicas[name], timeoutFor(state.Bytes)); err != nil {
			return nil, fmt.Errorf("stream %s: %w", name, err)
		}
	}

	return wantReplicas, nil
}

// timeoutFor returns how long a server may take for a reply if it must first read or write that many bytes.
func timeoutFor(bytes uint64) time.Duration {
	const bytesPerSecond = 5 << 20 // the throughput of a slow disk
	return apiTimeout + time.Duration(bytes/bytesPerSecond)*time.Second
}

func (s *supervisor) removeStream(js jetstream.JetStream, stream string) error {
	ctx, cancel := context.WithTimeout(s.ctx, apiTimeout)
	defer cancel()

	if err := js.DeleteStream(ctx, stream); !errors.Is(err, jetstream.ErrStreamNotFound) {
		return err
	}

	return nil
}

// copyStream pipes a snapshot of a stream from one server into a restore on another. Positions, times and IDs of events are
// preserved. The servers may take longTimeout for the first and the last reply, and apiTimeout for each chunk.
func (s *supervisor) copyStream(source, target *nats.Conn, name string, replicas int, longTimeout time.Duration) error {
	inbox := nats.NewInbox()
	chunks, err := source.SubscribeSync(inbox)
	if err != nil {
		return err
	}
	defer func() { _ = chunks.Unsubscribe() }()

	var backup server.JSApiStreamSnapshotResponse
	if err := s.callAPIWithTimeout(longTimeout, source, fmt.Sprintf(server.JSApiStreamSnapshotT, name),
		server.JSApiStreamSnapshotRequest{DeliverSubject: inbox, CheckMsgs: true}, &backup, &backup.ApiResponse); err != nil {
		return fmt.Errorf("back up: %w", err)
	}

	config := *backup.Config
	config.Replicas = replicas
	var restore server.JSApiStreamRestoreResponse
	if err := s.callAPI(target, fmt.Sprintf(server.JSApiStreamRestoreT, name),
		server.JSApiStreamRestoreRequest{Config: config, State: *backup.State}, &restore, &restore.ApiResponse); err != nil {
		return fmt.Errorf("restore: %w", err)
	}

	for {
		chunk, err := s.nextMessage(chunks)
		if err != nil {
			return fmt.Errorf("back up: %w", err)
		}

		// An empty chunk ends both the snapshot and the restore. The snapshot's last chunk has a Status other than 204 if it has
		// failed.
		isLast := len(chunk.Data) == 0
		if status := chunk.Header.Get("Status"); isLast && status != "" && status != "204" {
			return fmt.Errorf("back up: %s %s", status, chunk.Header.Get("Description"))
		}

		timeout := apiTimeout
		if isLast {
			timeout = longTimeout
		}

		reply, err := s.request(timeout, target, restore.DeliverSubject, chunk.Data)
		if err != nil {
			return fmt.Errorf("restore: %w", err)
		}

		if len(reply.Data) > 0 {
			var resp server.ApiResponse
			if err := json.Unmarshal(reply.Data, &resp); err != nil {
				return err
			}
			if resp.Error != nil {
				return fmt.Errorf("restore: %w", resp.Error)
			}
		}

		if isLast {
			return nil
		}

		// The reply lets the snapshot send more. Not every chunk asks for a reply.
		if err := chunk.Respond(nil); err != nil && chunk.Reply != "" {
			return err
		}
	}
}

// callAPI sends a request to JetStream's API, and decodes the reply into response. status points to the part of response that may
// contain an error.
func (s *supervisor) callAPI(c *nats.Conn, subject string, request, response any, status *server.ApiResponse) error {
	return s.callAPIWithTimeout(apiTimeout, c, subject, request, response, status)
}

func (s *supervisor) callAPIWithTimeout(timeout time.Duration, c *nats.Conn, subject string, request, response any, status *server.ApiResponse) error {
	return callAPIContext(s.ctx, timeout, c, subject, request, response, status)
}

func callAPIContext(ctx context.Context, timeout time.Duration, c *nats.Conn, subject string, request, response any, status *server.ApiResponse) error {
	b, err := json.Marshal(request)
	if err != nil {
		return err
	}

	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	reply, err := c.RequestWithContext(ctx, subject, b)
	if err != nil {
		return err
	}
	if err := json.Unmarshal(reply.Data, response); err != nil {
		return err
	}
	if status.Error != nil {
		return status.Error
	}

	return nil
}

func (s *supervisor) request(timeout time.Duration, c *nats.Conn, subject string, b []byte) (*nats.Msg, error) {
	ctx, cancel := context.WithTimeout(s.ctx, timeout)
	defer cancel()
	return c.RequestWithContext(ctx, subject, b)
}

func (s *supervisor) nextMessage(sub *nats.Subscription) (*nats.Msg, error) {
	ctx, cancel := context.WithTimeout(s.ctx, apiTimeout)
	defer cancel()
	return sub.NextMsgWithContext(ctx)
}

func (s *supervisor) connect(srv *server.Server, user string) (*nats.Conn, error) {
	return nats.Connect("", nats.InProcessServer(srv), nats.UserInfo(user, s.password))
}
