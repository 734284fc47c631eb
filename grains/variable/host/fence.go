package host

import (
	"context"
	"fmt"
	"sync"

	"github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// A write of a process carries the grant of its job. A job is the process for one key, and the grant (view.Grant) is a silo's
// right to run the jobs of that key's slot, with a fencing token. The request may be delayed until another silo runs that job. A
// replica would then give it a later timestamp than the new silo's writes, and the outdated value would win permanently. A
// replica therefore admits such a write only if both of these hold:
//
//   - It has seen no newer fencing token for the slot, in the membership or in a request. Before the new silo first uses the
//     variable, it sends its token to the replicas that are up (process.go).
//   - It has a lease. Otherwise the other silos may consider it dead, and would not have sent it the token.

// fence refuses the writes of processes that have moved to another silo.
type fence struct {
	cfg *Config

	mu     sync.Mutex // a leaf
	tokens view.Fence
}

// grantKey is the context key of the view.Grant under which a write is made at this replica.
type grantKey struct{}

// withGrant returns the context for a write under a grant, which may be zero.
func withGrant(ctx context.Context, grant view.Grant) context.Context {
	if grant.Kind == "" {
		return ctx
	}

	return context.WithValue(ctx, grantKey{}, grant)
}

// onView records the tokens of a new view.
func (f *fence) onView(v *view.Table) {
	f.mu.Lock()
	defer f.mu.Unlock()

	f.tokens.Apply(v)
}

// checkToken remembers the token of a grant. It returns an error if a newer one is known. The zero grant always passes.
func (f *fence) checkToken(grant view.Grant) error {
	if grant.Kind == "" {
		return nil
	}
	if grant.Slot < 0 || grant.Slot >= view.Slots {
		return fmt.Errorf("there is no slot %d: %w", grant.Slot, wire.ErrNotExecuted)
	}

	f.mu.Lock()
	defer f.mu.Unlock()

	if f.tokens.Admit(grant) != nil {
		return fmt.Errorf("process %s has moved to another silo: %w", grant.Kind, wire.ErrNotExecuted)
	}

	return nil
}

// admit returns an error if a write under a grant must not be made. Call it after the write has received its timestamp, because
// the silo may be paused at any point.
func (f *fence) admit(grant view.Grant) error {
	if grant.Kind == "" || faults.Is(faults.ProcessWrites) {
		return nil
	}
	if f.cfg.Leased != nil && !f.cfg.Leased() {
		return fmt.Errorf("silo %s has no lease, so it cannot tell where process %s runs: %w", f.cfg.Self, grant.Kind, wire.ErrNotExecuted)
	}

	return f.checkToken(grant)
}
