package shop

import (
	"context"
	"errors"
	"slices"

	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/integration/life/internal/probe"
	"github.com/martinelli-go/martinelli/txn"
)

// This file has the features of devices. The phone stays open and online. The tablet writes offline, and hands the change in
// one round later. The watch writes Secrets, which the silos refuse, and must keep the refusals.

// What devices change. The key is the name of the device.
var (
	List    = variable.By[string](variable.Set[int64]("list"))
	Steps   = variable.By[string](variable.Counter("steps"))
	Secrets = variable.By[string](variable.Set[int64]("secrets"))
)

// Authorize refuses changes of Secrets.
func Authorize(_ context.Context, c grains.Call) error {
	if c.Variable.Kind() == Secrets.Name {
		return ErrShut
	}
	return nil
}

// walk changes the variables of a device, which it must hold.
func walk(ctx context.Context, n *edge.Node, name string, u probe.Use) error {
	return errors.Join(List.At(n, name).Change(ctx, []int64{u.Round(), -u.Round()}, []int64{-u.Before()}), Steps.At(n, name).Add(ctx, u.Round()))
}

// walked reads the variables of a device.
func walked(ctx context.Context, p variable.Place, name string) ([]int64, error) {
	list, err := probe.Sorted(List.At(p, name).All(ctx))
	if err != nil {
		return nil, err
	}

	steps, err := Steps.At(p, name).Value(ctx)
	return append(list, steps), err
}

// contact has a device push its changes, and fetch its variables.
func contact(ctx context.Context, n *edge.Node, name string) error {
	return errors.Join(n.Hold(ctx, List.At(n, name), Steps.At(n, name)), n.Flush(ctx), n.CatchUp(ctx))
}

// onPhone reads on the device that stays open.
func onPhone(read func(context.Context, *edge.Node, probe.Use) ([]int64, error)) func(context.Context, probe.Use) ([]int64, error) {
	return func(ctx context.Context, u probe.Use) ([]int64, error) {
		n, err := u.Phone(ctx)
		if err != nil {
			return nil, err
		}
		return read(ctx, n, u)
	}
}

// offline reads the store of a device that is closed between rounds.
func offline(name string, read func(context.Context, *edge.Node) ([]int64, error)) func(context.Context, probe.Use) ([]int64, error) {
	return func(ctx context.Context, u probe.Use) (shown []int64, _ error) {
		err := u.OnDevice(ctx, name, false, func(n *edge.Node) (err error) {
			shown, err = read(ctx, n)
			return err
		})
		return shown, err
	}
}

func devices() []probe.Feature {
	const phone, tablet, watch = "phone", "tablet", "watch"
	const online, waiting = "change of a device that is online", "change that waits on a device"
	steps := probe.Both(marked, probe.Sum)
	return []probe.Feature{{
		Name: online, Want: steps, Lags: true, Single: true, OnDevice: true,
		Write: func(ctx context.Context, u probe.Use) error {
			n, err := u.Phone(ctx)
			if err != nil {
				return err
			}

			return u.Steps(
				func() error { return contact(ctx, n, phone) },
				func() error { return walk(ctx, n, phone, u) },
				func() error { return n.Flush(ctx) })
		},
		Read: func(ctx context.Context, u probe.Use) ([]int64, error) { return walked(ctx, u, phone) },
	}, {
		Name: "own variables on a device", Of: online, Want: steps, Lags: true, Single: true,
		Read: onPhone(func(ctx context.Context, n *edge.Node, _ probe.Use) ([]int64, error) { return walked(ctx, n, phone) }),
	}, {
		Name: "copy on a device", Of: "Set", Want: marked, Lags: true, Single: true,
		Read: onPhone(func(ctx context.Context, n *edge.Node, u probe.Use) ([]int64, error) {
			return probe.Sorted(Tags.At(n, u.Key).All(ctx))
		}),
	}, {
		Name: "view on a device", Of: "Set", Want: probe.Sum, Lags: true, Single: true,
		Read: onPhone(func(ctx context.Context, n *edge.Node, u probe.Use) ([]int64, error) {
			return probe.ValuesAt(ctx, dataflow.On(n, Sums).All, u.Key)
		}),
	}, {
		Name: "block of a device", Want: probe.Each, Single: true,
		Write: func(ctx context.Context, u probe.Use) error {
			n, err := u.Phone(ctx)
			if err != nil {
				return err
			}

			session, err := n.Online(ctx)
			if err != nil {
				return err
			}

			return txn.Atomic(ctx, session, func(ctx context.Context) error {
				_, err := GetAccount(session, phone).Enter(ctx, u.Round())
				return err
			})
		},
		Read: func(ctx context.Context, u probe.Use) ([]int64, error) { return GetAccount(u, phone).Rounds(ctx) },
	}, {
		// A round pushes what the round before has left on the device.
		Name: waiting, Want: steps, Single: true, OnDevice: true,
		Write: func(ctx context.Context, u probe.Use) error {
			return u.Steps(
				func() error {
					return u.OnDevice(ctx, tablet, true, func(n *edge.Node) error { return contact(ctx, n, tablet) })
				},
				func() error {
					return u.OnDevice(ctx, tablet, false, func(n *edge.Node) error { return walk(ctx, n, tablet, u) })
				})
		},
		Read: offline(tablet, func(ctx context.Context, n *edge.Node) ([]int64, error) { return walked(ctx, n, tablet) }),
	}, {
		Name: "change that has waited on a device", Of: waiting, Want: probe.Earlier, Lags: true, Single: true,
		Read: func(ctx context.Context, u probe.Use) ([]int64, error) {
			list, err := probe.Sorted(List.At(u, tablet).All(ctx))
			return slices.DeleteFunc(list, func(n int64) bool { return n < 0 || n == u.Round() }), err
		},
	}, {
		Name: "refusal on a device", Want: probe.Each, Single: true, OnDevice: true,
		Write: func(ctx context.Context, u probe.Use) error {
			return u.OnDevice(ctx, watch, true, func(n *edge.Node) error {
				return u.Steps(func() error { return Secrets.At(n, watch).Add(ctx, u.Round()) }, func() error { return n.Flush(ctx) })
			})
		},
		Read: offline(watch, func(ctx context.Context, n *edge.Node) (rounds []int64, _ error) {
			for _, r := range n.Refused() {
				refused, err := probe.Sorted(Secrets.At(r, watch).All(ctx))
				if err != nil || !errors.Is(r, grains.ErrDenied) {
					return nil, errors.Join(err, r)
				}
				rounds = append(rounds, refused...)
			}

			return rounds, nil
		}),
	}}
}
