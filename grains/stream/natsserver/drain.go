package natsserver

import (
	"errors"
	"fmt"
	"slices"

	"github.com/nats-io/nats-server/v2/server"
)

// This file keeps siloctl drain and remove from taking away the last copy of events. An administrator can replace silos
// faster than the servers adapt. So the silo asks KeepsAlone first. A silo is drained only when the servers have adapted,
// and the last silo with events is not removed.

// KeepsAlone implements wire.EventKeeper. It says whether only the silo with that store id has the events. If that is this
// silo, it also fails while the other servers still need this one.
func (s *node) KeepsAlone(store string) (bool, error) {
	g, _, err := s.open()
	if err != nil {
		return false, err
	}

	members := s.at.Members()

	// The further checks are only for this silo itself, and only if it stores events.
	if alone := g.dependsOn(store, members); alone || store != s.at.Store || !slices.Contains(g.Servers, store) {
		return alone, nil
	}
	if g.changes(members) {
		return false, errors.New("the servers of streams are adapting to a silo that has come or gone")
	}

	return false, s.copied()
}

// dependsOn says that only the silo with that store id has the events. A server that is joining may have none yet, so it
// does not count.
func (g serverSet) dependsOn(store string, members map[string]string) bool {
	has := func(id string) bool { return id != store && id != g.Joining && members[id] != "" }
	return g.From == store || slices.Contains(g.Servers, store) && store != g.Joining && !slices.ContainsFunc(g.Servers, has)
}

// changes says that a server joins, leaves or retires, or that one of a removed silo still has a vote.
func (g serverSet) changes(members map[string]string) bool {
	removed := slices.ContainsFunc(g.Servers, func(id string) bool { return members[id] == "" })
	return g.Joining != "" || g.Leaving != "" || len(g.Retiring) > 0 || removed
}

// copied fails if this silo may have the only complete copy of a stream.
func (s *node) copied() error {
	local := s.serving.Load()
	if local == nil {
		return errors.New("its server of streams does not serve")
	}

	c, err := s.connect(local, siloUser)
	if err != nil {
		return err
	}
	defer c.Close()

	streams, whole, err := s.list(c)
	if err != nil {
		return err
	}
	if !whole {
		return errors.New("some streams have no leader")
	}

	return copiedBeside(s.at.Store, streams)
}

// copiedBeside fails if a stream has a copy on the server store, and no current copy on another.
func copiedBeside(store string, streams []*server.StreamInfo) error {
	for _, info := range streams {
		if info.Cluster == nil {
			continue
		}

		p := peersOf(info.Cluster.Leader, info.Cluster.Replicas)
		if slices.Contains(p.all, store) && !slices.ContainsFunc(p.ready, func(id string) bool { return id != store }) {
			return fmt.Errorf("no other silo has a complete copy of %s yet", info.Config.Name)
		}
	}

	return nil
}
