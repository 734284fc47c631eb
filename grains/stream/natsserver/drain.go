package natsserver

import (
	"errors"
	"fmt"
	"slices"

	"github.com/nats-io/nats-server/v2/server"
)

// This file prevents siloctl drain and remove from removing the last replica of a stream. An administrator can replace silos
// faster than the servers adapt, which means moving their replicas and votes. So the silo calls KeepsAlone first. A silo is
// drained only when the servers have adapted, and the last silo with events is not removed.

// KeepsAlone implements wire.EventKeeper. It reports whether only the silo with that store id has the events. If store is this
// silo's id, it also returns an error while the other servers still need this one.
func (s *supervisor) KeepsAlone(store string) (bool, error) {
	set, _, err := s.readSet()
	if err != nil {
		return false, err
	}

	members := s.site.Members()

	// The remaining checks are only for this silo itself, and only if it stores events.
	if hasOnlyCopy := set.dependsOn(store, members); hasOnlyCopy || store != s.site.Store || !slices.Contains(set.Servers, store) {
		return hasOnlyCopy, nil
	}
	if set.isChanging(members) {
		return false, errors.New("the servers of streams are adapting to a silo that has come or gone")
	}

	return false, s.checkReplicated()
}

// dependsOn reports whether only the silo with that store id has the events: it is the source of a move (From), or the only
// remaining server of the set (servers.go). A server that is joining may have none yet, so it does not count.
func (set serverSet) dependsOn(store string, members map[string]string) bool {
	hasEvents := func(id string) bool { return id != store && id != set.Joining && members[id] != "" }
	return set.From == store || slices.Contains(set.Servers, store) && store != set.Joining && !slices.ContainsFunc(set.Servers, hasEvents)
}

// isChanging reports whether a server is joining, leaving or retiring (retire.go), or the server of a removed silo still has a vote.
func (set serverSet) isChanging(members map[string]string) bool {
	removed := slices.ContainsFunc(set.Servers, func(id string) bool { return members[id] == "" })
	return set.Joining != "" || set.Leaving != "" || len(set.Retiring) > 0 || removed
}

// checkReplicated returns an error if this silo may have the only complete replica of a stream.
func (s *supervisor) checkReplicated() error {
	local := s.serving.Load()
	if local == nil {
		return errors.New("its server of streams does not serve")
	}

	c, err := s.connect(local, siloUser)
	if err != nil {
		return err
	}
	defer c.Close()

	streams, allListed, err := s.listStreams(c, apiTimeout)
	if err != nil {
		return err
	}
	if !allListed {
		return errors.New("some streams have no leader")
	}

	return checkReplicatedElsewhere(s.site.Store, streams)
}

// checkReplicatedElsewhere returns an error if a stream has a replica on the server named store, and no current replica on
// another server.
func checkReplicatedElsewhere(store string, streams []*server.StreamInfo) error {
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
