package interpreter

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file moves the grains of Pay steps while programs run: to their ledger's leader when the programs begin, and back later.
// The model allows nothing more for that. Workers stay, because it expects their hooks to run only when a program causes that.

// Setup describes a cluster.
type Setup struct {
	Ledgers        int
	FixedPlacement bool
	// Moves takes the grains of Pay steps out of their groups, and adds a load that moves them.
	Moves bool
}

const (
	// tick is the period with which silos compare placements, and ticksToMove how many must agree.
	tick        = 500 * time.Millisecond
	ticksToMove = 3
	// lightTransfers in each tick are worth a move to the leader. One with heavyWork is worth the way back.
	lightTransfers = 600
	heavyWork      = 100 * time.Millisecond
	maxTicks       = 20
)

func ungroupPayments(kinds []grains.Kind) {
	for _, kind := range kinds {
		if kind.Name() == "interpreter.Account" || kind.Name() == "interpreter.Teller" {
			kind.Grain().Group = wire.Ungrouped
		}
	}
}

// transfer makes so many transfers, and waits for the next tick.
func (l *Lab) transfer(t *testing.T, count int, work time.Duration) {
	const callers = 30

	var transfers sync.WaitGroup
	for caller := range min(count, callers) {
		key := Key{Run: -1, Index: int64(caller)}
		transfers.Go(func() {
			for range max(count/callers, 1) {
				assert.NoError(t, GetTeller(l.cluster, key).Transfer(context.Background(), GetAccount(l.cluster, key), work))
			}
		})
	}
	transfers.Wait()

	time.Sleep(time.Until(time.Now().Truncate(tick).Add(tick)))
}

func (l *Lab) isAttracted() bool { return l.cluster.View().WithLedger("interpreter.Teller") }

// beginMoves returns at about the moment at which the kinds move to the leader. It fails the test unless they move there and back.
func (l *Lab) beginMoves(t *testing.T) {
	time.Sleep(2 * tick) // the silos begin to measure
	for range ticksToMove {
		l.transfer(t, lightTransfers, 0)
	}

	l.start(func() {
		for i := 0; i < maxTicks && !l.isAttracted(); i++ {
			l.transfer(t, lightTransfers, 0)
		}
		assert.True(t, l.isAttracted(), "the kinds have not moved to the leader")

		for i := 0; i < maxTicks && l.isAttracted(); i++ {
			l.transfer(t, 1, heavyWork)
		}
		assert.False(t, l.isAttracted(), "the kinds have not been spread again")
	})
}
