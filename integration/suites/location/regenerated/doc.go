// Package regenerated is package released after the present grainc has run on it. Its lock file began as that of release 0.5, so
// it does not have location transparency.
package regenerated

//go:generate go tool grainc .
