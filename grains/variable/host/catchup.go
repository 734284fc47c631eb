package host

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// A new replica catches up with the earlier storage silos (see doc.go), and refuses to serve each variable until it has done so
// (catchup_new_replica.go). A placementChange has the view before the change (from), the view after it (to), and a fetchState for
// each earlier storage silo. For each earlier storage silo that is up (placementChange.pendingSilos), a goroutine takes these
// steps:
//
//  1. compare asks the silo to list its hashes (catchup_hashes.go). The variables that are newly placed here and whose hashes differ go
//     into fetchState.behind, and fetchState.listed is set.
//  2. fetchAll sends the digests of those variables, many per request (opSinceMany), and queues the deltas that come back.
//  3. Once the deltas are durable, noteFetched removes the variables from behind. Only then do they count as fetched.
//
// A variable that a caller is waiting for is fetched immediately (fetchOne). If step 1 has not ended yet, fetchState.fetchedSingly
// records the fetch. A state that several silos have is fetched from only one of them, because each silo is asked in a different
// order, and variables that have become equal meanwhile are skipped.
//
// The first request carries the numbers of the two views (request.before and request.after) and the requester's ledger position
// (request.applied). The other silo answers only once it has reached them (checkReached). Its answer therefore includes every
// write that it has accepted under the old view.

const (
	// catchUpInterval is the delay between two rounds of requests to the silos that have not answered.
	catchUpInterval = 50 * time.Millisecond
	// listTimeout is how long the request for a silo's hashes is retried before the replication state machine starts comparing with that silo
	// too.
	listTimeout = 2 * time.Second
	// chunkPollInterval is the delay between two checks on a variable that a silo is sending in chunks.
	chunkPollInterval = 200 * time.Millisecond
	// maxPerRequest is the maximum number of variables in one request. It is small because writers on both silos wait while the
	// reply is built and processed.
	maxPerRequest = 256
	// maxRequestBytes and maxReplyBytes limit a request and its reply, unless a single variable is larger.
	maxRequestBytes, maxReplyBytes = 256 << 10, 1 << 20
	// maxFetchRequests is the capacity of the queue of variables that callers are waiting for.
	maxFetchRequests = 64
)

// catchUp fetches the variables of which this silo has become a replica, and answers other silos that are catching up. It records
// its progress in the placementChanges of the placement.
type catchUp struct {
	cfg        *Config
	placement  *placementPointer
	table      *table
	queue      *queue
	position   *position
	bulk       *Client
	replicator *replicator
	placer     *placer
}

// run fetches from all silos that still have something to fetch, until ctx ends.
func (cu *catchUp) run(ctx context.Context) {
	type task struct {
		change *placementChange
		silo   view.SiloID
		id     wire.ID // zero for all variables
	}

	var (
		mu      sync.Mutex
		running = map[task]bool{}
		wg      sync.WaitGroup
	)
	defer wg.Wait()

	// startOnce runs work on a new goroutine, unless one is already running for the same task.
	startOnce := func(key task, work func()) {
		mu.Lock()
		defer mu.Unlock()

		if running[key] {
			return
		}

		running[key] = true
		wg.Go(func() {
			work()
			mu.Lock()
			defer mu.Unlock()
			delete(running, key)
		})
	}

	for {
		var retry <-chan time.Time
		if len(cu.placement.Load().placementChanges) > 0 {
			retry = time.After(catchUpInterval)
		}

		select {
		case <-ctx.Done():
			return
		case id := <-cu.placer.fetchRequests:
			startOnce(task{id: id}, func() { cu.fetchOne(ctx, id) })
		case <-cu.placer.storageSilosChanged:
		case <-retry:
		}

		placement := cu.placement.Load()
		for _, pc := range placement.placementChanges {
			for _, silo := range pc.pendingSilos(placement.view, cu.cfg.Self) {
				startOnce(task{change: pc, silo: silo}, func() { cu.catchUpWith(ctx, pc, silo) })
			}
		}
	}
}

// catchUpWith makes one attempt to fetch from a silo the variables that a change of the storage silos has placed here.
func (cu *catchUp) catchUpWith(ctx context.Context, pc *placementChange, silo view.SiloID) {
	delay, err := cu.fetchFrom(ctx, pc, silo)
	if err != nil {
		cu.cfg.Logger.Debug("variable: fetching from an earlier replica", "silo", string(silo), "error", err)
		pc.noteLag(silo, err)
	}

	pc.noteAsked(silo)
	cu.placer.dropCaughtUp()
	backoff.Sleep(ctx, delay)
}

// noteAsked records that a silo was asked, so that the state machine may compare with it too: see replicator.isFetching. If the silo
// has not listed its hashes, this takes effect only after listTimeout, because the silo may not have the view yet.
func (pc *placementChange) noteAsked(silo view.SiloID) {
	pc.mu.Lock()
	state := pc.states[silo]
	listed := state != nil && state.listed
	pc.mu.Unlock()

	if listed || time.Since(pc.start) >= listTimeout {
		pc.asked.Store(silo, nil)
	}
}

