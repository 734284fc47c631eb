//go:build js

// Command codes draws and reads QR codes for the wine shop's page, which runs it at the first invitation. It sets the global
// object "codes". Its methods return "" if they fail.
package main

import (
	"image"
	"syscall/js"

	"github.com/martinelli-go/martinelli/cluster/edge/qr"
)

func main() {
	js.Global().Set("codes", map[string]any{"svg": js.FuncOf(svg), "read": js.FuncOf(read)})
	select {} // keep running, because the page calls back into the program
}

func svg(_ js.Value, args []js.Value) any {
	picture, _ := qr.SVG(args[0].String()) // the page shows the text too
	return picture
}

// read decodes the QR code in an ImageData.
func read(_ js.Value, args []js.Value) any {
	picture := image.NewRGBA(image.Rect(0, 0, args[0].Get("width").Int(), args[0].Get("height").Int()))
	js.CopyBytesToGo(picture.Pix, args[0].Get("data"))
	text, _ := qr.Read(picture) // most frames show no code
	return text
}
