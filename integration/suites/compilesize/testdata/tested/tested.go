// Package tested uses package graintest.
package tested

import (
	"testing"

	"github.com/martinelli-go/martinelli/grains/graintest"
)

// For an embedded type Go compiles a call of each method, and inlines those that it can.
type (
	Cluster struct{ *graintest.Cluster }
	Device  struct{ *graintest.Device }
)

func Call(t *testing.T) {
	graintest.Start(t, 1, nil)
	graintest.Explore(t, graintest.Config{}, 1, 0, nil, nil)
}
