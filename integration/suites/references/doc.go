// Package references is an application that tests parallel calls, long chains of calls, and references that are passed through
// an interface which their grain embeds.
package references

//go:generate go tool grainc .
