package quota

import "time"

// Bucket is a token bucket that keeps only the time at which it is full again. Amounts are durations: the time that the
// bucket needs to refill them. The zero value is full.
type Bucket struct{ full time.Time }

// maxCost keeps sums of times from overflowing.
const maxCost = 10 * 365 * 24 * time.Hour

// timeOf returns the time that refills n tokens, at limit tokens in each period.
func timeOf(n, limit int64, period time.Duration) time.Duration {
	return time.Duration(min(float64(n)*float64(period)/float64(limit), float64(maxCost)))
}

func (b *Bucket) owed(now time.Time) time.Duration {
	if !b.full.After(now) {
		return 0
	}
	return b.full.Sub(now)
}

// Take takes cost from a bucket that holds size, or returns how long to wait for it. A full bucket gives any cost.
func (b *Bucket) Take(cost, size time.Duration, now time.Time) (wait time.Duration) {
	owed := b.owed(now)
	if owed > 0 && owed+cost > size {
		return min(owed, owed+cost-size)
	}

	b.full = now.Add(owed + cost)
	return 0
}

// overdraw takes cost in any case, and returns how long the taker is to pause. Debts beyond most are forgiven.
func (b *Bucket) overdraw(cost, size, most time.Duration, now time.Time) (pause time.Duration) {
	owed := min(b.owed(now)+cost, size+most)
	b.full = now.Add(owed)
	return max(owed-size, 0)
}
