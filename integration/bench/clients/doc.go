// Command clients has 1,000 clients at a time come and go for ten minutes, in processes of which half are killed, and
// measures what each of three silos keeps of them. It ends with a table of bars.
//
//	go run ./integration/bench/clients [--short] [--json]
//
// The first ninety seconds are not counted: they fill caches and pools. Then the silos say how much memory they use when
// all clients are gone, before the ten minutes and after them. Each has returned its garbage to the system. Heap profiles
// of these moments are left in integration/results, so that what was kept can be found: go tool pprof -diff_base.
// They require GODEBUG=memprofilerate=4096. The profiler is off otherwise, because its own tables grow for as long as it runs.
//
// It is a program of its own, because it compares the memory of idle processes. All that is linked counts in that memory, so a
// larger program would hide growth.
//
// A look is one reading of the silos' memory. A bar is a measured figure with the limit that it must meet: see package
// report.
package main
