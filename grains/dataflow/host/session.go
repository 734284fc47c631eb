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

// This file makes reads of a view monotonic for a reader with a session token (wire.Session). The token records the position and
// the hash of the last output that the reader has seen. Positions can be compared only within one history: see frontier.go. If this
// copy is behind that position in the same history, the read waits. If the copy is in another history, and is not known to contain
// what was seen, the read fails once with wire.ErrReset.
//
// A wire.ViewStamp holds that position and hash. Session.View returns the stamp stored under a name, with Ingress 0 if the
// session has none, and SawView sets it. A read does not wait for another history, because the data of the old history may be on
// a silo that never returns.

// sessionWaitTimeout is how long a read waits for a copy that is behind its session.
const sessionWaitTimeout = 2 * time.Second

// maxEarlierPositions bounds outputCopy.earlierPositions.
const maxEarlierPositions = 8

// adoptFrontiersIfEqual gives the copy the frontiers of another instance, if their hash shows that the two outputs are equal.
func (f *outputCopy) adoptFrontiersIfEqual(next frontiers) bool {
	f.mu.Lock()
	defer f.mu.Unlock()

	if next.hash() == 0 || next.hash() != f.frontier.hash() {
		return false
	}

	f.advance(next)
	return true
}

// advance sets the frontiers. If the copy changes to another history with an equal output, it remembers its old position in
// earlierPositions, so that session tokens from there stay valid. The caller holds mu.
func (f *outputCopy) advance(next frontiers) {
	switch {
	case covers(next.position(), f.frontier.position()):
	case next.hash() != 0 && next.hash() == f.frontier.hash():
		f.earlierPositions = append(f.earlierPositions[max(0, len(f.earlierPositions)+1-maxEarlierPositions):], f.frontier.position())
	default:
		f.earlierPositions = nil
		f.fresh.invalidate()
	}

	f.frontier = next
}

// UseIn implements wire.Stamped.
func (f *outputCopy) UseIn(ctx context.Context, s *wire.Session, use func(materialized any)) error {
	err := f.tryUseIn(s, use)
	for wait := time.Millisecond / 4; errors.Is(err, wire.ErrBehind) && wait < sessionWaitTimeout &&
		backoff.Sleep(ctx, wait); wait = backoff.Next(wait, sessionWaitTimeout) {
		err = f.tryUseIn(s, use)
	}

	if err != nil {
		return fmt.Errorf("view %s: %w", f.node, err)
	}

	return nil
}

// tryUseIn is one attempt of UseIn.
func (f *outputCopy) tryUseIn(s *wire.Session, use func(any)) error {
	f.mu.RLock()
	defer f.mu.RUnlock()

	current := wire.ViewStamp{Frontier: f.frontier.position(), Hash: f.frontier.hash()}
	contains := func(seen wire.ViewStamp) bool {
		coversSeen := func(position wire.Frontier) bool { return covers(position, seen.Frontier) }
		return seen.Ingress == 0 || coversSeen(current.Frontier) ||
			slices.ContainsFunc(f.earlierPositions, coversSeen) || seen.Hash != 0 && seen.Hash == current.Hash
	}

	// During an upgrade, each build of a view has its own history, and a change of builds is not a reset. Each Code (see
	// wire.Build) therefore has its own stamp. The stamp under the plain node name is checked too, for builds that share a
	// history.
	stampName := f.node
	if f.code != 0 {
		stampName += "\x00" + strconv.FormatUint(f.code, 36)
	}

	seen := s.View(stampName)
	for _, stamp := range [...]wire.ViewStamp{seen, s.View(f.node)} {
		if !contains(stamp) && stamp.Ingress == current.Ingress {
			return fmt.Errorf("%w: %w", wire.ErrNotExecuted, wire.ErrBehind)
		}
	}

	// The session receives the current stamp even if the read fails with ErrReset, so that error occurs only once.
	s.SawView(stampName, current)
	s.SawView(f.node, current)
	if !contains(seen) {
		return wire.ErrReset
	}

	use(f.copy.Typed())
	return nil
}