// fetchFrom asks a silo to list its hashes, unless it has already done so. It then fetches the variables that are newly placed
// here and differ. It returns how long to wait before asking again for the variables that the silo has not sent.
func (cu *catchUp) fetchFrom(ctx context.Context, pc *placementChange, silo view.SiloID) (delay time.Duration, err error) {
	var stale []staleVariable
	pc.mu.Lock()
	state := pc.states[silo]
	if state != nil && state.listed {
		stale = staleVariablesOf(state.behind) // left over from the previous attempt
	}
	pc.mu.Unlock()

	if state == nil || !state.listed {
		stale, err = cu.compare(ctx, pc, silo)
		if err == nil {
			err = cu.queue.awaitDurable(ctx) // the local states that were found equal may not be durable yet
		}

		if err != nil {
			return 0, err
		}

		faults.Pause("variables/catch-up-listed")
		behind := make(map[wire.ID]uint64, len(stale)) // filled before pc.mu is taken, because reads and writes wait for that lock
		for _, v := range stale {
			behind[v.id] = v.hash
		}

		pc.mu.Lock()
		state = pc.states[silo]
		if state != nil {
			for id := range state.fetchedSingly {
				faults.Probe("variables/catch-up-fetched-before-listing")
				delete(behind, id)
			}
		}
		pc.setState(silo, &fetchState{listed: true, behind: behind})
		pc.mu.Unlock()
	}

	return cu.fetchAll(ctx, pc, silo, stale)
}

// staleVariable is a variable of which another silo has changes that this silo lacks, together with its hash at that silo.
type staleVariable struct {
	id   wire.ID
	hash uint64
}

// staleVariablesOf returns the variables of a fetchState.behind, sorted by kind.
func staleVariablesOf(behind map[wire.ID]uint64) []staleVariable {
	all := make([]staleVariable, 0, len(behind))
	for id, hash := range behind {
		all = append(all, staleVariable{id, hash})
	}

	slices.SortFunc(all, func(a, b staleVariable) int { return strings.Compare(a.id.Kind(), b.id.Kind()) })
	return all
}

// groupsOf splits a list into groups of one kind, and shuffles the groups. Within a group the keys keep their order, which is the
// cheapest order for the store to write.
func groupsOf(stale []staleVariable) (groups [][]staleVariable) {
	maxLength := max(maxPerRequest, len(stale)/16)
	for len(stale) > 0 {
		n := 1
		for n < min(len(stale), maxLength) && stale[n].id.Kind() == stale[0].id.Kind() {
			n++
		}

		groups = append(groups, stale[:n])
		stale = stale[n:]
	}

	rand.Shuffle(len(groups), func(i, j int) { groups[i], groups[j] = groups[j], groups[i] })
	return groups
}

// setState replaces the fetchState of a silo. The caller holds mu.
func (pc *placementChange) setState(silo view.SiloID, state *fetchState) {
	if pc.states == nil {
		pc.states = map[view.SiloID]*fetchState{}
	}
	pc.states[silo] = state
}

// noteFetched records that a silo's states of the given variables are durable here.
func (pc *placementChange) noteFetched(silo view.SiloID, ids []wire.ID) {
	pc.mu.Lock()
	defer pc.mu.Unlock()

	state := pc.states[silo]
	if state == nil {
		state = &fetchState{fetchedSingly: map[wire.ID]bool{}}
		pc.setState(silo, state)
	}

	delete(pc.awaited, silo)
	for _, id := range ids {
		if state.listed {
			delete(state.behind, id)
		} else {
			state.fetchedSingly[id] = true
		}
	}
}

// compare returns, grouped by kind, the variables that are newly placed here and have a different hash at the given silo.
func (cu *catchUp) compare(ctx context.Context, pc *placementChange, silo view.SiloID) (behind []staleVariable, _ error) {
	err := cu.listHashes(ctx, pc, silo, func(k *wire.VariableKind, id wire.ID, hash uint64) {
		if !cu.table.hasHash(id, hash) && pc.mayAddReplica(k, id, cu.cfg.Self) {
			behind = appendDoubling(behind, staleVariable{id, hash})
		}
	})

	return behind, err
}

