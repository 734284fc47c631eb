// Package eras tells whether a cluster has gone back in time. Eras keeps the record of that in ledger 0. Past judges the
// marks of clients and devices by it. Trial keeps a directory out whose variables are of another time than the cluster.
//
// # Ids after a restore or a copy
//
// A restore skips client numbers, which begin the ids of blocks, and counts the versions of the membership from the time
// on. So a stamp in a session token with a lower version is of the old cluster.
//
// Nobody can tell a start from copies from a restart. So ids change once a silo that has run before begins an era: the
// sequences of new client numbers then begin with the leader's time, and the ids of new crossings of invariants end with
// the era. Sequences stay small while a member is of an earlier release. Client numbers are not skipped here, because
// replicas of earlier releases could not apply a skip, and each other ledger would have to admit the numbers in between.
//
// # Marks
//
// Each silo counts the fsyncs of its database of variables, and keeps the last count of each incarnation. Session tokens
// carry such a count, and so do the marks of devices and clients. A silo asks the others about marks only if these are of
// an era before its own start. It waits for a silo that is down only in the first 20 seconds of the whole cluster.
package eras
