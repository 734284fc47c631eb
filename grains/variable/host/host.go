package host

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/replica"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// tickInterval is how often the replication state machine's clock is advanced.
const tickInterval = 50 * time.Millisecond

var (
	errClosed = fmt.Errorf("the silo's variables are closed: %w", wire.ErrNotExecuted)
	errFailed = fmt.Errorf("the silo's store of variables has failed: %w", wire.ErrNotExecuted)
)

// Host keeps the variables of one silo. Its methods may be called from any goroutine.
//
// Host routes calls and requests to its parts, which own the state. doc.go describes each part.
type Host struct {
	// Late is the part that republishes global variables.
	Late *LateDeltas

	cfg       Config
	remote    *Client // sends requests to the other silos
	store     storeRef
	lifetime  *lifetime
	placement *placementPointer
	region    Region // nil without global variables

	leaderPosition func(context.Context) (uint64, error) // see SetLeaderPosition

	table         *table
	queue         *queue
	progress      *progress
	dependencies  *dependencies
	position      *position
	receipts      *receipts
	unlogged      *unlogged
	watchers      *watchers
	watchBuffers  *watchBuffers
	pagedReads    *pagedReads
	exchange      *exchange
	replicator    *replicator
	placer        *placer
	announcer     *announcer
	handover      *handover
	departure     *departure
	catchUp       *catchUp
	collector     *collector
	auditor       *auditor
	unloader      *unloader
	committer     *committer
	sessions      *sessions
	fence         *fence
	admitter      *admitter
	writer        *writer
	rightsManager *rightsManager
	lister        *lister
	subscribers   *subscribers

	unsubscribe func() // ends the subscription to the views
	closeOnce   sync.Once
	failOnce    sync.Once
	closeErr    error
}

// Open loads the store, and starts serving and synchronising. It reads the whole store once. The host runs until Close; ctx
// applies only to the loading.
//
// The error is a *ForeignStore if the directory belongs to another store, and a *StoreError if it cannot be read.
func Open(ctx context.Context, cfg Config) (*Host, error) {
	cfg, err := cfg.withDefaults()
	if err != nil {
		return nil, err
	}

	s, err := openStore(cfg)
	if err != nil {
		return nil, err
	}

	var seen Seen
	var epochHistory *history
	var oldestLate uint64
	caughtUpView, err := s.storageSilos()
	if err == nil {
		seen, err = s.seen()
	}
	if err == nil {
		epochHistory, err = s.history(caughtUpView)
	}
	if err == nil {
		oldestLate, err = s.oldestLate()
	}

	if err != nil {
		return nil, errors.Join(err, s.close())
	}

	h := assemble(cfg, storeRef{s}, caughtUpView, epochHistory, seen, oldestLate)

	// With OnTrial, the silo calls Trust itself, once it has verified that the directory is not an outdated copy.
	if !cfg.OnTrial {
		h.Trust()
	}

	err = h.load(ctx)
	if err == nil {
		err = s.beginIncarnation(h.progress, cfg.Incarnation)
	}

	if err != nil {
		return nil, errors.Join(err, s.close())
	}

	go h.committer.run()
	h.unsubscribe = cfg.Views.Subscribe(h.placer.onView)
	if v := cfg.Views.Current(); v != nil {
		h.placer.onView(v)
	}

	for _, loop := range []func(context.Context){h.runTicker, h.announcer.run, h.handover.run, h.catchUp.run, h.collector.run, h.auditor.run} {
		h.lifetime.running.Go(func() { loop(h.lifetime.ctx) })
	}

	return h, nil
}

// fail stops the host because the store cannot be written any more.
func (h *Host) fail(err error) {
	h.queue.close(fmt.Errorf("%w: %w", errFailed, err))
	h.failOnce.Do(func() {
		h.cfg.Logger.Error("variable: the store has failed; nothing is served any more", "error", err)
		if h.cfg.Fatal != nil {
			go h.cfg.Fatal(err)
		}
	})
}

// Halt refuses all further writes, because the disk is not responding. Writes that are waiting for the disk fail with
// wire.ErrUnknown.
func (h *Host) Halt(cause error) {
	h.queue.close(fmt.Errorf("%w: %w", errFailed, cause))
	h.queue.halt(cause)
}

// Close writes the queued entries, and stops the host. Later writes are refused with wire.ErrNotExecuted.
func (h *Host) Close() error {
	h.closeOnce.Do(func() {
		// flush makes the committer write the ledger's deltas that are not in the store yet.
		_ = h.queue.put(&entry{flush: true, noSync: true}, false) // it fails if nothing can be written
		h.queue.close(errClosed)
		<-h.committer.done
		h.unsubscribe()
		h.lifetime.end(&h.replicator.mu)
		h.closeErr = storeOf(h.store).close()
	})

	return h.closeErr
}

// runTicker does the periodic work of all parts, until ctx ends.
func (h *Host) runTicker(ctx context.Context) {
	t := time.NewTicker(tickInterval)
	defer t.Stop()

	for elapsed := tickInterval; ; elapsed += tickInterval {
		h.cfg.Views.Lull.Await(ctx.Done()) // pauses while a test skips idle time
		select {
		case <-ctx.Done():
			return
		case <-t.C:
			backoff.Align(t, tickInterval) // so that the process wakes once for all its tickers
		}

		h.pagedReads.tick()
		if elapsed%time.Second == 0 {
			h.unloader.checkMemory()
			h.watchBuffers.expire(time.Now())
		}

		h.unloader.schedule()
		h.table.encodeIdle(encodeAfter)
		h.table.sweep()
		h.replicator.tick()
	}
}

// Durable returns once all writes and deltas that the host has accepted before the call are durable.
func (h *Host) Durable(ctx context.Context) error { return h.queue.awaitDurable(ctx) }

// Synced reports whether three conditions hold. This silo has caught up with every variable of which it is a replica. All
// variables that it shares with silos that are up were found equal. All changes since then are acknowledged by those silos, and
// are durable here. Deltas of the ledger may still be waiting for an fsync: Durable waits for them.
func (h *Host) Synced() bool { return h.replicator.synced() }

// Kept returns the number of variables that this silo keeps, and the result of Synced.
func (h *Host) Kept() (n int, synced bool) { return h.replicator.count(), h.Synced() }

// Lags returns, for every other silo that is up, how far it may lag behind this silo.
func (h *Host) Lags() map[view.SiloID]replica.Lag { return h.replicator.lags() }

// kindOf returns the declaration of a kind of variables.
func kindOf(kinds map[string]wire.Kind, kind string) (*wire.VariableKind, error) {
	k := kinds[kind].Variable()
	if k == nil || k.Lattice == nil {
		return nil, fmt.Errorf("variables of kind %s: %w: add the Shared() of its package to Config.Grains", kind, wire.ErrNoSuchKind)
	}
	return k, nil
}

// CheckID refuses a variable whose name is too long to be stored. The error is a wire.ErrTooLarge.
func CheckID(id wire.ID) error {
	if n := len(id.Kind()) + len(id.Key()); n > maxNameBytes {
		return fmt.Errorf("variable of kind %.100s: %w: its name has %d bytes, the limit is %d", id.Kind(), wire.ErrTooLarge, n, maxNameBytes)
	}
	return nil
}
