package remote

import "syscall/js"

const inBrowser = true

// onOnline calls f when the browser reports that the network is back. f must not block.
func onOnline(f func()) (stop func()) {
	if js.Global().Get("addEventListener").Type() != js.TypeFunction {
		return func() {}
	}

	listener := js.FuncOf(func(js.Value, []js.Value) any {
		f()
		return nil
	})

	js.Global().Call("addEventListener", "online", listener)
	return func() {
		js.Global().Call("removeEventListener", "online", listener)
		listener.Release()
	}
}
