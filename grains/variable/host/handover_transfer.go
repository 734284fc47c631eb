package host

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// A transfer hands variables to other silos, in batches of maxPerRequest. Each batch takes three steps:
//
//  1. opDiffer sends the hashes. The receiver returns the keys of the variables that differ.
//  2. opSendStates sends the states of the small variables. Large ones are sent one by one, as differences (exchange.sendMissing).
//  3. An empty opDiffer asks the receiver to take responsibility for the batch. A silo in the last phase of leaving refuses.
//
// The receiver answers each request only once the data on which the answer relies is durable.

const (
	// maxConcurrentBatches is how many batches are in flight to one receiver, so that they share its fsyncs.
	maxConcurrentBatches = 4
	// firstTransferTimeout is the initial timeout for a request of a transfer. The timeout doubles with each round that fails.
	firstTransferTimeout = 3 * time.Second
)

// route lists the silos to which a variable may be handed over.
type route struct {
	receivers []view.Member // in order of preference
	sole      bool          // no other replica remains, so the variable is sent before the others
	unneeded  bool          // the variable need not be handed over now
}

// router returns the route of a variable.
type router func(p *placement, k *wire.VariableKind, id wire.ID) route

// activeOthers returns the active members other than self. Those that have been up the longest come first, because they lack the
// least. It reuses the slice.
func activeOthers(members []view.Member, self view.SiloID) []view.Member {
	members = slices.DeleteFunc(members, func(m view.Member) bool { return m.ID == self || m.State != view.Active })
	slices.SortStableFunc(members, func(a, b view.Member) int { return cmp.Compare(a.Since, b.Since) })

	return members
}

// destination is the silo to which some variables of one kind go.
type destination struct {
	silo view.SiloID
	kind string
}

// transfer is the state of a handover. Only one goroutine uses it at a time, apart from the goroutines that a round starts.
type transfer struct {
	cfg      *Config
	table    *table
	exchange *exchange // a private copy, whose requests go through a transferTransport

	// skipRefused counts a variable as done if its transfer can never succeed.
	skipRefused bool
	timeout     time.Duration // applies to each request
	maxTimeout  time.Duration
	chunks      atomic.Int64 // counts the chunks of large variables that receivers have accepted

	mu        sync.Mutex // guards the rest during a round
	pending   idSet
	confirmed map[wire.ID]uint64   // the hashes that receivers have confirmed
	receivers map[view.SiloID]bool // the silos that have confirmed any variable
	failures  map[destination]int  // counted since the last round that succeeded
	lacksKind map[destination]bool // the failed receivers whose build does not declare the kind
}

func newTransfer(x exchange, maxTimeout time.Duration) *transfer {
	t := &transfer{
		cfg: x.cfg, table: x.table, exchange: &x, timeout: firstTransferTimeout, maxTimeout: maxTimeout,
		pending: idSet{}, confirmed: map[wire.ID]uint64{}, receivers: map[view.SiloID]bool{},
		failures: map[destination]int{}, lacksKind: map[destination]bool{},
	}
	x.bulk = NewClient(x.cfg.Views, x.cfg.Kinds, transferTransport{x.cfg.Repairs, t}, x.cfg.RepairLimit)

	return t
}

// transferTransport applies the timeout of a transfer to each request, and counts the chunks of large variables.
type transferTransport struct {
	Transport
	transfer *transfer
}

func (p transferTransport) Request(ctx context.Context, dest view.SiloID, payload []byte) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, p.transfer.timeout)
	defer cancel()

	answer, err := p.Transport.Request(ctx, dest, payload)
	if err == nil && len(payload) > largeBytes && peekOp(payload) == opSendDelta {
		if _, refusal := decodeReply(answer); refusal == nil {
			p.transfer.chunks.Add(1)
		}
	}

	return answer, err
}

// round makes one attempt for each pending variable, starting with those that have no other replica (route.sole). It returns nil
// if none is left pending.
func (t *transfer) round(ctx context.Context, p *placement, routeOf router) error {
	sole, others, err := t.chooseReceivers(p, routeOf)

	failed := map[destination]error{}
	for _, byDestination := range []map[destination][]wire.ID{sole, others} {
		var senders sync.WaitGroup
		for dest, ids := range byDestination {
			senders.Go(func() { t.sendAll(ctx, p, dest, ids, failed) })
		}
		senders.Wait()
	}

	for dest, failure := range failed {
		t.failures[dest]++
		t.lacksKind[dest] = errors.Is(failure, wire.ErrNoSuchKind)
		err = errors.Join(err, fmt.Errorf("%s to store %s: %w", dest.kind, dest.silo, failure))
	}
	if len(failed) > 0 {
		t.timeout = min(2*t.timeout, t.maxTimeout)
	}
	if len(t.pending) > 0 {
		return cmp.Or(err, errRefusedPermanently)
	}

	t.pending = idSet{} // an emptied map would keep its memory
	t.timeout = min(t.timeout, firstTransferTimeout)
	clear(t.failures)
	clear(t.lacksKind)

	return nil
}

