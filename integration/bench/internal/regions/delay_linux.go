package regions

import "github.com/martinelli-go/martinelli/integration/bench/internal/delay"

// relay passes the connections of silos from one port on to another, with the round trip between regions.
func relay(from, to int) (stop func(), _ error) {
	d := delay.New(roundTrip / 2)
	return d.Close, d.Relay(from, to)
}
