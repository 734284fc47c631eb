//go:build js

package main

import (
	"context"
	"errors"
	"syscall/js"
	"time"

	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/samples/wine"
	"github.com/martinelli-go/martinelli/samples/wine/internal/shopper"
)

// This file gives the page's script its functions. Each wraps a method of shopper.Shopper for syscall/js, and turns its
// error into an object whose kind the script can test.

// actionTimeout is the time limit of an action.
const actionTimeout = time.Minute

// actions returns the functions that the script can call. All except jpeg return a promise, which is rejected with the result of
// errorToJS.
func actions(s *shopper.Shopper) map[string]any {
	return map[string]any{
		"addFavorite": action(func(ctx context.Context, id js.Value) error {
			return s.AddFavorite(ctx, wine.WineID(id.String()))
		}),
		"removeFavorite": action(func(ctx context.Context, id js.Value) error {
			return s.RemoveFavorite(ctx, wine.WineID(id.String()))
		}),
		"addShared": action(func(ctx context.Context, id js.Value) error {
			return s.AddShared(ctx, wine.WineID(id.String()))
		}),
		"removeShared": action(func(ctx context.Context, id js.Value) error {
			return s.RemoveShared(ctx, wine.WineID(id.String()))
		}),
		"toast":  action(func(ctx context.Context, _ js.Value) error { return s.Toast(ctx) }),
		"invite": asyncFunc(func(ctx context.Context, _ js.Value) (any, error) { return meetingToJS(s.Invite(ctx)) }),
		"accept": asyncFunc(func(ctx context.Context, text js.Value) (any, error) {
			return meetingToJS(s.Accept(ctx, text.String()))
		}),
		"addPhoto": action(func(ctx context.Context, array js.Value) error {
			jpeg := make([]byte, array.Length())
			js.CopyBytesToGo(jpeg, array)
			return s.AddPhoto(ctx, jpeg)
		}),
		"removePhoto": action(func(ctx context.Context, id js.Value) error {
			return s.RemovePhoto(ctx, wine.PhotoID(id.String()))
		}),
		"buy": action(func(ctx context.Context, id js.Value) error {
			_, err := s.Buy(ctx, wine.WineID(id.String()))
			return err
		}),
		"dismissRefused": action(func(context.Context, js.Value) error {
			s.DismissRefused()
			return nil
		}),
		"handBack":  action(func(ctx context.Context, _ js.Value) error { return s.HandBack(ctx) }),
		"startOver": action(func(ctx context.Context, _ js.Value) error { return s.StartOver(ctx) }),
		"jpeg": js.FuncOf(func(_ js.Value, args []js.Value) any {
			jpeg := s.JPEG(wine.PhotoID(args[0].String()))
			array := js.Global().Get("Uint8Array").New(len(jpeg))
			js.CopyBytesToJS(array, jpeg)
			return array
		}),
	}
}

// meetingToJS converts an edge.Meeting, which is the handshake of a direct connection to another device, to an object for the
// script.
func meetingToJS(m *edge.Meeting, err error) (any, error) {
	if err != nil {
		return nil, err
	}

	return map[string]any{
		"text": m.Text(),
		"wait": asyncFunc(func(context.Context, js.Value) (any, error) { return m.Wait(context.Background()) }), // it expires by itself
		"end": action(func(context.Context, js.Value) error {
			m.End()
			return nil
		}),
	}, nil
}

// action is like asyncFunc, for a function without a result.
func action(f func(context.Context, js.Value) error) js.Func {
	return asyncFunc(func(ctx context.Context, arg js.Value) (any, error) { return nil, f(ctx, arg) })
}

// asyncFunc wraps f as a JavaScript function of one argument that returns a promise. f runs on its own goroutine, because a
// callback must not block.
func asyncFunc(f func(ctx context.Context, arg js.Value) (any, error)) js.Func {
	return js.FuncOf(func(_ js.Value, args []js.Value) any {
		arg := append(args, js.Undefined())[0]
		promise := js.Global().Get("Promise").Call("withResolvers")
		go func() {
			ctx, cancel := context.WithTimeout(context.Background(), actionTimeout)
			defer cancel()

			if result, err := f(ctx, arg); err != nil {
				promise.Call("reject", errorToJS(err))
			} else {
				promise.Call("resolve", result)
			}
		}()

		return promise.Get("promise")
	})
}

// errorKinds names the errors for which the script has its own messages. The first match wins.
var errorKinds = []struct {
	name string
	err  error
}{
	{"unknown", grains.ErrUnknown}, {"notHeld", edge.ErrNotHeld}, {"offline", edge.ErrOffline}, {"full", edge.ErrFull},
	{"inUse", edge.ErrInUse}, {"noMoney", wine.ErrNoMoney}, {"noBottle", wine.ErrNoBottle},
}

// errorToJS converts an error to an object for the script, with its kind and its message. Nil becomes null.
func errorToJS(err error) any {
	if err == nil {
		return nil
	}

	f := map[string]any{"kind": "", "message": err.Error()}
	if mismatch, ok := errors.AsType[*edge.Mismatch](err); ok {
		f["kind"] = "mismatch"
		if mismatch.Earlier {
			f["kind"] = "earlier"
		}
		return f
	}

	if _, ok := errors.AsType[*edge.SessionRefused](err); ok && errors.Is(err, grains.ErrDenied) {
		f["kind"] = "denied"
		return f
	}

	for _, k := range errorKinds {
		if errors.Is(err, k.err) {
			f["kind"] = k.name
			break
		}
	}

	return f
}
