package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/integration/life/internal/probe"
	"github.com/martinelli-go/martinelli/integration/life/internal/shop"
	"github.com/martinelli-go/martinelli/txn"
)

// This file has the row "limits". For each documented limit it sends input of the largest allowed size and of a larger one, from
// a client, in a transaction and from a device. Input that is too large must be refused with a typed error. Input that is
// accepted must have its effect.

// limit is one that the manual states.
type limit struct {
	name string
	// The size at is accepted, and over is refused.
	at, over int
	// plain means that this input cannot be sent in a transaction.
	plain bool
	give  func(ctx context.Context, c grains.Caller, key string, size int) error
	// arrived reports whether input that was accepted has had its effect. It is nil if give itself shows that.
	arrived func(ctx context.Context, c grains.Caller, key string, size int) (bool, error)
}

const (
	kib, mib = 1 << 10, 1 << 20
	// encoding is more than the encoding adds to some bytes.
	encoding = 256
	// envelope is what a message may have besides MaxMessage. Input may use what the message leaves of it.
	envelope = 32 * kib
)

// between is a size that may be accepted or refused, 0 for none. If it is accepted, it must have its effect.
func (l limit) between() int {
	if l.over <= mib+envelope {
		return 0
	}
	return mib + envelope - encoding
}

func text(n int) string { return strings.Repeat("x", n) }

// long fills a key up to a size. Silos spell a space in three characters.
func long(key string, size int) string {
	return strings.ReplaceAll(key, " ", "-") + text(size-len(key))
}

func reported(ctx context.Context, c grains.Caller, key string, _ int) (bool, error) {
	rounds, err := shop.GetReport(c, key).Rounds(ctx)
	return len(rounds) > 0, err
}

func awaits(ctx context.Context, c grains.Caller, id string, _ int) (bool, error) {
	status, err := shop.Buy.At(c, id).Status(ctx)
	return status.Awaits, err
}

var limits = []limit{{
	name: "arguments of a call", at: mib - encoding, over: mib + 2*envelope, plain: true,
	give: func(ctx context.Context, c grains.Caller, key string, size int) error {
		return shop.GetProfile(c, key).Put(ctx, 1, make([]byte, size))
	},
}, {
	name: "arguments of a durable call", at: mib - encoding, over: mib + 2*envelope,
	give: func(ctx context.Context, c grains.Caller, key string, size int) error {
		return shop.GetTill(c, key).Charge(ctx, "large", 1, make([]byte, size))
	},
	arrived: func(ctx context.Context, c grains.Caller, key string, _ int) (bool, error) {
		lines, err := shop.GetNotebook(c, "large "+key).Lines(ctx)
		return len(lines) > 0, err
	},
}, {
	name: "change of a variable", at: mib - encoding, over: mib + 2*envelope,
	give: func(ctx context.Context, c grains.Caller, key string, size int) error {
		return shop.Motto.At(c, key).Set(ctx, text(size))
	},
	arrived: func(ctx context.Context, c grains.Caller, key string, size int) (bool, error) {
		value, _, err := shop.Motto.At(c, key).Value(probe.Sure(ctx))
		return len(value) == size, err
	},
}, {
	name: "paste", at: mib - encoding, over: mib + 2*envelope,
	give: func(ctx context.Context, c grains.Caller, key string, size int) error {
		return shop.Minutes.At(c, key).Set(ctx, text(size))
	},
	arrived: func(ctx context.Context, c grains.Caller, key string, size int) (bool, error) {
		n, err := shop.Minutes.At(c, key).Len(probe.Sure(ctx))
		return n >= size, err // two tries may be concurrent
	},
}, {
	name: "event", at: mib - encoding, over: mib + 1, arrived: reported,
	give: func(ctx context.Context, c grains.Caller, key string, size int) error {
		return shop.Sales.At(c, key).Publish(ctx, shop.Sale{Padding: make([]byte, size)})
	},
}, {
	name: "key of an event", at: 1024, over: 1025,
	give: func(ctx context.Context, c grains.Caller, key string, size int) error {
		return shop.Sales.At(c, long(key, size)).Publish(ctx, shop.Sale{})
	},
	arrived: func(ctx context.Context, c grains.Caller, key string, size int) (bool, error) {
		return reported(ctx, c, long(key, size), size)
	},
}, {
	name: "name of an event", at: 128, over: 129, arrived: reported,
	give: func(ctx context.Context, c grains.Caller, key string, size int) error {
		return shop.Sales.At(c, key).PublishOnce(ctx, text(size), shop.Sale{})
	},
}, {
	name: "id of a run", at: 256, over: 257,
	give: func(ctx context.Context, c grains.Caller, key string, size int) error {
		return shop.Buy.At(c, long(key, size)).Start(ctx, shop.Purchase{Key: key})
	},
	arrived: func(ctx context.Context, c grains.Caller, key string, size int) (bool, error) {
		return awaits(ctx, c, long(key, size), size)
	},
}, {
	name: "data of a run", at: 256*kib - encoding, over: 256*kib + 1, arrived: awaits,
	give: func(ctx context.Context, c grains.Caller, key string, size int) error {
		return shop.Buy.At(c, key).Start(ctx, shop.Purchase{Key: key, Padding: make([]byte, size)})
	},
}, {
	name: "milliseconds between ticks", at: 1000, over: 999,
	give: func(ctx context.Context, c grains.Caller, key string, size int) error {
		a := shop.GetAlarm(c, key)
		if err := shop.SetAlarmBeat(ctx, a, grains.Each(time.Duration(size)*time.Millisecond)); err != nil {
			return err
		}
		return shop.ClearAlarmBeat(ctx, a)
	},
}}

