// Package text measures crdt.Text and its variables, beside Yjs and Loro. integration/bench/README.md has the method.
// It starts its own silos, on loopback.
//
// A trace is a recording of people who edit a text: see package trace. An agent is one writer in a trace. Yjs and Loro are
// other libraries for texts that merge; the part peers compares with them. A bar is a measured figure with the limit that it
// must meet: see package report.
package text
