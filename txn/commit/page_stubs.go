//go:build martinelli_page

package commit

import "github.com/martinelli-go/martinelli/grains/wire"

// These do nothing in a page, which runs no ledger and links no SHA-256.

func (*groups) add(Owner, []Tie, uint64, int64) {}
func (*groups) expire(Owner, int64, bool)       {}
func (*eraser) apply(Erase) Result              { return Result{} }
func (*eraser) deleteVariable(wire.ID)          {}
func (*eraser) deleteUnnamed(string, Tag)       {}
func (deletedVariables) at(wire.ID) uint64      { return 0 }
func hiddenName(wire.ID) wire.ID                { return wire.ID{} }

// TagOf is for silos.
func TagOf(wire.ID) Tag { return Tag{} }

// HiddenPlace is for silos.
func HiddenPlace(wire.ID) StateKey { return StateKey{} }
