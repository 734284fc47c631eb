// Package location is an application that tests location transparency: a call behaves the same wherever its grain is.
//
// This package has the setting, and declares the interface. Package server implements it, and does not have the setting.
// Packages released and regenerated are a program of release 0.5, with that release's generated code and with the present one.
package location

//go:generate go tool grainc .
