package script

import (
	"context"
	"syscall/js"
)

// Error is a value that JavaScript threw, or rejected a promise with.
type Error struct{ Name, Message string }

func (e *Error) Error() string { return e.Name + ": " + e.Message }

// Thrown returns the [Error] of a value that was thrown.
func Thrown(v js.Value) error {
	toString := js.Global().Get("String")
	if v.Type() != js.TypeObject {
		return &Error{"Error", toString.Invoke(v).String()}
	}
	return &Error{toString.Invoke(v.Get("name")).String(), toString.Invoke(v.Get("message")).String()}
}

// Try runs f, and returns any JavaScript exception that is thrown during f as an error.
func Try(f func()) (err error) {
	defer func() {
		switch p := recover().(type) {
		case nil:
		case js.Error:
			err = Thrown(p.Value)
		default:
			panic(p)
		}
	}()

	f()
	return nil
}

// Await calls a method that returns a promise, and waits for its result. A listener must not call it.
func Await(ctx context.Context, object js.Value, method string, args ...any) (js.Value, error) {
	var promise, value js.Value
	if err := Try(func() { promise = object.Call(method, args...) }); err != nil {
		return value, err
	}

	settled := make(chan error, 1) // buffered, because the caller may have stopped waiting
	var onFulfilled, onRejected js.Func
	settle := func(err error) any {
		onFulfilled.Release()
		onRejected.Release()
		settled <- err
		return nil
	}

	onFulfilled = js.FuncOf(func(_ js.Value, args []js.Value) any {
		value = args[0]
		return settle(nil)
	})

	onRejected = js.FuncOf(func(_ js.Value, args []js.Value) any { return settle(Thrown(args[0])) })
	promise.Call("then", onFulfilled, onRejected)

	select {
	case err := <-settled:
		return value, err
	case <-ctx.Done():
		return js.Undefined(), ctx.Err()
	}
}

// Listen calls f with each event of that name, until stop is called. f must not block.
func Listen(target js.Value, name string, f func(event js.Value)) (stop func()) {
	listener := js.FuncOf(func(_ js.Value, args []js.Value) any {
		f(args[0])
		return nil
	})

	target.Call("addEventListener", name, listener)
	return func() {
		target.Call("removeEventListener", name, listener)
		listener.Release()
	}
}

var uint8Array = js.Global().Get("Uint8Array")

// Array returns a Uint8Array with a copy of b.
func Array(b []byte) js.Value {
	array := uint8Array.New(len(b))
	js.CopyBytesToJS(array, b)
	return array
}

// Bytes returns a copy of an ArrayBuffer.
func Bytes(buffer js.Value) []byte {
	array := uint8Array.New(buffer)
	b := make([]byte, array.Length())
	js.CopyBytesToGo(b, array)
	return b
}
