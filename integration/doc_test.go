// Package integration tests the whole system: the rules for imports and comments, clusters in memory, and real
// processes. README.md is the index of these tests, and bench/README.md that of the benchmarks.
package integration