var errRefusedPermanently = errors.New("a receiver cannot take some variables: the log names them")

// chooseReceivers chooses a receiver for each pending variable: the first of those that have failed least often. It drops the
// variables that need no transfer. The error names a variable that has no receiver.
func (t *transfer) chooseReceivers(p *placement, routeOf router) (sole, others map[destination][]wire.ID, err error) {
	sole = map[destination][]wire.ID{}
	others = map[destination][]wire.ID{}

	for id := range t.pending {
		if hash := t.table.hash(id); hash == 0 || hash == t.confirmed[id] {
			delete(t.pending, id)
			continue
		}

		r := routeOf(p, t.cfg.Kinds[id.Kind()].Variable(), id)
		if r.unneeded {
			delete(t.pending, id)
			continue
		}
		if len(r.receivers) == 0 {
			if err == nil {
				faults.Probe("variables/handover-without-receiver")
				err = fmt.Errorf("no silo that could take %s is up", id)
			}
			continue
		}

		best := slices.MinFunc(r.receivers, func(a, b view.Member) int {
			return cmp.Compare(t.failures[destination{a.ID, id.Kind()}], t.failures[destination{b.ID, id.Kind()}])
		})
		dest := destination{best.ID, id.Kind()}
		if r.sole {
			sole[dest] = append(sole[dest], id)
		} else {
			others[dest] = append(others[dest], id)
		}
	}

	return sole, others, err
}

// sendAll sends variables to one destination, until a batch fails. It records the failure in failed, which t.mu guards.
func (t *transfer) sendAll(ctx context.Context, p *placement, dest destination, ids []wire.ID, failed map[destination]error) {
	receiver, _ := p.view.Member(dest.silo)
	batches := t.batchesOf(ids)

	next := func(err error) []wire.ID {
		t.mu.Lock()
		defer t.mu.Unlock()

		if err != nil {
			failed[dest] = err
		}
		if failed[dest] != nil || len(batches) == 0 {
			return nil
		}

		batch := batches[0]
		batches = batches[1:]

		return batch
	}

	var senders sync.WaitGroup
	for range min(maxConcurrentBatches, len(batches)) {
		senders.Go(func() {
			for batch := next(nil); batch != nil; {
				batch = next(t.send(ctx, receiver, batch))
			}
		})
	}
	senders.Wait()
}

// batchesOf splits variables of one kind into batches. Keys are sorted within a batch, which saves work in the receiver's store.
// The batches are shuffled, so that replicas that leave together rarely send the same variable at the same time.
func (t *transfer) batchesOf(ids []wire.ID) (batches [][]wire.ID) {
	slices.SortFunc(ids, func(a, b wire.ID) int { return strings.Compare(a.Key(), b.Key()) })

	maxBytes := min(maxRequestBytes, t.cfg.RepairLimit-2*messageOverhead)
	for len(ids) > 0 {
		n := 0
		for size := 0; n < min(len(ids), maxPerRequest) && size < maxBytes; n++ {
			size += item{key: ids[n].Key()}.size()
		}

		batches = append(batches, ids[:n])
		ids = ids[n:]
	}
	rand.Shuffle(len(batches), func(i, j int) { batches[i], batches[j] = batches[j], batches[i] })

	return batches
}

