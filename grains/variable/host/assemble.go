package host

import (
	"github.com/martinelli-go/martinelli/cluster/machine"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// assemble creates a host and connects its parts. Open calls it, and then starts the goroutines. The last four arguments come
// from the store: caughtUpView has the storage silos (see doc.go) with which this silo last caught up, epochHistory lists the earlier
// sets of storage silos that levels still need (level_history.go), seen has the states on which its variables depend, and oldestLate
// is the ledger position of the oldest delta of a global variable that may have to be republished (global_late.go).
//
// A part uses only parts that are created before it. Parts call back into the host only through two callbacks: fail and readUnloaded.
func assemble(config Config, store storeRef, caughtUpView *view.Table, epochHistory *history, seen Seen, oldestLate uint64) *Host {
	h := &Host{
		cfg: config, store: store, lifetime: newLifetime(), placement: &placementPointer{},
		queue: newQueue(config.Self), position: &position{}, receipts: &receipts{}, watchers: &watchers{},
	}
	cfg, handoverDue := &h.cfg, newSignal()
	h.placement.Store(&placement{self: cfg.Self, history: epochHistory})

	// The in-memory state, and the progress of the store.
	h.table = newTable(h.readUnloaded)
	h.Late = newLateDeltas(cfg, h.queue, h.table, h.position, oldestLate)
	changed := &changedKeys{cfg: cfg, placement: h.placement, due: newSignal()}
	h.progress = &progress{cfg: cfg, queue: h.queue}
	h.dependencies = &dependencies{
		cfg: cfg, progress: h.progress, fail: h.fail,
		trusted: make(chan struct{}), now: seen, versions: map[uint64]uint64{},
	}
	h.watchBuffers = &watchBuffers{cfg: cfg, lifetime: h.lifetime, table: h.table, byID: map[wire.ID]*watchBuffer{}}
	h.pagedReads = &pagedReads{cfg: cfg, table: h.table}
	h.unlogged = &unlogged{
		cfg: cfg, placement: h.placement, table: h.table, queue: h.queue, position: h.position,
		watchers: h.watchers, watchBuffers: h.watchBuffers, handoverDue: handoverDue,
	}

	// The parts that synchronise the replicas.
	cfg.Requests = seenTransport{cfg.Requests, h.dependencies}
	cfg.Repairs = seenTransport{cfg.Repairs, h.dependencies}
	h.remote = NewClient(cfg.Views, cfg.Kinds, cfg.Requests, cfg.Limit)
	h.remote.ownZone = cfg.OwnZoneFirst
	bulk := NewClient(cfg.Views, cfg.Kinds, timeoutTransport{cfg.Repairs}, cfg.RepairLimit)
	h.exchange = &exchange{cfg: cfg, placement: h.placement, table: h.table, queue: h.queue, remote: h.remote, bulk: bulk}
	h.replicator = &replicator{
		cfg: cfg, lifetime: h.lifetime, placement: h.placement, table: h.table, queue: h.queue, progress: h.progress,
		dependencies: h.dependencies, unlogged: h.unlogged, exchange: h.exchange, handoverDue: changed.due,
	}
	h.replicator.init()
	h.queue.joinLock = &h.replicator.mu
	h.auditor = &auditor{cfg: cfg, placement: h.placement, table: h.table, bulk: bulk, exchange: h.exchange}

	// The parts that react to membership changes.
	h.fence = &fence{cfg: cfg}
	h.announcer = &announcer{cfg: cfg, placement: h.placement, remote: h.remote, due: newSignal()}
	h.placer = &placer{
		cfg: cfg, lifetime: h.lifetime, queue: h.queue, replicator: h.replicator, handoverDue: handoverDue, announce: h.announcer.due, fence: h.fence,
		placement: h.placement, caughtUpView: caughtUpView, storageSilosChanged: newSignal(), placementChanged: newSignal(),
		fetchRequests: make(chan wire.ID, maxFetchRequests),
	}
	h.handover = &handover{
		cfg: cfg, placement: h.placement, table: h.table, changed: changed, transfer: newTransfer(*h.exchange, bulkRequestTimeout), handoverDue: handoverDue,
	}
	h.handover.transfer.skipRefused = true
	h.departure = &departure{
		cfg: cfg, placement: h.placement, table: h.table, queue: h.queue, position: h.position, changed: changed,
		transfer: newTransfer(*h.exchange, stallTimeout), dropped: idSet{},
	}
	h.catchUp = &catchUp{
		cfg: cfg, placement: h.placement, table: h.table, queue: h.queue, position: h.position, bulk: bulk,
		replicator: h.replicator, placer: h.placer,
	}
	h.collector = &collector{cfg: cfg, placement: h.placement, placer: h.placer, catchUp: h.catchUp}

	// The parts that write to the store.
	h.unloader = &unloader{cfg: cfg, store: store, placement: h.placement, table: h.table, queue: h.queue, replicator: h.replicator}
	h.committer = &committer{
		cfg: cfg, store: store, table: h.table, queue: h.queue, progress: h.progress, dependencies: h.dependencies, position: h.position,
		receipts: h.receipts, unlogged: h.unlogged, watchers: h.watchers, watchBuffers: h.watchBuffers,
		replicator: h.replicator, unloader: h.unloader, changed: changed, fail: h.fail, done: make(chan struct{}),
	}

	// The parts that serve callers.
	h.sessions = &sessions{
		cfg: cfg, lifetime: h.lifetime, table: h.table, queue: h.queue, progress: h.progress, remote: h.remote,
		exchange: h.exchange, replicator: h.replicator, committer: h.committer,
		pendingByPeer: map[view.SiloID]*unconfirmedStamps{}, confirmedByPeer: map[machine.NodeID][]confirmedRange{},
	}
	h.admitter = &admitter{cfg: cfg, placement: h.placement, fence: h.fence}
	h.writer = &writer{cfg: cfg, store: store, table: h.table, queue: h.queue, receipts: h.receipts, admitter: h.admitter}
	h.rightsManager = &rightsManager{cfg: cfg, table: h.table, queue: h.queue, remote: h.remote, exchange: h.exchange, writer: h.writer}
	h.lister = &lister{cfg: cfg, placement: h.placement, table: h.table, position: h.position, remote: h.remote, handover: h.handover}
	h.subscribers = &subscribers{
		cfg: cfg, lifetime: h.lifetime, table: h.table, progress: h.progress, position: h.position,
		watchers: h.watchers, placer: h.placer, lister: h.lister, fetchCommitted: h.fetchCommitted,
	}
	return h
}
