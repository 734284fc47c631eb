package silos

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"strconv"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/erasure/profiles"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/model"
	"github.com/martinelli-go/martinelli/txn"
)

// The kinds whose key is a principal.
const (
	loginKind   = "login.User"
	profileKind = profiles.ProfileKind
	notesKind   = "notes"
	postsKind   = "posts"
)

// dataKinds are those of the application.
var dataKinds = []string{profileKind, notesKind, postsKind}

// isGlobal reports whether the erasure of a kind reaches all regions.
func isGlobal(kind string) bool { return kind == loginKind || kind == postsKind }

// secret is a random text that is written once.
type secret struct {
	text           string
	kind           string
	region         *region // in which it was written
	acknowledgedAt int64   // a tick, or never
}

// randomText returns text that stays readable in compressed files.
func randomText() string { return strconv.FormatUint(rand.Uint64()|1<<63, 36) }

// journalPadding is the number of events that makes a journal outgrow its first record.
const journalPadding = 70

// writeSecret stores a new secret under the principal.
func (p *principal) writeSecret(at *process) {
	w := at.node.w
	s := &secret{text: randomText(), kind: model.Pick(profileKind, profileKind, notesKind, postsKind), region: at.node.region, acknowledgedAt: never}

	w.mu.Lock()
	p.secrets = append(p.secrets, s)
	w.mu.Unlock()

	err := at.do(func(ctx context.Context) error { return s.write(ctx, at.silo, p.name) })
	w.Note("%s: %s is written to %s/%s: %v", at.node.addr, s.text, s.kind, p.name, err)

	switch {
	case err == nil:
		w.countOutcome("write", "succeeded")
		w.mu.Lock()
		s.acknowledgedAt = w.Tick()
		w.mu.Unlock()
	case errors.Is(err, variable.ErrDeleted), errors.Is(err, grains.ErrNotExecuted):
		w.countOutcome("write", "failed")
	default:
		w.countOutcome("write", "unknown")
	}
}

// write chooses one of the ways in which the secret's kind is written.
func (s *secret) write(ctx context.Context, c grains.Caller, key string) error {
	if s.kind != profileKind {
		add := func(ctx context.Context) error { return setOf(c, s.kind, key).Add(ctx, s.text) }
		if model.OneIn(2) {
			return txn.Atomic(ctx, c, add)
		}
		return add(ctx)
	}

	profile := profiles.GetProfile(c, key)

	switch rand.IntN(3) {
	case 0:
		return profile.Save(ctx, s.text)
	case 1:
		return profile.Append(ctx, s.text, model.Pick(0, journalPadding))
	default:
		_, err := profile.Commit(ctx, s.text)
		return err
	}
}

func setOf(c grains.Caller, kind, key string) *variable.SetHandle[string] {
	if kind == postsKind {
		return profiles.Posts.At(c, key)
	}

	return profiles.Notes.At(c, key)
}

// readTexts returns what a silo shows of one kind under a key.
func readTexts(ctx context.Context, c grains.Caller, kind, key string) ([]string, error) {
	if kind == profileKind {
		return profiles.GetProfile(c, key).Texts(ctx)
	}

	texts, err := setOf(c, kind, key).All(ctx)
	if err != nil {
		return nil, err
	}

	return slices.Collect(texts), nil
}
