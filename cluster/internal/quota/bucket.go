package quota

import "time"

// Bucket is a token bucket that stores only the time at which it is full again. Amounts are durations: the time that the bucket
// needs to refill them. The zero value is full.
type Bucket struct{ fullAt time.Time }

// maxCost keeps sums of times from overflowing.
const maxCost = 10 * 365 * 24 * time.Hour

// refillTime returns the time that it takes to refill n tokens, at limit tokens per period.
func refillTime(n, limit int64, period time.Duration) time.Duration {
	return time.Duration(min(float64(n)*float64(period)/float64(limit), float64(maxCost)))
}

func (b *Bucket) debt(now time.Time) time.Duration {
	if !b.fullAt.After(now) {
		return 0
	}
	return b.fullAt.Sub(now)
}

// Take takes cost from a bucket whose capacity is size, or returns how long to wait until that is possible. A full bucket allows
// any cost.
func (b *Bucket) Take(cost, size time.Duration, now time.Time) (wait time.Duration) {
	debt := b.debt(now)
	if debt > 0 && debt+cost > size {
		return min(debt, debt+cost-size)
	}

	b.fullAt = now.Add(debt + cost)
	return 0
}

// overdraw takes cost even if the bucket is empty, and returns how long the caller must wait. Debt beyond maxDebt is forgiven.
func (b *Bucket) overdraw(cost, size, maxDebt time.Duration, now time.Time) (delay time.Duration) {
	debt := min(b.debt(now)+cost, size+maxDebt)
	b.fullAt = now.Add(debt)
	return max(debt-size, 0)
}
