// Package shop is the grains that the benchmarks call: a counter, whose methods do next to nothing, and a
// shop, whose purchase is an atomic block over two grains and a variable.
package shop
