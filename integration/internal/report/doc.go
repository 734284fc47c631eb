// Package report is how the measurements of this module show what they have found: tables of figures, then
// a table of bars, on a terminal, and the bars as JSON for machines. A [Command] reads the flags and prints
// a [Report]. A [Benchmark] is a command with parts, and a [Program] has several benchmarks.
//
// # Terms
//
//   - A figure is a measured number. A bar is a figure with the limit that it must meet, as in "to clear the bar".
//   - A part is one measurement of a benchmark, which the flag --only can choose.
//   - A rival is one of the things that are compared. In each round, each rival is measured once.
//   - A bare operation uses no code of this module. Dividing a time by its time cancels the speed of the machine.
package report
