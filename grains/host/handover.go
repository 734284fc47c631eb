package host

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// A grain that moves can take its in-memory state to the next silo (grains.HandsOver). The old silo sends it to the next holder
// of the slot, after the last turn and before the slot is released. The new silo keeps it for the grain's first activation. The
// handover is best effort: state that is lost, late or possibly stale is not used.

// handOver sends the grain's in-memory state to its next silo.
func (a *activation) handOver(opts stopOptions) {
	h := a.host
	sender, ok := a.scheduler.impl.(grains.HandsOver)
	if !ok || h.HandOver == nil || opts.handoverCtx.Err() != nil {
		return
	}

	var inMemoryState []byte
	err := a.runFinalHook(opts.handoverCtx, opts, handOverHook, func(ctx context.Context) (err error) {
		inMemoryState, err = sender.HandOver(ctx)
		return err
	})
	if err == nil && inMemoryState == nil {
		return // the grain has nothing to hand over
	}

	if err == nil {
		err = a.checkGrant() // without the grant, the grain's in-memory state may be stale
	}
	if err == nil && len(inMemoryState) > h.Limit {
		err = fmt.Errorf("%d bytes, of %d at most (Config.MaxMessage): %w", len(inMemoryState), h.Limit, wire.ErrTooLarge)
	}

	m := handover{a.id(), a.grant(), inMemoryState, opts.seal}
	m.grant.Token = opts.token // the slot's current fencing token, which a merge of pools (see doc.go) raises without a move
	if err == nil && opts.dest == h.Self {
		err = h.handovers.put(m)
	} else if err == nil {
		_, err = h.HandOver(opts.handoverCtx, opts.dest, appendHandover(nil, m))
	}

	if err != nil {
		h.Logger.Warn("a grain's in-memory state was not handed over, so it starts without it at its next silo",
			slog.String("grain", a.id().String()), slog.String("to", string(opts.dest)), slog.Any("error", err))
	}
}

// handover is the message that carries one grain's in-memory state.
//
//pb:options always
type handover struct {
	id            wire.ID    `pb:"1=Key"`
	grant         view.Grant `pb:"2,enc=link.AppendGrant,dec=link.DecodeGrant,type=link.Grant"` // the slot and fencing token of the activation
	inMemoryState []byte     `pb:"3,copy"`
	seal          sealID     `pb:"6,if=v.seal.membership!=0"` // silos of release 0.5 send none
}

func appendHandover(b []byte, m handover) []byte { return putHandover(b, &m) }

// decodeHandover decodes a handover; the state in it is a copy.
func decodeHandover(b []byte) (m handover, err error) {
	err = consumeHandover(b, &m)
	m.id = wire.NewID(m.grant.Kind, m.id.Key())
	if err == nil && (m.inMemoryState == nil || m.grant.Kind == "") {
		err = errors.New("no grant, or no in-memory state")
	}

	return m, err
}

// ServeHandover receives the in-memory state or the ordered calls of a grain that moves here. It is the handler of
// link.ServiceHandover, which only silos may use. An error explains why the state was not kept. The sender only logs it.
func (h *Host) ServeHandover(_ context.Context, payload []byte) ([]byte, error) {
	if part, err := decodeQueuePart(payload); err == nil && len(part.calls) > 0 {
		return nil, h.ordered.receive(part)
	}

	m, err := decodeHandover(payload)
	if err != nil {
		return nil, fmt.Errorf("the in-memory state of a grain: %w", err)
	}
	if kind, ok := h.Kinds[m.id.Kind()]; !ok || kind.Grain() == nil {
		return nil, fmt.Errorf("the in-memory state of %s: silo %s does not host it", m.id, h.Addr)
	}
	if h.Slot(m.id) != m.grant.Slot {
		return nil, fmt.Errorf("the in-memory state of %s has the grant of another grain", m.id)
	}
	return nil, h.handovers.put(m)
}

// handoverTTL is how long handed-over state is kept for a grain that is not called.
const handoverTTL = 30 * time.Second

// handovers keeps the in-memory state that was handed over to grains that are not active yet.
//
// State that was sent under fencing token n may be used only under the slot's next token. Under a later token, another activation
// may have served the grain in between. The memberships show which token is the next. If this silo has missed some memberships
// and cannot prove that its token is the next, the state is dropped.
type handovers struct {
	config    *Config
	faults    *faults
	ownership *ownership
	draining  *atomic.Bool // the host is stopping

	mu             sync.Mutex
	lastMembership uint64 // the number of the newest membership
	byGrain        map[wire.ID]*storedHandover
	bytes          int
}