// fetchAll fetches variables from a silo. It requests the next batch while the previous one is being written to disk.
func (cu *catchUp) fetchAll(ctx context.Context, pc *placementChange, silo view.SiloID, stale []staleVariable) (delay time.Duration, err error) {
	awaitPrevious := func() error { return nil } // waits until the previous batch is durable
	for _, group := range groupsOf(stale) {
		batch := &fetchBatch{kind: group[0].id.Kind()}
		for len(group)+len(batch.ids) > 0 {
			for len(group) > 0 && len(batch.ids) < maxPerRequest {
				if next := group[0]; cu.table.hasHash(next.id, next.hash) {
					batch.fetched = append(batch.fetched, next.id)
				} else {
					batch.ids = append(batch.ids, next.id)
				}

				group = group[1:]
			}

			if len(batch.ids) > 0 {
				faults.Pause("variables/catch-up-fetches-batch")
				if err := cu.fetch(ctx, silo, batch); err != nil {
					return 0, err
				}
			}

			delay = max(delay, batch.retryDelay)
			awaitBatch, err := cu.noteWhenDurable(ctx, pc, silo, batch.fetched)
			if err == nil {
				err = awaitPrevious()
			}

			if err != nil {
				return 0, err
			}

			awaitPrevious = awaitBatch
			batch.fetched = nil
		}
	}

	return delay, awaitPrevious()
}

// noteWhenDurable returns a function that waits until everything that other replicas have sent so far is durable, and then calls
// noteFetched.
func (cu *catchUp) noteWhenDurable(ctx context.Context, pc *placementChange, silo view.SiloID, ids []wire.ID) (wait func() error, err error) {
	e, err := cu.queue.putBulkBarrier()
	if err != nil {
		return nil, err
	}

	return func() error {
		err := cu.queue.wait(ctx, e)
		if err == nil {
			pc.noteFetched(silo, ids)
		}
		return err
	}, nil
}

// fetchBatch is a batch of variables of one kind to request from a silo.
type fetchBatch struct {
	kind       string
	ids        []wire.ID     // not answered yet
	fetched    []wire.ID     // their missing changes are queued
	retryDelay time.Duration // how long to wait before asking again for the variables that the silo has not sent

	consecutiveFrom uint64 // the silo's placement.consecutiveFrom, as of its last reply
}

// fetch requests the missing changes of a batch's variables from a silo, and queues them. Variables that do not fit into one
// reply stay in the batch.
func (cu *catchUp) fetch(ctx context.Context, silo view.SiloID, b *fetchBatch) error {
	// With resumed, the silo skips checkReached, which it has already passed for opAllHashes.
	return cu.ask(ctx, silo, b, request{resumed: true})
}

// ask is like fetch, but r may specify the view and the ledger position that the silo must have reached.
func (cu *catchUp) ask(ctx context.Context, silo view.SiloID, b *fetchBatch, r request) error {
	r.op = opSinceMany
	r.kind = b.kind
	r.items = make([]item, 0, len(b.ids))
	size := 0
	for _, id := range b.ids {
		i := item{key: id.Key()}
		if v := cu.table.peek(id); v != nil {
			i.digest = v.Digest()
		}

		size += i.size()
		if size > maxRequestBytes && len(r.items) > 0 {
			break
		}

		r.items = append(r.items, i)
	}

	answer, err := cu.bulk.ask(ctx, silo, r.append(nil))
	if err != nil {
		return err
	}

	b.consecutiveFrom = answer.view

	items := make([]item, 0, len(r.items))
	if err := answer.items.each(func(i item) { items = append(items, i) }); err != nil {
		return fmt.Errorf("silo %s: %w", silo, err)
	}
	if n := len(items); n == 0 || n > len(r.items) {
		return fmt.Errorf("silo %s: %w", silo, &wire.DecodeFailure{Err: fmt.Errorf("the reply covers %d variables, but %d were requested", n, len(r.items))})
	}

	b.fetched = slices.Grow(b.fetched, len(items))
	for n, i := range items {
		id := b.ids[n]

		// The delta is too large, so the silo sends it in chunks. The variable stays in fetchState.behind, and is requested
		// again.
		if i.inChunks {
			faults.Probe("variables/catch-up-in-pieces")
			b.retryDelay = max(b.retryDelay, chunkPollInterval)
			continue
		}

		if err := cu.enqueue(silo, id, i.delta); err != nil {
			return err
		}

		b.fetched = append(b.fetched, id)
	}

	b.ids = b.ids[len(items):]
	return nil
}

// enqueue queues a delta that was fetched from another silo.
func (cu *catchUp) enqueue(from view.SiloID, id wire.ID, delta []byte) error {
	k, err := kindOf(cu.cfg.Kinds, id.Kind())
	if err != nil {
		return err
	}

	e, err := fetchedEntry(k.Lattice, delta)
	if e == nil {
		return err
	}

	e.variable = cu.table.getOrCreate(id, k.Lattice)
	e.noRelay = isReplica(cu.placement.Load().view, k, id, from) // a sender that is a replica relays the delta to the others itself
	return cu.queue.put(e, true)
}

