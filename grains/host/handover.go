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

// A grain that moves can take its memory along (grains.HandsOver). The old silo sends it to the next holder of the
// slot, after the last turn and before the slot is released. That silo keeps it for the grain's first activation.
// Nothing depends on this: memory that is lost, late or in doubt is not taken over.

// handOver sends what the grain remembers to its next silo.
func (a *activation) handOver(e ending) {
	h := a.host
	from, ok := a.gate.impl.(grains.HandsOver)
	if !ok || h.HandOver == nil || e.in.Err() != nil {
		return
	}

	var memory []byte
	err := a.runLast(e.in, e, handOverHook, func(ctx context.Context) (err error) {
		memory, err = from.HandOver(ctx)
		return err
	})
	if err == nil && memory == nil {
		return // the grain has nothing to hand over
	}

	if err == nil {
		err = a.checkGrant() // what it remembers may be old
	}
	if err == nil && len(memory) > h.Limit {
		err = fmt.Errorf("%d bytes, of %d at most (Config.MaxMessage): %w", len(memory), h.Limit, wire.ErrTooLarge)
	}

	m := handover{a.id(), a.grant(), memory, e.seal}
	m.grant.Token = e.token // the slot's present token, which a merge of pools raises without a new holder
	if err == nil && e.to == h.Self {
		err = h.handovers.put(m)
	} else if err == nil {
		_, err = h.HandOver(e.in, e.to, appendHandover(nil, m))
	}

	if err != nil {
		h.Logger.Warn("a grain's memory was not handed over: it starts without at its next silo",
			slog.String("grain", a.id().String()), slog.String("to", string(e.to)), slog.Any("error", err))
	}
}

// handover is one grain's memory on its way.
//
//pb:options always
type handover struct {
	id     wire.ID    `pb:"1=Key"`
	grant  view.Grant `pb:"2,enc=link.AppendGrant,dec=link.DecodeGrant,type=link.Grant"` // under which the grain was active
	memory []byte     `pb:"3,copy"`
	seal   sealID     `pb:"6,if=v.seal.membership!=0"` // silos of release 0.5 send none
}

func appendHandover(b []byte, m handover) []byte { return putHandover(b, &m) }

// decodeHandover decodes a handover; its memory is a copy.
func decodeHandover(b []byte) (m handover, err error) {
	err = takeHandover(b, &m)
	m.id = wire.NewID(m.grant.Kind, m.id.Key())
	if err == nil && (m.memory == nil || m.grant.Kind == "") {
		err = errors.New("no grant, or no memory")
	}

	return m, err
}

// ServeHandover takes the memory or the ordered calls of a grain that moves here. It is the handler of link.ServiceHandover,
// which is for silos alone. An error says why the memory was not kept. The sender only logs that.
func (h *Host) ServeHandover(_ context.Context, payload []byte) ([]byte, error) {
	if part, err := decodeQueuePart(payload); err == nil && len(part.calls) > 0 {
		return nil, h.ordered.receive(part)
	}

	m, err := decodeHandover(payload)
	if err != nil {
		return nil, fmt.Errorf("the memory of a grain: %w", err)
	}
	if kind, ok := h.Kinds[m.id.Kind()]; !ok || kind.Grain() == nil {
		return nil, fmt.Errorf("the memory of %s: silo %s does not host it", m.id, h.Addr)
	}
	if h.Slot(m.id) != m.grant.Slot {
		return nil, fmt.Errorf("the memory of %s has the grant of another grain", m.id)
	}
	return nil, h.handovers.put(m)
}

// handoverKept is how long memory is kept for a grain that nobody calls.
const handoverKept = 30 * time.Second

// handovers keeps the memory that was handed over to grains that are not active yet.
//
// Memory of fencing token n may be used only under the slot's next token. Under a later one, another activation may
// have served the grain in between. The memberships show which token is the next. If this silo has missed some and
// cannot prove that, the memory is dropped.
type handovers struct {
	config    *Config
	faults    *faults
	ownership *ownership
	draining  *atomic.Bool // the host stops

	mu    sync.Mutex
	seen  uint64 // the number of the newest membership
	all   map[wire.ID]*keptMemory
	bytes int
}