// storedHandover is the in-memory state that one grain has handed over.
type storedHandover struct {
	slot          int
	senderToken   uint64 // the token of the activation that has handed it over
	nextToken     uint64 // the slot's next token, or 0 if it is not known yet
	seal          sealID
	inMemoryState []byte
	timer         *time.Timer // drops the entry after handoverTTL
}

// put stores a grain's in-memory state, or returns an error that explains why it cannot.
func (s *handovers) put(m handover) error {
	t := s.ownership.newestMembership()
	s.applyMembership(t)
	s.mu.Lock()
	defer s.mu.Unlock()

	row, ok := t.OfSlot(m.grant.Kind, m.grant.Slot)
	if !ok || row.Token > m.grant.Token {
		return fmt.Errorf("the in-memory state of %s comes too late: its slot has been acquired since", m.id)
	}

	if m.seal == (sealID{}) {
		m.seal = sealID{pool: row.Pool, membership: t.Number}
	}

	if !m.seal.isValidIn(t, row) {
		return fmt.Errorf("the in-memory state of %s comes too late: its slot may have been served since", m.id)
	}
	if s.draining.Load() {
		return fmt.Errorf("the in-memory state of %s: silo %s is stopping", m.id, s.config.Addr)
	}
	if existing := s.byGrain[m.id]; existing != nil && (existing.senderToken > m.grant.Token ||
		existing.senderToken == m.grant.Token && existing.seal.membership > m.seal.membership) {
		return nil // newer state has already arrived
	}

	s.drop(m.id)
	if s.bytes+len(m.inMemoryState) > s.config.HandoverRoom {
		return fmt.Errorf("the in-memory state of %s: %d bytes, and the remaining capacity is %d", m.id, len(m.inMemoryState), s.config.HandoverRoom-s.bytes)
	}

	entry := &storedHandover{slot: m.grant.Slot, senderToken: m.grant.Token, seal: m.seal, inMemoryState: m.inMemoryState}
	entry.timer = time.AfterFunc(handoverTTL, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.byGrain[m.id] == entry {
			s.drop(m.id)
		}
	})

	s.byGrain[m.id] = entry
	s.bytes += len(entry.inMemoryState)
	return nil
}

// applyMembership checks the slot of each stored handover, if the membership t is newer than the last one. The handover stays
// while the slot is sealed for its move (seal.go), and while this silo holds the slot under the very next token. Otherwise it is
// dropped.
func (s *handovers) applyMembership(t *view.Table) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if t.Number <= s.lastMembership {
		return
	}

	next := s.lastMembership + 1
	s.lastMembership = t.Number
	if s.faults.useStaleHandover.On() {
		return
	}

	for id, m := range s.byGrain {
		row, ok := t.OfSlot(id.Kind(), m.slot)
		switch {
		case ok && row.Token <= m.senderToken && !m.seal.isValidIn(t, row): // its holder may serve it again
			s.drop(id)
		case ok && row.Token <= m.senderToken: // the slot has not moved yet

		// A token is the number of the membership in which the slot was acquired. The next case keeps the state under the
		// token that is known to follow m.senderToken. The case after it learns that token: either this silo has missed no
		// membership, or the slot was acquired in the first membership that it has missed.
		case ok && row.Holder.ID == s.config.Self && row.Token == m.nextToken:
		case ok && row.Holder.ID == s.config.Self && m.nextToken == 0 && (t.Number == next || row.Token == next):
			m.nextToken = row.Token
		default:
			s.drop(id)
		}
	}
}

// take returns the state that was handed over to a grain which is being activated under the given token. It removes the grain's
// entry in any case.
func (s *handovers) take(id wire.ID, token uint64) ([]byte, bool) {
	s.applyMembership(s.ownership.newestMembership())
	s.mu.Lock()
	defer s.mu.Unlock()

	m := s.byGrain[id]
	if m == nil {
		return nil, false
	}

	s.drop(id)
	return m.inMemoryState, m.nextToken == token || s.faults.useStaleHandover.On()
}

// drop removes the entry of one grain; s.mu is held.
func (s *handovers) drop(id wire.ID) {
	if m := s.byGrain[id]; m != nil {
		m.timer.Stop()
		s.bytes -= len(m.inMemoryState)
		delete(s.byGrain, id)
	}
}

// dropAll removes all entries.
func (s *handovers) dropAll() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for id := range s.byGrain {
		s.drop(id)
	}
}
