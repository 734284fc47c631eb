// Package delay gives child processes a slower network and a slower disk, whatever they are written in.
// It requires Linux 5.19, but no privileges, and affects no other process.
package delay
