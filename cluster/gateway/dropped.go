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

// A device may fetch or change a variable that this silo's build does not declare. If an upgrade may still bring the
// variable, the device has to wait. If the application has dropped it, the changes are refused for good. This file tells the
// cases apart.

// Presence says which silos have a variable that this silo's build lacks.
type Presence uint8

const (
	// Elsewhere: another silo has it. A rolling upgrade is adding or dropping it.
	Elsewhere Presence = iota
	// Unheard: no silo has it, and none is known to have had it. The device's build may be newer than theirs.
	Unheard
	// Dropped: no silo has it any more.
	Dropped
)

// presenceCache keeps the answers of HoldsConfig.Presence briefly. A device may ask for thousands of variables of one
// family.
type presenceCache struct {
	mu     sync.Mutex
	since  time.Time
	byKind map[string]Presence
}

// presenceTime is how long presenceCache keeps an answer.
const presenceTime = 100 * time.Millisecond

func (p *presenceCache) of(kind string, ask func(string) Presence) Presence {
	if ask == nil {
		return Unheard
	}

	p.mu.Lock()
	defer p.mu.Unlock()

	if time.Since(p.since) > presenceTime {
		p.since = time.Now()
		p.byKind = map[string]Presence{}
	}

	if _, asked := p.byKind[kind]; !asked {
		p.byKind[kind] = ask(kind)
	}

	return p.byKind[kind]
}

// errDropped is a refusal whose reason is device.ErrDropped. Devices of earlier releases treat it as any other refusal.
var errDropped = fmt.Errorf("%w: %w", device.ErrDropped, wire.ErrDenied)

// errDeleted is the same for wire.ErrDeleted.
var errDeleted = fmt.Errorf("%w: %w", wire.ErrDeleted, wire.ErrDenied)

// errUnheard makes a change wait, unless [holder.abandoned] says otherwise.
var errUnheard = fmt.Errorf("deploy one that does, or add it to the silos' Config.Grains: %w", wire.ErrNoSuchKind)

// unknownKind returns the error for a kind that is no variable of this build. Only errDropped is final.
func (h *Holds) unknownKind(kind string) error {
	switch h.presenceCache.of(kind, h.config.Presence) {
	case Dropped:
		return errDropped
	case Elsewhere:
		return fmt.Errorf("the silo's build does not have variable %.100s, and another silo's does: finish the upgrade: %w", kind, wire.ErrNoSuchKind)
	}

	return fmt.Errorf("the silo's build does not have variable %.100s: %w", kind, errUnheard)
}

// abandoned returns the sequences whose variable no silo has, and none will have. That is so if the device that has made the
// changes no longer declares the variable, or if the ledger has counted a change of the sequence already. A device that only
// passes a change on has no say, because its build may be older than that of its peer.
func (d *holder) abandoned(changes []commit.Change, verdicts map[wire.ID]error) map[commit.Sequence]bool {
	var all map[commit.Sequence]bool
	counted, owner := d.holds.config.Counted, commit.OwnerOf(d.guest.Principal)
	for _, c := range changes {
		if !errors.Is(verdicts[c.Variable], errUnheard) || counted == nil {
			continue
		}

		// A device sets CauseWithdrawn on its own changes of a variable that its build has dropped. A counted change shows
		// that the silos once had the variable.
		if c.Refusal == commit.CauseWithdrawn || counted(owner, c.Sequence()) {
			if all == nil {
				all = map[commit.Sequence]bool{}
			}
			all[c.Sequence()] = true
		}
	}

	return all
}
