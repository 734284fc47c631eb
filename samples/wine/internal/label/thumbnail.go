package label

import (
	"fmt"
	"image"

	"golang.org/x/image/draw"
)

// A Thumbnail is all that an [Index] requires of a picture: 60 x 80 grey values
// in rows, one byte each. It is a string so that it is comparable.
type Thumbnail string

// Reduce returns the thumbnail of a JPEG. The error is a [*NotJPEGError] or a [*SizeError].
func Reduce(jpeg []byte) (Thumbnail, error) {
	img, err := decode(jpeg)
	if err != nil {
		return "", err
	}

	if c, ok := img.(*image.YCbCr); ok { // the Y channel is already the brightness
		img = &image.Gray{Pix: c.Y, Stride: c.YStride, Rect: c.Rect}
	}

	small := image.NewGray(image.Rect(0, 0, fineWidth, fineHeight))
	draw.BiLinear.Scale(small, small.Bounds(), img, img.Bounds(), draw.Src, nil)
	return Thumbnail(small.Pix), nil
}

func (t Thumbnail) check() error {
	if len(t) != fineWidth*fineHeight {
		return fmt.Errorf("%w: a thumbnail has %d bytes, not %d", ErrSize, fineWidth*fineHeight, len(t))
	}
	return nil
}

func (t Thumbnail) plane() plane {
	p := newPlane(fineWidth, fineHeight)
	for i := range p.v {
		p.v[i] = float32(t[i])
	}
	return p
}
