// Package theatre stores what came with format 6: groups of changes in the ledger, a device with groups and a range, states on
// disk, and deletions. It is never changed.
package theatre

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"time"

	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/variable"
)

// An usher seats a guest, and counts that.
var (
	Seats  = variable.By[string](variable.Set[string]("seats"))
	Guests = variable.Counter("guests")
)

func authorize(_ context.Context, c grains.Call) error {
	if c.Variable.Key() == "hamlet/box" {
		return errors.New("not for ushers")
	}
	return nil
}

// on opens the device, with a silo or without.
func on(ctx context.Context, dir string, online bool, do func(*edge.Node) error) (err error) {
	c := edge.Config{Grains: Shared(), Dir: filepath.Join(dir, "device"), Keep: 1 << 62}
	if online {
		var s *silo.Silo
		s, err = silo.Start(ctx, silo.Config{Grains: Grains(), DataDir: filepath.Join(dir, "silo"), Authorize: authorize, Logger: slog.New(slog.DiscardHandler)})
		if err != nil {
			return err
		}
		defer func() { err = errors.Join(err, s.Stop(ctx)) }()
		c.Sync = "wss://theatre.example/edge"
		c.Dial = func(context.Context, string) (session.Conn, error) { return s.EdgePipe("usher"), nil }
	} else {
		c.Now = func() time.Time { return time.Now().AddDate(60, 0, 0) } // so the ledger does not forget it after 400 days
	}
	n, err := edge.Open(ctx, c)
	if err != nil {
		return err
	}
	return errors.Join(do(n), n.Close())
}

func seat(ctx context.Context, n *edge.Node, place string) error {
	return n.Group(ctx, func(ctx context.Context) error {
		return errors.Join(Guests.On(n).Add(ctx, 1), Seats.At(n, "hamlet/"+place).Add(ctx, "guest"))
	})
}

// Store leaves a group that was applied, one that was refused, and one that waits. It leaves the archive too.
func Store(ctx context.Context, dir string) error {
	return errors.Join(storeArchive(ctx, dir), on(ctx, dir, true, func(n *edge.Node) error {
		return errors.Join(n.Hold(ctx, Guests.On(n), edge.Prefix(n, Seats, "hamlet/")), seat(ctx, n, "a1"), seat(ctx, n, "box"), n.Flush(ctx))
	}), on(ctx, dir, false, func(n *edge.Node) error { return seat(ctx, n, "a2") }))
}

// Check reads what Store has written: offline, and after the device has handed its group in.
func Check(ctx context.Context, dir string) error {
	check := func(n *edge.Node) error {
		seats, errSeats := edge.Prefix(n, Seats, "hamlet/").Keys(ctx)
		guests, err := Guests.On(n).Value(ctx)
		refused := n.Refused()
		if got := fmt.Sprint(seats, guests, len(refused)); got != "[hamlet/a1 hamlet/a2] 2 2" || refused[0].Group == 0 {
			err = errors.Join(err, fmt.Errorf("the device shows %s", got))
		}
		return errors.Join(errSeats, err)
	}
	return errors.Join(checkArchive(ctx, dir), on(ctx, dir, false, check), on(ctx, dir, true, func(n *edge.Node) error {
		err := errors.Join(n.Flush(ctx), check(n))
		guests, errGuests := Guests.On(n).Value(variable.WithLevel(ctx, variable.All))
		if errGuests == nil && guests != 2 {
			errGuests = fmt.Errorf("the silo counts %d guests", guests)
		}
		return errors.Join(err, errGuests)
	}))
}
