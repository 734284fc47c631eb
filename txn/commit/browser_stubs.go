//go:build martinelli_page

package commit

import "github.com/martinelli-go/martinelli/grains/wire"

// These stubs are for browser builds, which run no ledger and do not link SHA-256.

func (*groups) add(Owner, []Tie, uint64, int64) {}
func (*groups) expire(Owner, int64, bool)       {}
func (*eraser) apply(Erase) Result              { return Result{} }
func (*eraser) deleteVariable(wire.ID)          {}
func (*eraser) deleteUnnamed(string, Tag)       {}
func (deletedVariables) at(wire.ID) uint64      { return 0 }
func hashedName(wire.ID) wire.ID                { return wire.ID{} }

// TagOf is a stub. Only silos use it.
func TagOf(wire.ID) Tag { return Tag{} }

// HiddenPlace is a stub. Only silos use it.
func HiddenPlace(wire.ID) StateKey { return StateKey{} }
