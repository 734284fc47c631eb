package graintest

import (
	"slices"
	"time"
)

func (c *Cluster) addr(i int) string { return c.silos[i].config.Advertise }

// Pause makes the i-th silo appear to all others as if its process were suspended, until Resume or Heal. Messages from and to it
// are held, and then arrive late. It loses its lease after 2.5 seconds, and its grains move. Its own goroutines keep running.
func (c *Cluster) Pause(i int) { c.network.Pause(c.addr(i)) }

// Resume undoes Pause. A silo that the others have removed meanwhile joins again.
func (c *Cluster) Resume(i int) { c.network.Resume(c.addr(i)) }

// Partition cuts these silos off from all other silos, until Heal. The client reaches both sides: use [Cluster.Silo] to
// call from one side.
func (c *Cluster) Partition(side ...int) {
	for _, i := range side {
		for j := range c.silos {
			if !slices.Contains(side, j) {
				c.network.Cut(c.addr(i), c.addr(j))
			}
		}
	}
}

// Drop drops all messages from one silo to another, until Heal. The other direction and the cluster's Raft logs are not affected.
func (c *Cluster) Drop(from, to int) {
	c.network.Wake() // keeps the silos from skipping their periodic work during Advance
	c.setDrop(c.addr(from), c.addr(to), Drops, true)
}

// direction is one direction of the connection between two addresses.
type direction struct{ from, to string }

// setDrop begins or ends one fault that drops the messages of a direction. The network has a single switch per direction,
// which must stay on until the last such fault has ended.
func (c *Cluster) setDrop(from, to string, fault Fault, active bool) {
	c.dropsMu.Lock()
	defer c.dropsMu.Unlock()

	key := direction{from, to}
	if active {
		c.drops[key] |= fault
	} else {
		c.drops[key] &^= fault
	}

	c.network.Messages.Drop(from, to, c.drops[key] != 0)
}

// Delay holds each message from one silo to another for d, until Heal. The cluster's Raft logs are not delayed.
func (c *Cluster) Delay(from, to int, d time.Duration) {
	c.network.Wake()
	c.network.Messages.Delay(c.addr(from), c.addr(to), d)
}

// Heal undoes every Pause, Partition, Drop and Delay. It does not wait for the silos: [Cluster.Settle] does.
func (c *Cluster) Heal() {
	for i := range c.silos {
		c.Resume(i)
		for j := range c.silos {
			c.network.Heal(c.addr(i), c.addr(j))
			c.setDrop(c.addr(i), c.addr(j), Drops, false)
			c.Delay(i, j, 0)
		}
	}
}
