// Package uneven measures how well slots move by load: in the seeded simulator, and by the counted turns of real silos.
//
// A [Load] says how often each grain is called. [Simulate] and [Run] both return the calls of the busiest silo, before and
// after slots have moved, relative to a lower bound for any placement. bench calls reports the results. In this package a
// view is the membership, as in package cluster/view.
package uneven
