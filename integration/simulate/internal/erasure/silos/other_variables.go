package silos

import (
	"context"
	"fmt"
	"time"

	"github.com/martinelli-go/martinelli/integration/simulate/internal/erasure/profiles"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/model"
	"github.com/martinelli-go/martinelli/txn"
)

// This file uses variables that belong to no person. A silo tidies the index of a small family at once, but that of a large
// family only after many deletions.

// otherVariables is the number of variables that makes a family large.
const otherVariables = 32

// addOtherVariables makes the global family large, unless a fault prevents that.
func (w *world) addOtherVariables() {
	err := w.doAtAnySilo(func(ctx context.Context, at *process) error {
		return txn.Atomic(ctx, at.silo, func(ctx context.Context) error {
			for i := range otherVariables {
				err := profiles.Posts.At(at.silo, fmt.Sprint("other-", i)).Add(ctx, "text")
				if err != nil {
					return err
				}
			}

			return nil
		})
	})
	w.Note("other variables are written: %v", err)
}

// deleteUnusedVariable deletes a global variable that was never written, so the other regions learn only its tag. It returns
// when they have probably stored the deletion.
func (w *world) deleteUnusedVariable() {
	err := w.doAtAnySilo(func(ctx context.Context, at *process) error { return profiles.Posts.Delete(ctx, at.silo, randomText()) })
	w.Note("an unused variable is deleted: %v", err)

	time.Sleep(500 * time.Millisecond)

	// A store buffers a deletion in memory until its next synchronous write.
	for _, r := range w.allRegions() {
		for _, at := range r.serving() {
			err := at.do(func(ctx context.Context) error { return profiles.Notes.At(at.silo, "other").Add(ctx, randomText()) })
			w.Note("%s: another variable is written: %v", at.node.addr, err)
		}
	}
}

func (w *world) doAtAnySilo(call func(context.Context, *process) error) error {
	at, err := model.Pick(w.allRegions()...).anySilo()
	if err != nil {
		return err
	}

	return at.do(func(ctx context.Context) error { return call(ctx, at) })
}
