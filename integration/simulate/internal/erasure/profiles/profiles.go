// Package profiles is the application of the simulator of erasure. It keeps texts under a principal, once in each way in which
// a cluster can store them.
package profiles

import (
	"context"
	"slices"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/txn"
)

//go:generate go tool grainc .

var (
	// Notes stay in their region.
	Notes = variable.By[string](variable.Set[string]("notes"))
	// Posts are shared by all regions.
	Posts = variable.By[string](variable.Set[string]("posts", variable.Global))
)

// ProfileKind is the name of the kind Profile.
const ProfileKind = "profiles.Profile"

// Profile has a transactional state, a saved state and a journal.
type Profile interface {
	grains.Keyed[string]
	// Commit returns the text, so that the ledger also keeps it as the reply of the transaction.
	Commit(ctx context.Context, text string) (string, error)
	Save(ctx context.Context, text string) error
	// Append adds the text to the journal, followed by padding empty events.
	Append(ctx context.Context, text string, padding int) error
	// Texts returns all that the other methods have stored.
	Texts(ctx context.Context) ([]string, error)
}

// Count is the state of the journal.
type Count struct{ Events int }

// Fold applies one event.
func (c Count) Fold(string) Count { return Count{c.Events + 1} }

type profile struct {
	grains.Implements[Profile]
	committed txn.State[[]string]
	saved     grains.State[[]string]
	journal   grains.Journal[Count, string]
}

func (p *profile) Commit(ctx context.Context, text string) (string, error) {
	return txn.AtomicValue(ctx, p, func(ctx context.Context) (string, error) {
		return text, p.committed.Update(ctx, func(texts *[]string) error {
			*texts = append(*texts, text)
			return nil
		})
	})
}

func (p *profile) Save(ctx context.Context, text string) error {
	p.saved.Value = append(p.saved.Value, text)

	return p.saved.Save(ctx)
}

func (p *profile) Append(ctx context.Context, text string, padding int) error {
	return p.journal.Append(ctx, append([]string{text}, make([]string, padding)...)...)
}

func (p *profile) Texts(ctx context.Context) ([]string, error) {
	committed, err := txn.AtomicValue(ctx, p, p.committed.Read)
	if err != nil {
		return nil, err
	}

	texts := slices.Concat(committed, p.saved.Value)
	for event, err := range p.journal.Events(ctx, 0) {
		if err != nil {
			return nil, err
		}
		if event != "" {
			texts = append(texts, event)
		}
	}

	return texts, nil
}
