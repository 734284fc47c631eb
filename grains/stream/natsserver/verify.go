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
// server that is alone. move calls awaitCopies after it has copied the streams to a new epoch, before the old directory may
// be removed. Both run on the node's goroutine.

// stalledAfter is how long copies between servers may make no progress before they begin anew.
const stalledAfter = 30 * time.Second

// streamStates is what one server has of each stream, by name.
type streamStates map[string]server.StreamState

func streams(of *server.JSInfo) streamStates {
	all := streamStates{}
	for _, account := range of.AccountDetails {
		for _, stream := range account.Streams {
			all[stream.Name] = stream.State
		}
	}

	return all
}

// checkAllOpened returns an error if a server has skipped a stream that has events on its disk. NATS only warns of that.
func checkAllOpened(up *server.Server) error {
	all, err := up.Jsz(&server.JSzOptions{Streams: true})
	if err != nil {
		return err
	}

	opened := streams(all)
	dir := filepath.Join(up.StoreDir(), server.DEFAULT_GLOBAL_ACCOUNT, "streams")
	blocks, err := fs.Glob(os.DirFS(dir), "[^.]*/msgs/*.blk") // a dot marks a stream that is being deleted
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

// awaitCopies waits until each stream of the server from is complete on as many servers of the set as on says. The answer to
// a restore is not enough: a server gives it before others have copies, and deletes the stream again if another server leads
// by then. awaitCopies fails if the copies make no progress for stalledAfter.
func (s *node) awaitCopies(from *server.Server, on map[string]int) error {
	var c *nats.Conn
	if len(s.local.Servers) > 1 {
		var err error
		c, err = s.connect(s.local.Server, systemUser)
		if err != nil {
			return err
		}
		defer c.Close()
	}

	var most uint64
	for progress := time.Now(); s.life.Err() == nil; backoff.Sleep(s.life, pollEvery) {
		there, err := s.askAll(c)
		if err != nil {
			return err
		}

		here, err := from.Jsz(&server.JSzOptions{Streams: true}) // later: events that have expired there may have expired here
		if err != nil {
			return err
		}

		missing, events := compare(streams(here), there, on)
		if missing == "" {
			return nil
		}

		if events > most {
			most = events
			progress = time.Now()
		}

		if time.Since(progress) > stalledAfter {
			return errors.New(missing)
		}
	}

	return s.life.Err()
}

// compare describes a stream of here that is complete on fewer servers of there than on asks for; missing is "" if there is
// none. events is the sum of all copies, by which the caller sees progress.
func compare(here streamStates, there []streamStates, on map[string]int) (missing string, events uint64) {
	for name, want := range here {
		complete := 0
		for _, one := range there {
			got, ok := one[name]
			if ok && got.LastSeq == want.LastSeq && got.Msgs >= want.Msgs {
				complete++
			}
			events += got.Msgs
		}

		if complete < max(on[name], 1) {
			missing = fmt.Sprintf("stream %s is complete on %d of %d silos", name, complete, on[name])
		}
	}

	return missing, events
}

// askAll asks all servers of the server set what they have. A server that is alone needs no connection.
func (s *node) askAll(c *nats.Conn) (all []streamStates, err error) {
	which := server.JSzOptions{Streams: true}
	if c == nil {
		own, err := s.local.Jsz(&which)
		if err != nil {
			return nil, err
		}
		return []streamStates{streams(own)}, nil
	}

	inbox := nats.NewInbox()
	answers, err := c.SubscribeSync(inbox)
	if err != nil {
		return nil, err
	}
	defer func() { _ = answers.Unsubscribe() }()

	b, err := json.Marshal(which)
	if err != nil {
		return nil, err
	}
	if err := c.PublishRequest("$SYS.REQ.SERVER.PING.JSZ", inbox, b); err != nil {
		return nil, err
	}

	for len(all) < len(s.local.ActivePeers()) {
		m, err := answers.NextMsg(time.Second)
		if errors.Is(err, nats.ErrTimeout) { // one is away, which the caller notices
			break
		}
		if err != nil {
			return nil, err
		}

		var said server.ServerAPIJszResponse
		if err := json.Unmarshal(m.Data, &said); err != nil {
			return nil, err
		}

		if said.Data != nil {
			all = append(all, streams(said.Data))
		}
	}

	return all, nil
}
