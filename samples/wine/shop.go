//go:build !js

package wine

import (
	"errors"
	"fmt"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/samples/wine/internal/label"
)

// Shop returns all the kinds that a silo of the shop hosts: [Grains] and the process classify. Grains lists only processes that
// are declared at package level, and such a process could not be given the labels.
//
// Shop is left out of browser builds. It is the package's only link to image processing, which would make the browser's program
// larger.
func Shop(index *label.Index) []grains.Kind {
	var labels Labels
	if index != nil {
		labels = indexLabels{index}
	}
	return append(Grains(labels), classify(labels).Kind())
}

// indexLabels adapts package label to the types and errors of this package, which keep their type on the wire.
type indexLabels struct{ index *label.Index }

func (indexLabels) Reduce(jpeg []byte) (string, error) {
	thumbnail, err := label.Reduce(jpeg)
	if notJPEG := (*label.NotJPEGError)(nil); errors.As(err, &notJPEG) {
		return "", &NotJPEG{notJPEG.Format}
	}
	if errors.Is(err, label.ErrSize) {
		return "", fmt.Errorf("%w: %v", ErrPhotoSize, err)
	}

	return string(thumbnail), err
}

func (l indexLabels) Recognize(thumbnail string) (Verdict, error) {
	m, err := l.index.Recognize(label.Thumbnail(thumbnail))
	return Verdict{Wine: WineID(m.Wine), Permille: int64(1000 * m.Score), Known: m.Known}, err
}
