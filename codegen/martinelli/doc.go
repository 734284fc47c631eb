// Command martinelli creates an application, runs it while you edit it, tests it, and builds it for a server. "go tool martinelli
// help" lists the flags.
//
// # new
//
// new copies a template into an empty directory: a shared list that works offline, with a login and photos. The new module gets
// Martinelli from the same source as the command. If you run the command from a clone, the module's go.mod gets a replace line:
//
//	go run ./codegen/martinelli new ../shop
//
// If you run a published version, the module requires that version:
//
//	go run github.com/martinelli-go/martinelli/codegen/martinelli@latest new shop
//
// To use a git URL, tell git and Go where the module is. Every machine that builds the application needs both settings:
//
//	git config --global url."$MARTINELLI_URL".insteadOf https://github.com/martinelli-go/martinelli
//	go env -w GOPRIVATE=github.com/martinelli-go
//	go run github.com/martinelli-go/martinelli/codegen/martinelli@main new shop
//
// # What dev and build expect
//
// The root of the module is a package main that calls app.Main. Its web frontend, if it has one, is a Vite project in web, which
// builds into web/dist, and uses the plugin from @martinelli/client/vite. Both commands run go generate and go build with your
// GOFLAGS.
//
// The frontend gets @martinelli/client as web/martinelli-HASH.tgz, which the commands compile from the Go module. So the client
// always matches the server: after an upgrade by go get, the next dev or build replaces that file. Commit it. If package.json
// names another source for the client, the commands leave it alone.
//
// # dev
//
// dev serves everything on one loopback address: the server, the frontend, and, under /_dev/, the dashboard and a
// login that accepts any name. That login runs in dev, so a built program lacks it. If dev runs at another address, the same
// names are different users. Everything that dev stores is in the directory .martinelli.
//
// dev rebuilds when a source file, an embedded file, go.mod or go.sum changes, including in a replaced, vendored or workspace
// module. Tests do not count, nor does the code that its own go generate writes. In other modules and on network file systems it
// finds changes by polling: every two seconds, or less often where reading is slow. It then restarts the server with its data,
// while requests wait, and reloads the page. If the build fails, or its server does not start, the last good build keeps running,
// and the error shows in the terminal and in the browser. So do the frontend's type errors, which its own TypeScript compiler
// finds in the background. No reload waits for that.
//
// If the signature of a method changes, and its calls are not stored, dev prints which callers the change breaks. Type "accept"
// to continue. Without a terminal, run the grainc command that dev prints.
//
// Branches whose lock files (grain_gen.lock) are incompatible get separate data directories: data, data-2 and so on. dev uses the
// directory in which the current lock files last ran. If that directory is incompatible, it uses the most recently used
// compatible one, or else a new, empty one, and prints its choice. A user has a different principal in each directory, so the
// browser keeps a separate offline copy for each. Compatible branches share a directory, as builds do in a rollback: a branch
// that writes a value erases the fields that it does not know. docs/changing.md explains how to merge branches. To delete a
// directory, stop dev first.
//
// With --seed, dev runs a command once the first server has started in an empty data directory: at the first start, after a fresh
// start (see below), and for another branch. The command is split at spaces, and runs in the module's root without a shell. It
// can call the API at $MARTINELLI_URL, with a user's token from /_dev/token?name=ada. It can also import a file, because siloctl
// finds the server through $MARTINELLI_SILOS and $MARTINELLI_SECRET. A command that fails is not retried.
//
//	go tool martinelli dev --seed "go tool siloctl import items.csv --kind items --entries --create"
//
// The server is linked without debug information, unless GOFLAGS has -ldflags. To attach a debugger, set GOFLAGS=-ldflags=-w=0.
//
// On systems other than Linux a restart takes three seconds longer, because the silo waits for the lease of the previous silo to
// expire.
//
// The frontend's edge node, which runs in WebAssembly, is rebuilt only after a change of go.mod, go.sum, or code that
// the node can run. That code consists of the package-level variables and init functions of the packages with generated code and
// of those that they import, with all the types, functions and constants that these refer to. So adding or changing a grain's
// method does not rebuild it. Under dev, the frontend has no service worker: it works offline while it is open, but does not load
// offline.
//
// A fresh start moves the current data directory, and each grain_gen.lock that refuses your change, into .martinelli/old-TIME. A
// new lock file may assign different numbers to fields. So if a deployed server has data, restore the old file and write a
// migration.
//
// The server gets your environment, but dev sets or clears the variables that could connect it to a deployed server: HTTP,
// MONITOR, DATA, LISTEN, JOIN, EXPECT, ZONE, DISTANT_ZONES, CERTS, BACKUPS and the login settings.
//
// # vendor
//
// An application that was created from a clone refers to that clone by its path. vendor copies Martinelli to
// third_party/martinelli, and points the replace lines of go.mod there, including those for Martinelli's other modules. Commit
// both. The repository then builds on any machine, and with a plain docker build. Go and npm download all other dependencies as
// usual.
//
// The copy has every package, the client's sources, the manual and the samples, but no tests. So a colleague can import another
// package of Martinelli, and run go get and go mod tidy. After go mod vendor, all of these would still need the clone.
//
// To upgrade, name a newer clone. This replaces the whole copy, including any edits that you have made in it:
//
//	go tool martinelli vendor ../martinelli
//
// A comment in go.mod records the clone's commit. From a git clone, vendor copies all files that git does not ignore, including
// uncommitted changes. It then runs go mod tidy, and go mod vendor if the application has a vendor directory. The next dev or
// build updates the client and the generated code.
//
// # test
//
// test runs the tests that call graintest.Explore with exact replay, in which a random seed determines the whole run, and with
// slow disks that lose unsynced writes in a crash. It works in any module, builds with your GOFLAGS, and does not run go
// generate. It selects the packages whose tests import graintest. Their other tests run once, as under go test.
//
// Each seed runs in its own process, with limits on memory and wall-clock time. The first seed that fails is run again. The
// output says whether the failure repeated, and gives the command that replays it. A seed is reproducible until the code, the
// build flags or the version of Go change.
//
// Two things depend on the operating system. Tests run in the time zone UTC, except on Windows. Values that are read from
// crypto/rand during package initialization are reproducible only on Linux.
//
// Only the temporary test binary is linked with a patched copy of Go's runtime. Your Go installation and your production builds
// never contain the patch. If the patch does not support your version of Go, or GOFLAGS has -race, test prints a warning, and
// runs without exact replay and slow disks.
package main

