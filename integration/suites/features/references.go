package features

import (
	"context"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/txn"
)

// Party is what persons and firms have in common. No grain has this kind.
type Party interface {
	grains.Keyed[string]
	Name(ctx context.Context) (string, error)
}

// Person is one kind of Party.
type Person interface{ Party }

// Firm is another kind of Party.
type Firm interface{ Party }

type person struct{ grains.Implements[Person] }

func (p *person) Name(context.Context) (string, error) { return "person " + p.Key(), nil }

type firm struct{ grains.Implements[Firm] }

func (f *firm) Name(context.Context) (string, error) { return "firm " + f.Key(), nil }

// Contacts has references at several depths.
type Contacts struct {
	Owner  Person
	Nobody Party
	All    []Party
	ByRole map[string]Party
}

// Fold makes Contacts the state of a journal.
func (c Contacts) Fold(added Party) Contacts {
	c.All = append(c.All, added)
	return c
}

// Book keeps references in each sort of state.
type Book interface {
	grains.Keyed[string]
	Keep(ctx context.Context, c Contacts) error
	// Names calls each stored reference.
	Names(ctx context.Context) ([]string, error)
	// IsOwner compares the stored owner with a reference.
	IsOwner(ctx context.Context, p Person) (bool, error)
}

type book struct {
	grains.Implements[Book]
	saved     grains.State[Contacts]
	committed txn.State[Party]
	journal   grains.Journal[Contacts, Party]
}

func (b *book) Keep(ctx context.Context, c Contacts) error {
	b.saved.Value = c
	if err := b.saved.Save(ctx); err != nil {
		return err
	}
	if err := b.journal.Append(ctx, c.All...); err != nil {
		return err
	}

	return txn.Atomic(ctx, b, func(ctx context.Context) error {
		return b.committed.Update(ctx, func(p *Party) error {
			*p = c.All[0]
			return nil
		})
	})
}

func (b *book) Names(ctx context.Context) (names []string, err error) {
	committed, err := txn.AtomicValue(ctx, b, b.committed.Read)
	if err != nil {
		return nil, err
	}

	saved := b.saved.Value
	parties := []Party{saved.Owner, saved.Nobody, saved.ByRole["bank"], committed}
	parties = append(parties, saved.All...)
	parties = append(parties, b.journal.State().All...)

	for _, party := range parties {
		name := "nil"
		if party != nil {
			name, err = party.Name(ctx)
		}
		if err != nil {
			return nil, err
		}
		names = append(names, name)
	}

	return names, nil
}

func (b *book) IsOwner(_ context.Context, p Person) (bool, error) {
	return b.saved.Value.Owner == p, nil
}
