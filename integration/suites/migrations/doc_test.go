// Package migrations takes an application that has data through three builds, under load: see package board in
// integration/internal. No call or query may fail, and every replica and device must show what was written.
package migrations
