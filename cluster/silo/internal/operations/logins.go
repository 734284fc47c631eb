package operations

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/cluster/internal/builtin"
	"github.com/martinelli-go/martinelli/cluster/internal/logins"
	"github.com/martinelli-go/martinelli/cluster/internal/trouble"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/ledgers"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/lifetime"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/sparse"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file keeps the logins of this region in sync with the logins.Directory, a variable family that all regions share. A
// subject identifies a person at a login provider, and has a grain that stores the person's principal. The leader of each ledger
// makes a pass over the subjects in that ledger. It publishes the principals that other regions could not derive from the
// subject, drops the principals that another region has erased, and reports the people who have several principals. It does so
// when it becomes the leader, when another region has published or erased something, and once a day.

const (
	// loginPageSize is how many subjects one scan reads, and maxConcurrentLogins how many are handled in parallel.
	loginPageSize, maxConcurrentLogins = 4096, 32
	loginPassInterval                  = 24 * time.Hour
)

// loginIdentity is the key of a subject, and its principal in this region.
type loginIdentity struct{ subject, principal string }

// loginsPass is the outcome of one pass over the subjects of one ledger.
type loginsPass struct {
	version    string // the version of the login directory and the erasures that the subjects were compared with; empty during the first pass
	finishedAt time.Time
	duplicates int    // counts the people with several principals
	example    string // the principals of one such person
}

// loginSharing is the state of ShareLogins.
type loginSharing struct {
	*Admin
	mu     sync.Mutex
	passes map[int]loginsPass // keyed by the number of each ledger that this silo leads
}

// ShareLogins keeps this region's logins in sync with the other regions, until the incarnation ends.
func (s *Admin) ShareLogins() {
	if s.Directory == nil {
		return
	}

	sharing := &loginSharing{Admin: s, passes: map[int]loginsPass{}}
	s.Hosts.Health.Watch(sharing.examine)
	failing := s.Hosts.Health.Chore("logins", "principals are not exchanged with the other regions", "See the cause, and whether the ledgers have leaders")
	s.Hosts.Life.Repeat(time.Second, func() { failing.Note(sharing.share(s.Hosts.Life.Context())) })
}

// share makes a pass over each ledger that this silo leads, if one is due.
func (s *loginSharing) share(ctx context.Context) error {
	s.Directory.NoteActivity()
	regions := s.Hosts.Regions
	// Has reports whether the directory is registered as a global variable, and MayShare fails while it must not be written.
	var led []*ledgers.Replica
	if regions.Has(builtin.Logins) && regions.MayShare(builtin.Logins) == nil {
		led = slices.DeleteFunc(s.Ledgers.All(), func(r *ledgers.Replica) bool { return !r.Group.IsLeader() })
	}

	s.mu.Lock()
	for number := range s.passes {
		if !slices.ContainsFunc(led, func(r *ledgers.Replica) bool { return r.Number == number }) {
			delete(s.passes, number)
		}
	}
	s.mu.Unlock()

	// A region that lacked an old erasure would publish aliases (other principals of the same person) of the erased principal,
	// and then lose them. ServesNow reports whether the directory can be written without waiting for another region.
	if len(led) == 0 || !regions.ServesNow(builtin.Logins) || !regions.IsCaughtUp() {
		return nil
	}

	loginDirectory, err := s.openLogins(ctx)
	switch {
	case err != nil:
		return err
	case !loginDirectory.HasKey() && s.Hosts.Kinds[logins.UserKind].Grain() != nil:
		return loginDirectory.StoreKey(ctx)
	case !loginDirectory.HasKey(): // no region has stored the directory's HMAC key, so none has logins
		return nil
	}

	region := s.Ledgers.Ledger.Region()
	version := fmt.Sprint(loginDirectory.Version(), region.Erasures())
	for _, r := range led {
		s.mu.Lock()
		last := s.passes[r.Number]
		s.passes[r.Number] = last
		s.mu.Unlock()

		if last.version == version && time.Since(last.finishedAt) < loginPassInterval {
			continue
		}

		pass, err := s.publish(ctx, loginDirectory, r.Number)
		if err == nil {
			err = s.publishErasures(ctx, loginDirectory, r.Number)
		}
		if err == nil {
			err = loginDirectory.NotePublished(ctx, region.ID.Name, r.Number, s.Ledgers.Layout.Count)
		}

		if err != nil {
			return err
		}

		pass.version = version
		pass.finishedAt = time.Now()
		s.mu.Lock()
		s.passes[r.Number] = pass
		s.mu.Unlock()
	}

	return nil
}

