// Package theatre stores what came with release 0.5, which kept format 7: a map that merges by field, and saga runs that loop, are
// paused, or have children. It is never changed.
package theatre

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/txn"
)

// Role is a part in a play.
type Role struct {
	Actor, Costume string
	Lines          int64
}

// Cast has the roles by name.
var Cast = variable.Map[string, Role]("cast", variable.MergeFields)

// Show is the data of all runs.
type Show struct {
	Stage       string
	Bows, Acted int64
}

// century keeps finished runs for as long as this directory is tested.
const century = 876000 * time.Hour

// Cue lets a run go on.
var Cue = txn.Signal[bool]("cue")

// Encore bows three times, Booking pauses without a stage, and Play has two acts as its children.
var (
	Encore  = txn.Saga("encore", txn.Step(bow, nil), txn.Await(Cue, hear, nil).BackTo("bow", func(s *Show) bool { return s.Bows < 3 })).Keep(century)
	Booking = txn.Saga("booking", txn.Call(book, nil).PauseOnFailure()).Keep(century)
	Act     = txn.Saga("act", txn.Await(Cue, hear, nil)).Keep(century)
	Play    = txn.Saga("play", txn.Children(Act, acts, nextAct, endAct)).Keep(century)
)

const acts = 2

func bow(_ context.Context, _ grains.Caller, s *Show) error {
	s.Bows++
	return nil
}

func hear(context.Context, grains.Caller, *Show, bool) error { return nil }

func book(_ context.Context, _ grains.Caller, s *Show) error {
	if s.Stage == "" {
		return txn.Final(errors.New("no stage"))
	}
	return nil
}

func nextAct(_ *Show, i int) (Show, bool) { return Show{}, i < acts }

func endAct(s *Show, _ int, _ Show, err error) {
	if err == nil {
		s.Acted++
	}
}

func withSilo(ctx context.Context, dir string, steps ...func(context.Context, *silo.Silo) error) error {
	s, err := silo.Start(ctx, silo.Config{DataDir: dir, Grains: Grains(), Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		return err
	}

	for _, step := range steps {
		err = errors.Join(err, step(ctx, s))
	}
	return errors.Join(err, s.Stop(ctx))
}

// await polls a run's status until accept returns true or ctx ends.
func await(ctx context.Context, run txn.Run[Show], accept func(txn.Status) bool) error {
	for {
		status, err := run.Status(ctx)
		if err == nil && accept(status) {
			return nil
		}
		if ctx.Err() != nil {
			return fmt.Errorf("the run has the status %+v: %v", status, err)
		}
		time.Sleep(20 * time.Millisecond)
	}
}

// Store writes the directory.
func Store(ctx context.Context, dir string) error {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()

	return withSilo(ctx, dir, storeCast, storeEncore, storeBooking, storePlay)
}

// Check reads what Store has written, and writes on. It may be called again.
func Check(ctx context.Context, dir string) error {
	return withSilo(ctx, dir, checkCast, checkEncore, checkBooking, checkPlay)
}

func storeCast(ctx context.Context, s *silo.Silo) error {
	cast := Cast.On(s)
	return errors.Join(
		cast.Set(ctx, "ghost", Role{Actor: "ada", Costume: "sheet", Lines: 95}),
		cast.Update(ctx, "ghost", func(r *Role) { r.Actor = "bob" }),
		cast.Update(ctx, "ghost", func(r *Role) { r.Costume = "armour" }),
	)
}

func checkCast(ctx context.Context, s *silo.Silo) error {
	cast := Cast.On(s)
	for _, step := range []struct{ lines, next int64 }{{95, 96}, {96, 95}} {
		role, _, err := cast.Get(ctx, "ghost")
		if err != nil || role != (Role{Actor: "bob", Costume: "armour", Lines: step.lines}) {
			return fmt.Errorf("the role is %+v: %v", role, err)
		}
		if err := cast.Update(ctx, "ghost", func(r *Role) { r.Lines = step.next }); err != nil {
			return err
		}
	}
	return nil
}

// cueAfter sends the cue once the encore has had so many bows, and waits until the run has taken it.
func cueAfter(ctx context.Context, encore txn.Run[Show], bows int64) error {
	hasBowed := func(bows int64) func(txn.Status) bool {
		return func(txn.Status) bool {
			show, err := encore.Data(ctx)
			return err == nil && show.Bows == bows
		}
	}
	if err := await(ctx, encore, hasBowed(bows)); err != nil {
		return err
	}

	if err := Cue.InRound(int(bows)).Send(ctx, encore, true); err != nil {
		return err
	}
	return await(ctx, encore, hasBowed(min(bows+1, 3)))
}

func storeEncore(ctx context.Context, s *silo.Silo) error {
	encore := Encore.At(s, "hamlet")
	if err := encore.Start(ctx, Show{}); err != nil {
		return err
	}
	return cueAfter(ctx, encore, 1)
}

func checkEncore(ctx context.Context, s *silo.Silo) error {
	encore := Encore.At(s, "hamlet")
	show, err := encore.Data(ctx)
	if err != nil {
		return err
	}

	if show.Bows == 2 { // An earlier check has finished it otherwise.
		if err := errors.Join(cueAfter(ctx, encore, 2), cueAfter(ctx, encore, 3)); err != nil {
			return err
		}
	}

	if show, err := encore.Wait(ctx); err != nil || show.Bows != 3 {
		return fmt.Errorf("the encore is %+v: %v", show, err)
	}
	return nil
}

func storeBooking(ctx context.Context, s *silo.Silo) error {
	booking := Booking.At(s, "hamlet")
	if err := booking.Start(ctx, Show{}); err != nil {
		return err
	}
	return await(ctx, booking, func(status txn.Status) bool { return status.Paused })
}

func checkBooking(ctx context.Context, s *silo.Silo) error {
	booking := Booking.At(s, "hamlet")
	status, err := booking.Status(ctx)
	if err != nil {
		return err
	}

	if status.Paused { // An earlier check has finished it otherwise.
		if err := errors.Join(booking.Repair(ctx, Show{Stage: "globe"}), booking.Resume(ctx)); err != nil {
			return err
		}
	}

	if show, err := booking.Wait(ctx); err != nil || show.Stage != "globe" {
		return fmt.Errorf("the booking is %+v: %v", show, err)
	}
	return nil
}

func unfinishedActs(ctx context.Context, s *silo.Silo) ([]txn.Status, error) {
	page, err := Act.List(ctx, s, txn.Unfinished, "", 10)
	return page.Runs, err
}

func storePlay(ctx context.Context, s *silo.Silo) error {
	play := Play.At(s, "hamlet")
	if err := play.Start(ctx, Show{}); err != nil {
		return err
	}

	return await(ctx, play, func(txn.Status) bool {
		runs, err := unfinishedActs(ctx, s)
		return err == nil && len(runs) == acts
	})
}

func checkPlay(ctx context.Context, s *silo.Silo) error {
	runs, err := unfinishedActs(ctx, s)
	if err != nil {
		return err
	}

	for _, run := range runs {
		if err := Cue.Send(ctx, Act.At(s, run.ID), true); err != nil {
			return err
		}
	}

	if show, err := Play.At(s, "hamlet").Wait(ctx); err != nil || show.Acted != acts {
		return fmt.Errorf("the play is %+v: %v", show, err)
	}
	return nil
}
