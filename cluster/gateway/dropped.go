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

// presences remembers the answers of a moment. A device may ask for thousands of variables of one family.
type presences struct {
	mu     sync.Mutex
	since  time.Time
	byKind map[string]Presence
}

// presenceTime is that moment.
const presenceTime = 100 * time.Millisecond

func (p *presences) of(kind string, ask func(string) Presence) Presence {
	if ask == nil {
		return Unheard
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if time.Since(p.since) > presenceTime {
		p.since, p.byKind = time.Now(), map[string]Presence{}
	}
	if _, asked := p.byKind[kind]; !asked {
		p.byKind[kind] = ask(kind)
	}
	return p.byKind[kind]
}

// errDropped is a refusal whose reason is device.ErrDropped. Devices of earlier releases know it as any other.
var errDropped = fmt.Errorf("%w: %w", device.ErrDropped, wire.ErrDenied)

// errDeleted is the same for wire.ErrDeleted.
var errDeleted = fmt.Errorf("%w: %w", wire.ErrDeleted, wire.ErrDenied)

// errUnheard makes a change wait, unless [holder.abandoned] says otherwise.
var errUnheard = fmt.Errorf("deploy one that does, or add it to the silos' Config.Grains: %w", wire.ErrNoSuchKind)

// lacking says why a kind is not served that is no variable of this build.
func (h *Holds) lacking(kind string) error {
	switch h.presences.of(kind, h.config.Presence) {
	case Dropped:
		return errDropped
	case Elsewhere:
		return fmt.Errorf("the silo's build does not have variable %.100s, and another silo's does: finish the upgrade: %w", kind, wire.ErrNoSuchKind)
	}
	return fmt.Errorf("the silo's build does not have variable %.100s: %w", kind, errUnheard)
}

// abandoned returns the sequences that wait for a variable which will not come: the store that has made them does not declare
// it any more, or the ledger has counted a change of them already. A device that only passes a change on has no say, because its
// build may be older than that of its peer.
func (d *holder) abandoned(changes []commit.Change, verdicts map[wire.ID]error) map[commit.Sequence]bool {
	var all map[commit.Sequence]bool
	counted, owner := d.holds.config.Counted, commit.OwnerOf(d.guest.Principal)
	for _, c := range changes {
		if !errors.Is(verdicts[c.Variable], errUnheard) || counted == nil {
			continue
		}
		if c.Refusal == commit.CauseWithdrawn || counted(owner, c.Sequence()) {
			if all == nil {
				all = map[commit.Sequence]bool{}
			}
			all[c.Sequence()] = true
		}
	}
	return all
}
