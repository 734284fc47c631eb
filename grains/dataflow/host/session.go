package host

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// sessionPatience is how long a read waits for a copy that is behind its session.
const sessionPatience = 2 * time.Second

// maxEarlier bounds follower.earlier.
const maxEarlier = 8

// continueAt moves the copy to the frontier of another station, if that has the same output there.
func (f *follower) continueAt(at frontiers) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if at.hash() == 0 || at.hash() != f.frontier.hash() {
		return false
	}
	f.advance(at)
	return true
}

// advance sets the frontier. The caller holds mu.
func (f *follower) advance(to frontiers) {
	switch {
	case covers(to.line(), f.frontier.line()):
	case to.hash() != 0 && to.hash() == f.frontier.hash():
		f.earlier = append(f.earlier[max(0, len(f.earlier)+1-maxEarlier):], f.frontier.line())
	default:
		f.earlier = nil
	}
	f.frontier = to
}

// UseIn implements wire.Stamped.
func (f *follower) UseIn(ctx context.Context, s *wire.Session, use func(materialized any)) error {
	err := f.useIn(s, use)
	for wait := time.Millisecond / 4; errors.Is(err, wire.ErrBehind) && wait < sessionPatience && pause(ctx, wait); wait *= 2 {
		err = f.useIn(s, use)
	}
	if err != nil {
		return fmt.Errorf("view %s: %w", f.node, err)
	}
	return nil
}

func (f *follower) useIn(s *wire.Session, use func(any)) error {
	f.mu.RLock()
	defer f.mu.RUnlock()
	seen, now := s.View(f.node), wire.ViewStamp{Frontier: f.frontier.line(), Hash: f.frontier.hash()}
	enough := func(at wire.Frontier) bool { return covers(at, seen.Frontier) }
	switch {
	case seen.Ingress == 0, enough(now.Frontier), slices.ContainsFunc(f.earlier, enough), seen.Hash != 0 && seen.Hash == now.Hash:
		s.SawView(f.node, now)
		use(f.copy.Typed())
		return nil
	case seen.Ingress == now.Ingress:
		return fmt.Errorf("%w: %w", wire.ErrNotExecuted, wire.ErrBehind)
	}
	s.SawView(f.node, now)
	return wire.ErrReset
}
