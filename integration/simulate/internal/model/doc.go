// Package model has the parts that the simulators of single engines share: a log of committed entries, a signal to wait for
// conditions, and random draws.
package model
