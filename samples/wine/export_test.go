package wine

import (
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/samples/wine/internal/label"
)

// WithoutClassify is Shop without the process classify.
func WithoutClassify(index *label.Index) []grains.Kind { return Grains(indexLabels{index}) }