// keptMemory is what one grain has handed over.
type keptMemory struct {
	slot  int
	from  uint64 // the token of the activation that has handed it over
	under uint64 // the slot's next token; 0: not seen yet
	seal  sealID
	b     []byte
	timer *time.Timer // forgets it
}

// put keeps a grain's memory. The error says why it does not.
func (s *handovers) put(m handover) error {
	t := s.ownership.newest()
	s.observe(t)
	s.mu.Lock()
	defer s.mu.Unlock()

	row, ok := t.OfSlot(m.grant.Kind, m.grant.Slot)
	if !ok || row.Token > m.grant.Token {
		return fmt.Errorf("the memory of %s comes too late: its slot has been acquired since", m.id)
	}

	if m.seal == (sealID{}) {
		m.seal = sealID{pool: row.Pool, membership: t.Number}
	}

	if !m.seal.holdsIn(t, row) {
		return fmt.Errorf("the memory of %s comes too late: its slot may have been served since", m.id)
	}
	if s.draining.Load() {
		return fmt.Errorf("the memory of %s: silo %s is stopping", m.id, s.config.Addr)
	}
	if had := s.all[m.id]; had != nil && (had.from > m.grant.Token || had.from == m.grant.Token && had.seal.membership > m.seal.membership) {
		return nil // newer memory has overtaken it
	}

	s.drop(m.id)
	if s.bytes+len(m.memory) > s.config.HandoverRoom {
		return fmt.Errorf("the memory of %s: %d bytes, and there is room for %d more", m.id, len(m.memory), s.config.HandoverRoom-s.bytes)
	}

	kept := &keptMemory{slot: m.grant.Slot, from: m.grant.Token, seal: m.seal, b: m.memory}
	kept.timer = time.AfterFunc(handoverKept, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.all[m.id] == kept {
			s.drop(m.id)
		}
	})

	s.all[m.id] = kept
	s.bytes += len(kept.b)
	return nil
}

// observe takes a membership. If that is newer than the last, it looks at the slot of each kept memory. The memory stays
// while the slot is sealed, and while this silo holds the slot under the very next token. Otherwise it is dropped.
func (s *handovers) observe(t *view.Table) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if t.Number <= s.seen {
		return
	}

	next := s.seen + 1
	s.seen = t.Number
	if s.faults.applyOldMemory.On() {
		return
	}

	for id, m := range s.all {
		row, ok := t.OfSlot(id.Kind(), m.slot)
		switch {
		case ok && row.Token <= m.from && !m.seal.holdsIn(t, row): // its holder may serve it again
			s.drop(id)
		case ok && row.Token <= m.from: // it has not moved yet
		// A token is the number of the membership in which the slot was acquired. The next case keeps the memory under the
		// token that is known to follow m.from. The one after it learns that token: either this silo has missed no
		// membership, or the slot was acquired in the first one that it has missed.
		case ok && row.Holder.ID == s.config.Self && row.Token == m.under:
		case ok && row.Holder.ID == s.config.Self && m.under == 0 && (t.Number == next || row.Token == next):
			m.under = row.Token
		default:
			s.drop(id)
		}
	}
}

// take returns what was handed over to a grain that is activated under a token. Whatever there was is gone
// after that.
func (s *handovers) take(id wire.ID, token uint64) ([]byte, bool) {
	s.observe(s.ownership.newest())
	s.mu.Lock()
	defer s.mu.Unlock()

	m := s.all[id]
	if m == nil {
		return nil, false
	}

	s.drop(id)
	return m.b, m.under == token || s.faults.applyOldMemory.On()
}

// drop forgets one; s.mu is held.
func (s *handovers) drop(id wire.ID) {
	if m := s.all[id]; m != nil {
		m.timer.Stop()
		s.bytes -= len(m.b)
		delete(s.all, id)
	}
}

// forget forgets all.
func (s *handovers) forget() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for id := range s.all {
		s.drop(id)
	}
}
