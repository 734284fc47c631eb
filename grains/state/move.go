package state

import (
	"context"
	"errors"
)

// Ledger names the replicated log, where silos keep states by default. Use it in [Move] and [ByKind].
var Ledger Provider = ledger{}

// Move returns a Config.States with which the silos move all values from one provider to another, while they continue to serve
// calls. Either may be [Ledger] or a [ByKind], and a ByKind may have a Move for some kinds.
//
//	States: state.Move(state.Ledger, pg)
//
// The silos use only the old provider until all of them have the Move. Then a value moves when its grain is loaded, and the silos
// move the remaining values in the background, if from is a [Lister]. A value that has moved is removed from the old provider.
// The new provider must not already have values of these kinds.
//
// Keep the Move until siloctl migrations reports that it is done. Then set Config.States to the new provider. A silo that is
// given only one of the two providers before that is refused. To go back, give the silos the opposite Move, at any time.
//
// A silo that is given the old provider after the move is refused too. Take a new backup afterwards: a backup from before a move
// into the ledger needs a backup of the old provider from the same time.
//
// Only the fields that the build declares leave the ledger. A grains.State that has an index keeps a copy of its value in the
// ledger.
func Move(from, to Provider) Provider { return move{from: from, to: to} }

type ledger struct{ placeholder }

type move struct {
	placeholder
	from, to Provider
}

// MoveEnds returns the source and destination providers. Silos call it.
func (m move) MoveEnds() (from, to Provider) { return m.from, m.to }

// placeholder is embedded in Ledger and Move, which are only descriptions: a silo recognizes them, and builds the real provider
// itself. If one of them is wrapped so that the silo cannot recognize it, the methods of placeholder return an error.
type placeholder struct{}

var errWrapped = errors.New("state.Ledger and state.Move work only as Config.States, or in a state.ByKind there, and a Move takes no Move. " +
	"Wrap the providers that you give to them")

func (placeholder) Load(context.Context, Owner, []Field) ([]Record, error) { return nil, errWrapped }

func (placeholder) Save(context.Context, Owner, Field, Record) (string, error) { return "", errWrapped }
