package statetest_test

import (
	"testing"

	"github.com/martinelli-go/martinelli/grains/state"
	"github.com/martinelli-go/martinelli/grains/statetest"
)

// This is the body of a test. Return a provider of your own in place of state.Memory.
func ExampleRun() {
	var t *testing.T // the parameter of your test
	statetest.Run(t, func(*testing.T) state.Provider {
		return &state.Memory{} // it must be empty each time
	})
}