// send hands one batch of variables to a receiver, in the three steps that the top of this file describes.
func (t *transfer) send(ctx context.Context, receiver view.Member, batch []wire.ID) error {
	kind := batch[0].Kind()
	hashes := make([]item, len(batch))
	for i, id := range batch {
		hashes[i] = item{key: id.Key(), hash: t.table.hash(id)}
	}

	answer, err := t.exchange.bulk.ask(ctx, receiver.ID, request{op: opDiffer, kind: kind, items: hashes}.append(nil))
	if err != nil {
		return err
	}

	var differing []wire.ID
	if err := answer.items.each(func(i item) { differing = append(differing, wire.NewID(kind, i.key)) }); err != nil {
		return err
	}

	// Silos with an older format do not know opSendStates.
	if receiver.Format() >= view.CausalFormat {
		differing, err = t.sendSmall(ctx, receiver.ID, differing)
		if err != nil {
			return err
		}
	}

	refused, err := t.sendEach(ctx, receiver.ID, differing)
	err = firstError(err, t.table.err())
	if err != nil {
		return err
	}

	faults.Pause("variables/handover-before-sync")
	if err := t.exchange.awaitDisk(ctx, receiver.ID, kind); err != nil {
		return err
	}

	t.mu.Lock()
	defer t.mu.Unlock()

	t.receivers[receiver.ID] = true
	for i, id := range batch {
		if t.skipRefused || !slices.Contains(refused, id) {
			t.confirmed[id] = hashes[i].hash
			delete(t.pending, id)
		}
	}

	return nil
}

// sendSmall sends the whole states of small variables, many per request. It returns the variables that are left for sendEach.
func (t *transfer) sendSmall(ctx context.Context, dest view.SiloID, ids []wire.ID) (remaining []wire.ID, _ error) {
	maxBytes := min(maxReplyBytes, t.cfg.RepairLimit-messageOverhead)

	for len(ids) > 0 {
		r := request{op: opSendStates, kind: ids[0].Kind()}
		var sent []wire.ID
		for size := 0; len(ids) > 0; ids = ids[1:] {
			v := t.table.peek(ids[0])
			if v == nil { // it was deleted meanwhile
				continue
			}

			state := item{key: v.id.Key()}
			if !v.large.Load() {
				state.delta = v.State()
			}
			if state.delta == nil || state.size() > min(largeBytes, maxBytes) {
				remaining = append(remaining, v.id)
				continue
			}

			size += state.size()
			if size > maxBytes {
				break
			}
			r.items = append(r.items, state)
			sent = append(sent, v.id)
		}
		if len(sent) == 0 {
			break
		}

		faults.Probe("variables/handover-gives-state")
		_, err := t.exchange.bulk.ask(ctx, dest, r.append(nil))
		if isRefusedPermanently(markPermanent(err)) {
			remaining = append(remaining, sent...) // sendEach finds out which variable the receiver refuses
		} else if err != nil {
			return nil, err
		}
	}

	return remaining, nil
}

// sendEach sends a silo the missing changes of each variable in turn. It returns the variables whose transfer can never succeed.
func (t *transfer) sendEach(ctx context.Context, dest view.SiloID, ids []wire.ID) (refused []wire.ID, _ error) {
	for _, id := range ids {
		v := t.table.peek(id)
		if v == nil { // it was deleted meanwhile
			continue
		}

		err := t.exchange.sendMissing(ctx, dest, v)
		if isRefusedPermanently(err) {
			t.cfg.Logger.Error("variable: it cannot be handed over", "variable", id.String(), "to", string(dest), "error", err)
			refused = append(refused, id)
		} else if err != nil {
			return nil, err
		}
	}

	return refused, nil
}

// isRefusedPermanently reports whether every receiver would refuse a variable. A receiver whose build lacks the kind is merely a
// bad choice.
func isRefusedPermanently(err error) bool {
	return errors.Is(err, errPermanent) && !errors.Is(err, wire.ErrNoSuchKind)
}

// serveSendStates answers opSendStates once its states are durable. It accepts them whether or not this silo holds the variables,
// because the sender may have no active replica to send them to. This silo then forwards them.
func (x *exchange) serveSendStates(ctx context.Context, from view.SiloID, k *wire.VariableKind, r request) error {
	if from == "" {
		return fmt.Errorf("request %d to a host of variables: %w: only silos make it", r.op, wire.ErrUnsupported)
	}

	placement := x.placement.Load()
	queued := make([]*entry, 0, len(r.items))
	for _, state := range r.items {
		id := wire.NewID(r.kind, state.key)
		e, err := fetchedEntry(k.Lattice, state.delta)
		err = firstError(err, CheckID(id))
		if err != nil {
			return fmt.Errorf("variable %v: %w", id, err)
		}
		if e == nil {
			continue
		}

		e.variable = x.table.getOrCreate(id, k.Lattice)
		e.placement = placement
		e.handoverDue = !placement.holds(k, id)
		e.done = make(chan error, 1)
		if err := x.queue.put(e, true); err != nil {
			return err
		}
		queued = append(queued, e)
	}

	for _, e := range queued {
		if err := x.queue.wait(ctx, e); err != nil {
			return err
		}
	}

	return nil
}
