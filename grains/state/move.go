package state

import (
	"context"
	"errors"
)

// Ledger names the replicated log, where silos keep states by default. Use it in [Move] and [ByKind].
var Ledger Provider = ledger{}

// Move returns a Config.States with which the silos move all values from one provider to another, while calls go on.
// Either may be [Ledger] or a [ByKind], and a ByKind may have a Move for some kinds.
//
//	States: state.Move(state.Ledger, pg)
//
// The silos use from alone until all of them have the Move. Then a value moves when its grain is loaded, and the silos move
// the others in the background, if from is a [Lister]. A value that has moved is removed from the old provider. The new
// one must have no values of these kinds before.
//
// Keep the Move until siloctl migrations says that it is done. Then set Config.States to the new provider. A silo that is
// given only one of the two before that is refused. To go back, give the silos the opposite Move, at any time.
//
// A silo that is given the old provider after the move is refused too. Take a new backup afterwards: one from before a
// move into the ledger needs a backup of the old provider from the same time.
//
// Only the fields that the build declares leave the ledger. An indexed grains.State keeps a copy there.
func Move(from, to Provider) Provider { return move{from: from, to: to} }

type ledger struct{ silos }

type move struct {
	silos
	from, to Provider
}

// MoveEnds returns the two providers. Silos call it.
func (m move) MoveEnds() (from, to Provider) { return m.from, m.to }

// silos is embedded in Ledger and Move, which are only descriptions: a silo recognizes them, and builds the real provider
// itself. If one is wrapped so that the silo cannot see it, these methods fail.
type silos struct{}

var errWrapped = errors.New("state.Ledger and state.Move work only as Config.States, or in a state.ByKind there, and a Move takes no Move. " +
	"Wrap the providers that you give to them")

func (silos) Load(context.Context, Owner, []Field) ([]Record, error) { return nil, errWrapped }

func (silos) Save(context.Context, Owner, Field, Record) (string, error) { return "", errWrapped }
