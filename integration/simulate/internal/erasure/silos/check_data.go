package silos

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/model"
)

// erasedText is a text that a command has reported as gone from the disks of a region.
type erasedText struct {
	text      string
	kind      string
	principal *principal
	erasure   *erasure
}

func (t erasedText) String() string {
	return fmt.Sprintf("%s of %s/%s after %v", t.text, t.kind, t.principal.name, t.erasure)
}

// erasedTexts returns what an erasure has reported as gone from a region.
//
// A write that was not acknowledged may arrive at any later time, and so does not count. Nor does what a grain has stored while
// the silos replaced their files. An acknowledged write of a variable always counts, because a deletion wins.
func (e *erasure) erasedTexts(r *region) (all []erasedText) {
	e.w.mu.Lock()
	defer e.w.mu.Unlock()

	for _, p := range e.principals {
		for _, s := range p.secrets {
			if !e.includes(s.kind) || s.acknowledgedAt == never || !isGlobal(s.kind) && s.region.name != r.name {
				continue
			}

			c := e.cleaning(p, r, isGlobal(s.kind))
			if c != nil && (s.kind != profileKind || s.acknowledgedAt < c.purgingAt) {
				all = append(all, erasedText{s.text, s.kind, p, e})
			}
		}
	}

	// Any of the person's principals may have the claims.
	mayHaveClaims := func(p *principal) bool { return e.cleaning(p, r, true) == nil }
	if !e.includes(loginKind) || slices.ContainsFunc(e.principals, mayHaveClaims) {
		return all
	}

	for _, s := range e.person.signIns {
		if s.at < e.beganAt {
			all = append(all, erasedText{s.name, loginKind, e.principals[0], e})
		}
	}

	return all
}

// checkDisks searches the disks of all regions for erased data.
func (w *world) checkDisks() {
	for _, r := range w.allRegions() {
		w.checkDisksOf(r)
	}
}

func (w *world) checkDisksOf(r *region) {
	for _, e := range w.allErasures() {
		for _, erased := range e.erasedTexts(r) {
			if found := r.search(erased.text); len(found) > 0 {
				w.Fail("disks", "%v is in %v", erased, found)
			}
		}
	}
}

// search returns the files of the region's silos that contain a text. It returns none if the region is destroyed. A disk
// that cannot be read fails the checker.
func (r *region) search(text string) (found []string) {
	for _, n := range r.members() {
		names, err := n.search(text)
		for attempt := 0; err != nil && attempt < 10; attempt++ { // The silo has removed a file meanwhile, or is only starting.
			time.Sleep(time.Millisecond)
			names, err = n.search(text)
		}

		hasNoDirectory := errors.Is(err, fs.ErrNotExist) && !n.hasServed.Load()
		isDestroyed := n.removed.Load() || r.life.Err() != nil
		if err != nil && !hasNoDirectory && !isDestroyed {
			r.w.Fail("disks", "cannot search the disk of %s: %v", n.addr, err)
		}

		for _, name := range names {
			found = append(found, n.addr+" "+name)
		}
	}

	if r.life.Err() != nil {
		return nil
	}

	return found
}

// checkSearchFinds is the control of the checker disks: before the first erasure, the search must find a secret that a Raft log
// has. Later, and with frequent snapshots, a secret may be only in a compressed file, where the search can miss it.
func (e *erasure) checkSearchFinds() {
	w := e.w

	w.mu.Lock()
	isFirst := len(w.erasures) == 1
	mayBeAbsent := func(s *secret) bool { return s.acknowledgedAt == never || s.kind == notesKind }
	secrets := slices.DeleteFunc(slices.Clone(e.principals[0].secrets), mayBeAbsent)
	w.mu.Unlock()

	if len(secrets) == 0 {
		return
	}

	s := model.Pick(secrets...)
	if len(s.region.search(s.text)) > 0 {
		w.Count("a secret is found before its erasure")
		return
	}

	if isFirst && !w.plan.On("snapshot-kb") && s.region.life.Err() == nil {
		w.Fail("disks", "the search does not find %s of %s in %s, although nothing has been erased", s.text, s.kind, s.region.name)
	}
}

// checkKeysAreGone searches for the principals themselves, if the erasure has named all kinds, and nobody has called since.
// The deletion of an account leaves them on the disks.
func (e *erasure) checkKeysAreGone() {
	w := e.w

	w.mu.Lock()
	mayArriveLate := func(s *secret) bool { return s.acknowledgedAt == never }
	principals := slices.DeleteFunc(slices.Clone(e.principals), func(p *principal) bool { return slices.ContainsFunc(p.secrets, mayArriveLate) })
	w.mu.Unlock()

	if e.byAccount || len(e.kinds) <= len(dataKinds) {
		return
	}

	for _, r := range w.allRegions() {
		for _, p := range principals {
			w.mu.Lock()
			mayHaveLocalData := r.backup != nil && e.cleaning(p, r, false) == nil // A restored region needs a command of its own.
			isReported := e.cleaning(p, r, true) != nil && !mayHaveLocalData
			mayStay := e.overlapsSharing(p)
			w.mu.Unlock()

			if !isReported || mayStay {
				continue
			}

			if found := r.search(p.name); len(found) > 0 {
				w.Fail("disks", "after %v, the key %s is in %v", e, p.name, found)
			}

			r.mu.Lock()
			r.goneKeys = append(r.goneKeys, p.name)
			r.mu.Unlock()
		}
	}
}