// publish makes one pass over a ledger.
func (s *loginSharing) publish(ctx context.Context, loginDirectory logins.Shared, ledger int) (pass loginsPass, _ error) {
	var mu sync.Mutex
	err := s.eachLogin(ctx, ledger, func(ctx context.Context, a loginIdentity) error {
		if isErased, err := s.dropIfErased(ctx, loginDirectory, a); isErased || err != nil {
			return err
		}

		others, err := loginDirectory.Publish(ctx, a.subject, a.principal)
		if len(others) > 0 {
			all := strings.Join(append(others, a.principal), ", ")
			s.Self.Log.WarnContext(sparse.Always(ctx), "a person has different principals in different regions", "principals", all)
			mu.Lock()
			defer mu.Unlock()

			pass.duplicates = pass.duplicates + 1
			pass.example = all
		}

		return err
	})

	return pass, err
}

func (s *loginSharing) examine(f *wire.Findings) {
	if r := s.Ledgers.Ledger.Region(); r.IsDropped(builtin.Logins) && s.Ledgers.LedgerLog.IsLeader() && len(s.Hosts.Regions.Linked()) > 0 {
		f.Trouble(wire.Trouble{
			Area: trouble.AreaRegion, Name: "logins", What: "principals are not shared, because " + builtin.Logins + " was dropped",
			Next: "Route each person to one region, and erase logins in each",
		})
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	var sum loginsPass
	var publishing bool
	for _, pass := range s.passes {
		sum.duplicates, sum.example, publishing = sum.duplicates+pass.duplicates, max(sum.example, pass.example), publishing || pass.version == ""
	}

	if publishing {
		f.Trouble(wire.Trouble{
			Area: trouble.AreaRegion, Name: "logins", What: "the principals of this region are being shared with the others",
			Next: "This resolves by itself. Until then, do not route this region's users to another",
		})
	}

	if sum.duplicates > 0 {
		f.Trouble(wire.Trouble{
			Area: trouble.AreaRegion, Name: "principals",
			What: "people have different principals in different regions", Count: sum.duplicates, Cause: sum.example,
			Next: "Each keeps both, and the silo's log lists them. Route such a person to one region, and name both principals in an erasure",
		})
	}
}

// openLogins opens the directory of logins, with a timeout.
func (s *Admin) openLogins(ctx context.Context) (logins.Shared, error) {
	ctx, cancel := link.Bounded(ctx)
	defer cancel()
	return s.Directory.Open(ctx)
}

// eachLogin calls each for the subjects in this silo's replica of a ledger, several at a time.
func (s *Admin) eachLogin(ctx context.Context, number int, each func(context.Context, loginIdentity) error) error {
	ledger, err := s.upToDateLedger(ctx, number)
	if err != nil {
		return err
	}

	r := commit.OfKind(logins.SubjectKind)
	for r.Sorted = true; ; {
		var page []loginIdentity
		if err := ledger.Scan(r, func(w commit.Write) bool {
			if principal, _ := wire.StringCodec[string]().Decode(w.Value); w.Key.State == 1 && logins.IsPrincipal(principal) {
				page = append(page, loginIdentity{strings.Clone(w.Key.Grain.Key()), strings.Clone(principal)})
			}
			return len(page) < loginPageSize
		}); err != nil {
			return err
		}

		for chunk := range slices.Chunk(page, maxConcurrentLogins) {
			chunkCtx, cancel := context.WithTimeout(ctx, link.DefaultTimeout)
			err := cmp.Or(lifetime.AtOnce(chunk, func(a loginIdentity) error { return each(chunkCtx, a) }), ctx.Err())
			cancel()

			if err != nil {
				return err
			}
		}

		if len(page) < loginPageSize {
			return nil
		}

		r.From = page[len(page)-1].subject + "\x00"
	}
}

// dropIfErased deletes this region's data about a login that another region has erased.
func (s *Admin) dropIfErased(ctx context.Context, loginDirectory logins.Shared, a loginIdentity) (bool, error) {
	isErased, err := loginDirectory.HasEnded(ctx, a.principal)
	if !isErased || err != nil {
		return false, err
	}

	erasureInfo, err := loginDirectory.PrepareDrop(ctx, a.subject, a.principal, 0)
	if err != nil {
		return false, err
	}

	return true, s.dropLogin(ctx, a.principal, erasureInfo)
}

var errNoLogins = errors.New("the silo does not host the grains of logins. Add login.Grains() to its Config.Grains")

func (s *Admin) dropLogin(ctx context.Context, principal string, erasureInfo wire.Dropping) error {
	k := s.Hosts.Kinds[logins.UserKind].Grain()
	if k == nil || k.Lookup == nil {
		return errNoLogins
	}

	return k.Lookup.Drop(ctx, wire.NewCaller(&s.Hosts.Engine), principal, erasureInfo)
}

// subjectOf returns the subject that has a principal in this region, or "".
func (s *Admin) subjectOf(ctx context.Context, principal string) (string, error) {
	k := s.Hosts.Kinds[logins.UserKind].Grain()
	if k == nil || k.Lookup == nil {
		return "", errNoLogins
	}

	return k.Lookup.Find(ctx, wire.NewCaller(&s.Hosts.Engine), principal)
}
