// Package theatre stores what came with format 4: changes that devices have handed in, and the store of a device. It is
// never changed.
package theatre

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/variable"
)

// What ushers note on their devices, and a view of it.
var (
	Seats   = variable.By[string](variable.Set[string]("seats"))
	Guests  = variable.Counter("guests")
	Secrets = variable.Set[string]("secrets")
	Taken   = flow.Map("taken", flow.Each(Seats), func(e flow.Entry[string, string]) string { return e.Value })
)

// Show has a poster, which makes the ledger grow.
type Show interface {
	grains.Keyed[string]
	Print(ctx context.Context, poster []byte) error
}

type show struct {
	grains.Implements[Show]
	poster grains.State[[]byte]
}

func (s *show) Print(ctx context.Context, poster []byte) error {
	s.poster.Value = poster
	return s.poster.Save(ctx)
}

func with(ctx context.Context, dir string, do func(*silo.Silo) error) error {
	s, err := silo.Start(ctx, silo.Config{
		Grains: Grains(), DataDir: filepath.Join(dir, "silo"), Logger: slog.New(slog.DiscardHandler),
		Authorize: func(_ context.Context, c grains.Call) error {
			if c.Variable.Kind() == "secrets" {
				return errors.New("not for ushers")
			}
			return nil
		},
	})
	if err != nil {
		return err
	}
	return errors.Join(do(s), s.Stop(ctx))
}

// on opens a device, which is offline without a silo. Otherwise it hands its changes in before it is closed.
func on(ctx context.Context, dir string, s *silo.Silo, do func(*edge.Node) error) error {
	c := edge.Config{Grains: Shared(), Dir: dir, Keep: 1 << 62}
	if s == nil {
		c.Now = func() time.Time { return time.Now().AddDate(60, 0, 0) } // so the ledger does not forget it after 400 days
	} else {
		c.Sync = "wss://theatre.example/edge"
		c.Dial = func(context.Context, string) (session.Conn, error) { return s.EdgePipe("usher"), nil }
	}
	n, err := edge.Open(ctx, c)
	if err != nil {
		return err
	}
	if err = do(n); err == nil && s != nil {
		err = n.Flush(ctx)
	}
	return errors.Join(err, n.Close())
}

// Store leaves two copies of a device. "backup" has changes waiting that "device" has handed in, some before a snapshot of
// the ledger and some after it, and one that it has not.
func Store(ctx context.Context, dir string) error {
	device, backup := filepath.Join(dir, "device"), filepath.Join(dir, "backup")
	seat := func(name string) func(*edge.Node) error {
		return func(n *edge.Node) error {
			return errors.Join(Seats.At(n, "hamlet").Add(ctx, name), Guests.On(n).Add(ctx, 1))
		}
	}
	return with(ctx, dir, func(s *silo.Silo) error {
		err := errors.Join(
			Seats.At(s, "hamlet").Add(ctx, "box"),
			on(ctx, device, s, func(n *edge.Node) error {
				return errors.Join(n.Hold(ctx, Seats.At(n, "hamlet"), Guests.On(n), dataflow.On(n, Taken)), Secrets.On(n).Add(ctx, "ghost"))
			}),
			on(ctx, device, nil, seat("early")),
			os.CopyFS(filepath.Join(dir, "first"), os.DirFS(device)),
			on(ctx, device, nil, seat("late")),
			os.CopyFS(backup, os.DirFS(device)),
			on(ctx, backup, nil, func(n *edge.Node) error { return Seats.At(n, "hamlet").Remove(ctx, "early") }),
			on(ctx, filepath.Join(dir, "first"), s, func(*edge.Node) error { return nil }),
			os.RemoveAll(filepath.Join(dir, "first")))
		for found := []string(nil); err == nil && len(found) == 0; {
			if err = GetShow(s, "hamlet").Print(ctx, make([]byte, 512<<10)); err == nil {
				found, err = filepath.Glob(filepath.Join(dir, "silo", "log", "snapshots", "*[0-9]", "meta.json"))
			}
		}
		return errors.Join(err, on(ctx, device, s, func(*edge.Node) error { return nil }))
	})
}

// Check reads what Store has written: offline, and after the backup has handed its changes in.
func Check(ctx context.Context, dir string) error {
	backup := filepath.Join(dir, "backup")
	check := func(n *edge.Node) error {
		seats, err := Seats.At(n, "hamlet").All(ctx)
		if err != nil {
			return err
		}
		guests, errGuests := Guests.On(n).Value(ctx)
		_, errView := dataflow.On(n, Taken).Len(ctx)
		if got := fmt.Sprint(slices.Sorted(seats), guests, len(n.Refused())); got != "[box late] 2 1" {
			return fmt.Errorf("the device shows %s", got)
		}
		return errors.Join(errGuests, errView)
	}
	return errors.Join(on(ctx, backup, nil, check), with(ctx, dir, func(s *silo.Silo) error {
		return on(ctx, backup, s, func(n *edge.Node) error {
			if err := n.Flush(ctx); err != nil {
				return err
			}
			return check(n)
		})
	}), on(ctx, backup, nil, check))
}
