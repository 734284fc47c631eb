// Package grains measures what grains have beside calls, and ends with a table of bars.
//
//	go run ./integration/bench grains [--short] [--json] [--only reminders,publishing,events,saves,postgres,tests]
//
// It starts three silos in one process, with networks and disks in memory, and gives 100,000 grains a reminder each that is
// due every ten seconds. Then it measures how late they are, ends one of the silos as SIGKILL would, and counts what was
// lost and what came twice. Then it publishes events, and delivers them to 1,000 grains, both beside bare NATS JetStream.
// Then grains save their states with each provider, beside the same storage without grains. At last it times tests that use
// graintest. Each bar on speed is a ratio to something that is measured in the same run.
//
// The package also has bench work, in keys.go. "Bare" means the same storage or broker, used without Martinelli. A bar is a
// measured figure with the limit that it must meet: see package report.
package grains
