// Package shop has the grains that the benchmarks call: a counter, whose methods do next to nothing, and a shop, whose purchase
// is a transaction over two grains and a variable.
package shop
