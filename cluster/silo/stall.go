package silo

import (
	"context"
	"maps"
	"slices"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/disks"
	blocks "github.com/martinelli-go/martinelli/txn/host"
)

// This file connects an incarnation with package disks, which notices a disk that does not answer. cutOff then makes the
// silo look dead to the others, without waiting for anything that may wait for the disk.

// watchDisks watches the data directory, and the providers of states with a local directory, until r is closed. Call it
// before r opens anything.
func (s *server) watchDisks(r *run) *disks.Disks {
	providers := map[string]disks.OwnDisk{} // by directory
	for name := range s.kinds {
		from, to := blocks.Ends(r.config.States, name)
		for _, p := range []any{from, to} {
			if d, ok := p.(disks.OwnDisk); ok {
				dir, _ := d.CheckDisk(0, r.config.DiskTimeout)
				providers[dir] = d
			}
		}
	}

	return disks.Watch(disks.Config{
		Path: r.config.DataDir, Watched: r.config.watched, Providers: slices.Collect(maps.Values(providers)),
		Timeout: r.config.DiskTimeout, IdleClock: r.config.Network.clock(), CutOff: func(err error) { s.cutOff(r, err) },
	})
}

// cutOff ends all that others see of an incarnation, and the calls that wait in it. Whatever may wait for the disk gets a
// goroutine.
func (s *server) cutOff(r *run, err error) {
	if !r.life.Abort(err) {
		return // begin closes it
	}

	s.lifeStatus.ended(err)
	s.end() // no other incarnation begins
	s.door.Close()
	go s.fail(err)
	r.variables.Halt(err)

	for _, m := range r.self.Views.Current().Living() {
		if m.ID != r.self.ID {
			// one that hears it is enough
			_ = r.self.Node.NotifyPeer(actor.Peer{Addr: m.Addr, Silo: true, Store: string(m.ID)}, link.ServiceStalled, []byte(err.Error()))
		}
	}

	r.life.End()
	go r.hosts.Grains.Drop()
	go r.hosts.Blocks.Stop()
	go r.edges.Close(r.life.Context())
	ctx, cancel := context.WithTimeout(context.Background(), disks.NotifyTime/2)
	defer cancel()

	_ = r.self.Node.Stop(ctx) // requests that wait for the disk are cut off
}
