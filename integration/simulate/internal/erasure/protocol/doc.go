// Package protocol simulates how erasures and logins travel between regions. It runs the real directory of logins, ledger, hosts of
// variables and links, on the model of package linked. It replaces no files, and so is cheap.
//
//   - person.go has the logins. Each asks the directory, as a first login in its region does.
//   - erasure.go deletes a login and a global variable, and waits for the other regions.
//   - leader.go has what the leader of each region does by itself: it shares principals, and confirms erasures.
//   - checks.go searches the ledger's state, its later entries and the variables, in place of the files.
//
// The grains of logins and the steps of package operations need whole silos. Each function that models one of them names it.
// Change both together.
//
// The lock world.mu guards what the simulation has recorded. Nobody calls a silo while holding it.
package protocol
