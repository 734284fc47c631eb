package main

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/integration/internal/baddisk"
)

// This file has the faults that hit a silo's files: a changed byte, and a power cut. Seeds inject them through run.make, and
// storage.go has an experiment for each. A damaged silo may end with an error at any later time. It is then removed from the
// cluster, and started again with an empty directory.

// flip is one byte that was changed in the files of a silo that was down, and what became of it.
type flip struct {
	Silo int `json:"silo"`
	baddisk.Flip
	// Refused is how the silo ended because of it; empty: it serves.
	Refused string `json:"refused,omitempty"`
}

func (f flip) String() string {
	s := fmt.Sprintf("silo %d: %v", f.Silo, f.Flip)
	if f.Refused != "" {
		return s + ", refused: " + f.Refused
	}
	return s + ", it serves"
}

// refusedWithin is how long a damaged silo is looked at: it may come upon the damage when it serves.
const refusedWithin = time.Second

// damage stops a silo, changes one byte of its files, and starts it again. The silo must have the right data, which the
// checkers verify, or refuse to serve. Then an empty silo replaces it. The stop is orderly, so other silos have all its
// writes, and nothing is lost with its files.
func (r *run) damage(ctx context.Context, s *member, random uint64, down time.Duration) error {
	err := s.stop()
	if err == nil && s.needsItsDirectory() { // only once: a silo that never hands over must still lose writes here
		r.say("%s: silo %d asks to serve again before it loses its directory", r.name, s.number)
		r.revive(ctx, s)
		err = s.stop()
	}

	if err != nil {
		r.revive(ctx, s)
		return err
	}

	changed, err := baddisk.FlipByte(s.dir, rand.New(rand.NewPCG(random, 0)))
	if err != nil {
		r.revive(ctx, s)
		return err
	}

	f := flip{Silo: s.number, Flip: changed}
	s.damaged.Store(&f)

	defer func() { // it may refuse later, too
		r.mu.Lock()
		defer r.mu.Unlock()
		r.result.Flips = append(r.result.Flips, &f)
	}()

	hold(ctx, down)
	r.revive(ctx, s)
	if p := s.current(); p != nil {
		select {
		case <-p.Exited():
			r.revive(ctx, s)
		case <-time.After(refusedWithin):
		case <-ctx.Done():
		}
	}

	r.say("%s: %v", r.name, f)
	return nil
}

// needsItsDirectory reports whether a silo has warned, since it last began to serve, that only its disk has some writes.
func (s *member) needsItsDirectory() bool {
	b, _ := os.ReadFile(s.log) // no log, no warning
	log := string(b)
	return strings.LastIndex(log, "keep its directory until it has served again") > strings.LastIndex(log, "this silo serves")
}

// replace starts an empty silo instead of one that has refused its damaged files. It is a violation if the old one hangs or
// crashes instead of ending with an error.
func (r *run) replace(ctx context.Context, s *member, refusal error) error {
	hangs := s.crash()
	f := s.damaged.Swap(nil)
	f.Refused = s.reason()
	if hangs || crashed(f.Refused) {
		r.violate(found(checkDamage, "%v: it must say what is wrong and end: %v", *f, refusal))
	}

	return r.startEmpty(ctx, s)
}

// crashed reports whether a result of member.reason is a panic, a fatal error or a signal.
func crashed(reason string) bool {
	return strings.HasPrefix(reason, "panic") || strings.HasPrefix(reason, "fatal") || strings.HasPrefix(reason, "SIG")
}

// replaceDamaged replaces silos that come upon a changed byte long after their start, until the load ends. That happens when a
// replica of a ledger returns to its old files.
func (r *run) replaceDamaged(ctx context.Context) {
	for {
		select {
		case <-r.load.stop:
			return
		case <-time.After(refusedWithin / 4):
		}

		r.taking.Lock()
		r.replaceEnded(ctx)
		r.taking.Unlock()
	}
}

// replaceEnded replaces the damaged silos that have ended. The caller holds r.taking.
func (r *run) replaceEnded(ctx context.Context) {
	for _, s := range r.silos {
		if s.excused() && s.alive() != nil {
			s.fault.Lock()
			r.revive(ctx, s)
			s.fault.Unlock()
		}
	}
}

// startEmpty removes the store of a silo that is down, and starts the silo with an empty directory.
func (r *run) startEmpty(ctx context.Context, s *member) error {
	if err := r.remove(ctx, s); err != nil {
		return fmt.Errorf("remove the store of silo %d: %w", s.number, err)
	}
	if err := os.RemoveAll(s.dir); err != nil {
		return err
	}

	return s.start(ctx)
}

// remove takes the store of a silo out of the cluster for good, as an administrator would.
func (r *run) remove(ctx context.Context, s *member) error {
	ctx, cancel := context.WithTimeout(ctx, startWithin)
	defer cancel()

	o, err := cluster.Operate(ctx, cluster.Config{Silos: r.join(), Logger: quiet(io.Discard), TrustNetwork: true}, "")
	if err != nil {
		return err
	}
	defer o.Close() // what was ordered goes on

	const force = true // it may count as alive for a moment
	return o.Remove(ctx, r.addrs[s.number-1], force, nil)
}

// cutPower takes the power of all silos away at the same moment, and gives it back.
func (r *run) cutPower(ctx context.Context, down time.Duration) error {
	if r.disk == nil {
		return baddisk.ErrNoImage
	}

	r.history.lose(true)
	if err := r.disk.Cut(); err != nil {
		return err
	}

	each(len(r.silos), func(i int) { r.silos[i].crash() })
	hold(ctx, down)
	err := r.disk.Restore()
	r.history.lose(false)

	if err != nil {
		return err
	}

	begin := time.Now()
	each(r.size(), func(i int) { r.revive(ctx, r.silos[i]) })
	r.say("%s: power is back, all serve after %v", r.name, time.Since(begin).Round(time.Millisecond))

	return nil
}
