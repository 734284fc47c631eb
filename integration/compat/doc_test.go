// Package compat holds the project to what it has promised: programs that were written against a release keep
// compiling and working, what a release stored opens whole, and silos of the last release are replaced one by one by
// this build.
//
// Each format version that was ever written has a folder testdata/formatN. In it are
//
//	theatre/          a program of that time, with the code that was generated then; it is never changed
//	cmd/              its command
//	directory.tar.gz  what it stored, by "theatre store", with snapshots of the logs
//	api.txt           what the release promised: see [API]. From format 7 on it has the engines too
//
// To add the folder of a release that writes a new format, copy the newest one without its directory.tar.gz, let the
// program use what is new, and run
//
//	go test ./integration/compat -run TestMake -make N -commit COMMIT
//
// which generates its code, stores the directory and writes api.txt, all by the release itself. Then add the program to
// the tests of this package, add Release of package releases to Earlier, and let Release and Format name the new one.
// A release that writes no new format gets a folder with a letter, by the same steps: format7b is that of release 0.5.
//
// The types of the npm package are recorded and checked by cluster/web/test/api.test.ts.
package compat
