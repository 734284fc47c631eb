// Package upgrade replaces the silos of an old build by those of a new one, one after the other, while old and
// new clients call: what a rolling upgrade is in production. The builds are packages v1 and v2, which know one
// kind of grains: the new one has another method, a method by another name, and structs with another field.
//
// [Run] does that, for tests and for bench calls. [RunRelease] does the same between an earlier release of Martinelli and
// this checkout.
//
// The application is a wine bar. A tab is the grain, which has a bill. A guest is one caller, who keeps ordering on one tab
// and checks each answer.
package upgrade
