//go:build js

// Command page is the program that bench edge weighs, and runs in Chromium. It uses everything that a device can do, so
// that the linker drops none of it.
//
// Its first argument names the user. With a second one, it times that many writes offline, and as many online.
package main

import (
	"context"
	"fmt"
	"os"
	"strconv"
	"syscall/js"

	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/integration/bench/internal/edge/things"
	"github.com/martinelli-go/martinelli/txn"
)

// result goes to the page's promise. Its times are in milliseconds.
type result = map[string]any

func main() {
	task := visit
	if len(os.Args) > 2 {
		task = timeWrites
	}

	if r, err := task(context.Background(), os.Args[1]); err != nil {
		js.Global().Call("fail", err.Error())
	} else {
		js.Global().Call("finish", r)
	}

	select {} // the browser may still call back
}

// now is the time since the navigation began.
func now() float64 { return js.Global().Get("performance").Call("now").Float() }

func show(line string) {
	js.Global().Get("document").Call("getElementById", "out").Call("append", line+"\n")
}

func open(ctx context.Context, user, sync string) (*edge.Node, error) {
	return edge.Open(ctx, edge.Config{
		Grains: things.Page(), Dir: user, Sync: sync, WebRTC: true,
		Token: func(context.Context) (string, error) { return user, nil },
	})
}

// visit shows the node's status, then what it has fetched. Then it uses the rest.
func visit(ctx context.Context, user string) (result, error) {
	started := now()
	n, err := open(ctx, user, "/edge")
	if err != nil {
		return nil, err
	}
	show(strconv.Itoa(n.Status().Pending) + " changes wait")
	opened := now()

	liked := things.Liked.At(n, user)
	count, err := liked.Len(ctx)
	if err != nil {
		return nil, err
	}
	show(strconv.Itoa(count) + " things are liked")
	fetched := now()

	for _, use := range []func(context.Context, *edge.Node, string) error{useVariables, useDerived, useSilos} {
		if err := use(ctx, n, user); err != nil {
			return nil, err
		}
	}
	return result{"Started": started, "Opened": opened, "Fetched": fetched}, n.Close()
}

func useVariables(ctx context.Context, n *edge.Node, user string) error {
	visits := things.Counters.At(n, 0)
	notes := things.Maps.At(n, 0)
	if err := n.Hold(ctx, visits, notes, things.Suggested.At(n, user), dataflow.On(n, things.Likes)); err != nil {
		return err
	}
	if err := visits.Add(ctx, 1); err != nil {
		return err
	}
	if err := notes.Set(ctx, user, "was here"); err != nil {
		return err
	}

	count, err := visits.Value(ctx)
	if err != nil {
		return err
	}

	note, _, err := notes.Get(ctx, user)
	show(fmt.Sprint(count, " visits; ", user, " ", note))
	return err
}

// useDerived likes a thing, and watches the view until it has that.
func useDerived(ctx context.Context, n *edge.Node, user string) error {
	thing := "the thing of " + user
	if err := things.Liked.At(n, user).Add(ctx, thing); err != nil {
		return err
	}

	for change, err := range dataflow.On(n, things.Likes).Watch(ctx) {
		if err != nil {
			return err
		}

		for _, e := range change.Born {
			if e.Key == thing {
				show(fmt.Sprint(e.Value, " like ", thing))
				return nil
			}
		}
	}

	return ctx.Err()
}

func useSilos(ctx context.Context, n *edge.Node, user string) error {
	if err := n.Flush(ctx); err != nil {
		return err
	}

	for _, refusal := range n.Refused() {
		return refusal
	}

	online, err := n.Online(ctx)
	if err != nil {
		return err
	}

	till := things.GetTill(online, 0)
	price, err := till.Echo(ctx, 3)
	if err != nil {
		return err
	}

	return txn.Atomic(ctx, online, func(ctx context.Context) error {
		if err := till.Pay(ctx, price); err != nil {
			return err
		}
		return things.Liked.At(online, user).Add(ctx, "what was bought")
	})
}
