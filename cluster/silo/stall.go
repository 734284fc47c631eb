package silo

import (
	"context"
	"maps"
	"slices"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/disks"
	txnhost "github.com/martinelli-go/martinelli/txn/host"
)

// This file connects an incarnation to package disks, which detects a disk that does not respond. cutOff then makes the silo look
// dead to the other silos, without waiting for anything that may block on the disk.

// watchDisks watches the data directory, and the state providers that have a local directory, until r is closed. Call it before r
// opens anything.
func (s *server) watchDisks(r *run) *disks.Disks {
	providers := map[string]disks.OwnDisk{} // by directory
	for name := range s.kinds {
		oldProvider, newProvider := txnhost.Ends(r.config.States, name) // the second is nil unless the states are being moved
		for _, p := range []any{oldProvider, newProvider} {
			if d, ok := p.(disks.OwnDisk); ok {
				dir, _ := d.CheckDisk(0, r.config.DiskTimeout)
				providers[dir] = d
			}
		}
	}

	return disks.Watch(disks.Config{
		Path: r.config.DataDir, Watched: r.config.watchedDisk, Providers: slices.Collect(maps.Values(providers)),
		Timeout: r.config.DiskTimeout, IdleClock: r.config.Network.clock(), CutOff: func(err error) { s.cutOff(r, err) },
	})
}

// cutOff ends all activity of an incarnation that other nodes can see, and the calls that wait in it. Anything that may block on
// the disk runs on its own goroutine.
func (s *server) cutOff(r *run, err error) {
	if !r.life.Abort(err) {
		return // the startup has not finished, so begin closes the incarnation
	}

	s.lifeStatus.recordEnd(err)
	s.end() // no other incarnation begins
	s.entryPoint.Close()
	go s.fail(err)
	r.variables.Halt(err)

	for _, m := range r.self.Views.Current().Living() {
		if m.ID != r.self.ID {
			// It is enough if one silo receives the notification.
			_ = r.self.Node.NotifyPeer(actor.Peer{Addr: m.Addr, Silo: true, Store: string(m.ID)}, link.ServiceStalled, []byte(err.Error()))
		}
	}

	r.life.End()
	go r.hosts.Grains.Drop()
	go r.hosts.Blocks.Stop() // the transaction coordinator
	go r.edges.Close(r.life.Context())
	ctx, cancel := context.WithTimeout(context.Background(), disks.NotifyTime/2)
	defer cancel()

	_ = r.self.Node.Stop(ctx) // requests that wait for the disk are aborted
}
