// Package erasure has the process of one seed of the simulator of erasures and logins. Most seeds run package protocol, and some
// package silos. README.md lists the draws and the checkers.
package erasure
