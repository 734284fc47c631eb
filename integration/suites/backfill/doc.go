// Package backfill is an application in three builds, for the tests and the measurement of backfills. The first keeps euros.
// The second keeps cents, and has a migration. The third has dropped it. They are written as grainc would write them, so that
// one program can have all, and can break a migration.
//
// A backfill converts the stored values of all grains to the new version. A purse is the application's one kind of grain.
// app.go has the builds, cluster.go runs them on three silos, and load.go calls the purses meanwhile.
package backfill
