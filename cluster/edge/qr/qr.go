// Package qr renders the text of an edge.Meeting as a QR code, and decodes it from a camera image. It builds for the
// browser. The package is large, so put it in a separate program that the page loads only for invitations.
package qr

import (
	"errors"
	"fmt"
	"image"
	"strings"

	"github.com/makiuchi-d/gozxing"
	"github.com/makiuchi-d/gozxing/qrcode"
)

// ErrNoCode means that a picture shows no QR code that can be read.
var ErrNoCode = errors.New("the picture shows no QR code: hold the camera still, with the whole code in view")

// SVG returns a text as a QR code, black on white and with its margin. The picture scales to any size. It fails if the text is
// empty, or too long for a code.
func SVG(text string) (string, error) {
	code, err := qrcode.NewQRCodeWriter().Encode(text, gozxing.BarcodeFormat_QR_CODE, 0, 0, nil)
	if err != nil {
		return "", fmt.Errorf("draw %d bytes as a QR code: %w", len(text), err)
	}

	var squares strings.Builder
	for y := range code.GetHeight() {
		for x := range code.GetWidth() {
			if code.Get(x, y) {
				fmt.Fprintf(&squares, "M%d %dh1v1h-1z", x, y)
			}
		}
	}

	return fmt.Sprintf(`<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 %[1]d %[1]d" shape-rendering="crispEdges">`+
		`<rect width="%[1]d" height="%[1]d" fill="#fff"/><path d="%[2]s"/></svg>`, code.GetWidth(), &squares), nil
}

// Read returns the text of the QR code in a picture, or [ErrNoCode]. The code may be rotated, or seen at an angle. Some pictures
// of a valid code fail, so try each frame of a camera.
func Read(picture image.Image) (string, error) {
	if picture.Bounds().Empty() {
		return "", ErrNoCode
	}

	bitmap, err := gozxing.NewBinaryBitmapFromImage(picture)
	if err != nil {
		return "", fmt.Errorf("%w (%v)", ErrNoCode, err)
	}

	found, err := qrcode.NewQRCodeReader().Decode(bitmap, map[gozxing.DecodeHintType]any{gozxing.DecodeHintType_TRY_HARDER: true})
	if err != nil {
		return "", ErrNoCode
	}

	return found.GetText(), nil
}
