// Command life takes one application, which uses every feature, through the events in the life of a cluster: upgrades, restores,
// moves, failing disks and failing code. After each event it checks all that was stored, and writes new data.
//
// A new feature is one more entry in a list of package shop, and a new event one more of [rows].
//
// # How the code fits together
//
// measure (main.go) starts a cluster for each layout, and runs the rows on it. The rows are methods of trial, in the files
// rows_*.go. A trial joins the application (application.go), which writes and checks, with the silo processes
// (processes.go). Each silo is this program in another role (serve.go). The grains and variables are in the packages
// internal/shop and internal/club. Package internal/probe says how they describe their checks.
//
// # Terms
//
//   - row: one event, such as a restore, and its line in the report.
//   - layout: how many ledgers the cluster has.
//   - feature: one kind of data, with a write, a read and the expected result; see probe.Feature.
//   - round: a numbered pass that checks all old data, writes its number with each feature, and checks the new data.
//   - world: the cluster as the application sees it: real processes, or a simulation in the tests.
//   - whole: all silos are up and have the same build.
//   - settled: the silos that are up serve all slots.
//   - insist: to retry until success, a timeout, or an error of the type final.
package main
