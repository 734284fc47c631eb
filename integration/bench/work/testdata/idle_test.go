// Package idle is copied into the tree of an earlier build, and compiled there.
package idle

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/graintest/purse"
)

func TestTenIdleMinutes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		graintest.Start(t, 3, purse.Grains())
		time.Sleep(10 * time.Minute)
	})
}
