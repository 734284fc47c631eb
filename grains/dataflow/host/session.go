package host

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file makes reads of a view monotonic for a reader with a session token (wire.Session). The token notes the position
// and the hash of the last output that the reader has seen. If this copy is behind that position in the same history, the
// read waits. If the copy is in another history, and is not known to contain what was seen, the read fails once with
// wire.ErrReset.
//
// A wire.ViewStamp is that position and hash. Session.View returns the stamp under a name, with Ingress 0 if the session
// has none, and SawView sets it. A read does not wait for another history, because what the old one showed may be on a silo
// that never returns.

// sessionPatience is how long a read waits for a copy that is behind its session.
const sessionPatience = 2 * time.Second

// maxEarlier bounds outputCopy.earlier.
const maxEarlier = 8

// continueAt gives the copy the frontiers of another instance, if their hash shows that the two outputs are equal.
func (f *outputCopy) continueAt(at frontiers) bool {
	f.mu.Lock()
	defer f.mu.Unlock()

	if at.hash() == 0 || at.hash() != f.frontier.hash() {
		return false
	}

	f.advance(at)
	return true
}

// advance sets the frontiers. If the copy changes to another history with an equal output, it remembers its old position in
// earlier, so that session tokens from there stay valid. The caller holds mu.
func (f *outputCopy) advance(to frontiers) {
	switch {
	case covers(to.position(), f.frontier.position()):
	case to.hash() != 0 && to.hash() == f.frontier.hash():
		f.earlier = append(f.earlier[max(0, len(f.earlier)+1-maxEarlier):], f.frontier.position())
	default:
		f.earlier = nil
		f.fresh.invalidate()
	}

	f.frontier = to
}

// UseIn implements wire.Stamped.
func (f *outputCopy) UseIn(ctx context.Context, s *wire.Session, use func(materialized any)) error {
	err := f.useIn(s, use)
	for wait := time.Millisecond / 4; errors.Is(err, wire.ErrBehind) && wait < sessionPatience &&
		backoff.Sleep(ctx, wait); wait = backoff.Next(wait, sessionPatience) {
		err = f.useIn(s, use)
	}

	if err != nil {
		return fmt.Errorf("view %s: %w", f.node, err)
	}

	return nil
}

// useIn is one try of UseIn.
func (f *outputCopy) useIn(s *wire.Session, use func(any)) error {
	f.mu.RLock()
	defer f.mu.RUnlock()

	now := wire.ViewStamp{Frontier: f.frontier.position(), Hash: f.frontier.hash()}
	contains := func(seen wire.ViewStamp) bool {
		enough := func(at wire.Frontier) bool { return covers(at, seen.Frontier) }
		return seen.Ingress == 0 || enough(now.Frontier) || slices.ContainsFunc(f.earlier, enough) || seen.Hash != 0 && seen.Hash == now.Hash
	}

	// During an upgrade each build of a view has its own history, and a change of builds is no reset. So each code has a
	// stamp of its own. The stamp under the bare name is checked too, for builds that share a history.
	own := f.node
	if f.code != 0 {
		own += "\x00" + strconv.FormatUint(f.code, 36)
	}

	seen := s.View(own)
	for _, stamp := range [...]wire.ViewStamp{seen, s.View(f.node)} {
		if !contains(stamp) && stamp.Ingress == now.Ingress {
			return fmt.Errorf("%w: %w", wire.ErrNotExecuted, wire.ErrBehind)
		}
	}

	// The session takes the present stamp even if the read fails with ErrReset. So that error comes once.
	s.SawView(own, now)
	s.SawView(f.node, now)
	if !contains(seen) {
		return wire.ErrReset
	}

	use(f.copy.Typed())
	return nil
}