// fetchOne fetches a variable that a caller is waiting for, from its earlier replicas or else from all storage silos.
func (cu *catchUp) fetchOne(ctx context.Context, id wire.ID) {
	placement := cu.placement.Load()
	k, err := kindOf(cu.cfg.Kinds, id.Kind())
	if err != nil {
		return
	}
	applied := cu.position.upTo.Load()
	var wg sync.WaitGroup
	for _, pc := range placement.placementChanges {
		if !pc.mayAddReplica(k, id, cu.cfg.Self) {
			continue
		}

		r := request{before: pc.from.Number, after: pc.to.Number, applied: applied}
		sources, _, askStorageSilos := pc.sources(placement, pc.from.Replicas(id, k.Replicas), id)
		if askStorageSilos && time.Since(pc.start) >= storageSiloTimeout {
			r = request{resumed: true} // even a lagging storage silo has the variables that were handed over to it
		}

		for _, silo := range sources {
			wg.Go(func() {
				faults.Pause("variables/catch-up-for-a-caller")
				b := &fetchBatch{kind: id.Kind(), ids: []wire.ID{id}}
				err := cu.ask(ctx, silo, b, r)
				if err == nil && len(b.fetched) > 0 {
					pc.noteSkippedViews(silo, b.consecutiveFrom)

					var wait func() error
					wait, err = cu.noteWhenDurable(ctx, pc, silo, b.fetched)
					if err == nil {
						err = wait()
					}
				}
				if err != nil {
					cu.cfg.Logger.Debug("variable: fetching from an earlier replica", "variable", id.String(), "silo", string(silo), "error", err)
					pc.noteLag(silo, err)

					// A lagging silo may send a request back to this one. Without a delay, the two would wake each other in a
					// busy loop.
					backoff.Sleep(ctx, firstRetryDelay)
				}
			})
		}
	}
	wg.Wait()
}

// checkReached returns an error if this silo cannot answer a new replica yet. caughtUp reports whether this silo has itself
// caught up with the changes that precede the requester's change. A silo that lags refuses with errOtherEpoch or errStaleReplica.
func (cu *catchUp) checkReached(ctx context.Context, r request, caughtUp func(*placement) bool) error {
	if current := cu.placement.Load(); current.view == nil || current.view.Number < r.after || !caughtUp(current) {
		faults.Probe("variables/earlier-replica-lacks-view")
		return fmt.Errorf("silo %s has not reached version %d of the membership yet: %w", cu.cfg.Self, r.after, errOtherEpoch)
	}

	if !cu.position.await(ctx, r.applied) { // the requester has omitted the ledger's deltas up to that position
		faults.Probe("variables/earlier-replica-lacks-commits")
		return fmt.Errorf("silo %s has not applied the ledger up to %d yet: %w", cu.cfg.Self, r.applied, errStaleReplica)
	}

	return cu.queue.awaitDurable(ctx) // covers the writes that this silo accepted before that view
}

// serveAllHashes answers opAllHashes with a page of the hashes of a kind. It includes variables that this silo no longer holds.
func (cu *catchUp) serveAllHashes(ctx context.Context, r request) (reply, error) {
	if !r.resumed {
		err := cu.checkReached(ctx, r, func(p *placement) bool { return p.caughtUpBefore(r.before) })
		if err != nil {
			return reply{}, err
		}
	}

	return hashListing.page(cu.table, r, cu.cfg.Limit), nil
}

// serveSinceMany answers opSinceMany with the delta that each digest lacks, for as many variables as fit into a message. A
// request without resumed comes from fetchOne and was not preceded by an opAllHashes, so this silo calls checkReached first.
func (cu *catchUp) serveSinceMany(ctx context.Context, from view.SiloID, k *wire.VariableKind, r request) (reply, error) {
	if !r.resumed {
		err := cu.checkReached(ctx, r, func(p *placement) bool {
			caughtUp := true
			for _, i := range r.items {
				if id := wire.NewID(r.kind, i.key); !p.caughtUp(k, id, r.before) {
					cu.placer.requestFetch(id) // a caller of the other silo waits for it
					caughtUp = false
				}
			}

			return caughtUp
		})
		if err != nil {
			return reply{}, err
		}
	}

	answer := reply{view: cu.placement.Load().consecutiveFrom}
	size := 0
	for _, requested := range r.items {
		result, err := cu.replicator.serveSince(from, wire.NewID(r.kind, requested.key), requested.digest)
		i := item{key: requested.key, delta: result.body}

		// serveSince returns a wire.ErrNotExecuted while it is sending the variable in chunks.
		i.inChunks = err != nil && notExecuted(err)
		if err != nil && !i.inChunks {
			return reply{}, err
		}

		size += i.size()
		if size > min(maxReplyBytes, cu.cfg.RepairLimit-messageOverhead) && len(answer.items) > 0 {
			break
		}

		answer.items = answer.items.with(i)
	}

	return answer, nil
}
