package logins

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/internal/builtin"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file delays a first login while another region is publishing its principals, because the person may already have a
// principal there. A region that has stopped writing delays no login, because it may be partitioned for a long time, or be new
// and still catching up.
//
// A first login is a sign-in in a region that has no principal for the subject (a person's id at an OpenID Connect provider) yet.
// To publish a principal is to make it known to the other regions. The offer is the principal that the Directory proposes: either
// one that is derived from the subject, or a published one (an alias).

// activeDuration is how long a region counts as active after this silo first hears from it, and after each of its writes.
const activeDuration = 10 * time.Second

// activity holds the write counts that this silo last saw for the other regions, and when they changed, by region name.
type activity struct {
	mu      sync.Mutex
	writes  map[string]uint64
	changed map[string]time.Time
}

// NoteActivity samples the activity of the other regions, and returns the active ones. Call it once a second, so that a change is
// noticed when it happens.
func (d *Directory) NoteActivity() (active []string) {
	a := &d.activity
	a.mu.Lock()
	defer a.mu.Unlock()

	writes := d.Region.Writes(builtin.Logins)
	changed := map[string]time.Time{}
	for region, count := range writes {
		changed[region] = a.changed[region]
		if last, known := a.writes[region]; !known || last != count {
			changed[region] = time.Now()
		}
		if time.Since(changed[region]) < activeDuration {
			active = append(active, region)
		}
	}

	a.writes = writes
	a.changed = changed
	slices.Sort(active)

	return active
}

// AwaitOffer calls Open and Offer for a first login. It waits while the person's principal may still arrive from another region.
func (d *Directory) AwaitOffer(ctx context.Context, subject string) (s Shared, principal string, erasedAt int64, err error) {
	for {
		s, err = d.Open(ctx)
		if err == nil {
			principal, erasedAt, err = s.Offer(ctx, subject)
		}

		publishing := slices.DeleteFunc(d.NoteActivity(), s.HasPublished)
		if err != nil || len(publishing) == 0 || principal != s.nextDerived(subject) { // Any other offer is an alias, or follows an erasure.
			return s, principal, erasedAt, err
		}
		if !backoff.Sleep(ctx, 200*time.Millisecond) {
			return s, "", 0, fmt.Errorf("first logins wait until region %s has shared its principals. If this lasts, see siloctl status there: %w",
				publishing[0], wire.ErrNotExecuted)
		}
	}
}