// For maintainers: main.go parses the command line, and runs a subcommand: new.go, build.go, dev.go or vendor.go. All of them
// work on a project (project.go), and the first three install its frontend with client.go. dev is one loop (session.serve) that
// waits for changed files (watch.go, dependencies.go), builds, replaces the server (server.go) and notifies Vite (vite.go).
// Browsers reach the server and Vite through proxy.go. edge_node.go decides when the edge node is rebuilt, data.go chooses the
// data directory, seed.go fills a new one, and typecheck.go runs tsc. The subcommand test is in test.go and test_seeds.go, and is
// based on cluster/machine/replay.
//
// # Terms
//
//   - frontend: the application's web user interface, a Vite project in the directory web.
//   - server: the application's own program, which dev runs as a child process.
//   - client: the npm package @martinelli/client.
//   - edge node: the part of the application that runs in the browser, as WebAssembly. The Vite plugin builds it.
//   - clone: a local checkout of Martinelli's repository.
//   - last good build: the latest build whose server has started.
//   - seed: for dev, the command of --seed, which fills a new data directory. For test, the random seed of one simulated run.
//   - grainc: the code generator, which go generate runs.
//   - lock file: a grain_gen.lock, in which grainc records the stored types. grainc refuses a change that is incompatible with
//     it.
//   - fresh start: the reset that --fresh requests. dev moves the data and the lock files that refuse a change aside, and
//     rebuilds (conflict.go).
