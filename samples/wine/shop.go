//go:build !js

package wine

import (
	"errors"
	"fmt"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/samples/wine/internal/label"
)

// Shop returns all that a silo of the shop hosts: [Grains] and the process classify. Grains lists only processes
// that are declared at package level, and such a process could not be given the labels.
//
// Browsers do not have Shop. It is the package's only way to image processing, which would make their program larger.
func Shop(index *label.Index) []grains.Kind {
	var labels Labels
	if index != nil {
		labels = indexed{index}
	}
	return append(Grains(labels), classify(labels).Kind())
}

// indexed is package label with the types and errors of this package, which keep their type on the wire.
type indexed struct{ index *label.Index }

func (indexed) Reduce(jpeg []byte) (string, error) {
	small, err := label.Reduce(jpeg)
	if wrong := (*label.NotJPEGError)(nil); errors.As(err, &wrong) {
		return "", &NotJPEG{wrong.Format}
	}
	if errors.Is(err, label.ErrSize) {
		return "", fmt.Errorf("%w: %v", ErrPhotoSize, err)
	}

	return string(small), err
}

func (l indexed) Recognize(thumbnail string) (Verdict, error) {
	m, err := l.index.Recognize(label.Thumbnail(thumbnail))
	return Verdict{Wine: WineID(m.Wine), Permille: int64(1000 * m.Score), Known: m.Known}, err
}
