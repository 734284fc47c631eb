// Package integration checks the rules for imports, comments and the Makefile. Its folders test the whole system: README.md
// has a map of them, and bench/README.md describes the benchmarks.
package integration
