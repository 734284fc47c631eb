package attract

import "time"

// This file predicts how much time per second the busiest silo spends on a set of kinds, both when they are spread and when they
// are co-located with their ledgers' leaders. The busiest silo is assumed to be the one that leads the most ledgers. The time of
// methods is measured. The runtime's own work is spread over many goroutines, so it is counted and multiplied by the following
// costs. These are fitted to the CPU time of silo processes under the purchases and transfers of integration/bench.
const (
	// requestCost is what a grain's silo spends on a request and its reply, such as the call that begins a transaction.
	requestCost = 25 * time.Microsecond
	// commitCost is what the leader spends on a commit, wherever the grains are.
	commitCost = 20 * time.Microsecond
	// forwardCost is what the leader spends in addition if the commit comes from another silo.
	forwardCost = 5 * time.Microsecond
	// remoteCost is what both silos together spend on a grain that is not on the transaction's silo, including the messages about
	// its attempt.
	remoteCost = 170 * time.Microsecond
	// conflictCost is how long a conflict across silos holds up the transactions behind it: a few round trips and a backoff
	// delay. More silos do not shorten that.
	conflictCost = time.Millisecond
	// conflictAttempts is how many attempts a conflict wastes.
	conflictAttempts = 2
)

// costs is the predicted time of the busiest silo per second.
type costs struct {
	spread, colocated time.Duration
	conflicts         time.Duration // the part of spread that contention causes
	// concentration is the factor by which co-location multiplies the busiest silo's share of the grains.
	concentration float64
}

// predict returns the costs of the load u on the given number of silos. share is the fraction of the ledgers that the busiest
// silo leads.
func predict(u usage, silos int, share float64) costs {
	perSilo := 1 / float64(silos)
	remoteFraction := 1 - perSilo

	// The time of retries is waste, which the conflicts account for.
	work := float64(u.Work)
	wasted := 0.0
	if u.Transactions > 0 {
		perAttempt := work / (u.Transactions + u.Retries)
		work = perAttempt * u.Transactions
		wasted = perAttempt * conflictAttempts * u.Conflicts
	}

	work += max(u.Requests, u.Transactions) * float64(requestCost)
	commits := u.Transactions * float64(commitCost)
	forwards := u.Transactions * remoteFraction * float64(forwardCost)
	remote := u.Callees * remoteFraction * float64(remoteCost)
	conflicts := u.Conflicts*float64(conflictCost) + perSilo*wasted

	return costs{
		spread:    time.Duration(perSilo*(work+remote) + share*(commits+forwards) + conflicts),
		colocated: time.Duration(share * (work + commits)),
		conflicts: time.Duration(conflicts),

		concentration: share * float64(silos),
	}
}

// preference is the placement that one round of measurements favors.
type preference int8

const (
	indifferent preference = iota
	prefersColocated
	prefersSpread
)

// A move must save the busiest silo the fraction minSaving of its time. Co-location must save savingPerSilo more for each unit by
// which costs.concentration exceeds 3, up to maxSaving: the larger a cluster is, the more of it a wrong prediction leaves idle.
const (
	minSaving     = 0.1
	savingPerSilo = 0.15
	maxSaving     = 0.6
)

// prefers returns the placement that saves the busiest silo enough of its time, and at least minGain per second.
func (c costs) prefers(minGain time.Duration) preference {
	saves := func(oldCost, newCost time.Duration, share float64) bool {
		return oldCost-newCost >= max(time.Duration(share*float64(oldCost)), minGain)
	}

	switch {
	case saves(c.spread, c.colocated, min(minSaving+savingPerSilo*max(c.concentration-3, 0), maxSaving)):
		return prefersColocated
	case saves(c.colocated, c.spread, minSaving):
		return prefersSpread
	}

	return indifferent
}

// isContended reports whether conflicts make up most of what co-location would save.
func (c costs) isContended() bool { return c.conflicts > 0 && 2*c.conflicts > c.spread-c.colocated }
