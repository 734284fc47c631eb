// Package stats has the statistics of benchmarks and fault injection. No function changes its arguments.
package stats

import (
	"math"
	"slices"
)

// Number is a figure or a time.Duration.
type Number interface{ ~int64 | ~float64 }

// Median is the value in the middle, or the mean of the two in the middle. There must be at least one.
func Median[T Number](values []T) T {
	sorted := slices.Sorted(slices.Values(values))
	n := len(values)
	return (sorted[(n-1)/2] + sorted[n/2]) / 2
}

// Quantile is the least value that is above a share of the values: the 991st of 1,000 for 0.99. It is 0 if there are none.
func Quantile[T Number](values []T, share float64) T {
	return ranked(values, int(share*float64(len(values))))
}

// NearestRank is the least value that a share of the values does not exceed: the 990th of 1,000 for 0.99. It is 0 if there
// are none. Use it for a promise such as "99 % take at most".
func NearestRank[T Number](values []T, share float64) T {
	return ranked(values, int(math.Ceil(share*float64(len(values))))-1)
}

func ranked[T Number](values []T, index int) T {
	if len(values) == 0 {
		return 0
	}
	return slices.Sorted(slices.Values(values))[max(0, min(index, len(values)-1))]
}

// Of returns one figure of each round.
func Of[T any](rounds []T, figure func(T) float64) []float64 {
	values := make([]float64, len(rounds))
	for i, round := range rounds {
		values[i] = figure(round)
	}
	return values
}

// Ratio is the median of the rounds' ratios. Both sides have the same number of rounds.
func Ratio(these, those []float64) float64 {
	ratios := make([]float64, len(these))
	for i := range ratios {
		ratios[i] = these[i] / those[i]
	}
	return Median(ratios)
}

// GeometricMean is the mean of ratios, moved by so many standard errors. It is NaN for fewer than two.
func GeometricMean(ratios []float64, by float64) float64 {
	var sum, squares float64
	for _, x := range Of(ratios, math.Log) {
		sum = sum + x
		squares = squares + x*x
	}

	n := float64(len(ratios))
	return math.Exp(sum/n + by*math.Sqrt(max(squares-sum*sum/n, 0)/(n-1)/n))
}
