// Package fair measures how far one principal slows the others. It starts its own silos, on loopback.
//
// fair.go has the method. Twenty users, who keep to a modest rate, run in this process (users.go). Beside them runs one
// child process at a time (flood.go): a flood, or a burner.
//
// # Terms
//
//   - A flood is a principal that sends one kind of request as fast as it can. kinds.go lists the kinds.
//   - A burner only keeps one core busy. It is the baseline, because a flood also takes a core from the silos' machine.
//   - A desk is a grain of package sessions, which users and floods call.
//   - A bar is a measured figure with the limit that it must meet: see package report.
package fair
