package regions

import (
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/linked"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/model"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// The names of the two operations with tokens. They may fail in a healthy region.
const readWithToken, awaitingToken = "read with a token", "await a token at all silos"

// token is the session token of an acknowledged write. It stands for all that the write's region had. It is immutable.
type token struct {
	write  *write
	text   string
	stamps []wire.Stamp
}

func (t *token) String() string {
	return fmt.Sprintf("the token %s of %v", linked.Describe(t.vector()), t.write)
}

func (t *token) vector() (v commit.Vector) {
	for _, s := range t.stamps {
		v = append(v, commit.Serial{Origin: crdt.Actor(s.Silo), Number: s.Number})
	}

	return v
}

func (w *world) keepToken(wr *write, text string) {
	var session wire.Session
	encoded, err := base64.RawURLEncoding.DecodeString(text)
	if err != nil || session.Merge(encoded) != nil {
		w.Fail("tokens", "the token %q of %v cannot be read", text, wr)
	}

	w.mu.Lock()
	defer w.mu.Unlock()
	w.tokens = append(w.tokens, &token{wr, text, session.RegionStamps()})
}

// pickToken returns a recent token, or nil. It prefers those of clusters that have ended, and those whose writes a cluster lacks.
func (w *world) pickToken(c *linked.Cluster) *token {
	w.mu.Lock()
	defer w.mu.Unlock()

	lacking := slices.DeleteFunc(slices.Clone(w.tokens), func(t *token) bool { return w.histories[c].has(t.write) })
	orphaned := slices.DeleteFunc(slices.Clone(lacking), func(t *token) bool { return t.write.origin.Alive() })

	return cmp.Or(pickRecent(model.Pick(orphaned, orphaned, lacking, w.tokens)), pickRecent(lacking), pickRecent(w.tokens))
}

// useToken brings a token to any region, in a session or as an HTTP request does.
func (w *world) useToken(p *linked.Process) {
	t := w.pickToken(p.Cluster)
	if t == nil {
		return
	}

	start := ledgerState{Region: p.Cluster.Ledger().Region(), pos: p.Cluster.Ledger().Pos()}

	var err error
	if model.OneIn(3) {
		err = w.do(p, awaitingToken, t, func(ctx context.Context) error { return w.awaitEverywhere(ctx, p, t) })
	} else {
		err = w.do(p, readWithToken, t, func(ctx context.Context) error { return w.readInSession(ctx, p, t) })
	}

	if errors.Is(err, variable.ErrSessionLost) {
		w.checkLoss(p, t, start)
	}
}

// ledgerState is what a cluster had committed at some time.
type ledgerState struct {
	commit.Region
	pos uint64
}

// readInSession reads the write of a token. A read that succeeds must show it.
func (w *world) readInSession(ctx context.Context, p *linked.Process, t *token) error {
	session, err := variable.ResumeSession(t.text)
	if err != nil {
		return err
	}

	shown, err := w.shows(variable.WithSession(ctx, session), p, t.write, t.write.notes[0])
	if err == nil && !shown && p.Runs() {
		w.Fail("tokens", "a read at %v with %v lacks that write", p.Run, t)
	}

	return err
}

// awaitEverywhere waits as an HTTP request with a token does. Afterwards any silo must show the write without the token.
func (w *world) awaitEverywhere(ctx context.Context, p *linked.Process, t *token) error {
	began := time.Now()
	err := p.Regions.AwaitEverywhere(ctx, t.stamps)
	if err != nil {
		return err
	}

	reader := model.Pick(append(p.Cluster.Serving(), p)...)
	shown, err := w.shows(ctx, reader, t.write, t.write.notes[0])
	if err == nil && !shown && p.Cluster.CalmSince(began) {
		w.Fail("tokens", "%v has awaited %v, but %v lacks that write", p.Run, t, reader.Run)
	}

	return err
}

// missingEntries returns the entries of a token that none of some clusters has.
func missingEntries(t *token, clusters []*linked.Cluster) commit.Vector {
	return slices.DeleteFunc(t.vector(), func(s commit.Serial) bool {
		return slices.ContainsFunc(clusters, func(c *linked.Cluster) bool {
			region := c.Ledger().Region()
			return region.Has().Of(s.Origin) >= s.Number
		})
	})
}

// checkLoss checks a silo's claim that no region has the writes of a token any more. The claim must have been true at some time
// since the start of the operation. So a region does not count if the silo's cluster has listed it as removed since then.
func (w *world) checkLoss(p *linked.Process, t *token, start ledgerState) {
	w.Count("a token has lost writes")

	w.mu.Lock()
	defer w.mu.Unlock()

	// If a removed region was linked again, the silo's own cluster may have got the writes after the claim.
	mayHaveArrivedLater := w.histories[p.Cluster].hasRelinkedSince(start.pos)

	available := []commit.Vector{start.Has()}
	for _, c := range w.current() {
		region := c.Ledger().Region()

		// A restore may bring writes back, so a later restored cluster does not count either. Nor does a cluster that has replaced the
		// silo's own, because the two are never linked.
		isRemoved := w.histories[p.Cluster].hasRemovedSince(c.Region, start.pos)
		isRestoredLater := w.histories[c].restoredFrom != nil && c.Began.After(p.Cluster.Began)
		isSuccessor := c.Region == p.Cluster.Region && c != p.Cluster

		switch {
		case c == p.Cluster || isRemoved || isRestoredLater || isSuccessor:
		case w.histories[c].isRelinkUnknown(region.ID, start.Region, t):
			available = append(available, w.histories[c].hadAtRelink)
			mayHaveArrivedLater = true
		default:
			available = append(available, region.Has())
		}
	}

	if !mayHaveArrivedLater && slices.Contains(w.current(), p.Cluster) {
		own := p.Cluster.Ledger().Region()
		available = append(available, own.Has())
	}

	isMissing := func(s commit.Serial) bool {
		return !slices.ContainsFunc(available, func(v commit.Vector) bool { return v.Of(s.Origin) >= s.Number })
	}
	if !slices.ContainsFunc(t.vector(), isMissing) {
		w.Fail("tokens", "%v says that the writes of %v are lost, but the regions have them", p.Run, t)
	}
}

// isRelinkUnknown reports whether the region id, whose history this is, has linked a removed region again, and the reader has no
// sign of that: neither its last report from the region nor the token shows anything that the region has got since.
func (h *history) isRelinkUnknown(id commit.RegionID, reader commit.Region, t *token) bool {
	i := slices.IndexFunc(reader.Others, func(other commit.LinkedRegion) bool { return other.ID == id })
	if h.relinkedAt == 0 || i < 0 {
		return false
	}

	reported := reader.Others[i].Has
	return h.hadAtRelink.Covers(reported) && t.vector().Of(id.Origin()) <= reported.Of(id.Origin())
}

// checkFinalToken checks that a token works, or fails as lost. If no remaining region knows the cluster that made the lost
// entries, it may fail with ErrBehind instead: the token looks like one of a new cluster whose writes have yet to arrive.
func (w *world) checkFinalToken(ctx context.Context, p *linked.Process, t *token) error {
	missing := missingEntries(t, w.current())
	isFromUnknown := !slices.ContainsFunc(missing, w.isKnown)

	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()

	err := w.readInSession(ctx, p, t)
	switch {
	case len(missing) == 0:
		return err
	case errors.Is(err, variable.ErrSessionLost):
		w.Count("a token has lost writes")
		return nil
	case isFromUnknown && errors.Is(err, variable.ErrBehind):
		w.Count("a token of an unknown cluster stays behind")
		return nil
	default:
		return fmt.Errorf("no region has %s of %v, but its error is %v", linked.Describe(missing), t, err)
	}
}

// isKnown reports whether a remaining region has the origin of an entry in its ledger.
func (w *world) isKnown(s commit.Serial) bool {
	return slices.ContainsFunc(w.current(), func(c *linked.Cluster) bool {
		return slices.ContainsFunc(c.Ledger().Region().Origins, func(o commit.Origin) bool { return o.ID == s.Origin })
	})
}