// path is a way by which input reaches the silos.
type path struct {
	name string
	take func(ctx context.Context, u probe.Use, give func(context.Context, grains.Caller) error) error
}

const inTxn = "a block"

var paths = []path{
	{"a client", func(ctx context.Context, u probe.Use, give func(context.Context, grains.Caller) error) error {
		return give(ctx, u)
	}},
	{inTxn, func(ctx context.Context, u probe.Use, give func(context.Context, grains.Caller) error) error {
		return txn.Atomic(ctx, u, func(ctx context.Context) error { return give(ctx, u) })
	}},
	{"a device", func(ctx context.Context, u probe.Use, give func(context.Context, grains.Caller) error) error {
		phone, err := u.Phone(ctx)
		if err != nil {
			return err
		}

		online, err := phone.Online(ctx)
		if err != nil {
			return err
		}

		return give(ctx, online)
	}},
}

// limits gives input at and over each limit, by each path.
func (t *trial) limits(ctx context.Context) error {
	var tasks []task
	for _, l := range limits {
		for _, p := range paths {
			for _, size := range []int{l.at, l.between(), l.over} {
				if size > 0 && !(l.plain && p.name == inTxn) {
					key := fmt.Sprintf("%d as %s from %s", size, l.name, p.name)
					tasks = append(tasks, task{probe.Feature{Name: "input"}, key, nil, l.try(p, size)})
				}
			}
		}
	}

	t.checks.Add(int64(len(tasks)))
	return inOrder(
		func() error { return t.perform(ctx, "limits", tasks) },
		func() error { return t.after(ctx, "input was at and over the limits") })
}

func (l limit) try(p path, size int) func(context.Context, probe.Use) error {
	accepted := false
	return func(ctx context.Context, u probe.Use) error {
		if !accepted {
			err := p.take(ctx, u, func(ctx context.Context, c grains.Caller) error { return l.give(ctx, c, u.Key, size) })
			switch {
			case err == nil && size == l.over:
				return final{errors.New("it was acknowledged")}
			case isRefusal(err) && size != l.at:
				return nil
			case err != nil || l.arrived == nil:
				return err
			}

			accepted = true
		}

		if there, err := l.arrived(ctx, u, u.Key, size); err != nil || there {
			return err
		}

		return errors.New("it was acknowledged, and has had no effect")
	}
}

// isRefusal reports whether an error blames the input.
func isRefusal(err error) bool {
	return errors.As(err, new(*grains.Invalid)) || errors.Is(err, grains.ErrTooLarge) || errors.Is(err, txn.ErrRunLimit)
}
