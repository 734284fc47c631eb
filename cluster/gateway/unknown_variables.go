package gateway

import (
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/cluster/device"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// A device may fetch or change a variable that this silo's build does not declare. If an upgrade may still bring the variable,
// the device has to wait. If the application has dropped it, that is, removed its declaration, the changes are refused
// permanently. This file distinguishes these cases.

// Presence describes which silos have a variable that this silo's build lacks.
type Presence uint8

const (
	// Elsewhere means that another silo has the variable. A rolling upgrade is adding or dropping it.
	Elsewhere Presence = iota
	// Unheard means that the variable is unknown: no silo has it, and none is known to have had it. The device's build may be
	// newer than the builds of the silos.
	Unheard
	// Dropped means that no silo has the variable any more.
	Dropped
)

// presenceCache keeps the answers of HoldsConfig.Presence briefly. A device may ask for thousands of variables of one
// family.
type presenceCache struct {
	mu     sync.Mutex
	since  time.Time
	byKind map[string]Presence
}

// presenceTTL is how long presenceCache keeps an answer.
const presenceTTL = 100 * time.Millisecond

func (p *presenceCache) of(kind string, lookup func(string) Presence) Presence {
	if lookup == nil {
		return Unheard
	}

	p.mu.Lock()
	defer p.mu.Unlock()

	if time.Since(p.since) > presenceTTL {
		p.since = time.Now()
		p.byKind = map[string]Presence{}
	}

	if _, cached := p.byKind[kind]; !cached {
		p.byKind[kind] = lookup(kind)
	}

	return p.byKind[kind]
}

// errDropped is a refusal whose reason is device.ErrDropped. Devices of earlier releases treat it as any other refusal.
var errDropped = fmt.Errorf("%w: %w", device.ErrDropped, wire.ErrDenied)

// errDeleted is a refusal whose reason is wire.ErrDeleted.
var errDeleted = fmt.Errorf("%w: %w", wire.ErrDeleted, wire.ErrDenied)

// errUnknownVariable makes a change wait, unless deviceSession.abandonedSequences lists its sequence.
var errUnknownVariable = fmt.Errorf("deploy one that does, or add it to the silos' Config.Grains: %w", wire.ErrNoSuchKind)

// unknownKind returns the error for a kind that is not a variable of this build. Only errDropped is final.
func (h *Holds) unknownKind(kind string) error {
	switch h.presenceCache.of(kind, h.config.Presence) {
	case Dropped:
		return errDropped
	case Elsewhere:
		return fmt.Errorf("the silo's build does not have variable %.100s, and another silo's does: finish the upgrade: %w", kind, wire.ErrNoSuchKind)
	}

	return fmt.Errorf("the silo's build does not have variable %.100s: %w", kind, errUnknownVariable)
}

// abandonedSequences returns the sequences whose variable no silo has or ever will have. A sequence is one device's numbered
// changes of one variable, and the ledger counts each change that it applies or refuses. A sequence is abandoned if the device that
// made the changes no longer declares the variable, or if the ledger has already counted a change of the sequence. The build of a
// device that only forwards a change is irrelevant, because it may be older than the build of its peer.
func (d *deviceSession) abandonedSequences(changes []commit.Change, decisions map[wire.ID]error) map[commit.Sequence]bool {
	var sequences map[commit.Sequence]bool
	counted, owner := d.holds.config.Counted, commit.OwnerOf(d.node.Principal)
	for _, c := range changes {
		if !errors.Is(decisions[c.Variable], errUnknownVariable) || counted == nil {
			continue
		}

		// A device sets CauseWithdrawn on its own changes of a variable that its build has dropped. A counted change shows
		// that the silos once had the variable.
		if c.Refusal == commit.CauseWithdrawn || counted(owner, c.Sequence()) {
			if sequences == nil {
				sequences = map[commit.Sequence]bool{}
			}
			sequences[c.Sequence()] = true
		}
	}

	return sequences
}
