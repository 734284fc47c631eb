package natsserver

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/martinelli-go/martinelli/actor/backoff"
)

// This file checks that servers really have the streams that they should. launch calls checkAllOpened after it has started a
// standalone server. move calls awaitReplicas after it has copied the streams to new directories (move.go), before the old
// directory may be removed. Both run on the supervisor's goroutine.

// stallTimeout is how long copying between servers may make no progress before it starts from scratch.
const stallTimeout = 30 * time.Second

// streamStates is the state of each stream on one server, by name.
type streamStates map[string]server.StreamState

func streamStatesOf(info *server.JSInfo) streamStates {
	states := streamStates{}
	for _, account := range info.AccountDetails {
		for _, stream := range account.Streams {
			states[stream.Name] = stream.State
		}
	}

	return states
}

// checkAllOpened returns an error if a server has skipped a stream that has events on its disk. NATS only warns of that.
func checkAllOpened(srv *server.Server) error {
	info, err := srv.Jsz(&server.JSzOptions{Streams: true})
	if err != nil {
		return err
	}

	opened := streamStatesOf(info)
	dir := filepath.Join(srv.StoreDir(), server.DEFAULT_GLOBAL_ACCOUNT, "streams")
	blocks, err := fs.Glob(os.DirFS(dir), "[^.]*/msgs/*.blk") // a leading "." marks a stream that is being deleted
	for _, block := range blocks {
		name, _, _ := strings.Cut(block, "/")
		if _, ok := opened[name]; ok {
			continue
		}
		if info, err := os.Stat(filepath.Join(dir, block)); err != nil || info.Size() > 0 {
			return fmt.Errorf("the stream in %s is damaged. Restore that directory from a copy. "+
				"Or move it out of the data directory and keep it: the silo then starts without its events", filepath.Join(dir, name))
		}
	}

	return err
}

// awaitReplicas waits until each stream of the source server is complete on as many servers of the set as wantReplicas specifies.
// The reply to JetStream's restore request (see copyStream) is not enough: a server sends it before the others have replicas, and
// deletes the stream again if another server is the leader by then. awaitReplicas fails if the replicas make no progress for
// stallTimeout.
func (s *supervisor) awaitReplicas(source *server.Server, wantReplicas map[string]int) error {
	var c *nats.Conn
	if len(s.local.Servers) > 1 {
		var err error
		c, err = s.connect(s.local.Server, systemUser)
		if err != nil {
			return err
		}
		defer c.Close()
	}

	var maxEvents uint64
	for lastProgress := time.Now(); s.ctx.Err() == nil; backoff.Sleep(s.ctx, pollInterval) {
		targets, err := s.queryServers(c)
		if err != nil {
			return err
		}

		// query the source last: events that have expired on the targets may have expired on the source too
		sourceInfo, err := source.Jsz(&server.JSzOptions{Streams: true})
		if err != nil {
			return err
		}

		missing, events := compareReplicas(streamStatesOf(sourceInfo), targets, wantReplicas)
		if missing == "" {
			return nil
		}

		if events > maxEvents {
			maxEvents = events
			lastProgress = time.Now()
		}

		if time.Since(lastProgress) > stallTimeout {
			return errors.New(missing)
		}
	}

	return s.ctx.Err()
}

// compareReplicas describes a stream of source that is complete on fewer of the targets than wantReplicas requires; missing is ""
// if there is none. events is the total number of messages in all replicas, from which the caller detects progress.
func compareReplicas(source streamStates, targets []streamStates, wantReplicas map[string]int) (missing string, events uint64) {
	for name, want := range source {
		complete := 0
		for _, target := range targets {
			got, ok := target[name]
			if ok && got.LastSeq == want.LastSeq && got.Msgs >= want.Msgs {
				complete++
			}
			events += got.Msgs
		}

		if complete < max(wantReplicas[name], 1) {
			missing = fmt.Sprintf("stream %s is complete on %d of %d silos", name, complete, wantReplicas[name])
		}
	}

	return missing, events
}

// queryServers asks all servers of the server set for the states of their streams. A standalone server needs no connection.
func (s *supervisor) queryServers(c *nats.Conn) (states []streamStates, err error) {
	options := server.JSzOptions{Streams: true}
	if c == nil {
		own, err := s.local.Jsz(&options)
		if err != nil {
			return nil, err
		}
		return []streamStates{streamStatesOf(own)}, nil
	}

	inbox := nats.NewInbox()
	answers, err := c.SubscribeSync(inbox)
	if err != nil {
		return nil, err
	}
	defer func() { _ = answers.Unsubscribe() }()

	b, err := json.Marshal(options)
	if err != nil {
		return nil, err
	}
	if err := c.PublishRequest("$SYS.REQ.SERVER.PING.JSZ", inbox, b); err != nil {
		return nil, err
	}

	for len(states) < len(s.local.ActivePeers()) {
		m, err := answers.NextMsg(time.Second)
		if errors.Is(err, nats.ErrTimeout) { // a server is down, which the caller notices
			break
		}
		if err != nil {
			return nil, err
		}

		var resp server.ServerAPIJszResponse
		if err := json.Unmarshal(m.Data, &resp); err != nil {
			return nil, err
		}

		if resp.Data != nil {
			states = append(states, streamStatesOf(resp.Data))
		}
	}

	return states, nil
}
