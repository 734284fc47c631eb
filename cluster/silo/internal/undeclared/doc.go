// Package undeclared keeps the data of variables that no build declares any more.
//
// Such a variable is a set of pieces: the records that its replicas had. It has three replicas, whatever it had before:
// no build says how many it had, and the first of the three is the first of any number.
//
// A build without a variable cannot apply entries that change it. So a silo that has applied such entries takes a
// snapshot when it stops, and a new replica begins with a snapshot if there is one.
package undeclared
