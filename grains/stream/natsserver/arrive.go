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

// stalledAfter is how long copies between servers may make no progress before they begin anew.
const stalledAfter = 30 * time.Second

// held is what one server has of each stream.
type held map[string]server.StreamState

func streams(of *server.JSInfo) held {
	all := held{}
	for _, account := range of.AccountDetails {
		for _, stream := range account.Streams {
			all[stream.Name] = stream.State
		}
	}
	return all
}

// whole returns an error if a server has skipped a stream that has events on its disk. NATS only warns of that.
func whole(up *server.Server) error {
	all, err := up.Jsz(&server.JSzOptions{Streams: true})
	if err != nil {
		return err
	}
	opened, dir := streams(all), filepath.Join(up.StoreDir(), server.DEFAULT_GLOBAL_ACCOUNT, "streams")
	blocks, err := fs.Glob(os.DirFS(dir), "[^.]*/msgs/*.blk") // a dot marks a stream that is being deleted
	for _, block := range blocks {
		name, _, _ := strings.Cut(block, "/")
		if _, ok := opened[name]; ok {
			continue
		}
		if info, err := os.Stat(filepath.Join(dir, block)); err != nil || info.Size() > 0 {
			return fmt.Errorf("the stream in %s is damaged. Restore that directory from a copy. Or move it out of the data directory and keep it: the silo then starts without its events", filepath.Join(dir, name))
		}
	}
	return err
}

// arrive waits until each stream of a server is on so many servers of the group. A server says that it has restored a stream
// before others have copies, and deletes it again if another one leads by then.
func (s *node) arrive(from *server.Server, on map[string]int) error {
	var c *nats.Conn
	if len(s.mine.Servers) > 1 {
		var err error
		if c, err = s.connect(s.mine.Server, systemUser); err != nil {
			return err
		}
		defer c.Close()
	}
	var most uint64
	for progress := time.Now(); s.life.Err() == nil; backoff.Sleep(s.life, lookEvery) {
		there, err := s.look(c)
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
			most, progress = events, time.Now()
		}
		if time.Since(progress) > stalledAfter {
			return errors.New(missing)
		}
	}
	return s.life.Err()
}

// compare says which stream is not on as many servers as it has to be, if any, and how many events there are on all.
func compare(here held, there []held, on map[string]int) (missing string, events uint64) {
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

// look asks all servers of the group what they have. A server that is alone needs no connection.
func (s *node) look(c *nats.Conn) (all []held, err error) {
	which := server.JSzOptions{Streams: true}
	if c == nil {
		own, err := s.mine.Jsz(&which)
		if err != nil {
			return nil, err
		}
		return []held{streams(own)}, nil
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
	for len(all) < len(s.mine.ActivePeers()) {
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