// checkKeysStayGone requires that later work has written no erased key to a store of variables. Other files may have the key,
// because the checkers use it.
func (w *world) checkKeysStayGone() {
	isOtherFile := func(name string) bool { return !strings.Contains(name, "/variables/") }

	for _, r := range w.allRegions() {
		r.mu.Lock()
		keys := slices.Clone(r.goneKeys)
		r.mu.Unlock()

		for _, key := range keys {
			found := slices.DeleteFunc(r.search(key), isOtherFile)
			if len(found) > 0 {
				w.Fail("disks", "the erased key %s has returned to %v", key, found)
			}
		}
	}
}

// overlapsSharing reports whether a region has begun to erase a principal that another has made, before the regions had shared
// their principals. The manual says that its name may then stay. The caller holds world.mu.
func (e *erasure) overlapsSharing(p *principal) bool {
	return slices.ContainsFunc(e.commands, func(c *command) bool {
		return c.includes(p.name) && !p.givenIn[c.region] && c.beganAt < e.w.sharedAt.Load()
	})
}

// checkReads requires that no silo shows erased data, which it could still have in memory. The faults may prevent a read, so
// checkFinalReads repeats this.
func (e *erasure) checkReads() {
	for _, r := range e.w.openRegions() {
		for _, n := range r.members() {
			err := e.checkReadsAt(n)
			if err != nil {
				e.w.Note("cannot read what %v has erased: %v", e, err)
			}
		}
	}
}

// checkFinalReads requires that each silo answers after the faults, and shows no erased data.
func (w *world) checkFinalReads() {
	for _, e := range w.allErasures() {
		for _, r := range w.allRegions() {
			for _, n := range r.members() {
				w.eventually("reads", func(context.Context) error { return e.checkReadsAt(n) })
			}
		}
	}
}

// checkReadsAt fails the checker if a node shows erased data. It returns the error of the first read that fails.
func (e *erasure) checkReadsAt(n *node) error {
	type key struct{ kind, principal string }
	shown := map[key][]string{}

	for _, erased := range e.erasedTexts(n.region) {
		if erased.kind == loginKind {
			continue
		}

		k := key{erased.kind, erased.principal.name}
		texts, isRead := shown[k]
		if !isRead {
			var err error
			texts, err = n.readTexts(k.kind, k.principal)
			if err != nil && !errors.Is(err, variable.ErrDeleted) {
				return err
			}
			shown[k] = texts
		}

		if slices.Contains(texts, erased.text) {
			e.w.Fail("reads", "%s shows %v", n.addr, erased)
		}
	}

	return nil
}

// readTexts returns what the node's present process shows of one kind under a key.
func (n *node) readTexts(kind, key string) (texts []string, _ error) {
	at := n.process.Load()
	if at == nil || !at.serves() {
		return nil, fmt.Errorf("%s does not serve", n.addr)
	}

	err := at.do(func(ctx context.Context) (err error) {
		texts, err = readTexts(ctx, at.silo, kind, key)
		return err
	})

	return texts, err
}

// checkStoredData requires that each region has the acknowledged writes that no erasure has named.
func (w *world) checkStoredData() {
	for _, r := range w.allRegions() {
		for _, person := range w.allPeople() {
			for _, p := range person.principals { // Nobody logs in any more.
				for _, kind := range dataKinds {
					w.checkTextsStay(r, p, kind)
				}
			}
		}
	}
}

func (w *world) checkTextsStay(r *region, p *principal, kind string) {
	names := func(e *erasure) bool { return e.includes(kind) && slices.Contains(e.principals, p) }
	if slices.ContainsFunc(w.allErasures(), names) {
		return
	}

	wanted := slices.DeleteFunc(slices.Clone(p.secrets), func(s *secret) bool { return s.kind != kind || !w.mustBeIn(r, s) })
	if len(wanted) == 0 {
		return
	}

	n := model.Pick(r.members()...) // All attempts use it, so that no other silo hides its state.

	w.eventually("other-data", func(context.Context) error {
		texts, err := n.readTexts(kind, p.name)
		if err != nil {
			return err
		}

		for _, s := range wanted {
			if !slices.Contains(texts, s.text) {
				return fmt.Errorf("%s lacks %s of %s/%s", n.addr, s.text, kind, p.name)
			}
		}
		return nil
	})
}

// mustBeIn reports whether a region must show a secret. A restore may lose what its region has written since the backup.
func (w *world) mustBeIn(r *region, s *secret) bool {
	for _, other := range w.allRegions() {
		isReplacement := other.name == s.region.name && other != s.region
		if isReplacement && s.acknowledgedAt > other.backup.beganAt {
			return false
		}
	}

	return s.acknowledgedAt != never && (isGlobal(s.kind) || s.region.name == r.name)
}
