package simulatedtime

import (
	"context"
	"errors"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/txn"
)

// expiry_test.go uses this grain to check //grain:expire, on a txn.State and on a grains.State.

// Memo has states that expire.
//
//grain:kind diary.Memo
type Memo interface {
	grains.Keyed[string]
	Update(ctx context.Context, text string) error
	Save(ctx context.Context, text string) error
	// Leave saves in OnDeactivate.
	Leave(ctx context.Context, text string) error
	Delete(ctx context.Context) error
	// Texts returns that of the txn.State, a slash, and that of the grains.State.
	Texts(ctx context.Context) (string, error)
}

type memo struct {
	grains.Implements[Memo]
	updated txn.State[string]    //grain:expire 1h
	saved   grains.State[string] //grain:expire 1d
	unsaved bool
}

func (m *memo) Update(ctx context.Context, text string) error {
	return txn.Atomic(ctx, m, func(ctx context.Context) error {
		return m.updated.Update(ctx, func(s *string) error {
			*s = text
			return nil
		})
	})
}

func (m *memo) Save(ctx context.Context, text string) error {
	m.saved.Value = text
	return m.saved.Save(ctx)
}

func (m *memo) Leave(_ context.Context, text string) error {
	m.saved.Value = text
	m.unsaved = true
	grains.Deactivate(m)
	return nil
}

func (m *memo) OnDeactivate(ctx context.Context) error {
	if !m.unsaved {
		return nil
	}
	return m.saved.Save(ctx)
}

func (m *memo) Delete(ctx context.Context) error {
	return errors.Join(txn.Atomic(ctx, m, m.updated.Delete), m.saved.Clear(ctx))
}

func (m *memo) Texts(ctx context.Context) (string, error) {
	text, err := txn.AtomicValue(ctx, m, m.updated.Read)
	return text + "/" + m.saved.Value, err
}

// Draft has a state that expires, and whose type keeps unknown fields. Package pairs takes it through a rollback.
//
//grain:kind diary.Draft
type Draft interface {
	grains.Keyed[string]
	Save(ctx context.Context, text string) error
	Text(ctx context.Context) (string, error)
}

// Page is the state of a Draft.
type Page struct {
	grains.Unknown
	Text string
}

type draft struct {
	grains.Implements[Draft]
	page grains.State[Page] //grain:expire 10m
}

func (d *draft) Save(ctx context.Context, text string) error {
	d.page.Value.Text = text
	return d.page.Save(ctx)
}

func (d *draft) Text(context.Context) (string, error) { return d.page.Value.Text, nil }
