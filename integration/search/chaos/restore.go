package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"time"

	"github.com/martinelli-go/martinelli/integration/internal/baddisk"
	"github.com/martinelli-go/martinelli/integration/internal/register"
)

// This file has the fault "restore": a silo is started with an older copy of its directory, and must refuse to serve.
// run.disturb calls prepareCopy before the first fault, so that the copy is taken copyAge before it is needed.

// copyAge is how old a copy is at least when it is restored. Silos tell each other every two seconds how far they are, but
// not while other faults pause them or cut them off.
const copyAge = 11 * time.Second

// oldCopy is a copy of a silo's directory, as a snapshot of its disk would make it.
type oldCopy struct {
	dir  string
	done chan struct{} // closed when the following are set
	at   time.Time
	err  error
}

// prepareCopy starts a goroutine that copies the silo's directory, copyAge before the fault f.
func (r *run) prepareCopy(ctx context.Context, f fault) {
	if r.copies == nil {
		r.copies = map[time.Duration]*oldCopy{}
	}

	c := &oldCopy{dir: filepath.Join(r.dir, fmt.Sprint("copy-", len(r.copies))), done: make(chan struct{})}
	r.copies[f.At] = c

	r.faulting.Go(func() {
		defer close(c.done)
		hold(ctx, time.Until(r.began.Add(f.At-copyAge)))
		c.err = r.silos[f.Silo-1].copyTo(c.dir)
		c.at = time.Now()
	})
}

// copyTo copies the directory while the silo stands still.
func (s *member) copyTo(dir string) error {
	s.fault.Lock()
	defer s.fault.Unlock()

	if s.signal(sigStop) == nil { // else it has ended
		defer func() { _ = s.signal(sigCont) }()
		time.Sleep(10 * time.Millisecond) // for its threads to leave the kernel
	}

	return baddisk.Copy(s.dir, dir)
}

// restore kills a silo, and starts it with an older copy of its directory. It must refuse that: it has forgotten what it has
// acknowledged, and whom it has voted for. Then the newest directory is put back, or else an empty silo takes its place.
func (r *run) restore(ctx context.Context, s *member, f fault) error {
	c := r.copies[f.At]
	<-c.done
	if c.err != nil {
		return c.err
	}
	defer os.RemoveAll(c.dir)

	hold(ctx, time.Until(c.at.Add(copyAge)))
	s.fault.Lock()
	defer s.fault.Unlock()

	kill := s.kill
	if f.Lose {
		kill = func() error { return r.onceReplicated(ctx, s.kill) }
	}

	if err := kill(); err != nil {
		r.revive(ctx, s)
		return err
	}

	newest := s.dir + "-newest"
	if err := os.Rename(s.dir, newest); err != nil {
		r.revive(ctx, s)
		return err
	}

	err := baddisk.Copy(c.dir, s.dir)
	if err == nil {
		hold(ctx, f.For)
		r.expectRefusal(ctx, s, time.Since(c.at))
		if f.Lose { // as its supervisor would
			r.expectRefusal(ctx, s, time.Since(c.at))
		}
	}

	if failed := errors.Join(os.RemoveAll(s.dir), os.Rename(newest, s.dir)); failed != nil {
		return errors.Join(err, failed)
	}

	if !f.Lose {
		r.revive(ctx, s)
		return err
	}

	s.damaged.Store(nil)
	if failed := r.startEmpty(ctx, s); failed != nil && ctx.Err() == nil {
		r.violate(found(checkSilosStand, "%v", failed))
	}

	return err
}

// onceReplicated pauses the writes at the level One, waits until all replicas have the earlier ones, and calls end. Such a write
// is only promised to be on one disk, and this silo will lose its disk. Transactions and saves go on meanwhile, because they
// promise more.
func (r *run) onceReplicated(ctx context.Context, end func() error) error {
	r.load.loose.Lock()
	defer r.load.loose.Unlock()

	bounded, cancel := context.WithTimeout(ctx, convergeWithin)
	defer cancel()

	for {
		all, err := r.load.clients[0].Audit(bounded)
		for _, kinds := range all {
			maps.DeleteFunc(kinds, func(kind string, _ map[string]uint64) bool {
				return kind != register.Added.Name && kind != register.Counted.Name
			})
		}

		differ := apart(all)
		if err == nil && len(all) == r.running() && len(differ) == 0 {
			return end()
		}

		hold(bounded, 100*time.Millisecond)
		if bounded.Err() != nil {
			return errors.Join(fmt.Errorf("%d silos answer, and these replicas still differ: %v", len(all), differ), err, end())
		}
	}
}

// expectRefusal starts a silo that must end before it serves, and say why.
func (r *run) expectRefusal(ctx context.Context, s *member, age time.Duration) {
	err := s.start(ctx)
	hangs := s.crash()
	what := fmt.Sprintf("silo %d with a copy that is %v old", s.number, age.Round(100*time.Millisecond))
	switch reason := s.reason(); {
	case ctx.Err() != nil:
	case err == nil:
		r.violate(found(checkRestored, "%s serves\n%s", what, s.tail()))
	case hangs || crashed(reason):
		r.violate(found(checkRestored, "%s must say what is wrong and end: %v", what, err))
	default:
		r.say("%s: %s is refused: %s", r.name, what, reason)
		r.mu.Lock()
		defer r.mu.Unlock()
		r.result.Restores = append(r.result.Restores, what+": "+reason)
	}
}
