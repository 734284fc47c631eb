package wire

import "syscall/js"

// ReadRandom fills b from the browser's source of randomness. Package crypto/rand would link its ciphers into the program.
func ReadRandom(b []byte) {
	array := js.Global().Get("Uint8Array").New(len(b))
	js.Global().Get("crypto").Call("getRandomValues", array)
	js.CopyBytesToGo(b, array)
}
